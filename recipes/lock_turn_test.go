package recipes_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/hookstore"
	"github.com/lockctl/lockctl/internal/testing/locktest"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/driver"
)

// These tests cover the turns within one process: among the goroutines that share a Mutex, and the members of a Pool.

// TestLateRemovalDoesNotEndTheNextTurn confirms the removal of an abandoned entry while the next goroutine creates its own.
func TestLateRemovalDoesNotEndTheNextTurn(t *testing.T) {
	simulate(t, func(f faultTest) {
		m, release := newMutex(f, f.client, "x", nil), holdX(f)
		f.store.Intercept(func(r hookstore.Request) hookstore.Hook {
			if r.Method == "Leave" {
				return hookstore.After(func() { time.Sleep(time.Second / 2) })
			}
			return map[bool]hookstore.Hook{true: slowReply}[r.Method == "Enter" && r.N == 2]
		})
		_, err := m.Lock(f.within(time.Second))
		require.ErrorIs(f, err, recipes.ErrHeld)
		release()
		locktest.Lock(f, m.Lock)
		_, err = m.TryLock(f.Context())
		require.ErrorIs(f, err, recipes.ErrHeld)
	})
}

// TestOnlyTheTurnRetainsALock lets TryLock overtake the goroutine that has the turn.
func TestOnlyTheTurnRetainsALock(t *testing.T) {
	simulate(t, func(f faultTest) {
		m := newMutex(f, f.client, "x", &recipes.MutexOptions{Retain: time.Hour})
		f.store.Once(f, "Enter", driver.SpaceLock, hookstore.Before(func() { time.Sleep(time.Second) }))
		waiter := locktest.Async(f.within(time.Minute), m.Lock)
		synctest.Wait()
		locktest.Unlock(f, locktest.Lock(f, m.TryLock))
		waiter.Granted(f)
		_, err := m.TryLock(f.Context())
		require.ErrorIs(f, err, recipes.ErrHeld)
	})
}

// A resettingStore lets the test send events to the latest watch of a lock, which receives no deletions.
type resettingStore struct {
	*hookstore.Store
	sink chan func(driver.Event)
}

func (s resettingStore) Watch(ctx context.Context, scope driver.Scope, sink func(driver.Event)) error {
	if scope.Space == driver.SpaceLock {
		s.sink <- sink
	}
	return s.Store.Watch(ctx, scope, sink)
}

// TestRetainedLockIsDroppedAfterAReset removes a retained entry during a gap in its watch, as after a compaction.
func TestRetainedLockIsDroppedAfterAReset(t *testing.T) {
	simulate(t, func(f faultTest) {
		f.store.Filter = func(_ string, ev driver.Event) bool { return ev.Type != driver.Delete }
		store := resettingStore{f.store, make(chan func(driver.Event), 1)}
		c := noError(recipes.NewClient(store, nil))
		defer c.Close()
		m := newMutex(f, c, "x", &recipes.MutexOptions{Retain: time.Hour})
		locktest.Unlock(f, locktest.Lock(f, m.Lock))
		synctest.Wait()
		f.removeEntries()
		sink := <-store.sink
		sink(driver.Event{Type: driver.Reset})
		sink(driver.Event{Type: driver.Synced})
		locktest.Lock(f, m.Lock)
		require.Len(f, f.entries("x"), 1)
	})
}

// TestCanceledPoolGrantsNoWithdrawnMember cancels a pool while one member is admitted slowly, and the other waits for its turn.
func TestCanceledPoolGrantsNoWithdrawnMember(t *testing.T) {
	simulate(t, func(f faultTest) {
		release, y := holdX(f), lock(f.T, f.other, "y")
		pool := noError(recipes.NewPool(newMutex(f, f.client, "x", &recipes.MutexOptions{Build: 1}), newMutex(f, f.client, "y", nil)))
		f.store.Always("Swap", driver.SpaceBuild, func(context.Context, func() error) error {
			time.Sleep(2 * time.Second)
			return errReset
		})
		waiter := locktest.Async(f.within(time.Second), pool.Lock)
		synctest.Wait()
		release()
		synctest.Wait()
		locktest.Unlock(f, y)
		require.ErrorIs(f, waiter.Wait(f).Err, context.DeadlineExceeded)
		require.Empty(f, f.entries("y"))
	})
}
