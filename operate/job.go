package operate

import (
	"context"
	"time"

	"github.com/lockctl/lockctl/job"
	"github.com/lockctl/lockctl/recipes"
)

// PauseJob stops a job from starting scheduled runs; see [job.Pause].
func (c *Client) PauseJob(ctx context.Context, name string, o job.PauseOptions) error {
	if err := c.requireRecipes("jobs"); err != nil {
		return err
	}
	if err := job.Pause(ctx, c.Recipes, name, &o); err != nil {
		return err
	}
	act := recipes.Act{Do: recipes.ActPause, Kind: recipes.KindJob, Name: name, Reason: o.Reason}
	if !o.Until.IsZero() {
		act.After = "until " + o.Until.UTC().Format(time.RFC3339)
	}
	c.Note(ctx, act)
	return nil
}

// ResumeJob resumes a paused job. It returns the pause that it ended, or nil if the job was not paused.
func (c *Client) ResumeJob(ctx context.Context, name, reason string) (*job.Paused, error) {
	if err := c.requireRecipes("jobs"); err != nil {
		return nil, err
	}
	pause, err := job.Resume(ctx, c.Recipes, name)
	if pause != nil {
		c.Note(ctx, recipes.Act{Do: recipes.ActResume, Kind: recipes.KindJob, Name: name, Before: pause.String(), Reason: reason})
	}
	return pause, err
}

// RunJob runs a job once, outside its schedule; see [job.RunNow]. The process that runs the job writes the audit
// entry.
func (c *Client) RunJob(ctx context.Context, name string, o job.RunOptions) (job.Attempt, error) {
	if err := c.requireRecipes("jobs"); err != nil {
		return job.Attempt{}, err
	}
	return job.RunNow(ctx, c.Recipes, name, &o)
}
