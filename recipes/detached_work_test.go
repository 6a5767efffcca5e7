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

func attach(f faultTest, c *recipes.Client, key recipes.HoldKey) *recipes.Hold {
	defer synctest.Wait()
	return noError(c.AttachDetached(f.Context(), key, time.Hour))
}

func TestAttachedDeadlineCountsFromTheRequest(t *testing.T) {
	simulate(t, func(f faultTest) {
		key, start := acquireX(f, time.Minute, nil), time.Now()
		require.Equal(f, start.Add(ttl*7/8), attach(f, f.other, key).Deadline(), "the session ends first")
		f.store.Once(f, "Extend", driver.SpaceLock, slowReply)
		require.Equal(f, start.Add(ttl/2*7/8), noError(f.client.AttachDetached(f.Context(), key, ttl/2)).Deadline())
	})
}

func TestAttachNeedsALiveHold(t *testing.T) {
	simulate(t, func(f faultTest) {
		key := acquireX(f, time.Minute, nil)
		f.store.Once(f, "Extend", driver.SpaceLock, hookstore.Before(func() { f.removeEntry(f.list(driver.SpaceLock)[0]) }))
		_, err := f.client.AttachDetached(f.Context(), key, time.Hour)
		require.ErrorIs(f, err, recipes.ErrLost)
		synctest.Wait()
		require.Empty(f, f.list(driver.SpaceInbox))
	})
}

func TestAttachedWorkStopsWhenTheEntryIsGone(t *testing.T) {
	for name, tc := range map[string]struct {
		hook   func(remove func()) hookstore.Hook
		within time.Duration
	}{
		"watched":          {func(func()) hookstore.Hook { return nil }, 0},
		"before_the_watch": {hookstore.Before, 0},
		"unwatched":        {func(func()) hookstore.Hook { return hookstore.Fail(driver.ErrDenied) }, 30 * time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(f faultTest) {
				key := acquireX(f, time.Minute, nil)
				entry := f.list(driver.SpaceLock)[0]
				f.store.Once(f, "Watch", driver.SpaceLock, tc.hook(func() { f.removeEntry(entry) }))
				work := attach(f, f.client, key)
				f.removeEntry(entry)
				time.Sleep(tc.within + time.Millisecond)
				require.ErrorIs(f, context.Cause(work.Context()), recipes.ErrLost)
			})
		})
	}
}

func TestAttachedWorkSurvivesAFalseAlarm(t *testing.T) {
	simulate(t, func(f faultTest) {
		f.store.Filter = func(_ string, ev driver.Event) bool { return ev.Type != driver.Put } // a stale watch
		work := attach(f, f.client, acquireX(f, time.Minute, nil))
		require.NoError(f, work.Context().Err())
		locktest.Unlock(f, work)
		require.Len(f, f.entries("x"), 1, "the hold remains for the next step")
		require.Empty(f, f.list(driver.SpaceInbox))
	})
}

func TestReleaseWaitsForAllAttachedWork(t *testing.T) {
	for name, unreadable := range map[string]bool{"healthy": false, "unreadable_inbox": true} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(f faultTest) {
				key := acquireX(f, time.Minute, nil)
				first, second := attach(f, f.client, key), attach(f, f.other, key)
				if unreadable {
					f.otherStore.Once(f, "List", driver.SpaceInbox, hookstore.Fail(errReset))
				}
				release := locktest.Async(f.Context(), func(ctx context.Context) (bool, error) { return f.other.ReleaseDetached(ctx, key) })
				<-first.Context().Done()
				synctest.Wait()
				locktest.RequireLost(f, context.Cause(first.Context()), recipes.LostBroken)
				if unreadable {
					f.store.Once(f, "List", driver.SpaceInbox, hookstore.Fail(errReset))
				}
				require.ErrorIs(f, first.Unlock(f.Context()), recipes.ErrLost)
				require.Len(f, f.entries("x"), 1, "the other work is still running")

				require.ErrorIs(f, second.Unlock(f.Context()), recipes.ErrLost)
				require.Empty(f, f.entries("x"))
				require.True(f, release.Granted(f))
			})
		})
	}
}

func TestReleaseFallsBackIfItCannotNotifyTheWork(t *testing.T) {
	simulate(t, func(f faultTest) {
		key := acquireX(f, time.Minute, nil)
		attach(f, f.other, key)
		f.store.Once(f, "Enter", driver.SpaceInbox, hookstore.Fail(driver.ErrDenied))
		require.True(f, noError(f.client.ReleaseDetached(f.Context(), key)))
		require.Empty(f, f.entries("x"))
	})
}
