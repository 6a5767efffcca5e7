package jobs

import (
	"cmp"
	"context"
	"encoding/json"
	"slices"
	"time"

	"github.com/lockctl/lockctl/cmd/internal/runner"
	"github.com/lockctl/lockctl/internal/concurrency/retry"
	"github.com/lockctl/lockctl/job"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/driver"
)

const (
	// coordinateInterval is the time between a cronCoordinator's rounds, most of which send no request.
	coordinateInterval = 3 * time.Second
	// updateTimeout is how long a rolling update may take. Crontabs that differ for longer belong to different applications.
	updateTimeout = 30 * time.Minute
	// restartTime is how long the processes of a job that a line waits for must be gone. They may belong to another application.
	restartTime = 20 * time.Second
)

// A cronPlan tells the scheduler which jobs to run, or why it must stop.
type cronPlan struct {
	jobs []cronJob
	err  error
}

// A cronCoordinator relates one version of the crontab to the other processes with its prefix. It works in the background, so
// that an outage cannot keep the scheduler from handling signals.
type cronCoordinator struct {
	*runner.Runner
	options  cronOptions
	lines    []cronJob
	previous map[string]cronJob // see binder
	outages  *outageLog
	plans    chan<- cronPlan

	jobs    []cronJob    // the lines that can run, with the names of their jobs
	waiting map[int]bool // see binder; nil until the lines have been bound
	// seen has the last time at which each job had a process that this one waited for.
	seen    map[string]time.Time
	clashes *clashDetector
}

// run sends a plan as soon as the backend allows, and another for each change, until ctx is done.
func (c *cronCoordinator) run(ctx context.Context) {
	c.clashes, c.seen = &clashDetector{Runner: c.Runner, options: c.options}, map[string]time.Time{}
	defer c.clashes.withdraw()
	var since time.Time // of the first binding
	for ; ctx.Err() == nil; retry.Sleep(ctx, coordinateInterval) {
		c.clashes.publish(ctx)
		before := c.waiting
		if before == nil || len(before) > 0 {
			err := c.bind(ctx, before == nil || time.Since(since) < updateTimeout)
			if err != nil && ctx.Err() == nil && c.outages.due() {
				c.Env.Logf("%s is unavailable, retrying: %v", c.Conn.Backend.Name(), err)
			}
		}
		if c.waiting == nil {
			continue
		}
		since = cmp.Or(since, time.Now())
		plan := cronPlan{c.jobs, c.clashes.check(ctx, c.jobs)}
		if plan.err != nil || before == nil || len(before) != len(c.waiting) {
			select {
			case c.plans <- plan:
			case <-ctx.Done():
			}
		}
	}
}

// bind sets c.jobs and c.waiting. It returns only errors that a retry can fix.
func (c *cronCoordinator) bind(ctx context.Context, patient bool) error {
	stored, err := c.listJobs(ctx)
	if c.mustRetry(ctx, err) {
		return err
	}
	b := &binder{lines: c.lines, previous: c.previous, stored: stored, patient: patient}
	b.bind()
	for name, s := range stored {
		if slices.Equal(s.aliases, b.aliases(name, s.aliases)) {
			continue
		}
		if err := c.storeAliases(ctx, b, name); c.mustRetry(ctx, err) {
			return err
		}
	}
	c.jobs = nil
	for i, line := range c.lines {
		line.options.Name = b.jobs[i]
		if b.waiting[i] && len(stored[b.jobs[i]].sessions) > 0 {
			c.seen[b.jobs[i]] = time.Now()
		}
		switch {
		case !b.waiting[i]:
			c.jobs = append(c.jobs, line)
		case !c.waiting[i]:
			c.Env.Logf("%s:%d: this line may replace job %q, so it starts once that job's processes have exited, or in %v; "+
				"if they belong to another application, use --prefix", c.options.file, line.Line, b.jobs[i], updateTimeout)
		}
	}
	c.waiting = b.waiting
	return nil
}

// mustRetry reports whether err is temporary. It logs any other error, which must not keep the jobs from running.
func (c *cronCoordinator) mustRetry(ctx context.Context, err error) bool {
	if err == nil || ctx.Err() != nil || recipes.Retryable(err) {
		return err != nil
	}
	c.Env.Logf("warning: an edited line without a name may run as a second job: %v", err)
	return false
}

// listJobs returns the jobs with the crontab's prefix.
func (c *cronCoordinator) listJobs(ctx context.Context) (map[string]storedJob, error) {
	objects, err := c.Conn.Recipes.Objects(ctx, recipes.Filter{Kinds: []recipes.Kind{recipes.KindJob}, Prefix: c.options.prefix})
	stored, unrelated := map[string]storedJob{}, c.clashes.unrelated(ctx)
	for _, o := range objects {
		state, _ := job.StateOf(o) // the job's worker reports malformed data
		s := storedJob{schedule: state.Schedule}
		if raw, ok := o.State.(recipes.JobState); ok {
			var control struct{ Aliases []string }
			_ = json.Unmarshal(raw.Control, &control) // most jobs have no control
			s.aliases = control.Aliases
		}
		var owners []recipes.Owner
		for _, e := range o.Entries {
			s.sessions, owners = append(s.sessions, e.Session), append(owners, e.Owner)
		}
		if last := cmp.Or(state.Current, state.Last); last != nil && len(owners) == 0 {
			owners = append(owners, last.By)
		}
		s.foreign = len(owners) > 0 && !slices.ContainsFunc(owners, func(o recipes.Owner) bool { return similarLabels(o.Label, c.Label) })
		s.justLeft = time.Since(c.seen[o.Name]) < restartTime
		s.otherVariables = len(s.sessions) > 0 && !slices.ContainsFunc(s.sessions, func(session string) bool {
			id, differs := unrelated[session]
			return !differs || id.Variables == c.options.identity.Variables
		})
		stored[o.Name] = s
	}
	return stored, err
}

// storeAliases updates a job's aliases. They are part of its control, so that removing the job removes them too.
func (c *cronCoordinator) storeAliases(ctx context.Context, b *binder, name string) error {
	register, err := recipes.NewRegisterIn[map[string]json.RawMessage](c.Conn.Recipes, driver.SpaceJobControl, name)
	if err != nil {
		return err
	}
	_, err = register.Update(ctx, func(control map[string]json.RawMessage) (_ map[string]json.RawMessage, err error) {
		if control == nil {
			control = map[string]json.RawMessage{}
		}
		var aliases []string
		_ = json.Unmarshal(control["aliases"], &aliases) // absent before the first edit
		control["aliases"], err = json.Marshal(b.aliases(name, aliases))
		return control, err
	})
	return err
}
