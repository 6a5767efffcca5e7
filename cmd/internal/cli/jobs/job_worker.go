package jobs

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"os"
	"strconv"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/lockctl/lockctl/cmd/internal/backend"
	"github.com/lockctl/lockctl/cmd/internal/cmdutil"
	"github.com/lockctl/lockctl/cmd/internal/explain"
	"github.com/lockctl/lockctl/cmd/internal/output"
	"github.com/lockctl/lockctl/cmd/internal/runner"
	"github.com/lockctl/lockctl/internal/statejson"
	"github.com/lockctl/lockctl/job"
	"github.com/lockctl/lockctl/recipes"
)

// A jobWorker runs a command for each tick of a job.
type jobWorker struct {
	*runner.Runner
	attempts runner.AttemptOptions
	minHold  time.Duration
	job      *job.Job
	command  atomic.Pointer[jobCommand] // for the next run
	outages  *outageLog                 // nil unless several workers share the client
	cancel   context.CancelFunc         // stops the job
	tails    runner.Tails

	mu              sync.Mutex
	forward         chan os.Signal // signals for the running command; nil between runs
	shutdown        os.Signal      // the first signal that stopped the job, or nil
	lastStart       time.Time
	reportedMinHold bool
	result          error // determines the exit code once the job is stopped
}

// A jobCommand is what a job runs.
type jobCommand struct {
	*runner.Runner
	input string // the command's standard input
	// process returns the process for a run. It is nil if the Runner has the command.
	process func() (runner.Process, error)
}

// prepare returns the Runner for one run.
func (c *jobCommand) prepare() (*runner.Runner, error) {
	if c.process == nil {
		return c.Runner, nil
	}
	p, err := c.process()
	if err != nil {
		return nil, err
	}
	return c.WithProcess(p), nil
}

// newJobWorker returns a worker. cancel must cancel the context that is passed to its run method.
func newJobWorker(command *jobCommand, o jobOptions, cancel context.CancelFunc) (w *jobWorker, err error) {
	w = &jobWorker{Runner: command.Runner, attempts: o.AttemptOptions, minHold: o.job.MinHold, cancel: cancel}
	w.command.Store(command)
	o.job.Notify, o.job.Overrun = w.notify, w.notify
	o.job.Finish = math.MaxInt64 // Runner.Attempt applies --finish, by sending signals
	w.job, err = job.New(w.Conn.Recipes, w.Name, &o.job)
	return w, err
}

// run runs the job until ctx is canceled or a permanent error occurs.
func (w *jobWorker) run(ctx context.Context) error {
	defer w.tails.Detach()
	return w.job.Run(ctx, w.runTick)
}

// handleSignals handles signals until done is closed. Closing canceled counts as SIGTERM.
func (w *jobWorker) handleSignals(canceled, done <-chan struct{}) {
	for {
		select {
		case <-canceled:
			canceled = nil
			w.handleSignal(syscall.SIGTERM)
		case sig := <-w.Signals:
			if w.handleSignal(sig) {
				_ = w.Conn.Recipes.Close() // releases the lock immediately; Runner.Close gets the same error and reports it
			}
		case <-done:
			return
		}
	}
}

// handleSignal forwards sig to the running command, and makes that run the last. Between runs, it stops the job.
// SIGUSR1 and SIGUSR2 are only forwarded, and never stop the job. handleSignal reports whether to release the lock
// without waiting for --min-hold.
func (w *jobWorker) handleSignal(sig os.Signal) (release bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	shutdown := !runner.IsCommandSignal(sig)
	if shutdown && w.shutdown == nil {
		w.shutdown = sig
	}
	switch {
	case w.forward != nil:
		select {
		case w.forward <- sig:
		default: // drop the signal if the buffer is full
		}
	case shutdown:
		w.cancel()
		if time.Since(w.lastStart) >= w.minHold {
			return false
		}
		if w.reportedMinHold {
			return true
		}
		w.reportedMinHold = true
		explain.ReportMinHold(w.Runner, fmt.Sprintf("job %q", w.Name), w.minHold)
	}
	return false
}

// stop stops the job and makes runJob return result.
func (w *jobWorker) stop(result error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.result = result
	w.cancel()
}

// runTick runs the command for one tick. If a shutdown signal arrives during the run, lockctl exits with the command's
// exit code. If the command fails with its output closed, lockctl exits so that another process can take over.
func (w *jobWorker) runTick(ctx context.Context, run *job.Run) error {
	command := w.command.Load()
	prepared, err := command.prepare()
	if err != nil {
		return err
	}
	stdin, closeStdin, err := runner.OpenInput(command.input)
	if err != nil {
		return err
	}
	defer closeStdin()
	forward := w.startForwarding()
	l := runner.Lease{
		Lease: jobLease{run, ctx}, What: fmt.Sprintf("job %q", w.Name), Stdin: stdin,
		Env: []string{
			"LOCKCTL_NAME=" + w.Name,
			"LOCKCTL_TOKEN=" + statejson.Token(run.Token),
			"LOCKCTL_TICK=" + run.Tick.Format(time.RFC3339Nano),
			"LOCKCTL_ATTEMPT=" + strconv.Itoa(run.Attempt),
			"LOCKCTL_MISSED=" + strconv.Itoa(run.Missed),
			"LOCKCTL_MANUAL=" + map[bool]string{false: "0", true: "1"}[run.Manual != nil],
		},
	}
	stdout := w.Env.Stdout
	if w.Env.JSON() {
		stdout = w.Env.Stderr // standard output is reserved for events
	}
	tail := runner.NewStderrTail(stdout, w.Env.Stderr, w.attempts.StoreOutput)
	l.Stdout, l.Stderr = tail.Files()
	l.Stdout = cmp.Or(l.Stdout, stdout)
	r := prepared.WithSignals(forward).Attempt(l, w.attempts)
	text := w.tails.Finish(tail)
	if r.Err == nil && w.attempts.StoreOutput != runner.StoreAll {
		text = ""
	}
	run.Report(commandExitCode(r.Err), text)
	shutdown := w.stopForwarding()
	if shutdown || cmdutil.IsBrokenPipe(r.Err) {
		w.stop(r.Err)
	}
	return r.Err
}

// commandExitCode returns the exit code of a command that ended with err, or -1 if it has none.
func commandExitCode(err error) int {
	var exit *cmdutil.ExitError
	switch {
	case err == nil:
		return 0
	case errors.As(err, &exit) && !runner.IsLost(err):
		return exit.Code
	}
	return -1
}

// startForwarding returns the channel that receives the signals for a run. If a shutdown has started since the tick was claimed,
// the run still gets its time to finish, because no other process may run that tick.
func (w *jobWorker) startForwarding() <-chan os.Signal {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.forward, w.lastStart = make(chan os.Signal, 16), time.Now()
	if w.shutdown != nil {
		w.forward <- w.shutdown
	}
	return w.forward
}

// stopForwarding marks the end of a run, and reports whether a shutdown has started.
func (w *jobWorker) stopForwarding() (shutdown bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.forward = nil
	return w.shutdown != nil
}

// A jobLease adapts a job.Run for use in a runner.Lease.
type jobLease struct {
	*job.Run
	ctx context.Context // canceled when the lock is lost
}

func (l jobLease) Context() context.Context { return l.ctx }

// notify reports a job event.
func (w *jobWorker) notify(e job.Event) {
	if w.Env.JSON() {
		err := output.WriteJSON(w.Env, newJobEventJSON(w.Conn, e))
		if err != nil && e.Kind != job.Overrun { // during an overrun, stopping would terminate the running command
			w.stop(err)
		}
	}
	text, important := describeJobEvent(w.Conn.Backend, e)
	if e.Kind == job.Overrun && w.attempts.MaxRun > 0 {
		important = false // --max-run already limits the run
	}
	if e.Kind == job.ScheduleDiffers && w.Scheduler {
		text = e.String() + "; update and reload the crontab on every host"
	}
	if e.Kind == job.Unreachable && !w.outages.due() {
		return
	}
	if important || w.Verbose {
		w.Env.Logf("%s", text)
	}
}

// An outageLog keeps the workers of one client from all logging the same outage.
type outageLog struct{ last atomic.Pointer[time.Time] }

// due reports whether to log an outage now. For a nil outageLog, it always reports true.
func (l *outageLog) due() bool {
	if l == nil {
		return true
	}
	last, now := l.last.Load(), time.Now()
	return (last == nil || now.Sub(*last) > 10*time.Second) && l.last.CompareAndSwap(last, &now)
}

// describeJobEvent returns the message for e, and reports whether to log it even without --verbose.
func describeJobEvent(b backend.Backend, e job.Event) (text string, important bool) {
	switch e.Kind {
	case job.Holding, job.Started:
		return e.String(), false
	case job.Ended:
		return e.String(), e.Attempt.Outcome != job.Completed
	case job.Overrun:
		return e.String() + "; use --max-run DURATION to limit the run time", true
	case job.ScheduleDiffers:
		return e.String() + "; stop the processes with the outdated schedule, or give this job another name", true
	case job.Unreachable:
		return fmt.Sprintf("%s is unavailable, retrying: %v", b.Name(), e.Err), true
	}
	return e.String(), true
}

// jobEventJSON is an event in the JSON output of "lockctl job".
//
// Values of "event":
//   - "holding": This process acquired the job's lock and will run the upcoming ticks. Fields: "token", "next".
//   - "started": The command started for a tick. Fields: Attempt fields.
//   - "overrun": The command is still running, and is delaying the next tick. Printed at most once per attempt.
//     Fields: Attempt fields, "next".
//   - "completed": The command exited with code 0, and the result was recorded. Fields: Attempt fields.
//   - "failed": The command failed, and the result was recorded. Fields: Attempt fields, "error".
//   - "abandoned": This process found an earlier attempt whose process died or lost the lock. That attempt may have
//     done some or all of its work. Fields: Attempt fields.
//   - "unrecorded": An attempt ended, but its result could not be recorded. Fields: Attempt fields, "error".
//   - "skipped": One or more ticks were skipped. Fields: "skipped", "tick".
//   - "asked": This process received a release request. The next waiter acquires the lock once the current run has
//     finished. Fields: "by", "reason".
//   - "paused", "frozen": A run is due, but a pause or a freeze keeps it from starting. Fields: "by", "reason",
//     "until".
//   - "lost": This process lost the lock or its queue entry, and is rejoining the wait queue. Fields: "error".
//   - "unreachable": The backend is unreachable. This process keeps retrying. Fields: "error".
//   - "schedule-differs": This process is waiting, and the holder has another schedule or time zone. Printed again
//     when the holder's schedule changes. Fields: "schedule", "holder_schedule", "by" (the holder).
//   - "schedule-matches": After "schedule-differs", this process's schedule has taken effect. Fields: "schedule",
//     "holder_schedule", "by" (the holder).
type jobEventJSON struct {
	output.Event
	Token   string         `json:"token,omitempty"`   // the fencing token
	Tick    time.Time      `json:"tick,omitzero"`     // the scheduled time of the tick, or of the latest skipped tick
	Attempt int            `json:"attempt,omitempty"` // the attempt number, starting at 1
	Missed  int            `json:"missed,omitempty"`  // the number of missed ticks that this run covers
	By      *recipes.Owner `json:"by,omitempty"`      // the process behind the attempt, request, pause or freeze
	Again   bool           `json:"again,omitempty"`   // true if a failed or abandoned tick will be retried
	Skipped int            `json:"skipped,omitempty"` // the number of skipped ticks, capped at 1000
	Next    time.Time      `json:"next,omitzero"`     // the time of the next tick
	Reason  string         `json:"reason,omitempty"`  // the reason for the request, pause or freeze
	Error   string         `json:"error,omitempty"`   // the error message
	Manual  bool           `json:"manual,omitempty"`  // true in the events of a manual run
	Until   time.Time      `json:"until,omitzero"`    // when the pause or freeze expires

	Schedule       string `json:"schedule,omitempty"`        // this process's schedule
	HolderSchedule string `json:"holder_schedule,omitempty"` // the holder's schedule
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
	case job.ScheduleDiffers, job.ScheduleMatches:
		out.By, out.Schedule, out.HolderSchedule = &e.Holder, e.Schedule, e.HolderSchedule
	case job.Suspended:
		if p := e.Pause; p != nil {
			out.Type, out.By, out.Reason, out.Until = "paused", &p.By, p.Reason, p.Until
		} else if f := e.Freeze; f != nil {
			out.Type, out.By, out.Reason, out.Until = "frozen", &f.By, f.Reason, f.Until
		}
	case job.Asked:
		by := e.Request.By
		out.By, out.Reason = &by, e.Request.Why
	case job.Started, job.Overrun, job.Ended, job.Unrecorded:
		by := e.Attempt.By
		out.Tick, out.Attempt, out.Missed = e.Attempt.Tick, e.Attempt.Attempt, e.Attempt.Missed
		out.Token, out.By, out.Manual = statejson.Token(e.Attempt.Token), &by, e.Attempt.Manual != nil
		if e.Kind == job.Ended {
			out.Type = string(e.Attempt.Outcome)
		}
	}
	return out
}
