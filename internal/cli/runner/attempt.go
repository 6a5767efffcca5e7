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

	"github.com/lockctl/lockctl/internal/cli/cmdutil"
	"github.com/lockctl/lockctl/internal/cli/interrupt"
	"github.com/lockctl/lockctl/internal/cli/runner/supervise"
)

// killAfter is the time that a command has to end when it was told so by --max-run.
const killAfter = 5 * time.Second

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
}

// Attempt is like Run, but also applies --finish and --max-run, which decide when the command receives signals.
func (r *Runner) Attempt(l Lease, o AttemptOptions) Result {
	ctx, cancel := context.WithCancelCause(l.Context())
	defer cancel(nil)
	a := &attempt{
		AttemptOptions: o, runner: r, what: l.What, commands: make(chan os.Signal, 16),
		kill: func() { cancel(fmt.Errorf("the command exceeded --max-run %v", o.MaxRun)) },
	}
	l.Lease = cancelableLease{l.Lease, ctx}
	end := make(chan struct{})
	a.working.Go(func() { a.relaySignals(end) })

	stopped, err := r.WithSignals(a.commands).Run(l)
	close(end)
	a.working.Wait()
	return a.result(stopped, err)
}

// An attempt is one run of the command, for an item or a tick.
type attempt struct {
	AttemptOptions
	runner   *Runner
	what     string         // it is under, for messages
	commands chan os.Signal // to the command
	kill     func()
	working  sync.WaitGroup // its goroutines

	// What has happened, to read once the command has ended.

	shutdown os.Signal // the first signal that asked lockctl to end, nil for none
	late     bool      // it took longer than maxRun
}

// A cancelableLease lease ends early if the command doesn't end by itself.
type cancelableLease struct {
	supervise.Lease
	ctx context.Context
}

func (l cancelableLease) Context() context.Context { return l.ctx }

// relaySignals takes the session's signals, and looks at the time, until end is closed.
func (a *attempt) relaySignals(end <-chan struct{}) {
	var finish, late, kill <-chan time.Time
	if a.MaxRun > 0 {
		late = time.After(a.MaxRun)
	}
	for {
		select {
		case sig := <-a.runner.Signals:
			first := a.shutdown == nil
			switch {
			case IsCommandSignal(sig):
				a.send(sig)
			case first && a.Finish > 0:
				a.shutdown, finish = sig, time.After(a.Finish)
				a.working.Go(func() { // it may block, and the command is to be ended all the same
					a.runner.Env.Logf("waiting up to %v for %s to finish; send another signal to stop the command now", a.Finish, a.what)
				})
			default:
				a.shutdown, finish = cmp.Or(a.shutdown, sig), nil
				a.send(sig)
			}
		case <-finish:
			a.send(a.shutdown)
		case <-late:
			a.late, kill = true, time.After(killAfter)
			a.send(syscall.SIGTERM)
		case <-kill:
			a.kill()
		case <-end:
			return
		}
	}
}

// send hands the command a signal.
func (a *attempt) send(sig os.Signal) {
	select {
	case a.commands <- sig:
	default: // more than a command can be waiting for
	}
}

// CommandSignals are meant only for the command, and do not ask lockctl to shut down.
var CommandSignals = []os.Signal{syscall.SIGUSR1, syscall.SIGUSR2}

// IsCommandSignal reports whether sig is one of CommandSignals.
func IsCommandSignal(sig os.Signal) bool { return slices.Contains(CommandSignals, sig) }

// result is how the attempt has ended. The session says err of the command, and that stopped was the
// last signal that asked it to end.
func (a *attempt) result(stopped os.Signal, err error) Result {
	switch {
	case a.late && !IsLost(err):
		return Result{Err: fmt.Errorf("%w: the command exceeded --max-run %v", stoppedExit(err), a.MaxRun), Shutdown: a.shutdown}
	case a.shutdown == nil:
		stopped = nil
	case stopped != nil && err == nil && a.Finish > 0:
		err = &interrupt.Error{Signal: stopped}
	}
	return Result{err, a.shutdown, stopped}
}

// stoppedExit is the exit code of a command that --max-run has ended with TERM, or else with KILL.
// Code 0 would say that it was done.
func stoppedExit(err error) *cmdutil.ExitError {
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
