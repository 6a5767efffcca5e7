package recipes_test

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/detach"
	"github.com/lockctl/lockctl/internal/testing/hookstore"
	"github.com/lockctl/lockctl/internal/testing/locktest"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/driver"
	"github.com/lockctl/lockctl/recipes/memory"
)

func requirePending(t testing.TB, err error) *recipes.BreakPendingError {
	t.Helper()
	pending, ok := errors.AsType[*recipes.BreakPendingError](err)
	require.True(t, ok, "%v", err)
	require.ErrorIs(t, err, recipes.ErrHeld)
	return pending
}

func TestBreakOfAHealthyHolderTakesASecond(t *testing.T) {
	simulate(t, func(f faultTest) {
		hold, start := lock(f.T, f.client, "x"), time.Now()
		require.NoError(f, f.other.Break(f.Context(), "x", f.entries("x")[0], "stuck"))
		requireStopped(f, hold, recipes.LostBroken)
		require.Less(f, time.Since(start), 1300*time.Millisecond)
		require.Empty(f, f.list(driver.SpaceInbox))
	})
}

func TestBreakWaitsForADisconnectedHolder(t *testing.T) {
	simulate(t, func(f faultTest) {
		disconnect := f.disconnectable()
		hold, start := lock(f.T, f.client, "x"), time.Now()
		entry := f.entries("x")[0]
		disconnect()
		require.NoError(f, f.other.Break(f.Context(), "x", entry, "stuck"))
		requireStopped(f, hold, recipes.LostExpired)
		require.LessOrEqual(f, time.Since(start), entry.BreakDelay(start))
	})
}

// A session that is renewed but reads nothing keeps extending its deadline, so no timer could make its removal safe.
func TestBreakNeverRemovesAnOwnerThatKeepsRenewing(t *testing.T) {
	for name, i := range map[string]int{"holder": 0, "waiter": 1} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(f faultTest) {
				f.store.Filter = func(space string, _ driver.Event) bool { return space != driver.SpaceInbox }
				hold := lock(f.T, f.client, "x")
				locktest.Async(f.Context(), noError(f.client.Mutex("x", nil)).Lock)
				require.True(f, requirePending(f, f.other.Break(f.Context(), "x", f.entries("x")[i], "stuck")).Overdue())
				time.Sleep(2 * time.Hour)
				require.NoError(f, hold.Context().Err())
				require.Len(f, f.entries("x"), 2)
				require.Empty(f, f.list(driver.SpaceInbox), "the notice must expire")
			})
		})
	}
}

func TestBreakUnderFaultsNeverOverlaps(t *testing.T) {
	t.Parallel()
	injectEachFault(t, map[string]func(injection){"healthy holder": func(in injection) {
		hold := lock(in.T, in.other, "x")
		holder := in.entries("x")[0]
		in.during(func() {
			err := in.client.Break(in.within(outageTime/2), "x", holder, "stuck")
			if _, pending := errors.AsType[*recipes.BreakPendingError](err); err != nil && !pending {
				in.requireExplained(err)
				return
			}
			time.Sleep(2 * time.Second)
			requireStopped(in, hold, recipes.LostBroken)
		})
	}})
}

func TestBreakOfADetachedHoldWaitsForItsExpiry(t *testing.T) {
	simulate(t, func(f faultTest) {
		hold := noError(f.client.AcquireDetached(f.Context(), "x", 30*time.Second, nil))
		require.NoError(f, f.other.Break(f.Context(), "x", f.entries("x")[0], "stuck"))
		require.WithinRange(f, time.Now(), hold.Expires, hold.Expires.Add(time.Second))

		run := &recipes.DetachedOptions{ID: "run"}
		hold = noError(f.client.AcquireDetached(f.Context(), "x", time.Hour, run))
		work, start := attach(f, f.client, hold.Key), time.Now()
		require.False(f, requirePending(f, f.other.Break(f.Context(), "x", f.entries("x")[0], "stuck")).Overdue())
		require.Zero(f, time.Since(start))
		<-work.Context().Done()
		locktest.RequireLost(f, work.Unlock(f.Context()), recipes.LostBroken)
		_, err := f.other.AcquireDetached(f.Context(), "x", time.Hour, run)
		require.Equal(f, "stuck", locktest.RequireLost(f, err, recipes.LostBroken).Why, "a retry must not remove the hold")
		time.Sleep(time.Until(hold.Expires))
		require.Len(f, f.entries("x"), 1)
		time.Sleep(time.Minute)
		require.Empty(f, f.entries("x"))
	})
}

func TestBreakNowGivesWorkOnlyTheGracePeriod(t *testing.T) {
	simulate(t, func(f faultTest) {
		disconnect := f.disconnectable()
		attach(f, f.client, acquireX(f, time.Hour, nil))
		disconnect()
		start := time.Now()
		require.NoError(f, f.other.BreakNow(f.Context(), "x", f.entries("x")[0], "stuck"))
		require.Equal(f, 2*time.Second, time.Since(start))
		require.Empty(f, f.entries("x"))
	})
}

func TestBreakNowSelectsAmongFrozenWaiters(t *testing.T) {
	simulate(t, func(f faultTest) {
		freezeX(f)
		first := locktest.Async(f.Context(), newMutex(f.T, f.other, "x", nil).Lock)
		synctest.Wait()
		second := locktest.Async(f.Context(), newMutex(f.T, f.client, "x", nil).Lock)
		require.NoError(f, f.other.BreakNow(f.Context(), "x", f.entries("x")[1], "queued twice"))
		synctest.Wait()
		require.False(f, second.Waiting())
		require.True(f, first.Waiting())
	})
}

func TestOnlyBreakNowRemovesAnotherLibrarysHolder(t *testing.T) {
	simulate(t, func(f faultTest) {
		session := noError(noError(memory.NewStore(f.server, nil)).Connect(f.Context()))
		defer func() { require.NoError(f, session.Close(context.Background())) }()
		_, _, err := session.Enter(f.Context(), driver.Queue{Space: driver.SpaceLock, Name: "x"}, []byte("curator"))
		require.NoError(f, err)
		require.ErrorIs(f, f.other.Break(f.Context(), "x", f.entries("x")[0], "stuck"), recipes.ErrNotNotified)
		require.Empty(f, noError(f.other.Acts(f.Context())))
		require.NoError(f, f.other.BreakNow(f.Context(), "x", f.entries("x")[0], "stuck"))
		require.Empty(f, f.entries("x"))
	})
}

// A waiter misses its notice, and acquires the lock just before the cancellation removes its entry.
func TestNoWorkStartsUnderAWaiterThatIsBeingCanceled(t *testing.T) {
	simulate(t, func(f faultTest) {
		f.store.Filter = func(space string, _ driver.Event) bool { return space != driver.SpaceInbox }
		f.store.Always("List", driver.SpaceCanceled, hookstore.Fail(driver.ErrDenied)) // as if it had checked just before the cancellation
		blocker := acquireX(f, time.Hour, nil)
		step := locktest.Async(f.Context(), func(ctx context.Context) (*recipes.Hold, error) {
			hold, err := f.client.AcquireDetached(ctx, "x", time.Hour, &recipes.DetachedOptions{ID: "run"})
			if err != nil {
				return nil, err
			}
			return f.client.AttachDetached(ctx, hold.Key, 0)
		})
		synctest.Wait()
		grant := hookstore.Before(func() {
			noError(f.client.ReleaseDetached(f.Context(), blocker))
			time.Sleep(100 * time.Millisecond)
		})
		f.otherStore.Once(f, "Leave", driver.SpaceLock, grant)
		_, _, err := f.other.CancelDetached(f.Context(), "run", "x")
		require.NoError(f, err)
		require.ErrorIs(f, step.Wait(f).Err, recipes.ErrLost)
	})
}

func TestBreakEndsMinHold(t *testing.T) {
	simulate(t, func(f faultTest) {
		hold := locktest.Lock(f, noError(f.client.Mutex("x", &recipes.MutexOptions{MinHold: time.Hour})).Lock)
		unlocked := locktest.Async(f.Context(), func(ctx context.Context) (any, error) { return nil, hold.Unlock(ctx) })
		require.NoError(f, f.other.Break(f.Context(), "x", f.entries("x")[0], "stuck"))
		unlocked.Granted(f)
	})
}

func TestBreakHonorsAPromisedDeadline(t *testing.T) {
	simulate(t, func(f faultTest) {
		hold := noError(noError(f.client.Mutex("x", nil)).Lock(detach.WithPromisedDeadline(f.Context())))
		promised := hold.Deadline()
		require.NoError(f, f.other.Break(f.Context(), "x", f.entries("x")[0], "stuck"))
		require.True(f, time.Now().After(promised))
		requireStopped(f, hold, recipes.LostBroken)
	})
}

func TestBrokenHoldNoLongerPassesAFreeze(t *testing.T) {
	simulate(t, func(f faultTest) {
		acquireX(f, time.Hour, nil)
		within := recipes.WithEnclosingSessions(f.Context(), f.entries("x")[0].OwnerID())
		noError(f.other.Freeze(f.Context(), "*", nil))
		next := noError(f.client.Mutex("y", nil))
		locktest.Unlock(f, noError(next.TryLock(within)))
		require.ErrorIs(f, f.other.Break(f.Context(), "x", f.entries("x")[0], "stuck"), recipes.ErrHeld)
		_, err := next.TryLock(within)
		require.ErrorIs(f, err, recipes.ErrFrozen)
	})
}
