package job

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/lockctl/lockctl/internal/concurrency/retry"
	"github.com/lockctl/lockctl/internal/text/oneline"
	"github.com/lockctl/lockctl/job/internal/clock"
	"github.com/lockctl/lockctl/recipes"
)

const (
	// retryDelay is the delay before retrying after a failed request or a lost lock.
	retryDelay = time.Second
	// shutdownTimeout bounds each step that remains after Run's context is done: recording the outcome (but see
	// holder.write), and waiting for the store to confirm the release. An unconfirmed release continues in the
	// background.
	shutdownTimeout = 5 * time.Second
)

// ErrMaxRun is the error of a run that exceeded [Options.MaxRun]. It is also the cause with which the run's
// context is canceled.
var ErrMaxRun = errors.New("the run exceeded MaxRun")

// errShutdown marks the cause with which a shutdown cancels a run's context.
var errShutdown = errors.New("interrupted by a shutdown")

// A Run describes one execution of the work function for a tick. It is safe for concurrent use.
type Run struct {
	// Tick is the scheduled time, in UTC. With AtLeastOnce, use it as an idempotency key to detect work that
	// an earlier attempt has already done.
	Tick time.Time
	// Attempt is the number of this attempt at the tick, starting at 1.
	Attempt int
	// Missed is the number of earlier missed ticks that this run covers with RunOnce. It is capped at 999.
	Missed int
	// Token is the fencing token. It is higher than the token of every earlier holder of the job's lock, and
	// the same for all runs during one hold. Resources that the run modifies should reject lower tokens.
	Token uint64
	// Manual is the request for this run if it was started by [RunNow], and otherwise nil.
	Manual *Trigger

	hold   *recipes.Hold
	report *atomic.Pointer[runReport]
}

// Deadline returns the time at which the job's lock will be lost unless another renewal succeeds. See
// [recipes.Hold.Deadline].
func (r *Run) Deadline() time.Time { return r.hold.Deadline() }

// Owner returns the identity that this process reports to others.
func (r *Run) Owner() recipes.Owner { return r.hold.Owner() }

// Name returns the name of the job.
func (r *Run) Name() string { return r.hold.Name() }

// Run waits for the job's lock and then calls work for each tick, sequentially, on the calling goroutine. The
// context passed to work is canceled when the lock is lost or a shutdown times out, and work should then return promptly.
// On a loss, the context is canceled before another process can start a run.
//
// Run records the result of work (see [Delivery]) and continues with the next tick. If work panics,
// the run counts as failed, and the stack trace is logged and stored in Attempt.Output. If the lock is
// lost or the backend is unreachable, Run rejoins the wait queue.
//
// To shut down gracefully, cancel ctx and wait for Run to return. No new run starts, and [Options.Finish]
// gives the current run time to finish. A run whose context has to be canceled may have stopped early, so it counts
// as failed even if work returns nil, and [AtLeastOnce] retries the tick. During an
// outage, Run keeps trying to record the outcome for [recipes.ClientOptions.CloseTimeout], but at least 5 s.
//
// When ctx is done, Run waits for work to return and then returns an error that matches the context's cause.
// It returns earlier only on an error that retrying cannot fix: [recipes.ErrInvalid], [recipes.ErrDenied],
// [recipes.ErrDeadlock], [recipes.ErrClosed], or [recipes.ErrConflict] if the stored value is not a job's
// state. If the backend did not confirm the release of the lock, the error reports that too.
func (j *Job) Run(ctx context.Context, work func(ctx context.Context, run *Run) error) error {
	if work == nil {
		return &recipes.InvalidError{Field: "work", Problem: "is nil"}
	}
	r := &runner{Job: j, work: work, clock: clock.From(ctx)}
	for {
		err := r.lockAndRun(ctx)
		switch {
		case ctx.Err() != nil:
			return joinCause(ctx, err)
		case err == nil:
			continue // the lock was handed over; rejoin the wait queue
		case !recipes.Retryable(err):
			return err
		}
		r.emit(errorEvent(err))
		retry.Sleep(ctx, retry.Jitter(retryDelay))
	}
}

// A runner holds the state of one call to Run.
type runner struct {
	*Job
	work  func(ctx context.Context, run *Run) error
	clock clock.Clock
	// unrecorded is an attempt that completed while the lock was held, but whose outcome could not be written before
	// the lock was lost. It is nil if there is none.
	unrecorded *Attempt
	// unstarted is a claim whose run never started, but that could not be withdrawn before the lock was lost, or nil.
	unstarted *claim
	compared  clockComparison
	// frozenAt is the last time at which a freeze kept this process from starting a run.
	frozenAt time.Time
	lastKind EventKind // the kind of the previous event
	// otherSchedule is the holder's schedule if it was last reported to differ from this process's, and otherwise "".
	otherSchedule string
	suspension    string // the text of the last Suspended event, until a run may start again
}

// emit passes events to Options.Notify, suppressing consecutive Unreachable events.
func (r *runner) emit(events ...Event) {
	for _, e := range events {
		e.Name = r.name
		if e.Kind != Unreachable || r.lastKind != Unreachable {
			r.notify(e)
		}
		r.lastKind = e.Kind
	}
}

// lockAndRun acquires the lock and runs ticks until the lock is lost or released. No work is running when it returns.
func (r *runner) lockAndRun(ctx context.Context) (err error) {
	if err := r.returnUnstarted(ctx); err != nil {
		return err
	}
	hold, err := r.lock(ctx)
	if err != nil {
		return err
	}
	h := &holder{runner: r, runCtx: ctx, hold: hold}
	defer func() {
		released := h.release()
		if ctx.Err() == nil && errors.Is(released, context.DeadlineExceeded) {
			released = nil // the release continues in the background, so Run can continue too
		}
		if !errors.Is(err, recipes.ErrLost) {
			err = oneline.Join(err, released)
		}
	}()
	work, cancel := context.WithCancelCause(hold.Context())
	defer cancel(nil)
	defer context.AfterFunc(ctx, func() { cancel(context.Cause(ctx)) })()
	return h.runTicks(work)
}

// errorEvent returns the event for a retryable error.
func errorEvent(err error) Event {
	if errors.Is(err, recipes.ErrLost) {
		return Event{Kind: Lost, Err: err}
	}
	return Event{Kind: Unreachable, Err: err}
}

// joinCause adds the context's cause to err, unless err already matches it.
func joinCause(ctx context.Context, err error) error {
	if cause := context.Cause(ctx); !errors.Is(err, cause) {
		return oneline.Join(err, cause)
	}
	return err
}
