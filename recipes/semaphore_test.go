package recipes_test

import (
	"context"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/locktest"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/memory"
)

// TestRaisedLimitAdmitsLaterWaiters raises the limit while the first waiter is disconnected. The next caller must
// be admitted immediately, and the one after it as soon as any holder releases.
func TestRaisedLimitAdmitsLaterWaiters(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		server, link := memory.NewServer(), &memory.Link{}
		acquire := func(link *memory.Link) *locktest.Attempt[*recipes.Hold] {
			c := open(t, server, &memory.Options{Link: link})
			t.Cleanup(func() { require.NoError(t, c.Close()) })
			s, err := c.Semaphore("a", 0, nil)
			require.NoError(t, err)
			attempt := locktest.Async(t.Context(), s.Lock)
			synctest.Wait()
			return attempt
		}
		requireGranted := func(a *locktest.Attempt[*recipes.Hold], why string) {
			t.Helper()
			require.False(t, a.Waiting(), why)
			require.NoError(t, a.Err)
		}
		c := open(t, server, nil)
		defer c.Close()
		s, err := c.Semaphore("a", 1, nil)
		require.NoError(t, err)
		first := locktest.Lock(t, s.Lock)

		second := acquire(link)
		link.StallReplies()
		require.NoError(t, s.SetLimit(context.Background(), 3))
		requireGranted(acquire(nil), "the free permit should be granted")
		last := acquire(nil)
		link.Resume()
		synctest.Wait()
		requireGranted(second, "the first waiter should be granted after it reconnects")
		require.True(t, last.Waiting())
		require.NoError(t, first.Unlock(context.Background()))
		synctest.Wait()
		requireGranted(last, "the released permit should be granted")
	})
}
