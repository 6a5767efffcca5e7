package recipes_test

import (
	"context"
	"sync"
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

// operator returns a second client, and a detached hold that it has acquired.
func (l leaseTest) operator() (*recipes.LeaseClient, recipes.HoldKey) {
	c := noError(recipes.NewLeaseClient(l.leaser.Leaser, &recipes.LeaseOptions{TTL: ttl}))
	l.Cleanup(func() { _ = c.Close() })
	return c, noError(c.AcquireDetached(l.Context(), "a", time.Hour, nil)).Key
}

// A blindLeaser cannot list leases once it is down.
type blindLeaser struct {
	*hookstore.Leaser
	down *atomic.Bool
}

func (blindLeaser) DetachesLeases() bool { return true }

func (l blindLeaser) List(ctx context.Context, scope driver.Scope) ([]driver.Lease, error) {
	if l.down.Load() {
		return nil, errReset
	}
	return l.Leaser.List(ctx, scope)
}

// worker returns a client whose requests pass through the test's hooks, and a switch that disconnects it.
func (l leaseTest) worker() (*recipes.LeaseClient, *atomic.Bool) {
	down := new(atomic.Bool)
	c := noError(recipes.NewLeaseClient(blindLeaser{l.leaser, down}, &recipes.LeaseOptions{TTL: ttl, Client: *quietWarnings}))
	l.Cleanup(func() { _ = c.Close() })
	return c, down
}

func TestLeaseOutlastsAttachedWork(t *testing.T) {
	for name, tc := range map[string]struct {
		down   bool
		reason recipes.Reason
		within time.Duration
	}{
		"connected":    {false, recipes.LostBroken, ttl + time.Second},
		"disconnected": {true, recipes.LostExpired, ttl + time.Second},
	} {
		for _, method := range []string{"release", "break"} {
			t.Run(name+"_"+method, func(t *testing.T) {
				simulateLeases(t, func(l leaseTest) {
					operator, key := l.operator()
					worker, down := l.worker()
					work := noError(worker.AttachDetached(l.Context(), key, 0))
					noError(operator.RenewDetached(l.Context(), key, 2*time.Hour))
					time.Sleep(2 * ttl)
					require.NoError(l, work.Context().Err())
					if tc.down { // a renewal that is under way would still find the lease gone
						synctest.Wait()
						down.Store(true)
					}
					start := time.Now()
					if method == "release" {
						require.True(l, noError(operator.ReleaseDetached(l.Context(), key)))
					} else {
						err := operator.Break(l.Context(), "a", noError(operator.Inspect(l.Context(), "a")).Entries[0])
						require.ErrorAs(l, err, new(*recipes.BreakPendingError))
						<-work.Context().Done()
						require.True(l, noError(operator.ReleaseDetached(l.Context(), key)), "only a release ends the hold")
						tc.within += ttl
					}
					requireStopped(l, work, tc.reason)
					require.Less(l, time.Since(start), tc.within)
					l.requireFree()
				})
			})
		}
	}
}

func TestLeaseWithWorkIsNotReleasedWithoutASeal(t *testing.T) {
	simulateLeases(t, func(l leaseTest) {
		owner, key := l.operator()
		work := noError(owner.AttachDetached(l.Context(), key, 0))
		restricted, _ := l.worker()
		l.leaser.Always("Reassign", "", hookstore.Fail(driver.ErrDenied))
		ctx, cancel := context.WithTimeout(l.Context(), time.Minute)
		defer cancel()
		_, err := restricted.ReleaseDetached(ctx, key)
		require.ErrorIs(l, err, recipes.ErrDenied, "nothing can tell the work to stop")
		require.NoError(l, work.Context().Err())
	})
}

func TestWorkThatAttachesDuringTheReleaseOfALeaseStopsFirst(t *testing.T) {
	simulateLeases(t, func(l leaseTest) {
		owner, key := l.operator()
		releaser, _ := l.worker()
		var work *recipes.Hold
		l.leaser.Once(l, "Reassign", "", hookstore.Before(func() { work = noError(owner.AttachDetached(l.Context(), key, 0)) }))
		require.True(l, noError(releaser.ReleaseDetached(l.Context(), key)))
		requireStopped(l, work, recipes.LostBroken)

		owner, key = l.operator()
		l.leaser.Once(l, "Release", "", hookstore.Before(func() {
			_, err := owner.AttachDetached(l.Context(), key, 0)
			require.ErrorIs(l, err, recipes.ErrLost)
		}))
		require.True(l, noError(releaser.ReleaseDetached(l.Context(), key)))
	})
}

func TestWorkThatCannotAttachDoesNotDelayTheReleaseOfALease(t *testing.T) {
	simulateLeases(t, func(l leaseTest) {
		operator, key := l.operator()
		worker, _ := l.worker()
		var release sync.WaitGroup
		start := time.Now()
		l.leaser.Once(l, "Renew", "", hookstore.After(func() {
			release.Go(func() { noError(operator.ReleaseDetached(l.Context(), key)) })
			synctest.Wait()
		}))
		_, err := worker.AttachDetached(l.Context(), key, 0)
		require.ErrorIs(l, err, recipes.ErrLost)
		release.Wait()
		require.Less(l, time.Since(start), time.Second)
		l.requireFree()
	})
}

func TestFinishedWorkDoesNotDelayTheReleaseOfALease(t *testing.T) {
	simulateLeases(t, func(l leaseTest) {
		operator, key := l.operator()
		worker, _ := l.worker()
		locktest.Unlock(l, noError(worker.AttachDetached(l.Context(), key, 0)))
		start := time.Now()
		require.True(l, noError(operator.ReleaseDetached(l.Context(), key)))
		require.Zero(l, time.Since(start))
	})
}

func TestAnnouncementInALeaseSurvivesConcurrentWrites(t *testing.T) {
	for name, interfere := range map[string]func(leaseTest, *recipes.LeaseClient, recipes.HoldKey){
		"renewal": func(l leaseTest, c *recipes.LeaseClient, key recipes.HoldKey) {
			noError(c.RenewDetached(l.Context(), key, 2*time.Hour))
		},
		"other_work": func(l leaseTest, c *recipes.LeaseClient, key recipes.HoldKey) {
			locktest.Unlock(l, noError(c.AttachDetached(l.Context(), key, 0)))
		},
	} {
		t.Run(name, func(t *testing.T) {
			simulateLeases(t, func(l leaseTest) {
				operator, key := l.operator()
				worker, down := l.worker()
				l.leaser.Once(l, "Renew", "", hookstore.Before(func() { interfere(l, operator, key) }))
				work := noError(worker.AttachDetached(l.Context(), key, 0))
				synctest.Wait()
				down.Store(true)
				require.True(l, noError(operator.ReleaseDetached(l.Context(), key)))
				requireStopped(l, work, recipes.LostExpired)
			})
		})
	}
}

func TestLateRenewalOfALeaseKeepsTheAnnouncement(t *testing.T) {
	simulateLeases(t, func(l leaseTest) {
		operator, key := l.operator()
		renewer, _ := l.worker()
		worker, down := l.worker()
		var work *recipes.Hold
		l.leaser.Once(l, "Renew", "", hookstore.Before(func() { work = noError(worker.AttachDetached(l.Context(), key, 0)) }))
		noError(renewer.RenewDetached(l.Context(), key, 2*time.Hour))
		down.Store(true)
		require.True(l, noError(operator.ReleaseDetached(l.Context(), key)))
		requireStopped(l, work, recipes.LostExpired)
	})
}

func TestWorkUnderALeaseEndsWithItsClient(t *testing.T) {
	simulateLeases(t, func(l leaseTest) {
		operator, key := l.operator()
		work := noError(operator.AttachDetached(l.Context(), key, 0))
		require.NoError(l, operator.Close())
		locktest.RequireLost(l, context.Cause(work.Context()), recipes.LostClosed)
	})
}
