package recipes_test

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/hookstore"
	"github.com/lockctl/lockctl/internal/testing/locktest"
	"github.com/lockctl/lockctl/internal/testing/txmem"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/driver"
)

// A leaseTest has a lease client whose requests can be intercepted, and a healthy one.
type leaseTest struct {
	*testing.T
	leaser       *hookstore.Leaser
	client       *recipes.LeaseClient
	mutex, other *recipes.LeaseMutex
}

func simulateLeases(t *testing.T, test func(leaseTest)) {
	synctest.Test(t, func(t *testing.T) {
		store := txmem.New().Backend().Leaser
		leaser := &hookstore.Leaser{Leaser: store}
		client := noError(recipes.NewLeaseClient(leaser, &recipes.LeaseOptions{TTL: ttl}))
		defer func() { _ = client.Close() }()
		defer leaser.Intercept(nil)
		test(leaseTest{t, leaser, client, noError(client.Mutex("a", nil)), leaseMutex(t, store)})
	})
}

func (l leaseTest) requireFree() {
	l.Helper()
	synctest.Wait()
	locktest.Lock(l, l.other.TryLock)
}

func TestLeaseDeadlineCountsFromTheRequest(t *testing.T) {
	simulateLeases(t, func(l leaseTest) {
		start := time.Now()
		l.leaser.Once(l, "Acquire", "", slowReply)
		require.Equal(l, start.Add(ttl*7/8), locktest.Lock(l, l.mutex.Lock).Deadline())
	})
}

func TestLeaseIsNotGrantedAfterItsDeadline(t *testing.T) {
	simulateLeases(t, func(l leaseTest) {
		var rival *recipes.Hold
		l.leaser.Once(l, "Acquire", "", hookstore.After(func() {
			rival = locktest.Lock(l, l.other.Lock)
			time.AfterFunc(time.Second, func() { locktest.Unlock(l, rival) })
		}))
		hold := locktest.Lock(l, l.mutex.Lock)
		require.Greater(l, hold.Token(), rival.Token())
		require.NoError(l, hold.Context().Err())
	})
}

// TestAbandonedAcquireIsReleased lets the store grant a lease to a caller that never learns of it.
func TestAbandonedAcquireIsReleased(t *testing.T) {
	slow := hookstore.After(func() { time.Sleep(time.Second) })
	for name, hooks := range map[string][]hookstore.Hook{
		"slow_reply":        {slow},
		"no_reply":          {func(ctx context.Context, apply func() error) error { _ = apply(); return hookstore.Hang(ctx, nil) }},
		"lost_then_denied":  {hookstore.LoseReply(errReset), hookstore.Fail(driver.ErrDenied)},
		"lost_then_refused": {hookstore.LoseReply(errReset), func(context.Context, func() error) error { time.Sleep(time.Second); return driver.ErrDenied }},
	} {
		t.Run(name, func(t *testing.T) {
			simulateLeases(t, func(l leaseTest) {
				l.leaser.Intercept(func(r hookstore.Request) hookstore.Hook {
					if r.Method != "Acquire" {
						return nil
					}
					return hooks[r.N-1]
				})
				ctx, cancel := context.WithTimeout(l.Context(), time.Second/2)
				defer cancel()
				_, err := l.mutex.Lock(ctx)
				require.Error(l, err)
				time.Sleep(2 * time.Second)
				l.requireFree()
			})
		})
	}
}

func TestRetriedAcquireKeepsItsLease(t *testing.T) {
	simulateLeases(t, func(l leaseTest) {
		l.leaser.Once(l, "Acquire", "", hookstore.LoseReply(errReset))
		locktest.Lock(l, l.mutex.Lock)
		synctest.Wait()
		_, err := l.other.TryLock(l.Context())
		require.ErrorIs(l, err, recipes.ErrHeld)
	})
}

func TestLeaseTryLockNamesTheCause(t *testing.T) {
	for injected, want := range map[error]error{errReset: recipes.ErrUnavailable, driver.ErrDenied: recipes.ErrDenied} {
		simulateLeases(t, func(l leaseTest) {
			l.leaser.Once(l, "Acquire", "", hookstore.Fail(injected))
			_, err := l.mutex.TryLock(l.Context())
			require.ErrorIs(l, err, want)
			require.NotErrorIs(l, err, recipes.ErrHeld)
		})
	}
}

func TestReleasedLeaseIsNotRenewed(t *testing.T) {
	simulateLeases(t, func(l leaseTest) {
		hold := locktest.Lock(l, l.mutex.Lock)
		l.leaser.Always("Release", "", hookstore.Fail(errReset))
		require.ErrorIs(l, hold.Unlock(l.Context()), recipes.ErrUnavailable)
		require.Zero(l, l.leaser.Sent("Renew", ""))

		l.leaser.Intercept(nil)
		time.Sleep(ttl / 8)
		l.requireFree()
	})
}

func TestCloseRepeatsAFailedRelease(t *testing.T) {
	simulateLeases(t, func(l leaseTest) {
		hold := locktest.Lock(l, l.mutex.Lock)
		l.leaser.Once(l, "Release", "", hookstore.Fail(driver.ErrDenied))
		require.ErrorIs(l, hold.Unlock(l.Context()), recipes.ErrDenied)
		require.NoError(l, l.client.Close())
		l.requireFree()
	})
}

func TestPoolOfLeasesKeepsOneMember(t *testing.T) {
	simulateLeases(t, func(l leaseTest) {
		l.leaser.Intercept(func(r hookstore.Request) hookstore.Hook {
			if r.Method != "Acquire" {
				return nil
			}
			return map[int]hookstore.Hook{1: hookstore.Fail(driver.ErrTaken), 2: hookstore.Fail(driver.ErrTaken)}[r.N]
		})
		both := make(chan struct{})
		pool := noError(recipes.NewPool(meetAfterLock{l.mutex, both}, meetAfterLock{noError(l.client.Mutex("b", nil)), both}))
		locktest.Unlock(l, locktest.Lock(l, pool.Lock))
		l.requireFree()
		locktest.Lock(l, noError(l.client.Mutex("b", nil)).TryLock)
	})
}

// A meetAfterLock returns from Lock only when its peer has acquired its lock too.
type meetAfterLock struct {
	recipes.Locker[*recipes.Hold]
	peer chan struct{}
}

func (m meetAfterLock) Lock(ctx context.Context) (*recipes.Hold, error) {
	hold, err := m.Locker.Lock(ctx)
	select {
	case m.peer <- struct{}{}:
	case <-m.peer:
	}
	return hold, err
}

func TestRetryKeepsTheTTLOfALateAcquire(t *testing.T) {
	simulateLeases(t, func(l leaseTest) {
		c := noError(recipes.NewLeaseClient(l.leaser, &recipes.LeaseOptions{TTL: ttl, MaxTTL: 4 * ttl}))
		defer func() { _ = c.Close() }()
		l.leaser.Once(l, "Acquire", "", func(context.Context, func() error) error {
			c.SetTargetTTL(4 * ttl)
			return errReset // the request can still arrive, and this store would then shorten the lease
		})
		require.Equal(l, ttl*7/8, time.Until(locktest.Lock(l, noError(c.Mutex("a", nil)).Lock).Deadline()))
	})
}

func TestDetachedHoldNeedsAStoreThatExpiresIt(t *testing.T) {
	simulateLeases(t, func(l leaseTest) {
		_, err := l.client.AcquireDetached(l.Context(), "a", time.Hour, nil)
		require.ErrorIs(l, err, errors.ErrUnsupported)
	})
}

// TestLeaseIsNotGrantedAfterClose closes the client while the reply is in flight. Nothing would renew or end that hold.
func TestLeaseIsNotGrantedAfterClose(t *testing.T) {
	simulateLeases(t, func(l leaseTest) {
		l.leaser.Once(l, "Acquire", "", slowReply)
		waiter := locktest.Async(l.Context(), l.mutex.Lock)
		synctest.Wait()
		require.NoError(l, l.client.Close())
		require.ErrorIs(l, waiter.Wait(l).Err, recipes.ErrClosed)
		l.requireFree()
	})
}
