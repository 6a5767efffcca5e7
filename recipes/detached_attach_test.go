package recipes_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/driver"
	"github.com/lockctl/lockctl/recipes/memory"
)

// A sinkTimingStore has slow reads, and fails the test if the sink of a watch waits for one.
type sinkTimingStore struct {
	driver.Store
	driver.Detacher
	t *testing.T
}

func (s sinkTimingStore) List(ctx context.Context, scope driver.Scope) ([]driver.Entry, error) {
	time.Sleep(time.Millisecond)
	return s.Store.List(ctx, scope)
}

func (s sinkTimingStore) Watch(ctx context.Context, scope driver.Scope, sink func(driver.Event)) error {
	return s.Store.Watch(ctx, scope, func(ev driver.Event) {
		start := time.Now()
		sink(ev)
		if time.Since(start) > 0 {
			s.t.Error("the sink blocked")
		}
	})
}

func TestAttachedHoldDoesNotBlockItsWatch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		inner, err := memory.NewStore(memory.NewServer(), nil)
		require.NoError(t, err)
		c := newClient(t, sinkTimingStore{inner, inner.(driver.Detacher), t})
		defer c.Close()
		hold, err := c.AcquireDetached(t.Context(), "a", time.Hour, nil)
		require.NoError(t, err)
		attached, err := c.AttachDetached(t.Context(), hold.Key, 0)
		require.NoError(t, err)
		_, err = c.ReleaseDetached(t.Context(), hold.Key)
		require.NoError(t, err)
		time.Sleep(time.Second)
		require.ErrorIs(t, context.Cause(attached.Context()), recipes.ErrLost)
	})
}

func TestAttachedHoldLastsUntilItsDeadline(t *testing.T) {
	for _, d := range []time.Duration{0, 20 * time.Second, time.Hour} {
		simulate(t, func(f faultTest) {
			attached := noError(f.client.AttachDetached(f.Context(), acquireX(f, 10*time.Second, nil), d))
			require.NoError(f, f.client.Close())
			time.Sleep(time.Until(attached.Deadline()))
			require.Len(f, f.entries("x"), 1, d)
		})
	}
}
