package recipes_test

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/driver"
	"github.com/lockctl/lockctl/recipes/memory"
)

// A countingReaper treats every detached hold as overdue.
type countingReaper struct {
	driver.Store
	driver.Detacher
	reaped *atomic.Int32
}

func (s countingReaper) Reap(context.Context, driver.Entry) (time.Duration, error) {
	s.reaped.Add(1)
	return 0, driver.ErrGone
}

func TestWatchLetsOtherSubscriptionsSeeAnExpiredHold(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		server, reaped := memory.NewServer(), new(atomic.Int32)
		_, err := openMemory(t, server).AcquireDetached(t.Context(), "a", time.Hour, nil)
		require.NoError(t, err)
		store, err := memory.NewStore(server, nil)
		require.NoError(t, err)
		c := newClient(t, countingReaper{store, store.(driver.Detacher), reaped})
		defer func() { require.NoError(t, c.Close()) }()

		reapedAfter := func(d time.Duration) int32 {
			ctx, cancel := context.WithTimeout(t.Context(), d)
			defer cancel()
			for _, err := range c.Watch(ctx, recipes.Filter{}) {
				require.NoError(t, err)
			}
			return reaped.Load()
		}
		require.Zero(t, reapedAfter(time.Second))
		require.EqualValues(t, 1, reapedAfter(3*time.Second))
	})
}
