package runner

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/lockctl/lockctl/cmd/internal/backend"
	"github.com/lockctl/lockctl/cmd/internal/cmdutil"
	"github.com/lockctl/lockctl/cmd/internal/runner/supervise"
	"github.com/lockctl/lockctl/internal/concurrency/retry"
	"github.com/lockctl/lockctl/recipes"
)

// A Lease is what the command runs under, such as a lock, a leadership or the claim on a queue item.
type Lease struct {
	supervise.Lease
	What string   // for messages, such as `lock "jobs/daily"`
	Env  []string // environment variables that are specific to this kind of lease

	Stdin, Stdout, Stderr *os.File // the command's streams; nil for lockctl's own

	MaxHold   time.Duration // 0 without --max-hold
	MaxHoldAt time.Time     // approximately when --max-hold is reached; zero without that flag

	attempt bool // see Runner.Attempt
}

// Unlimited is a supervise.Lease that never ends, for a command that holds nothing.
type Unlimited struct{}

// Context returns a context that is never canceled.
func (Unlimited) Context() context.Context { return context.Background() }

// Deadline returns a time in the distant future.
func (Unlimited) Deadline() time.Time { return time.Now().AddDate(100, 0, 0) }

// Run runs the command until it exits or the lease is lost. It returns the last termination signal that it forwarded
// to the command, if any, and an error that carries lockctl's exit code unless the command succeeded.
func (r *Runner) Run(l Lease) (forwarded os.Signal, err error) {
	c := supervise.Command{
		Path: r.path, Args: r.Command, Env: r.commandEnv(l), Dir: r.process.Dir, User: r.process.User, Isolated: r.Concurrent,
		Stdin: cmp.Or(l.Stdin, r.Env.Stdin), Stdout: cmp.Or(l.Stdout, r.Env.Stdout), Stderr: cmp.Or(l.Stderr, r.Env.Stderr),
		Signals: r.Signals, AllProcesses: r.AllProcesses, SignalCommandOnly: r.CommandOnly, Suspender: r.suspender,
		Log:          func(message string) { r.Env.Logf("%s", r.explainLeaseLoss(l.explain(message))) },
		OnUnkillable: r.warnUnkillable, Limit: l.limit, DetectBroadcast: l.attempt,
	}
	if r.Conn != nil {
		c.TTL = r.Conn.TTL
	}
	if os.Getpid() == 1 {
		c.Exit = func(reason string) { r.exitAsInit(l.explain(reason)) }
	}
	if r.Concurrent {
		c.Log = func(message string) { r.Env.Logf("%s: %s", l.What, message) }
	} else {
		r.Env.NotifyReady("holding " + cmp.Or(l.What, "nothing"))
		defer r.Env.NotifyStatus("")
	}
	if r.Verbose {
		c.Trace = c.Log
	}
	result, err := execute(l, c)
	switch {
	case err != nil: // the command did not start
	case result.Lost != nil:
		outcome := "was terminated"
		if result.Survived {
			outcome = "could not be terminated and kept running"
		}
		err = l.LostError(r.withRenewalError(l.lossCause(result.Lost)), fmt.Sprintf("; the command %s (exit code %d)", outcome, result.Code))
	case result.Code != 0:
		err = &cmdutil.ExitError{Code: result.Code}
	}
	return result.Signal, err
}

// WaitForSignal takes the place of Run if there is no command. It returns nil when a signal arrives or ctx is canceled,
// and the cause of the loss if the lease is lost first.
func (r *Runner) WaitForSignal(ctx context.Context, l Lease) (lost error) {
	r.Env.NotifyReady("holding " + l.What)
	if r.Stdio {
		return r.waitForParent(ctx, l)
	}
	select {
	case <-r.Signals:
		return nil
	case <-ctx.Done():
		return nil
	case <-l.Context().Done():
		return context.Cause(l.Context())
	}
}

// LostError returns the ExitLost error for the loss of l. Its message names l exactly once, and ends with suffix.
func (l Lease) LostError(cause error, suffix string) error {
	var lost *recipes.LostError
	switch _, locks := l.Lease.(backend.Locks); {
	case !errors.As(cause, &lost):
		cause = fmt.Errorf("%s: %w", l.What, cause)
	case !locks: // the error for a lock already names it
		cause = &cmdutil.LostError{What: l.What, LostError: lost}
	}
	return cmdutil.Errorf(cmdutil.ExitLost, "%w%s", cause, suffix)
}

// IsLost reports whether an error from Run means that the command was terminated because of its lease.
func IsLost(result error) bool {
	return errors.Is(result, recipes.ErrLost) || errors.Is(result, supervise.ErrExpiring)
}

// limit returns --max-hold if that limit, and not a missed renewal, sets the deadline. Otherwise it returns 0.
func (l Lease) limit() time.Duration {
	const slack = 250 * time.Millisecond // the lock was acquired shortly before MaxHoldAt was computed
	if l.MaxHoldAt.Sub(l.Deadline()) > slack {
		return 0
	}
	return l.MaxHold
}

// explain names --max-hold in a supervisor message if that limit sets the deadline.
func (l Lease) explain(message string) string {
	if l.limit() == 0 {
		return message
	}
	return strings.Replace(message, supervise.ErrExpiring.Error(), "--max-hold is about to be reached", 1)
}

// lossCause returns why the command was terminated. A command whose lease is about to expire is terminated before the
// loss and its reason are known, so lossCause waits briefly for the loss.
func (l Lease) lossCause(why error) error {
	if !errors.Is(why, supervise.ErrExpiring) {
		return why
	}
	retry.Sleep(l.Context(), ReleaseTimeout)
	if cause := context.Cause(l.Context()); errors.Is(cause, recipes.ErrLost) {
		return cause
	}
	return why
}

// leaseVariables are the environment variables that describe the lease to the command.
var leaseVariables = []string{
	"LOCKCTL_NAME", "LOCKCTL_NAMES", "LOCKCTL_TOKEN", "LOCKCTL_TOKENS", "LOCKCTL_TERM", "LOCKCTL_OWNER",
	"LOCKCTL_DEADLINE", "LOCKCTL_ID", "LOCKCTL_ITEM", "LOCKCTL_ATTEMPT", "LOCKCTL_TICK", "LOCKCTL_MISSED", "LOCKCTL_MANUAL",
}

// Environ returns a copy of lockctl's environment for a command line, with the variables that make a nested lockctl use the same
// backend. Only a command of lockctl's own user gets lockctl's credentials.
func (r *Runner) Environ(command []string) []string {
	env := setVariables(slices.Clone(r.Env.Environ), r.Conn.Backend.Exports()...)
	if passesEnvToOtherUser(command) {
		return withoutCredentials(env, r.Conn.Backend.Scheme())
	}
	return env
}

// commandEnv returns the command's environment: lockctl's own, with the variables that describe l in place of those
// from an enclosing lockctl, and with those that select the same backend.
func (r *Runner) commandEnv(l Lease) []string {
	_, unlimited := l.Lease.(Unlimited)
	var env []string
	if r.process.User == nil {
		env = r.Environ(r.Command)
	}
	if r.process.Env != nil {
		env = setVariables(env, r.process.Env()...)
	}
	env = slices.DeleteFunc(env, func(e string) bool {
		name, _, _ := strings.Cut(e, "=")
		return slices.Contains(leaseVariables, name) || (name == pidsVariable || name == sessionsVariable) && !unlimited
	})
	env = append(env, l.Env...)
	if unlimited {
		return env
	}
	own := r.Conn.Client.Owner()
	return append(env, "LOCKCTL_OWNER="+own.String(),
		pidsVariable+"="+strings.TrimSpace(r.Env.Getenv(pidsVariable)+" "+strconv.Itoa(own.PID)),
		"LOCKCTL_DEADLINE="+l.Deadline().UTC().Format(time.RFC3339Nano),
		sessionsVariable+"="+r.sessionsValue(l))
}
