package cli

import (
	"context"
	"fmt"
	"os"
	"strconv"
	"sync"
	"time"

	"github.com/lockctl/lockctl/internal/cli/backend"
	"github.com/lockctl/lockctl/internal/cli/output"
	"github.com/lockctl/lockctl/internal/cli/runner"
	"github.com/lockctl/lockctl/internal/statejson"
	"github.com/lockctl/lockctl/job"
	"github.com/lockctl/lockctl/recipes"
)

// A jobWorker runs a command for each tick of a job.
type jobWorker struct {
	*runner.Runner
	attempts runner.AttemptOptions
	minHold  time.Duration
	stdin    *os.File           // of the commands
	cancel   context.CancelFunc // ends the job

	mu       sync.Mutex
	forward  chan os.Signal // to the attempt; nil while none runs
	stopping bool           // no other command is to be started
	began    time.Time      // the last one
	keeping  bool           // it was told that --min-hold is waited for
	result   error          // how lockctl ends when it was stopped
}

// handleSignals takes signals until end is closed.
func (w *jobWorker) handleSignals(end <-chan struct{}) {
	for {
		select {
		case sig := <-w.Signals:
			if w.signal(sig) {
				_ = w.Conn.Recipes.Close() // releases the lock at once; who closes it next hears the same
			}
		case <-end:
			return
		}
	}
}

// signal forwards a signal to the attempt that runs, which is the last one then. Without
// one it ends the job. USR1 and USR2 are for commands only, and end nothing. It reports
// whether the lock is not to be kept for --min-hold.
func (w *jobWorker) signal(sig os.Signal) (release bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	ends := !runner.IsCommandSignal(sig)
	w.stopping = w.stopping || ends
	switch {
	case w.forward != nil:
		select {
		case w.forward <- sig:
		default: // more than a command can be waiting for
		}
	case ends:
		w.cancel()
		if time.Since(w.began) >= w.minHold {
			return false
		}
		if w.keeping {
			return true
		}
		w.keeping = true
		reportMinHold(w.Runner, fmt.Sprintf("job %q", w.Name), w.minHold)
	}
	return false
}

// stop ends the job with a result.
func (w *jobWorker) stop(result error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.stopping, w.result = true, result
	w.cancel()
}

// tick runs the command for one tick. If a signal came meanwhile, lockctl ends as the
// command did.
func (w *jobWorker) tick(ctx context.Context, run *job.Run) error {
	forward := make(chan os.Signal, 16)
	if !w.setForward(forward) {
		return context.Canceled
	}
	l := runner.Lease{
		Lease: jobLease{run, ctx}, What: fmt.Sprintf("job %q", w.Name), Stdin: w.stdin,
		Env: []string{
			"LOCKCTL_NAME=" + w.Name,
			"LOCKCTL_TOKEN=" + statejson.Token(run.Token),
			"LOCKCTL_TICK=" + run.Tick.Format(time.RFC3339Nano),
			"LOCKCTL_ATTEMPT=" + strconv.Itoa(run.Attempt),
			"LOCKCTL_MISSED=" + strconv.Itoa(run.Missed),
		},
	}
	if w.Env.JSON() {
		l.Stdout = w.Env.Stderr // standard output has the events
	}
	r := w.WithSignals(forward).Attempt(l, w.attempts)
	if !w.setForward(nil) {
		w.stop(r.Err)
	}
	w.WarnIfInterrupted(fmt.Sprintf("tick %s of job %q", run.Tick.Format(time.RFC3339Nano), w.Name), r)
	return r.Err
}

// setForward says where signals go from here on. It reports false if the job is to end.
func (w *jobWorker) setForward(forward chan os.Signal) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.stopping {
		forward = nil
	}
	if forward != nil {
		w.began = time.Now()
	}
	w.forward = forward
	return !w.stopping
}

// A jobLease is what the command of one tick runs under.
type jobLease struct {
	*job.Run
	ctx context.Context // ends when the lock is lost
}

func (l jobLease) Context() context.Context { return l.ctx }

// notify tells what happens to the job.
func (w *jobWorker) notify(e job.Event) {
	if w.Env.JSON() {
		err := output.WriteJSON(w.Env, newJobEventJSON(w.Conn, e))
		if err != nil && e.Kind != job.Overrun { // then a command runs, which that would end
			w.stop(err)
		}
	}
	text, important := describeJobEvent(w.Conn.Backend, e)
	if e.Kind == job.Overrun && w.attempts.MaxRun > 0 {
		important = false // it will be ended
	}
	if important || w.Verbose {
		w.Env.Logf("%s", text)
	}
}

// describeJobEvent says what has happened, and whether a person wants to know that in any case.
func describeJobEvent(b backend.Backend, e job.Event) (text string, important bool) {
	switch e.Kind {
	case job.Holding, job.Started:
		return e.String(), false
	case job.Ended:
		return e.String(), e.Attempt.Outcome != job.Completed
	case job.Overrun:
		return e.String() + "; use --max-run DURATION to limit the run time", true
	case job.Unreachable:
		return fmt.Sprintf("%s is unreachable, retrying: %v", b.Name(), e.Err), true
	}
	return e.String(), true
}

// jobEventJSON is a line of job: something that has happened.
type jobEventJSON struct {
	output.Event
	Token   string         `json:"token,omitempty"`
	Tick    time.Time      `json:"tick,omitzero"`
	Attempt int            `json:"attempt,omitempty"`
	Missed  int            `json:"missed,omitempty"`
	By      *recipes.Owner `json:"by,omitempty"`
	Again   bool           `json:"again,omitempty"`
	Skipped int            `json:"skipped,omitempty"`
	Next    time.Time      `json:"next,omitzero"`
	Reason  string         `json:"reason,omitempty"`
	Error   string         `json:"error,omitempty"`
}

func newJobEventJSON(c *backend.Conn, e job.Event) jobEventJSON {
	out := jobEventJSON{
		Event: output.NewEvent(c, e.Name, e.Kind.String()),
		Again: e.Again, Skipped: e.Skipped, Tick: e.Tick, Next: e.Next,
	}
	if e.Err != nil {
		out.Error = e.Err.Error()
	}
	switch e.Kind {
	case job.Holding:
		out.Token = statejson.Token(e.Token)
	case job.Asked:
		by := e.Request.By
		out.By, out.Reason = &by, e.Request.Why
	case job.Started, job.Overrun, job.Ended, job.Unrecorded:
		by := e.Attempt.By
		out.Tick, out.Attempt, out.Missed = e.Attempt.Tick, e.Attempt.Attempt, e.Attempt.Missed
		out.Token, out.By = statejson.Token(e.Attempt.Token), &by
		if e.Kind == job.Ended {
			out.Type = string(e.Attempt.Outcome)
		}
	}
	return out
}
