package recipes_test

import (
	"context"
	"fmt"
	"sync/atomic"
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

// disconnectable returns a function that cuts off the client under test. Call it before the client starts a watch.
func (f faultTest) disconnectable() (disconnect func()) {
	var down atomic.Bool
	f.store.Filter = func(string, driver.Event) bool { return !down.Load() }
	return func() {
		down.Store(true)
		f.store.Intercept(func(hookstore.Request) hookstore.Hook { return hookstore.Hang })
	}
}

// requireStopped checks that work has been told to stop, and has had its time to do so.
func requireStopped(t testing.TB, work recipes.Held, reason recipes.Reason) {
	t.Helper()
	require.False(t, locktest.RequireLost(t, context.Cause(work.Context()), reason).StopBy().After(time.Now()))
}

// endHold has the ways to end the hold of lock "x" with the ID "run".
var endHold = map[string]func(context.Context, faultTest, recipes.HoldKey) error{
	"release": func(ctx context.Context, f faultTest, key recipes.HoldKey) error {
		_, err := f.other.ReleaseDetached(ctx, key)
		return err
	},
	"cancel": func(ctx context.Context, f faultTest, _ recipes.HoldKey) error {
		_, _, err := f.other.CancelDetached(ctx, "run", "x")
		return err
	},
}

func TestHoldOutlastsDisconnectedWork(t *testing.T) {
	for name, end := range endHold {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(f faultTest) {
				disconnect, key := f.disconnectable(), acquireX(f, time.Hour, &recipes.DetachedOptions{ID: "run"})
				work, start := attach(f, f.client, key), time.Now()
				disconnect()
				var messages []string
				ctx, cancel := detach.WithTimeout(f.Context(), time.Second, func(m string) { messages = append(messages, m) })
				defer cancel()
				require.NoError(f, end(ctx, f, key))
				requireStopped(f, work, recipes.LostExpired)
				require.Less(f, time.Since(start), ttl+time.Second)
				require.Empty(f, f.entries("x"))
				require.Len(f, messages, 1)
				require.Contains(f, messages[0], ttl.String())
			})
		})
	}
}

func TestBreakOfAWaiterSealsTheHoldThatFollows(t *testing.T) {
	simulate(t, func(f faultTest) {
		f.store.Filter = func(space string, _ driver.Event) bool { return space != driver.SpaceInbox }
		unmarked := noError(recipes.NewClient(unmarkingStore{f.store}, quietWarnings))
		defer unmarked.Close()
		blocker := acquireX(f, time.Hour, nil)
		step := locktest.Async(f.Context(), func(ctx context.Context) (*recipes.Hold, error) {
			return unmarked.AttachDetached(ctx, noError(unmarked.AcquireDetached(ctx, "x", time.Hour, nil)).Key, 0)
		})
		time.AfterFunc(time.Second, func() { noError(f.other.ReleaseDetached(f.Context(), blocker)) })
		require.ErrorAs(f, f.other.Break(f.Context(), "x", f.entries("x")[1], "stuck"), new(*recipes.BreakPendingError))
		time.Sleep(ttl)
		requireStopped(f, step.Granted(f), recipes.LostBroken)
		require.True(f, f.entries("x")[0].IsEnding())
	})
}

func TestCancelWaitsForTheWorkOfAPoolWaiterThatWins(t *testing.T) {
	simulate(t, func(f faultTest) {
		f.store.Filter = func(space string, _ driver.Event) bool { return space != driver.SpaceInbox }
		f.store.Always("List", driver.SpaceCanceled, hookstore.Fail(driver.ErrDenied)) // as if it had checked just before the cancellation
		acquireX(f, time.Hour, nil)
		blocker := noError(f.other.AcquireDetached(f.Context(), "y", time.Hour, nil))
		step := locktest.Async(f.Context(), func(ctx context.Context) (*recipes.Hold, error) {
			hold := noError(f.client.AcquireAnyDetached(ctx, []string{"x", "y"}, time.Hour, &recipes.DetachedOptions{ID: "run"}))
			return f.client.AttachDetached(ctx, hold.Key, 0)
		})
		synctest.Wait()
		time.AfterFunc(time.Second, func() { noError(f.other.ReleaseDetached(f.Context(), blocker.Key)) })
		released, _, err := f.other.CancelDetached(f.Context(), "run", "x", "y")
		require.NoError(f, err)
		require.Equal(f, []string{"y"}, released)
		requireStopped(f, step.Granted(f), recipes.LostBroken)
	})
}

// An unmarkingStore has sessions that are not a driver.DetachableEnterer.
type unmarkingStore struct{ *hookstore.Store }

func (s unmarkingStore) Connect(ctx context.Context) (driver.Session, error) {
	session, err := s.Store.Connect(ctx)
	return struct{ driver.Session }{session}, err
}

func TestOutageEndsTheWorkButNotTheHold(t *testing.T) {
	simulate(t, func(f faultTest) {
		key := acquireX(f, time.Hour, nil)
		work := attach(f, f.client, key)
		f.expire()
		time.Sleep(ttl / 2)
		locktest.RequireLost(f, context.Cause(work.Context()), recipes.LostSession)
		locktest.Unlock(f, attach(f, f.client, key))
	})
}

func TestAnnouncementLastsUntilTheWorkHasStopped(t *testing.T) {
	simulate(t, func(f faultTest) {
		work := noError(f.client.AttachDetached(f.Context(), acquireX(f, time.Hour, nil), time.Minute))
		f.store.Always("Extend", driver.SpaceLock, hookstore.Fail(errReset))
		<-work.Context().Done()
		synctest.Wait()
		require.Len(f, f.list(driver.SpaceInbox), 1)
		time.Sleep(time.Until(locktest.RequireLost(f, context.Cause(work.Context()), recipes.LostExpired).StopBy()))
		synctest.Wait()
		require.Empty(f, f.list(driver.SpaceInbox))
	})
}

func TestAttachRacesWithRelease(t *testing.T) {
	t.Run("before_the_seal", func(t *testing.T) {
		simulate(t, func(f faultTest) {
			key := acquireX(f, time.Hour, nil)
			var work *recipes.Hold
			f.otherStore.Once(f, "Extend", driver.SpaceLock, hookstore.Before(func() {
				work = noError(f.client.AttachDetached(f.Context(), key, 0))
			}))
			require.True(f, noError(f.other.ReleaseDetached(f.Context(), key)))
			requireStopped(f, work, recipes.LostBroken)
		})
	})
	t.Run("before_the_removal", func(t *testing.T) {
		simulate(t, func(f faultTest) {
			key := acquireX(f, time.Hour, nil)
			var err error
			f.otherStore.Once(f, "Remove", driver.SpaceLock, hookstore.Before(func() { _, err = f.client.AttachDetached(f.Context(), key, 0) }))
			require.True(f, noError(f.other.ReleaseDetached(f.Context(), key)))
			locktest.RequireLost(f, err, recipes.LostBroken)
			synctest.Wait()
			require.Empty(f, f.list(driver.SpaceInbox))
		})
	})
}

func TestWorkFindsTheSealWithoutANotice(t *testing.T) {
	for name, watched := range map[string]bool{"watch": true, "renewal": false} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(f faultTest) {
				f.store.Filter = func(space string, _ driver.Event) bool { return watched && space == driver.SpaceLock }
				key := acquireX(f, time.Hour, nil)
				work, start := attach(f, f.client, key), time.Now()
				release := locktest.Async(f.Context(), func(ctx context.Context) (bool, error) { return f.other.ReleaseDetached(ctx, key) })
				<-work.Context().Done()
				require.Equal(f, watched, time.Since(start) == 0)
				time.Sleep(ttl / 2)
				require.True(f, release.Waiting(), "the work is slow to stop")
				locktest.RequireLost(f, work.Unlock(f.Context()), recipes.LostBroken)
				require.True(f, release.Granted(f))
			})
		})
	}
}

func TestAttachRenewsALostAnnouncement(t *testing.T) {
	for name, hook := range map[string]func(faultTest){
		"failed": func(f faultTest) { f.store.Once(f, "Enter", driver.SpaceInbox, hookstore.Fail(errReset)) },
		"expired": func(f faultTest) {
			f.store.Once(f, "Extend", driver.SpaceLock, hookstore.After(func() {
				f.expire()
				time.Sleep(ttl/4 + time.Millisecond) // until the next renewal
			}))
		},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(f faultTest) {
				key := acquireX(f, time.Hour, nil)
				hook(f)
				require.NoError(f, attach(f, f.client, key).Context().Err())
				require.Len(f, f.list(driver.SpaceInbox), 1)
			})
		})
	}
}

func TestInterruptedReleaseIsFinishedByARetryWithTheID(t *testing.T) {
	simulate(t, func(f faultTest) {
		opts := &recipes.DetachedOptions{ID: "run"}
		disconnect, key := f.disconnectable(), acquireX(f, time.Hour, opts)
		work := attach(f, f.client, key)
		disconnect()
		_, err := f.other.ReleaseDetached(f.within(time.Second), key)
		require.ErrorIs(f, err, recipes.ErrUnavailable)
		require.ErrorContains(f, err, "may still be running")
		require.Len(f, f.entries("x"), 1)
		_, err = f.other.RenewDetached(f.Context(), key, time.Hour)
		locktest.RequireLost(f, err, recipes.LostBroken)
		require.True(f, f.entries("x")[0].IsEnding())

		start := time.Now()
		_, err = f.other.AcquireDetached(f.Context(), "x", time.Hour, &recipes.DetachedOptions{ID: "run", Try: true})
		require.ErrorIs(f, err, recipes.ErrHeld)
		require.Zero(f, time.Since(start))
		require.Greater(f, acquireX(f, time.Hour, opts).Token(), key.Token())
		require.Less(f, time.Since(start), ttl)
		requireStopped(f, work, recipes.LostExpired)
	})
}

func TestCancelSparesALaterHoldWithTheID(t *testing.T) {
	simulate(t, func(f faultTest) {
		opts := &recipes.DetachedOptions{ID: "run"}
		acquireX(f, time.Hour, opts)
		f.store.Once(f, "Remove", driver.SpaceLock, hookstore.After(func() { acquireX(f, time.Hour, opts) }))
		released, _, err := f.client.CancelDetached(f.Context(), "run", "x")
		require.NoError(f, err)
		require.Equal(f, []string{"x"}, released)
		require.Len(f, f.entries("x"), 1)
	})
}

func TestReleaseWithoutASeal(t *testing.T) {
	refuse := func(f faultTest, methods map[string]error) {
		f.otherStore.Intercept(func(r hookstore.Request) hookstore.Hook {
			if err := methods[r.Method]; err != nil {
				return hookstore.Fail(err)
			}
			return nil
		})
	}
	simulate(t, func(f faultTest) {
		key := acquireX(f, time.Hour, nil)
		work := attach(f, f.client, key)
		refuse(f, map[string]error{"Extend": driver.ErrDenied, "Enter": driver.ErrDenied})
		_, err := f.other.ReleaseDetached(f.Context(), key)
		require.ErrorIs(f, err, recipes.ErrDenied, "nothing can tell the work to stop")
		require.NoError(f, work.Context().Err())

		refuse(f, map[string]error{"Extend": driver.ErrRefused})
		require.True(f, noError(f.other.ReleaseDetached(f.Context(), key)))
		requireStopped(f, work, recipes.LostBroken)
	})
}

func TestAttachedWorkIgnoresProbesOfTheCreator(t *testing.T) {
	simulate(t, func(f faultTest) {
		f.otherStore.SharesSession = true
		creator := f.otherStore.Open(f, quietWarnings)
		work := attach(f, f.client, noError(creator.AcquireDetached(f.Context(), "x", time.Hour, nil)).Key)
		locktest.Async(f.Context(), noError(creator.Mutex("x", nil)).Lock)
		require.True(f, noError(f.other.Probe(f.Context(), "x", f.entries("x")[1])))
		synctest.Wait()
		require.Len(f, f.list(driver.SpaceInbox), 1, "the announcement")
		require.NoError(f, work.Context().Err())
	})
}

// TestUnconfirmedHoldOutlastsTheWorkOfATwin ends a hold whose creator still waits for the reply to its first extension. The
// creator receives the notice too, but must not remove the entry while work that has reused the hold may be running.
func TestUnconfirmedHoldOutlastsTheWorkOfATwin(t *testing.T) {
	for name, end := range endHold {
		for _, sharesSession := range []bool{false, true} {
			t.Run(fmt.Sprintf("%s/%v", name, sharesSession), func(t *testing.T) {
				simulate(t, func(f faultTest) {
					disconnect := f.disconnectable()
					store := hookstore.New(f, f.server, &memory.Options{TTL: ttl})
					store.SharesSession = sharesSession
					store.Always("Extend", driver.SpaceLock, hookstore.LoseReply(errReset))
					c := store.Open(f, quietWarnings)
					creator := locktest.Async(f.Context(), func(ctx context.Context) (recipes.DetachedHold, error) {
						return c.AcquireDetached(ctx, "x", time.Hour, &recipes.DetachedOptions{ID: "run"})
					})
					synctest.Wait()
					key := acquireX(f, time.Hour, &recipes.DetachedOptions{ID: "run"})
					work := attach(f, f.client, key)
					disconnect()
					ending := locktest.Async(f.Context(), func(ctx context.Context) (struct{}, error) { return struct{}{}, end(ctx, f, key) })
					next := locktest.Lock(f, newMutex(f, f.other, "x", nil).Lock)
					requireStopped(f, work, recipes.LostExpired)
					locktest.Unlock(f, next)
					ending.Granted(f)
					require.Error(f, creator.Wait(f).Err)
				})
			})
		}
	}
}
