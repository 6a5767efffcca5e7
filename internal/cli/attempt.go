package cli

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

	"github.com/spf13/pflag"

	"github.com/lockctl/lockctl/internal/supervise"
)

// killAfter is the time that a command has to end when it was told so by --max-run.
const killAfter = 5 * time.Second

// attemptOptions are the flags of commands that run another one again and again: job and queue take.
type attemptOptions struct {
	finish time.Duration // 0: the command gets each signal at once
	maxRun time.Duration // 0: no limit
}

// flags adds the flags. each names one execution of the command: "run" or "attempt".
func (o *attemptOptions) flags(flags *pflag.FlagSet, each string) {
	flags.DurationVar(&o.finish, "finish", 0, fmt.Sprintf("`DURATION`: on a shutdown signal, give the current %s this long to finish\n"+
		"(default: forward the signal to the command immediately)", each))
	flags.DurationVar(&o.maxRun, "max-run", 0, fmt.Sprintf("`DURATION`: time limit for each %s; "+
		"a command that exceeds it is terminated and counts as failed", each))
}

// check returns what is wrong with the flags.
func (o *attemptOptions) check(given func(flag string) bool) error {
	switch {
	case given("finish") && o.finish <= 0:
		return usageError("--finish must be positive, not %v", o.finish)
	case given("max-run") && o.maxRun <= 0:
		return usageError("--max-run must be positive, not %v", o.maxRun)
	}
	return nil
}

// An attempt is one run of the command, for an item or a tick.
type attempt struct {
	attemptOptions
	session  *session
	what     string         // it is under, for messages
	commands chan os.Signal // to the command
	kill     func()
	working  sync.WaitGroup // its goroutines

	// What has happened, to read once the command has ended.

	asked os.Signal // the first signal that asked lockctl to end, nil for none
	late  bool      // it took longer than maxRun
}

// A result is how an attempt has ended.
type result struct {
	err   error     // nil if it has done what it was for
	asked os.Signal // that lockctl is to end after it, nil if it isn't
	// stopped is the last signal that the command got because lockctl is to end, nil for none.
	stopped os.Signal
}

// attempt runs the command once. It decides which of the session's signals the command gets, and when.
func (s *session) attempt(l lease, o attemptOptions) result {
	ctx, cancel := context.WithCancelCause(l.Context())
	defer cancel(nil)
	a := &attempt{
		attemptOptions: o, session: s, what: l.what, commands: make(chan os.Signal, 16),
		kill: func() { cancel(fmt.Errorf("the command exceeded --max-run %v", o.maxRun)) },
	}
	l.Lease = limited{l.Lease, ctx}
	end := make(chan struct{})
	a.working.Go(func() { a.hear(end) })

	running := *s
	running.signals = a.commands
	stopped, err := running.run(l)
	close(end)
	a.working.Wait()
	return a.result(stopped, err)
}

// A limited lease ends early if the command doesn't end by itself.
type limited struct {
	supervise.Lease
	ctx context.Context
}

func (l limited) Context() context.Context { return l.ctx }

// hear takes the session's signals, and looks at the time, until end is closed.
func (a *attempt) hear(end <-chan struct{}) {
	var finish, late, kill <-chan time.Time
	if a.maxRun > 0 {
		late = time.After(a.maxRun)
	}
	for {
		select {
		case sig := <-a.session.signals:
			first := a.asked == nil
			switch {
			case forCommand(sig):
				a.pass(sig)
			case first && a.finish > 0:
				a.asked, finish = sig, time.After(a.finish)
				a.working.Go(func() { // it may block, and the command is to be ended all the same
					a.session.say("waiting up to %v for %s to finish; send another signal to stop the command now", a.finish, a.what)
				})
			default:
				a.asked, finish = cmp.Or(a.asked, sig), nil
				a.pass(sig)
			}
		case <-finish:
			a.pass(a.asked)
		case <-late:
			a.late, kill = true, time.After(killAfter)
			a.pass(syscall.SIGTERM)
		case <-kill:
			a.kill()
		case <-end:
			return
		}
	}
}

// pass hands the command a signal.
func (a *attempt) pass(sig os.Signal) {
	select {
	case a.commands <- sig:
	default: // more than a command can be waiting for
	}
}

// commandSignals are for the command only, and ask nobody to end.
var commandSignals = []os.Signal{syscall.SIGUSR1, syscall.SIGUSR2}

func forCommand(sig os.Signal) bool { return slices.Contains(commandSignals, sig) }

// result is how the attempt has ended. The session says err of the command, and that stopped was the
// last signal that asked it to end.
func (a *attempt) result(stopped os.Signal, err error) result {
	switch {
	case a.late && !isLost(err):
		return result{err: fmt.Errorf("%w: the command exceeded --max-run %v", stoppedExit(err), a.maxRun), asked: a.asked}
	case a.asked == nil:
		stopped = nil
	case stopped != nil && err == nil && a.finish > 0:
		err = &interrupted{stopped}
	}
	return result{err, a.asked, stopped}
}

// stoppedExit is the exit code of a command that --max-run has ended with TERM, or else with KILL.
// Code 0 would say that it was done.
func stoppedExit(err error) *exit {
	var e *exit
	switch {
	case err == nil:
		return &exit{code: exitSignal + int(syscall.SIGTERM)}
	case errors.As(err, &e) && e.err == nil:
		return e
	}
	return &exit{code: exitSignal + int(syscall.SIGKILL)}
}

// neverRan reports whether the command could not be started, and not because of what it was given.
func neverRan(err error) bool {
	var e *exit
	return errors.As(err, &e) && e.err != nil && (e.code == exitCannotRun || e.code == exitNotFound) && !errors.Is(err, syscall.E2BIG)
}

// sayCounted tells that what a command was told to leave counts as done, if so, which is right only
// for a command that says otherwise by its exit code.
func (s *session) sayCounted(what string, r result) {
	if r.err == nil && r.stopped != nil {
		s.say("%s counts as done because the command exited with code 0 after %s; use --finish if it can exit 0 with work unfinished",
			what, supervise.Name(r.stopped))
	}
}
