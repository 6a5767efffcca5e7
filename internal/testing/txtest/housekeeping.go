package txtest

import (
	"context"
	"errors"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/txstore"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/driver"
	"github.com/lockctl/lockctl/recipes/recipetest"
)

// testSkippedChange hides one change from a watch. A later change of the same register reveals the gap at once, and
// otherwise a periodic read does.
func testSkippedChange(t *testing.T, e env) {
	var hide atomic.Bool
	watcher := e.OpenWith(t, recipetest.Options{Root: e.Root}, func(b *txstore.Backend, _ *recipes.LeaseOptions) {
		b.Ops = Intercept(b.Ops, func(ctx context.Context, _ string, _ bool, send func(context.Context) (any, error)) (any, error) {
			reply, err := send(ctx)
			if batch, ok := reply.(txstore.Batch); ok && len(batch.Changes) > 0 && hide.Swap(false) {
				batch.Changes = nil
				return batch, err
			}
			return reply, err
		})
	})
	t.Cleanup(func() { require.NoError(t, watcher.Close()) })
	var snapshots, changes atomic.Int32
	background(t, func(ctx context.Context) {
		for change, err := range watcher.Watch(ctx, recipes.Filter{}) {
			assert.NoError(t, err)
			if change.Kind == recipes.WatchSynced {
				snapshots.Add(1)
			} else if change.Object.Name == "hidden" {
				changes.Add(1)
			}
		}
	})
	c := e.client(t, "", 0)
	add := func(name string) {
		counter, err := c.Counter(name)
		require.NoError(t, err)
		_, err = counter.Add(t.Context(), 1)
		require.NoError(t, err)
		time.Sleep(time.Second) // simulated
	}
	for range 200 {
		add("busy")
	}
	require.EqualValues(t, 1, snapshots.Load(), "a complete log needs no new snapshot")
	hide.Store(true)
	add("busy")
	add("busy")
	require.EqualValues(t, 2, snapshots.Load())
	hide.Store(true)
	add("hidden")
	require.Zero(t, changes.Load())
	time.Sleep(time.Minute + time.Second)
	require.NotZero(t, changes.Load())
}

// stuckSession fails to remove one session, and lists that session first.
type stuckSession struct{ txstore.Ops }

func (o stuckSession) Read(ctx context.Context, scope driver.Scope) (txstore.Snapshot, error) {
	snapshot, err := o.Ops.Read(ctx, scope)
	snapshot.Expired = slices.Insert(snapshot.Expired, 0, "stuck")
	return snapshot, err
}

func (o stuckSession) EndSession(ctx context.Context, session string, ifExpired bool) (int, bool, error) {
	if session == "stuck" {
		return 0, false, errors.New("damaged row")
	}
	return o.Ops.EndSession(ctx, session, ifExpired)
}

func testStuckSession(t *testing.T, e env) {
	warnings := make(chan error, 10)
	trace := &recipes.Trace{Warned: func(_ context.Context, err error) { warnings <- err }}
	c := e.OpenWith(t, recipetest.Options{Root: e.Root, Trace: trace}, func(b *txstore.Backend, _ *recipes.LeaseOptions) { b.Ops = stuckSession{b.Ops} })
	t.Cleanup(func() { require.NoError(t, c.Close()) })
	for range 2 {
		e.crash(t, 1)
		_, err := c.Objects(t.Context(), recipes.Filter{})
		require.NoError(t, err)
		require.Empty(t, e.Left(t, e.Root))
	}
	require.Len(t, warnings, 1)
	require.ErrorContains(t, <-warnings, "damaged row")
}
