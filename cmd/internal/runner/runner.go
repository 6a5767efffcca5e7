// Package runner runs a child process for as long as lockctl holds a lock, a leadership, a queue item or another
// object. A command uses a [Runner] in these steps:
//
//  1. [Start] finds the executable, takes over signal handling, and connects to the backend.
//  2. [Acquire] waits for the object, and rejoins the wait queue after an outage.
//  3. [Runner.Run] runs the child under a [Lease], using package supervise. If there is no command,
//     [Runner.WaitForSignal] keeps the object until lockctl is interrupted.
//  4. [Runner.Release] releases the object, and returns the error that determines the exit code.
//  5. [Runner.Close] closes the connection.
//
// For example, "lockctl hold" gives Acquire a function that calls [backend.Conn.Lock], which acquires the lock on any
// store. [cmdutil.ExitCode] converts the final error to the exit code.
package runner

import (
	"cmp"
	"context"
	"errors"
	"os"
	"os/signal"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/lockctl/lockctl/cmd/internal/backend"
	"github.com/lockctl/lockctl/cmd/internal/cmdutil"
	"github.com/lockctl/lockctl/cmd/internal/interrupt"
	"github.com/lockctl/lockctl/cmd/internal/runner/supervise"
	"github.com/lockctl/lockctl/internal/input/parse"
	"github.com/lockctl/lockctl/recipes"
)

// ReleaseTimeout limits how long lockctl waits for the backend to confirm a release. Closing the connection releases
// everything too, and outlasts a failover.
const ReleaseTimeout = 5 * time.Second

// Options are the flags and arguments that all commands with a child process share.
type Options struct {
	Subcommand string        // such as "hold" or "queue take", for messages
	Name       string        // name of the object
	Command    []string      // the child's command line; may be empty
	Timeout    time.Duration // limits Acquire; 0 for no limit
	TTL        parse.TTL     // the zero value uses the backend's TTL
	Label      string
	Link       string
	LinkSet    bool // use Link even if it is empty, instead of detecting a CI job
	Verbose    bool
	Quiet      bool
	Features   backend.Feature // that the flags and arguments select

	Stdio           bool     // a parent process does the work, and closes standard input when it is done
	Within          []string // the sessions of other holds that cannot end before this one; see WithEnclosing
	AllProcesses    bool     // see supervise.Command
	CommandOnly     bool     // see supervise.Command.SignalCommandOnly
	AllowUnkillable bool     // see CheckKillable
	HoldsNothing    bool     // the child runs without a lease that could be lost
	Concurrent      bool     // several children can run at a time; see supervise.Command.Isolated

	// Scheduler is for a command that reloads on SIGHUP. Start then waits for an unreachable backend.
	Scheduler bool
	// Configure, if not nil, adjusts the options of the connection.
	Configure func(*backend.Options)
}

// A Runner holds the connection and the signal handlers of a command that runs a child process.
type Runner struct {
	Options
	Env     *cmdutil.Env
	Conn    *backend.Conn
	Signals <-chan os.Signal // from interrupt.Notify; Run forwards them to the child

	path             string  // of the executable; "" if there is no command
	process          Process // see WithProcess
	suspender        *supervise.Suspender
	warnedUnkillable *sync.Once
	restoreSignals   func()
	unconfirmed      *unconfirmedRelease // shared with the copies from WithSignals
}

// An unconfirmedRelease is a release that timed out, and whose outcome Close reports.
type unconfirmedRelease struct {
	err  error  // nil if there is no such release
	done string // the message for --verbose
}

// Start connects to a backend that has the required features. It first checks the command, so that a mistake is reported
// before the wait. A signal cancels the connection attempt, and later signals are delivered to the Runner's Signals.
// The caller must defer [Runner.Close].
func Start(ctx context.Context, env *cmdutil.Env, o Options, require backend.Feature) (r *Runner, err error) {
	r = &Runner{Options: o, Env: env, warnedUnkillable: new(sync.Once), unconfirmed: new(unconfirmedRelease)}
	owner := withPodIdentity(env, recipes.Owner{Label: o.Label, Link: o.Link})
	if !o.LinkSet {
		owner.Link = jobLink(env)
	}
	if len(o.Command) > 0 {
		r.path, err = findExecutable(o.Command[0])
		if err != nil {
			return nil, err
		}
		owner.Program = filepath.Base(o.Command[0])
		if err := o.CheckKillable(env, Process{Args: o.Command}); err != nil {
			return nil, err
		}
	}
	b, err := backend.One(env)
	if err != nil {
		return nil, err
	}
	r.handleSignals()
	options := backend.Options{Require: require, Flags: o.Features, TTL: o.TTL, Owner: owner}
	options.MaxConns = 2 // one process does little at a time, but a fleet has many
	var ignored []os.Signal
	if o.Scheduler {
		options.RetryFor, ignored = backend.Forever, append([]os.Signal{syscall.SIGHUP}, CommandSignals...)
	} else if r.ReportsWaits() {
		options.Trace = (&waitReporter{log: env.Logf}).trace()
	}
	if o.Configure != nil {
		o.Configure(&options)
	}
	connecting, stop := interrupt.OnSignal(ctx, r.Signals, ignored...)
	r.Conn, err = b.OpenRetrying(connecting, env, options)
	stop()
	if err = cmp.Or(interrupt.Err(connecting), interrupt.Cause(connecting, err)); err != nil {
		r.Close(&err)
		return nil, err
	}
	return r, nil
}

// handleSignals installs the signal handlers that Close removes.
func (r *Runner) handleSignals() {
	signals, stop := interrupt.Notify()
	r.Signals, r.suspender = signals, supervise.NewSuspender()
	// Writing a message to a closed pipe would kill lockctl, and the child with it. SIGPIPE is handled instead of
	// ignored, because the child would inherit an ignored signal.
	brokenPipe := make(chan os.Signal, 1)
	signal.Notify(brokenPipe, syscall.SIGPIPE)
	r.restoreSignals = func() {
		signal.Stop(brokenPipe)
		r.suspender.Stop()
		stop()
	}
}

// WithSignals returns a copy of r that receives signals from another channel, so that the caller can filter or add to
// the signals that reach the child.
func (r *Runner) WithSignals(signals <-chan os.Signal) *Runner {
	copied := *r
	copied.Signals = signals
	return &copied
}

// Release calls release, logs done with --verbose, and returns the command's final error. result is the outcome so far.
// A loss that the release detects takes precedence over result. An unconfirmed release is at most logged, because
// the object expires by itself.
func (r *Runner) Release(result error, timeout time.Duration, release func(context.Context) error, done string) error {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	switch err := release(ctx); {
	case err == nil:
		r.Verbosef("%s", done)
	case cmdutil.ExitCode(result) == cmdutil.ExitLost: // the loss is already being reported
	case errors.Is(err, recipes.ErrLost):
		return cmdutil.WithCode(cmdutil.ExitLost, err)
	case errors.Is(err, context.DeadlineExceeded) && r.Conn.Recipes != nil: // ending the session may still succeed
		*r.unconfirmed = unconfirmedRelease{err, done}
	default:
		r.Env.Logf("%v", err)
	}
	return result
}

// Close closes the connection and restores signal handling. It may reword the command's error.
func (r *Runner) Close(err *error) {
	defer r.restoreSignals()
	if r.Conn == nil {
		return
	}
	*err = r.rewordError(*err)
	explained := errors.Is(*err, recipes.ErrLost) || errors.Is(*err, recipes.ErrUnavailable)
	closeErr := r.closeClient()
	switch release := r.unconfirmed; {
	case release.err == nil:
	case closeErr == nil:
		r.Verbosef("%s", release.done)
	default:
		r.Env.Logf("%v", release.err)
	}
	if closeErr != nil && !explained {
		r.Env.Logf("the lock may remain held until its TTL expires: %v", closeErr)
	}
}

// closeClient closes the client. On a store that fails over slowly, that can take longer than ReleaseTimeout, and a
// signal then ends the wait. An earlier signal must not, because it would leave locks behind on a healthy backend.
func (r *Runner) closeClient() error {
	if r.Conn.Timeout() <= ReleaseTimeout {
		return r.Conn.Client.Close()
	}
	closed := make(chan error, 1)
	go func() { closed <- r.Conn.Client.Close() }() // has its own timeout, and is abandoned only when lockctl exits
	select {
	case err := <-closed:
		return err
	case <-time.After(ReleaseTimeout):
	}
	if r.ReportsWaits() {
		r.Env.Logf("waiting for the backend to confirm the end of the session; interrupt to stop waiting")
	}
	waiting, stop := interrupt.OnSignal(context.Background(), r.Signals)
	defer stop()
	select {
	case err := <-closed:
		return err
	case <-waiting.Done():
		return context.Cause(waiting)
	}
}

// Verbosef logs a message if --verbose is set.
func (r *Runner) Verbosef(format string, args ...any) {
	if r.Verbose {
		r.Env.Logf(format, args...)
	}
}

// explainLeaseLoss describes a loss in terms of the lease if the store has no queue entries.
func (r *Runner) explainLeaseLoss(text string) string {
	if r.Conn.Backend.Supports(backend.WaitQueue) {
		return text
	}
	return strings.Replace(text, "lost: "+recipes.LostUnknown.String(), "lost: the lease no longer exists (it was broken or has expired)", 1)
}

// rewordError applies reword to the message of err, which may be nil.
func (r *Runner) rewordError(err error) error {
	if err == nil || r.explainLeaseLoss(err.Error()) == err.Error() {
		return err
	}
	return cmdutil.WithMessage(err, r.explainLeaseLoss(err.Error()))
}
