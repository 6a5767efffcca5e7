package recipes_test

import (
	"context"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/memory"
)

// TestRaisedLimitAdmitsLaterWaiters raises the limit while the first waiter is disconnected. The next caller must
// be admitted immediately, and the one after it as soon as any holder releases.
func TestRaisedLimitAdmitsLaterWaiters(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		server, link := memory.NewServer(), &memory.Link{}
		acquire := func(link *memory.Link) <-chan *recipes.Hold {
			c := open(t, server, &memory.Options{Link: link})
			t.Cleanup(func() { require.NoError(t, c.Close()) })
			s, err := c.Semaphore("a", 0, nil)
			require.NoError(t, err)
			got := lockAsync(t, s)
			synctest.Wait()
			return got
		}
		c := open(t, server, nil)
		defer c.Close()
		s, err := c.Semaphore("a", 1, nil)
		require.NoError(t, err)
		first, err := s.Lock(context.Background())
		require.NoError(t, err)

		second := acquire(link)
		link.StallReplies()
		require.NoError(t, s.SetLimit(context.Background(), 3))
		require.Len(t, acquire(nil), 1, "the free permit should be granted")
		last := acquire(nil)
		link.Resume()
		synctest.Wait()
		require.Len(t, second, 1)
		require.Empty(t, last)
		require.NoError(t, first.Unlock(context.Background()))
		synctest.Wait()
		require.Len(t, last, 1, "the released permit should be granted")
	})
}
