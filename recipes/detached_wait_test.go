package recipes_test

import (
	"bytes"
	"context"
	"errors"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/detach"
	"github.com/lockctl/lockctl/internal/testing/hookstore"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/driver"
	"github.com/lockctl/lockctl/recipes/recipetest"
)

// pollX makes one call for the detached waiter "run" of the lock "x".
func pollX(ctx context.Context, c *recipes.Client) (recipes.DetachedHold, error) {
	now := time.Now()
	w := &detach.Wait{Since: now, Until: now.Add(time.Hour), Poll: now.Add(time.Second)}
	return c.AcquireDetached(detach.WithWait(ctx, w), "x", time.Hour, &recipes.DetachedOptions{ID: "run"})
}

// addWaiterX leaves the waiter "run" at the front of the queue.
func addWaiterX(f faultTest) {
	key := acquireX(f, time.Hour, nil)
	for _, c := range []*recipes.Client{f.other, f.client} {
		_, err := pollX(f.Context(), c)
		require.ErrorIs(f, err, detach.ErrWaiting)
	}
	noError(f.other.ReleaseDetached(f.Context(), key))
	time.Sleep(time.Millisecond)
}

// TestDetachedWaiterSurvivesAnyFault checks that another process can always take over, and that nothing is left behind.
func TestDetachedWaiterSurvivesAnyFault(t *testing.T) {
	t.Parallel()
	scenarios := map[string]func(injection){}
	for _, name := range []string{"held", "known_freeze"} {
		scenarios[name] = func(in injection) {
			time.AfterFunc(3*time.Second, blockers[name].block(in.faultTest))
			var hold recipes.DetachedHold
			err := detach.ErrWaiting
			in.during(func() {
				for ctx := in.within(outageTime / 2); errors.Is(err, detach.ErrWaiting); {
					hold, err = pollX(ctx, in.client)
				}
			})
			for ctx := in.within(time.Minute); err != nil; time.Sleep(time.Second) {
				require.NoError(in, ctx.Err(), err)
				hold, err = pollX(ctx, in.other)
			}
			time.Sleep(time.Minute)
			require.True(in, noError(in.other.ReleaseDetached(in.Context(), hold.Key)))
			require.Empty(in, append(in.list(driver.SpaceLock), in.list(driver.SpaceWait)...))
		}
	}
	injectEachFault(t, scenarios)
}

func TestGrantOfADetachedWaiterRacesWithAnother(t *testing.T) {
	t.Parallel()
	interleave(t, func(f faultTest, race func(action, rival func())) {
		addWaiterX(f)
		var first, second recipes.DetachedHold
		race(func() { first, _ = pollX(f.Context(), f.client) }, func() { second, _ = pollX(f.Context(), f.other) })
		if second.Key != (recipes.HoldKey{}) {
			require.Equal(f, []any{first.Key, !first.Reused}, []any{second.Key, second.Reused})
		}
		noError(f.other.RenewDetached(f.Context(), first.Key, time.Hour))
	})
}

func TestMirrorGrantsNoDetachedWaiter(t *testing.T) {
	t.Parallel()
	simulate(t, func(f faultTest) {
		noError(noError(f.other.Mutex("x", nil)).Lock(f.Context()))
		holder := f.list(driver.SpaceLock)[0]
		f.store.Filter = func(_ string, ev driver.Event) bool { return ev.Entry.ID != holder.ID } // the waiter appears to be first
		for range 3 {
			_, err := pollX(f.Context(), f.client)
			require.ErrorIs(f, err, detach.ErrWaiting)
		}
	})
}

func TestDetachedWaiterNamesTheCurrentFreeze(t *testing.T) {
	t.Parallel()
	simulate(t, func(f faultTest) {
		noError(f.other.Freeze(f.Context(), "x", &recipes.FreezeOptions{Reason: "first", Until: time.Now().Add(10 * time.Second)}))
		for i := range 20 {
			if _, err := pollX(f.Context(), f.client); i == 0 {
				require.ErrorIs(f, err, recipes.ErrFrozen)
				noError(f.other.Freeze(f.Context(), "x", &recipes.FreezeOptions{Reason: "second"}))
			}
		}
		locks := noError(f.other.Objects(f.Context(), recipes.Filter{Name: "x", Kinds: []recipes.Kind{recipes.KindLock}}))
		require.Equal(f, "second", locks[0].Entries[0].Frozen().Reason)
	})
}

func TestFreezeDuringTheGrantOfADetachedWaiter(t *testing.T) {
	t.Parallel()
	simulate(t, func(f faultTest) {
		addWaiterX(f)
		f.store.Intercept(func(r hookstore.Request) hookstore.Hook {
			if r == (hookstore.Request{Method: "List", Space: driver.SpaceLock, N: 2}) { // the first is for the renewal
				return hookstore.Before(func() { noError(f.other.Freeze(f.Context(), "x", nil)) })
			}
			return nil
		})
		_, err := pollX(f.Context(), f.client)
		require.ErrorIs(f, err, recipes.ErrFrozen)
	})
}

// A skippingStore has watches that skip the grant of a detached hold, and recognize releases, as ZooKeeper's can.
type skippingStore struct{ driver.Store }

func (s skippingStore) Watch(ctx context.Context, scope driver.Scope, sink func(driver.Event)) error {
	return s.Store.Watch(ctx, scope, func(ev driver.Event) {
		ev.Released = ev.Type == driver.Delete
		if ev.Released || !bytes.Contains(ev.Entry.Value, []byte(`"expires"`)) {
			sink(ev)
		}
	})
}

func TestHistoryHasTheBriefHoldOfADetachedWaiter(t *testing.T) {
	t.Parallel()
	simulate(t, func(f faultTest) {
		addWaiterX(f)
		observer := noError(recipes.NewClient(skippingStore{hookstore.New(f, f.server, nil)}, nil))
		f.Cleanup(func() { _ = observer.Close() })
		history, _ := recipetest.Follow(f, observer, recipes.Position{})
		require.Zero(f, history.Holds("x")[0].Granted)
		noError(f.other.ReleaseDetached(f.Context(), noError(pollX(f.Context(), f.client)).Key))
		time.Sleep(time.Minute)
		require.NotZero(f, history.Holds("x")[0].Granted)
	})
}
