package action

import (
	"context"
	"errors"
	"time"

	"github.com/lockctl/lockctl/console/access"
	"github.com/lockctl/lockctl/internal/format/human"
	"github.com/lockctl/lockctl/job"
	"github.com/lockctl/lockctl/operate"
	"github.com/lockctl/lockctl/recipes"
)

const (
	// maxRunDelay is how long a request for a run waits for the current run to end.
	maxRunDelay = 24 * time.Hour
	// startGrace is how long the response waits for an idle job to start the run.
	startGrace = 3 * time.Second
)

// jobActions are the actions on jobs, in addition to those on all locks.
var jobActions = []*Action{
	{
		Name: "run", Label: "Run now", Permission: access.Requeue, Kinds: []recipes.Kind{recipes.KindJob},
		KeepsButton: true, Strict: true,
		WhileFrozen: "The job is frozen, so a run cannot start. Unfreeze it first, or use “lockctl job run” with --override-freeze.",
		Unavailable: func(o recipes.Object, _ time.Time) string {
			s, err := job.StateOf(o)
			if err != nil {
				return "The job's stored state is malformed."
			}
			return whyNoRun(s)
		},
		Describe: describeRun,
		Run:      runJob,
		Command:  func(r *Request) string { return r.command("job run", r.withReason()) },
		Done: func(o Outcome) string {
			if o.Pending {
				return "The run was requested. It starts as soon as the job's process has finished its current run and received the request."
			}
			return "The run has started."
		},
		Audit: map[recipes.Action]string{recipes.ActRun: "ran the job"},
	},
	{
		Name: "pause", Label: "Pause", Permission: access.Configure, Kinds: []recipes.Kind{recipes.KindJob},
		Params: []string{"for"},
		Unavailable: func(o recipes.Object, _ time.Time) string {
			if o.Gone() {
				return noSuchJob
			}
			return unless(jobState(o).Pause == nil, "This job is already paused. Pausing it again replaces the duration and the reason.")
		},
		Describe: describeJobPause,
		Fields: func(*Request) []Field {
			return []Field{Input{
				Name: "for", Label: "Duration", Size: "8",
				Hint: "For example 15m, 2h or 1d. Leave empty to pause the job until it is resumed.",
			}}
		},
		Run:     pauseJob,
		Command: func(r *Request) string { return r.command("job pause", r.withReason(r.optionalFlag("for")...)) },
		Done:    fixed[Outcome]("The job was paused."),
		Audit:   map[recipes.Action]string{recipes.ActPause: "paused the job"},
	},
	{
		Name: "resume", Label: "Resume", Permission: access.Configure, Kinds: []recipes.Kind{recipes.KindJob},
		Strict:      true,
		Unavailable: func(o recipes.Object, _ time.Time) string { return unless(jobState(o).Pause != nil, notPaused) },
		Describe: fixed[*Request]("Scheduled runs start again within a few seconds. " +
			"The job's policy for missed ticks determines whether it catches up on the runs that it skipped."),
		Run: func(ctx context.Context, c *operate.Client, r *Request) (Outcome, error) {
			pause, err := c.ResumeJob(ctx, r.Object.Name, r.reason())
			if err == nil && pause == nil {
				err = errorf(Gone, notPaused)
			}
			return Outcome{}, explainJobError(err)
		},
		Command: func(r *Request) string { return r.command("job resume", r.withReason()) },
		Done:    fixed[Outcome]("The job was resumed."),
		Audit:   map[recipes.Action]string{recipes.ActResume: "resumed the job"},
	},
}

const (
	noSuchJob = "No job with this name exists."
	notPaused = "This job is not paused."
)

// jobState returns the state of a job, which is incomplete if the stored state is malformed.
func jobState(o recipes.Object) job.State {
	s, _ := job.StateOf(o)
	return s
}

// whyNoRun explains why job.RunNow would refuse a request. It can't rule out a freeze.
func whyNoRun(s job.State) string {
	switch {
	case s.Holder == nil && s.Schedule == "":
		return noSuchJob
	case s.Holder == nil, s.Holder.Kind != recipes.KindJob && s.Waiting == 0:
		return "No process is running this job, so a run cannot start. The console does not run jobs itself. Start a process for the job first."
	case s.Holder.Kind == recipes.KindJob && s.Holder.IsLegacy():
		return "The job's process runs a version of lockctl that does not support manual runs. Upgrade it first."
	case s.Requested != nil:
		return human.Escape(s.Requested.By.String(), human.Short) + " has already requested a run, which has not started yet."
	}
	return ""
}

func describeRun(r *Request) string {
	text := "The job's process runs the job once, even during a pause. The schedule does not change, and a failed run is not retried."
	if s := jobState(r.Object); s.Running || s.RunningManually() {
		text += " A run is in progress, so the new run starts after it."
	}
	return text
}

func describeJobPause(r *Request) string {
	text := "No scheduled runs or retries start while the job is paused. A run in progress finishes, and you can still run the job manually."
	for _, e := range r.Object.Entries {
		if e.Kind == recipes.KindJob && e.IsLegacy() {
			return text + " Warning: " + human.Escape(e.Owner.String(), human.Short) + " runs an older version of lockctl, which ignores the pause."
		}
	}
	return text
}

// runJob requests a manual run. A request lasts only while its sender waits, so the waiting continues in the background
// if the run does not start promptly.
func runJob(ctx context.Context, c *operate.Client, r *Request) (Outcome, error) {
	name, options := r.Object.Name, job.RunOptions{Reason: r.reason()}
	s, err := job.Inspect(ctx, c.Recipes, name)
	if err != nil {
		return Outcome{}, err
	}
	if why := whyNoRun(s); why == noSuchJob {
		return Outcome{}, errorf(Gone, noSuchJob)
	} else if why != "" {
		return Outcome{}, errorf(Conflict, "%s", why)
	}
	// RunJob checks this too, but possibly after the response has been sent.
	if f, err := c.Recipes.Frozen(ctx, recipes.KindJob, name); err != nil {
		return Outcome{}, err
	} else if f != nil {
		return Outcome{}, explainJobError(recipes.ErrFrozen)
	}
	t := &task{pluralNoun: "requests", timeout: maxRunDelay, grace: startGrace, run: func(ctx context.Context) error {
		if started, err := c.RunJob(ctx, name, options); started.Manual == nil {
			return explainJobError(err)
		}
		return nil
	}}
	if s.Running || s.RunningManually() {
		t.grace = taskGrace
	}
	return Outcome{task: t}, nil
}

func pauseJob(ctx context.Context, c *operate.Client, r *Request) (Outcome, error) {
	d, err := r.duration()
	if err != nil {
		return Outcome{}, err
	}
	options := job.PauseOptions{Reason: r.reason()}
	if d > 0 {
		options.Until = time.Now().Add(d)
	}
	return Outcome{}, explainJobError(c.PauseJob(ctx, r.Object.Name, options))
}

// explainJobError converts the errors of package job that have a specific remedy.
func explainJobError(err error) error {
	switch {
	case errors.Is(err, job.ErrNoJob):
		return errorf(Gone, noSuchJob)
	case errors.Is(err, recipes.ErrFrozen):
		return errorf(Conflict, "The job is frozen, so no run was started. Unfreeze it first, or use “lockctl job run” with --override-freeze.")
	}
	return err
}
