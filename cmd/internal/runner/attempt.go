package runner

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/lockctl/lockctl/cmd/internal/cmdutil"
	"github.com/lockctl/lockctl/cmd/internal/interrupt"
	"github.com/lockctl/lockctl/cmd/internal/runner/supervise"
)

// killAfter is how long a command may take to exit after --max-run has sent it SIGTERM.
const killAfter = 5 * time.Second

// A service manager may signal every process, so a command can fail before lockctl has received the signal itself. A failure
// therefore waits for that signal, and waits longer if the exit code names one.
const (
	shutdownLag         = 50 * time.Millisecond
	signaledShutdownLag = time.Second
)

// AttemptOptions configure each execution of a command that runs repeatedly, as in "job" and "queue take".
type AttemptOptions struct {
	Finish time.Duration // how long to delay a shutdown signal; 0 forwards it immediately
	MaxRun time.Duration // 0 for no limit
}

// A Result describes how an attempt ended.
type Result struct {
	Err       error     // nil if the command succeeded
	Shutdown  os.Signal // the first signal that asked lockctl to shut down, or nil
	Forwarded os.Signal // the last shutdown signal that the command received, or nil
	TimedOut  bool      // the command exceeded --max-run
}

// Interrupted reports whether a shutdown may have caused the failure of the attempt, which then does not count.
func (r Result) Interrupted() bool { return r.Err != nil && r.Shutdown != nil && !r.TimedOut }

// Attempt is like Run, but also applies --finish and --max-run, which decide when the command receives signals. If
// the command fails while lockctl's standard output or error is closed, cmdutil.IsBrokenPipe matches the result's error.
// The caller should then stop, because further attempts would fail too.
func (r *Runner) Attempt(l Lease, o AttemptOptions) Result {
	ctx, cancel := context.WithCancelCause(l.Context())
	defer cancel(nil)
	a := &attempt{
		AttemptOptions: o, runner: r, what: l.What, signals: make(chan os.Signal, 16), stopping: make(chan struct{}),
		kill: func() { cancel(fmt.Errorf("the command exceeded --max-run %v", o.MaxRun)) },
	}
	l.Lease = cancelableLease{l.Lease, ctx}
	done := make(chan struct{})
	a.wg.Go(func() { a.relaySignals(done) })

	forwarded, err := r.WithSignals(a.signals).Run(l)
	if err != nil && forwarded == nil && !IsLost(err) { // --max-run forwards a signal too
		a.awaitShutdown(err)
	}
	close(done)
	a.wg.Wait()
	result := a.result(forwarded, err)
	// The exit code cannot identify a closed output: some programs handle SIGPIPE and exit with another code, and a
	// command can also die of SIGPIPE in a pipeline of its own.
	if cmdutil.IsSilent(err) && !a.timedOut && result.Forwarded == nil {
		if closed := CheckOutput(r.Env.Stdout, r.Env.Stderr); closed != nil {
			result.Err = fmt.Errorf("%v: %w", err, closed) //nolint:errorlint // the exit code must not be passed on
		}
	}
	return result
}

// An attempt is one run of the command, for an item or a tick.
type attempt struct {
	AttemptOptions
	runner   *Runner
	what     string         // describes the lease in messages
	signals  chan os.Signal // forwarded to the command
	kill     func()
	stopping chan struct{} // closed when shutdown is set
	wg       sync.WaitGroup

	// These fields may be read only after wg.Wait.

	shutdown os.Signal // the first signal that asked lockctl to shut down, or nil
	timedOut bool      // the command exceeded --max-run
}

// A cancelableLease can be canceled early, which makes the supervisor kill the command.
type cancelableLease struct {
	supervise.Lease
	ctx context.Context
}

func (l cancelableLease) Context() context.Context { return l.ctx }

// relaySignals forwards the Runner's signals and enforces --finish and --max-run, until done is closed.
func (a *attempt) relaySignals(done <-chan struct{}) {
	var finish, timeout, kill <-chan time.Time
	if a.MaxRun > 0 {
		timeout = time.After(a.MaxRun)
	}
	for {
		select {
		case sig := <-a.runner.Signals:
			first := a.shutdown == nil && !IsCommandSignal(sig)
			if first {
				close(a.stopping)
			}
			switch {
			case IsCommandSignal(sig):
				a.send(sig)
			case first && a.Finish > 0:
				a.shutdown, finish = sig, time.After(a.Finish)
				a.wg.Go(func() { // a blocked log must not keep the command from being stopped
					a.runner.Env.Logf("waiting up to %v for %s to finish; send another signal to stop the command now", a.Finish, a.what)
				})
			default:
				a.shutdown, finish = cmp.Or(a.shutdown, sig), nil
				a.send(sig)
			}
		case <-finish:
			a.send(a.shutdown)
		case <-timeout:
			a.timedOut, kill = true, time.After(killAfter)
			a.send(supervise.Abort)
		case <-kill:
			a.kill()
		case <-done:
			return
		}
	}
}

// awaitShutdown waits briefly for a shutdown signal that may have caused the command to fail with err.
func (a *attempt) awaitShutdown(err error) {
	lag := shutdownLag
	switch syscall.Signal(cmdutil.ExitCode(err) - cmdutil.ExitSignal) {
	case syscall.SIGHUP, syscall.SIGINT, syscall.SIGQUIT, syscall.SIGTERM:
		lag = signaledShutdownLag
	default:
	}
	select {
	case <-a.stopping:
	case <-time.After(lag):
	}
}

// send queues a signal for the command.
func (a *attempt) send(sig os.Signal) {
	select {
	case a.signals <- sig:
	default: // the command already has plenty of signals pending
	}
}

// CommandSignals are meant only for the command, and do not ask lockctl to shut down.
var CommandSignals = []os.Signal{syscall.SIGUSR1, syscall.SIGUSR2}

// IsCommandSignal reports whether sig is one of CommandSignals.
func IsCommandSignal(sig os.Signal) bool { return slices.Contains(CommandSignals, sig) }

// result returns the outcome of the attempt, given the results of Runner.Run.
func (a *attempt) result(forwarded os.Signal, err error) Result {
	switch {
	case a.timedOut && !IsLost(err):
		return Result{Err: fmt.Errorf("%w: the command exceeded --max-run %v", maxRunExit(err), a.MaxRun), Shutdown: a.shutdown, TimedOut: true}
	case a.shutdown == nil:
		forwarded = nil
	case forwarded != nil && err == nil && a.Finish > 0:
		err = &interrupt.Error{Signal: forwarded}
	}
	return Result{Err: err, Shutdown: a.shutdown, Forwarded: forwarded}
}

// maxRunExit returns the exit code for a command that exceeded --max-run. It is never 0, which would count as success.
func maxRunExit(err error) *cmdutil.ExitError {
	var e *cmdutil.ExitError
	switch {
	case err == nil:
		return &cmdutil.ExitError{Code: cmdutil.ExitSignal + int(syscall.SIGTERM)}
	case errors.As(err, &e) && e.Err == nil:
		return e
	}
	return &cmdutil.ExitError{Code: cmdutil.ExitSignal + int(syscall.SIGKILL)}
}

// FailedToStart reports whether the command could not be started, for a reason other than the size of its input.
func FailedToStart(err error) bool {
	var e *cmdutil.ExitError
	return errors.As(err, &e) && e.Err != nil && (e.Code == cmdutil.ExitCannotRun || e.Code == cmdutil.ExitNotFound) && !errors.Is(err, syscall.E2BIG)
}

// WarnIfInterrupted logs a warning if an attempt counts as successful although the command was asked to terminate. That
// outcome is correct only for a command whose exit code reports unfinished work.
func (r *Runner) WarnIfInterrupted(what string, result Result) {
	if result.Err == nil && result.Forwarded != nil {
		r.Env.Logf("%s counts as done because the command exited with code 0 after %s; use --finish if it can exit 0 with work unfinished",
			what, interrupt.SignalName(result.Forwarded))
	}
}
