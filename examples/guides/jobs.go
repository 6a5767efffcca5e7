package guides

import (
	"context"
	"time"

	"github.com/lockctl/lockctl/job"
	"github.com/lockctl/lockctl/recipes"
)

// runNightly calls report at 03:00 UTC on one replica, until ctx is canceled.
func runNightly(ctx context.Context, client *recipes.Client, report func(context.Context, time.Time) error) error {
	nightly, err := job.New(client, "reports/nightly", &job.Options{
		Cron:     "0 3 * * *",
		Delivery: job.AtLeastOnce, // retry a run that fails or crashes
		MaxRun:   time.Hour,
	})
	if err != nil {
		return err
	}
	return nightly.Run(ctx, func(ctx context.Context, run *job.Run) error {
		return report(ctx, run.Tick)
	})
}
