package action

import (
	"cmp"
	"context"
	"sync/atomic"
	"time"

	"github.com/lockctl/lockctl/internal/concurrency/lifetime"
	"github.com/lockctl/lockctl/internal/concurrency/retry"
	"github.com/lockctl/lockctl/internal/detach"
	"github.com/lockctl/lockctl/operate"
)

const (
	// Timeout limits an action for which a user is waiting.
	Timeout = 20 * time.Second

	maxTasks = 100
	// taskGrace is how long the response waits for a task. Most errors occur within that time, and a cooperative holder
	// has released its lock.
	taskGrace = 500 * time.Millisecond
)

// ErrClosed is returned by a [Runner] after Close.
var ErrClosed = errorf(Unreachable, "The console is shutting down. Nothing was changed.")

// A task is the part of an action that continues after the user has received the response. It is canceled when its
// timeout expires, the user loses the permission, or the runner is closed.
type task struct {
	pluralNoun string // what such tasks are called in messages
	timeout    time.Duration
	run        func(ctx context.Context) error
	// grace replaces taskGrace if it is set. The outcome is then pending unless the task finishes within that time.
	grace time.Duration
}

// A Runner performs actions. They don't depend on the HTTP request, so they complete even if the user disconnects.
type Runner struct {
	// Recheck is how often the permission for a background task is checked.
	Recheck time.Duration

	running lifetime.Group
	tasks   atomic.Int32
}

// NewRunner returns a runner. The caller must close it.
func NewRunner() *Runner { return &Runner{Recheck: 5 * time.Second} }

// Close cancels all actions and waits for them to return.
func (rn *Runner) Close() { rn.running.Stop() }

// Tasks returns the number of actions that are running in the background.
func (rn *Runner) Tasks() int { return int(rn.tasks.Load()) }

// Do calls write with a context that is canceled after [Timeout] or by Close, which waits for the call.
func (rn *Runner) Do(write func(ctx context.Context) error) error {
	if !rn.running.Begin() {
		return ErrClosed
	}
	defer rn.running.End()
	ctx, cancel := detach.WithTimeout(rn.running.Context(), Timeout, nil)
	defer cancel()
	return write(ctx)
}

// Perform checks a request and performs its action.
func (rn *Runner) Perform(r *Request) (outcome Outcome, _ *Error) {
	if r.DeniedReason != "" {
		return outcome, &Error{Code: Denied, Message: r.DeniedReason}
	}
	if r.reason() == "" {
		return outcome, &Error{Code: Invalid, Message: "Enter a reason for this action.", Field: "reason"}
	}
	err := rn.Do(func(ctx context.Context) (err error) {
		outcome, err = rn.perform(ctx, r)
		return err
	})
	if err != nil {
		return outcome, explain(err)
	}
	return outcome, nil
}

func (rn *Runner) perform(ctx context.Context, r *Request) (outcome Outcome, err error) {
	if r.Action.Validate != nil {
		if err := r.Action.Validate(r); err != nil {
			return outcome, err
		}
	}
	client, err := r.Connect(ctx)
	if err != nil {
		return outcome, err
	}
	unaudited, detached := watchAudit(client), false
	defer func() {
		outcome.Unaudited = unaudited.Load()
		if !detached {
			client.Close()
		}
	}()
	if client.Recipes == nil && !r.Action.OnLeases { // an undeclared lease store, or restricted credentials
		return outcome, errorf(Invalid, "The console has only a lease client for this backend, so the only available action is to break a lock. "+
			"On a SQL database or Redis, other actions require write access to the tables or keys for recipes.")
	}
	if outcome, err = r.Action.Run(ctx, client, r); err != nil || outcome.task == nil {
		return outcome, err
	}
	if rn.tasks.Add(1) > maxTasks {
		rn.tasks.Add(-1)
		return outcome, errorf(Unreachable, "The console already has %d pending %s. Try again later.", maxTasks, outcome.task.pluralNoun)
	}
	detached = true
	finished, err := rn.start(outcome.task, client, r.StillAllowed)
	outcome.Pending = !finished && outcome.task.grace > 0
	return outcome, err
}

// watchAudit returns a flag that is set when the client fails to write an audit entry.
func watchAudit(client *operate.Client) *atomic.Bool {
	failed, report := new(atomic.Bool), client.Unnoted
	client.Unnoted = func(err error) {
		failed.Store(true)
		if report != nil {
			report(err)
		}
	}
	return failed
}

// start runs a task in the background, and returns its result if it finishes within its grace period. When the task
// returns, start closes the client and decrements rn.tasks.
func (rn *Runner) start(t *task, client *operate.Client, allowed func() bool) (finished bool, _ error) {
	ctx, cancel := context.WithTimeout(rn.running.Context(), t.timeout)
	result := make(chan error, 1)
	rn.running.GoAlways(func() {
		defer client.Close()
		defer rn.tasks.Add(-1)
		defer cancel()
		result <- t.run(ctx)
	})
	rn.running.GoAlways(func() {
		for retry.Sleep(ctx, rn.Recheck) == nil {
			if !allowed() {
				cancel()
			}
		}
	})
	select {
	case err := <-result:
		return true, err
	case <-time.After(cmp.Or(t.grace, taskGrace)):
		return false, nil
	}
}
