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

// Without --finish, a shutdown fits into the 10 seconds that Docker allows. The last second is for storing the outcome.
const (
	defaultFinish   = 7 * time.Second
	defaultStopTime = 2 * time.Second // from the forwarded signal to SIGKILL
)

// A service manager may signal every process, so a command can fail before lockctl has received the signal itself. A failure
// therefore waits for that signal, and waits longer if the exit code names one.
const (
	shutdownLag         = 50 * time.Millisecond
	signaledShutdownLag = time.Second
)

// AttemptOptions configure each execution of a command that runs repeatedly, as in "job" and "queue take".
type AttemptOptions struct {
	Finish time.Duration // how long to delay a shutdown signal; 0 for the default, which also kills the command
	MaxRun time.Duration // 0 for no limit
	// StoreOutput selects the output whose end is copied into the backend: StoreErrors (the default), StoreNone or StoreAll.
	StoreOutput string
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
		kill: func(reason string) { cancel(killError{reason, time.Now()}) },
	}
	l.Lease, l.attempt = cancelableLease{l.Lease, ctx}, true
	done := make(chan struct{})
	a.wg.Go(func() { a.relaySignals(done) })

	forwarded, err := r.WithSignals(a.signals).Run(l)
	if err != nil && forwarded == nil && !IsLost(err) || err == nil && forwarded != nil { // a signal may have bypassed relaySignals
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
	kill     func(reason string)
	stopping chan struct{} // closed when shutdown is set
	wg       sync.WaitGroup

	// These fields may be read only after wg.Wait.

	shutdown os.Signal // the first signal that asked lockctl to shut down, or nil
	timedOut bool      // the command exceeded --max-run
	killed   bool      // the command outlasted the shutdown
}

// A killError makes the supervisor send SIGKILL immediately; see supervise.StopBy.
type killError struct {
	reason string
	at     time.Time
}

func (e killError) Error() string     { return e.reason }
func (e killError) StopBy() time.Time { return e.at }

// A cancelableLease can be canceled early, which makes the supervisor kill the command.
type cancelableLease struct {
	supervise.Lease
	ctx context.Context
}

func (l cancelableLease) Context() context.Context { return l.ctx }

// relaySignals forwards the Runner's signals and enforces --finish and --max-run, until done is closed.
func (a *attempt) relaySignals(done <-chan struct{}) {
	var finish, outlasted, timeout, kill <-chan time.Time
	if a.MaxRun > 0 {
		timeout = time.After(a.MaxRun)
	}
	for {
		select {
		case sig := <-a.runner.Signals:
			switch {
			case IsCommandSignal(sig):
				a.send(sig)
			case a.shutdown == nil:
				finish, outlasted = a.startShutdown(sig)
			default:
				finish = nil
				a.send(sig)
			}
		case <-finish:
			a.send(a.shutdown)
		case <-outlasted:
			a.killed = true
			a.kill("the shutdown timed out; use --finish to allow more time")
		case <-timeout:
			a.timedOut, kill = true, time.After(killAfter)
			a.send(supervise.Abort)
		case <-kill:
			a.kill(fmt.Sprintf("the command exceeded --max-run %v", a.MaxRun))
		case <-done:
			return
		}
	}
}

// startShutdown handles the first shutdown signal. It returns the timers for forwarding it, and for killing the command.
func (a *attempt) startShutdown(sig os.Signal) (finish, outlasted <-chan time.Time) {
	a.shutdown = sig
	close(a.stopping)
	grace := cmp.Or(a.Finish, defaultFinish)
	a.wg.Go(func() { // a blocked log must not keep the command from being stopped
		a.runner.Env.Logf("waiting up to %v for %s to finish; send another signal to stop the command now", grace, a.what)
	})
	if a.Finish == 0 { // with --finish, only the service manager knows how much time remains
		outlasted = time.After(defaultFinish + defaultStopTime)
	}
	return time.After(grace), outlasted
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
	case forwarded != nil && (err == nil || a.killed && !IsLost(err)): // many programs exit with code 0 when they are told to stop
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
