package job_test

import (
	"context"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/job"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/memory"
)

// TestFreezesWithOneTimestamp lifts one of two simultaneous freezes. A job and a lock's waiter must report the other.
func TestFreezesWithOneTimestamp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var blockedBy atomic.Pointer[recipes.Freeze]
		var o memory.Options
		o.Client.Trace = &recipes.Trace{Blocked: func(_ context.Context, w recipes.WaitInfo) { blockedBy.Store(w.Freeze) }}
		c, err := memory.Open(memory.NewServer(), &o)
		require.NoError(t, err)
		defer c.Close()
		var running sync.WaitGroup
		defer running.Wait()
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		for target, until := range map[string]time.Time{"prod/": {}, "prod/db/": time.Now().Add(time.Hour)} {
			running.Go(func() {
				_, err := c.Freeze(ctx, target, &recipes.FreezeOptions{Until: until})
				assert.NoError(t, err)
			})
		}
		running.Wait()

		j, err := job.New(c, "prod/db/backup", &job.Options{Every: time.Minute})
		require.NoError(t, err)
		m, err := c.Mutex("prod/db/schema", nil)
		require.NoError(t, err)
		running.Go(func() { _ = j.Run(ctx, func(context.Context, *job.Run) error { return nil }) })
		running.Go(func() { _, _ = m.Lock(ctx) })
		for _, target := range []string{"prod/", "prod/db/"} {
			time.Sleep(5 * time.Minute)
			state, err := job.Inspect(ctx, c, "prod/db/backup")
			require.NoError(t, err)
			assert.Equal(t, target, state.Frozen.Target, "the job")
			assert.Equal(t, target, blockedBy.Load().Target, "the waiter")
			x, err := c.Explain(ctx, "prod/db/schema")
			require.NoError(t, err)
			assert.Equal(t, target, x.Lock.Entries[0].Frozen().Target, "the waiter's record")
			_, err = c.Unfreeze(ctx, target, "")
			require.NoError(t, err)
		}
	})
}
