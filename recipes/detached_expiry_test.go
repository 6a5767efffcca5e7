package recipes_test

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/hookstore"
	"github.com/lockctl/lockctl/internal/testing/locktest"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/driver"
)

// An overdueStore keeps detached holds too long, as ZooKeeper does. Its Reap removes any entry once the time is due.
type overdueStore struct {
	*hookstore.Store
	due  time.Time
	err  atomic.Pointer[error] // fails the next call
	read atomic.Int32
}

func (s *overdueStore) Reap(ctx context.Context, e driver.Entry) (time.Duration, error) {
	s.read.Add(1)
	if err := s.err.Swap(nil); err != nil {
		return 0, *err
	}
	if left := time.Until(s.due); left > 0 {
		return left, nil
	}
	for _, stored := range noError(s.List(context.WithoutCancel(ctx), driver.Scope{Space: e.Queue.Space, Name: e.Queue.Name})) {
		if stored.ID == e.ID {
			_ = s.Remove(ctx, stored) // another call may have been faster
		}
	}
	return 0, driver.ErrGone
}

// reapAfter replaces the client with one that considers every entry overdue after d.
func reapAfter(f *faultTest, d time.Duration) *overdueStore {
	store := &overdueStore{Store: f.store, due: time.Now().Add(d)}
	c := noError(recipes.NewClient(store, quietWarnings))
	f.Cleanup(func() { require.NoError(f, c.Close()) })
	f.client = c
	return store
}

func TestEveryWaiterEnforcesTheExpiry(t *testing.T) {
	for _, kind := range []string{"mutex", "reader", "permits"} {
		t.Run(kind, func(t *testing.T) {
			for _, try := range []bool{false, true} {
				simulate(t, func(f faultTest) {
					acquireX(f, time.Hour, nil)
					store := reapAfter(&f, 10*time.Second)
					acquire := lockKinds[kind](f)
					_, err := acquire(f.within(time.Second), try)
					require.ErrorIs(f, err, recipes.ErrHeld)
					if try {
						time.Sleep(time.Until(store.due))
					}
					noError(acquire(f.within(time.Minute), try))
					require.Equal(f, store.due, time.Now())
					require.Less(f, store.read.Load(), int32(10), "Reap says when to call it again")
				})
			}
		})
	}
}

func TestOrdinaryHoldsAreNeverReaped(t *testing.T) {
	simulate(t, func(f faultTest) {
		holdX(f)
		store := reapAfter(&f, 0)
		watcher := watchAll(f)
		for _, try := range []bool{false, true} {
			_, err := lockKinds["mutex"](f)(f.within(5*time.Second), try)
			require.ErrorIs(f, err, recipes.ErrHeld)
		}
		require.True(f, watcher.Waiting())
		require.Zero(f, store.read.Load())
	})
}

func watchAll(f faultTest) *locktest.Attempt[any] {
	defer synctest.Wait()
	return locktest.Async(f.Context(), func(ctx context.Context) (_ any, err error) {
		for _, err = range f.client.Watch(ctx, recipes.Filter{}) {
		}
		return nil, err
	})
}

func TestListingOmitsOnlyTheHoldsThatItHasReaped(t *testing.T) {
	simulate(t, func(f faultTest) {
		acquireX(f, time.Hour, nil)
		noError(f.other.AcquireDetached(f.Context(), "y", time.Hour, nil))
		store := reapAfter(&f, 0)
		store.err.Store(&errReset)
		require.Len(f, noError(f.client.Objects(f.Context(), recipes.Filter{})), 1)
		require.Empty(f, noError(f.client.Objects(f.Context(), recipes.Filter{})))
	})
}

func TestWatchEnforcesTheExpiryOfANewHold(t *testing.T) {
	simulate(t, func(f faultTest) {
		reapAfter(&f, time.Second)
		watchAll(f)
		acquireX(f, time.Hour, nil)
		time.Sleep(time.Second)
		require.Empty(f, f.entries("x"))
	})
}

func TestWaiterKeepsReapingAfterAnError(t *testing.T) {
	for _, err := range []error{errReset, driver.ErrDenied} {
		simulate(t, func(f faultTest) {
			acquireX(f, time.Hour, nil)
			reapAfter(&f, 0).err.Store(&err)
			noError(newMutex(f, f.client, "x", nil).Lock(f.within(2 * time.Minute)))
		})
	}
}

func TestDetachedHoldAllowsForClockDrift(t *testing.T) {
	simulate(t, func(f faultTest) {
		hold := noError(f.client.AcquireDetached(f.Context(), "x", 1000*time.Second, nil))
		time.Sleep(time.Until(hold.Expires) + 900*time.Millisecond)
		require.Len(f, f.entries("x"), 1)
		time.Sleep(time.Second)
		require.Empty(f, f.entries("x"))
	})
}
