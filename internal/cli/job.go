package cli

import (
	"context"
	"fmt"
	"os"
	"strconv"
	"strings"
	"sync"
	"time"
	_ "time/tzdata" // so that --cron knows every zone on every machine

	"github.com/spf13/cobra"

	"github.com/lockctl/lockctl/internal/statejson"
	"github.com/lockctl/lockctl/job"
	"github.com/lockctl/lockctl/recipes"
)

func (a *app) jobCommand() *cobra.Command {
	o := jobOptions{}
	cmd := &cobra.Command{
		Use:         "job NAME --every DURATION|--cron EXPRESSION [flags] -- CMD [ARGS...]",
		Annotations: map[string]string{otherUsage: "NAME --state|--reset [flags]"},
		Short:       "Run a command on a schedule, once across all machines (distributed cron)",
		Long: `Run a command on a schedule until interrupted. Start the same "lockctl job" on several machines,
and only one of them runs the command for each tick (scheduled time). Requires etcd or ZooKeeper.

The process that holds the job's lock runs the command. If that process exits or crashes, the
next waiter takes over. The backend records the last tick. Use --state to show the job's state,
and --reset to clear it.

If the job's lock cannot be renewed, the command and its child processes receive SIGTERM, and then
SIGKILL before another process can run the job. A shutdown signal sent to lockctl is forwarded to
the running command. If the command then exits
with code 0, the run counts as successful. With --finish, lockctl gives the command time to complete
before forwarding the signal, and a run that has to be interrupted always counts as failed.

The command has empty standard input and receives these environment variables:
  LOCKCTL_TICK      scheduled time of this run
  LOCKCTL_ATTEMPT   attempt number for this tick
  LOCKCTL_MISSED    number of missed ticks that this run also covers
  LOCKCTL_NAME      name of the job
  LOCKCTL_TOKEN     fencing token
  LOCKCTL_OWNER     identity of the holder
  LOCKCTL_DEADLINE  time at which the hold expires unless it is renewed

lockctl exits with 0 if interrupted between runs, with the command's exit code if interrupted
during a run, or:
   64  invalid input
   69  backend unavailable at startup
   77  access denied
  126  command cannot be run
  127  command not found`,
		Example: `  lockctl job reports/daily --cron "0 3 * * *" -- ./report.sh
  lockctl job reports/daily --cron "30 2 * * *" --location Europe/Berlin --missed once -- ./report.sh
  lockctl job sync --every 5m --at-least-once --finish 1m --max-run 1h -- ./sync.sh
  lockctl job sync --state`,
		Args: arguments(1, 1<<10),
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := o.set(args, cmd.ArgsLenAtDash(), cmd.Flags().Changed); err != nil {
				return err
			}
			switch {
			case o.state:
				return a.jobState(cmd.Context(), o.name)
			case o.reset:
				return a.jobReset(cmd.Context(), o.name)
			}
			return a.runJob(cmd.Context(), o)
		},
	}
	o.flags(cmd)
	return cmd
}

// jobOptions are the flags and arguments of job.
type jobOptions struct {
	sessionOptions
	attemptOptions
	state    bool
	reset    bool
	location string
	missed   string
	atLeast  bool
	job      job.Options
}

func (o *jobOptions) flags(cmd *cobra.Command) {
	flags := cmd.Flags()
	flags.DurationVar(&o.job.Every, "every", 0, "`DURATION`: interval between ticks; ticks are aligned to the Unix epoch")
	flags.StringVar(&o.job.Cron, "cron", "", "cron `EXPRESSION`: minute, hour, day, month and weekday, with an optional leading seconds field")
	flags.StringVar(&o.location, "location", "", "time `ZONE` for --cron, such as Europe/Berlin (default: UTC)")
	flags.BoolVar(&o.atLeast, "at-least-once", false, "retry a tick if the command fails or the process crashes (default: at most once)")
	flags.IntVar(&o.job.MaxAttempts, "attempts", 0, "maximum `NUMBER` of attempts per tick, with --at-least-once (default: 3)")
	flags.DurationVar(&o.job.RetryPause, "retry-pause", 0, "`DURATION`: delay before a retry, with --at-least-once (default: 10s)")
	flags.StringVar(&o.missed, "missed", "skip", "`POLICY` for missed ticks: skip, once (one run for all of them) or each (one run per tick)")
	flags.IntVar(&o.job.MaxMissed, "max-missed", 0, "maximum `NUMBER` of missed ticks to run, with --missed each (default: 10)")
	flags.DurationVar(&o.job.Grace, "grace", 0, "`DURATION` after which a late tick counts as missed, with --missed skip (default: 1m)")
	flags.DurationVar(&o.job.MinHold, "min-hold", 0, "minimum `DURATION` to hold the job's lock after each run starts")
	flags.BoolVar(&o.job.Rotate, "rotate", false, "pass the job to the next waiter after each tick")
	flags.BoolVar(&o.state, "state", false, "show the last tick, the next tick and the current holder")
	flags.BoolVar(&o.reset, "reset", false, "clear the job's stored state and resume from the next tick")
	o.attemptOptions.flags(flags, "run")
	o.sessionOptions.flags(flags, "`DURATION` after which another process takes over if this one crashes")
	rare(flags, "attempts", "grace", "max-missed", "min-hold", "retry-pause", "rotate", "reset")
}

// set takes the arguments, of which those from dash on stood behind "--", and
// checks what can be checked before anything is sent.
func (o *jobOptions) set(args []string, dash int, given func(flag string) bool) error {
	args, dash = nameFirst(args, dash)
	if o.state || o.reset {
		return o.checkAlone(args, dash, given)
	}
	if err := o.sessionOptions.set("job NAME --every 1h", "job", args, dash, given); err != nil {
		return err
	}
	switch {
	case len(o.command) == 0:
		return errNoCommand("job NAME --every 1h")
	case given("every") && given("cron"):
		return usageError("--every and --cron are mutually exclusive")
	case !given("every") && !given("cron"):
		return usageError("--every or --cron is required")
	case given("cron") && o.job.Cron == "":
		return usageError("--cron must not be empty")
	case o.location != "" && o.job.Cron == "":
		return usageError("--location requires --cron")
	}
	return o.complete(given)
}

// checkAlone checks that nothing is given that is for running a job.
func (o *jobOptions) checkAlone(args []string, dash int, given func(flag string) bool) error {
	o.name = args[0]
	mode := "--state"
	if o.reset {
		mode = "--reset"
	}
	if o.state && o.reset {
		return usageError("--state and --reset are mutually exclusive")
	}
	for _, flag := range []string{"every", "cron", "location", "at-least-once", "attempts", "retry-pause", "missed",
		"max-missed", "grace", "min-hold", "rotate", "finish", "max-run", "ttl", "label", "link", "all-processes"} {
		if given(flag) {
			return usageError("%s and --%s are mutually exclusive", mode, flag)
		}
	}
	if dash >= 0 || len(args) > 1 {
		return usageError("%s does not take a command", mode)
	}
	return nil
}

// complete makes the options of the job from the flags.
func (o *jobOptions) complete(given func(flag string) bool) error {
	if err := o.check(given); err != nil {
		return err
	}
	policies := map[string]job.Missed{"skip": job.SkipMissed, "once": job.RunOnce, "each": job.RunEach}
	var ok bool
	if o.job.Missed, ok = policies[o.missed]; !ok {
		return usageError("--missed must be skip, once or each, not %q", o.missed)
	}
	if o.atLeast {
		o.job.Delivery = job.AtLeastOnce
	}
	for _, positive := range []struct {
		flag  string
		value int64
		needs string
		has   bool
	}{
		{"every", int64(o.job.Every), "", true},
		{"attempts", int64(o.job.MaxAttempts), "--at-least-once", o.atLeast},
		{"retry-pause", int64(o.job.RetryPause), "--at-least-once", o.atLeast},
		{"max-missed", int64(o.job.MaxMissed), "--missed each", o.job.Missed == job.RunEach},
		{"grace", int64(o.job.Grace), "--missed skip", o.job.Missed == job.SkipMissed},
		{"min-hold", int64(o.job.MinHold), "", true},
	} {
		switch {
		case !given(positive.flag):
		case !positive.has:
			return usageError("--%s requires %s", positive.flag, positive.needs)
		case positive.value <= 0:
			return usageError("--%s must be positive", positive.flag)
		}
	}
	if o.location != "" {
		loc, err := time.LoadLocation(o.location)
		if err != nil {
			return usageError("--location: %v", err)
		}
		o.job.Location = loc
	}
	return flagError(o.job.Validate(), map[string]string{
		"Options.Every": "--every", "Options.Cron": "--cron", "Options.Location": "--location",
		"Options.MaxAttempts": "--attempts", "Options.MaxMissed": "--max-missed",
	})
}

// runJob waits in line and runs the command for each tick, until a signal arrives or trying
// again can't help.
func (a *app) runJob(ctx context.Context, o jobOptions) (err error) {
	s, err := a.startSession(ctx, o.sessionOptions, dialOptions{allRecipes: true})
	if err != nil {
		return err
	}
	defer s.close(&err)
	null, err := os.Open(os.DevNull)
	if err != nil {
		return err
	}
	defer null.Close()
	if err := s.checkNested(ctx, []string{o.name}, false); err != nil {
		return err
	}
	s.sayQueues(ctx, []string{o.name})
	if text := eitherDay(o.job.Cron); text != "" {
		s.say("job %q %s", o.name, text)
	}

	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	w := &jobWorker{session: s, attempts: o.attemptOptions, minHold: o.job.MinHold, stdin: null, cancel: cancel}
	o.job.Notify, o.job.Overrun = w.notify, w.notify
	j, err := job.New(s.client, o.name, &o.job)
	if err != nil {
		return err
	}
	s.notifyReady("")
	end := make(chan struct{})
	var hearing sync.WaitGroup
	hearing.Go(func() { w.hearSignals(end) })
	err = j.Run(ctx, w.tick)
	close(end)
	hearing.Wait()
	if ctx.Err() != nil {
		return w.result
	}
	return err
}

// eitherDay explains an expression that has more ticks here, as in Kubernetes, than crontab(5)
// gives it, or returns "".
func eitherDay(expression string) string {
	fields := strings.Fields(expression)
	if len(fields) > 0 && strings.Contains(fields[0], "=") { // a time zone
		fields = fields[1:]
	}
	if len(fields) < 5 {
		return ""
	}
	day, weekday := fields[len(fields)-3], fields[len(fields)-1]
	all := func(field string) bool { return field == "*" || field == "?" || field == "*/1" }
	if all(day) || all(weekday) || day[0] != '*' && weekday[0] != '*' {
		return ""
	}
	return fmt.Sprintf("runs when either the day of the month (%s) or the weekday (%s) matches; crontab(5) would require both", day, weekday)
}

// A jobWorker runs a command for each tick of a job.
type jobWorker struct {
	*session
	attempts attemptOptions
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

// hearSignals takes signals until end is closed.
func (w *jobWorker) hearSignals(end <-chan struct{}) {
	for {
		select {
		case sig := <-w.signals:
			if w.signal(sig) {
				_ = w.client.Close() // releases the lock at once; who closes it next hears the same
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
	ends := !forCommand(sig)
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
		w.sayKeeping(fmt.Sprintf("job %q", w.name), w.minHold)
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
	l := lease{
		Lease: jobLease{run, ctx}, what: fmt.Sprintf("job %q", w.name), stdin: w.stdin,
		env: []string{
			"LOCKCTL_NAME=" + w.name,
			"LOCKCTL_TOKEN=" + statejson.Token(run.Token),
			"LOCKCTL_TICK=" + run.Tick.Format(time.RFC3339Nano),
			"LOCKCTL_ATTEMPT=" + strconv.Itoa(run.Attempt),
			"LOCKCTL_MISSED=" + strconv.Itoa(run.Missed),
		},
	}
	if w.json() {
		l.stdout = w.Stderr // standard output has the events
	}
	s := *w.session
	s.signals = forward
	r := s.attempt(l, w.attempts)
	if !w.setForward(nil) {
		w.stop(r.err)
	}
	w.sayCounted(fmt.Sprintf("tick %s of job %q", run.Tick.Format(time.RFC3339Nano), w.name), r)
	return r.err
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
	if w.json() {
		err := w.writeJSON(newJobJSON(w.backend, w.client.Engine(), e))
		if err != nil && e.Kind != job.Overrun { // then a command runs, which that would end
			w.stop(err)
		}
	}
	text, important := tellJob(w.backend, e)
	if e.Kind == job.Overrun && w.attempts.maxRun > 0 {
		important = false // it will be ended
	}
	if important || w.verbose {
		w.say("%s", text)
	}
}

// tellJob says what has happened, and whether a person wants to know that in any case.
func tellJob(b backend, e job.Event) (text string, important bool) {
	switch e.Kind {
	case job.Holding, job.Started:
		return e.String(), false
	case job.Ended:
		return e.String(), e.Attempt.Outcome != job.Completed
	case job.Overrun:
		return e.String() + "; use --max-run DURATION to limit the run time", true
	case job.Unreachable:
		return fmt.Sprintf("%s is unreachable, retrying: %v", b.name(), e.Err), true
	}
	return e.String(), true
}

// jobJSON is a line of job: something that has happened.
type jobJSON struct {
	Event   string         `json:"event"`
	Time    time.Time      `json:"time"`
	Backend string         `json:"backend"`
	Engine  string         `json:"engine"`
	Name    string         `json:"name"`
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

func newJobJSON(b backend, engine string, e job.Event) jobJSON {
	out := jobJSON{
		Event: e.Kind.String(), Time: time.Now().UTC(), Backend: b.name(), Engine: engine, Name: e.Name,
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
			out.Event = string(e.Attempt.Outcome)
		}
	}
	return out
}
