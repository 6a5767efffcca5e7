package job_test

import (
	"context"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/denystore"
	"github.com/lockctl/lockctl/job"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/driver"
	"github.com/lockctl/lockctl/recipes/memory"
)

// TestUnauditedOverrideAffectsOnlyItself runs a job in a process that may not write the audit log.
func TestUnauditedOverrideAffectsOnlyItself(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var runs, warnings atomic.Int32
		server, trace := memory.NewServer(), &recipes.Trace{Warned: func(context.Context, error) { warnings.Add(1) }}
		j, err := job.New(denystore.Open(t, server, driver.SpaceAct, &recipes.ClientOptions{Trace: trace}), "report", &job.Options{Cron: "0 0 1 7 *", Location: time.UTC})
		require.NoError(t, err)
		operator, err := memory.Open(server, nil)
		require.NoError(t, err)
		defer operator.Close()
		var running sync.WaitGroup
		defer running.Wait()
		ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
		defer cancel()
		running.Go(func() { _ = j.Run(ctx, func(context.Context, *job.Run) error { runs.Add(1); return nil }) })

		_, err = operator.Freeze(ctx, "report", nil)
		require.NoError(t, err)
		_, err = job.RunNow(ctx, operator, "report", &job.RunOptions{OverrideFreeze: "urgent"})
		require.ErrorContains(t, err, "write audit entry")
		require.Zero(t, runs.Load())

		_, err = operator.Unfreeze(ctx, "report", "")
		require.NoError(t, err)
		_, err = job.RunNow(ctx, operator, "report", nil)
		require.NoError(t, err)
		synctest.Wait()
		require.EqualValues(t, 1, runs.Load())
		require.EqualValues(t, 2, warnings.Load())
	})
}
