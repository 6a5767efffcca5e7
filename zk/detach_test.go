package zk

import (
	"context"
	"testing"
	"time"

	gozk "github.com/go-zookeeper/zk"
	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/detachtest"
	"github.com/lockctl/lockctl/internal/testing/locktest"
	"github.com/lockctl/lockctl/internal/testing/quiet"
	"github.com/lockctl/lockctl/internal/testing/testwait"
	"github.com/lockctl/lockctl/internal/testing/tier"
	"github.com/lockctl/lockctl/internal/testing/zkserver"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/driver"
)

// testEveryCallerReaps puts the entries of two dead waiters behind a hold that expires.
func testEveryCallerReaps(t *testing.T, s *zkserver.Server) {
	tier.RealTime(t)
	root, admin := rootFor(t), connectTo(t, s)
	c := dial(t, urlFor(s, root), nil)
	rw, err := c.RWMutex("reader", nil)
	require.NoError(t, err)
	sem, err := c.Semaphore("semaphore", 2, nil)
	require.NoError(t, err)
	for name, l := range map[string]recipes.Locker[*recipes.Hold]{"mutex": mutexOf(t, c, "mutex"), "reader": rw.RLocker(), "semaphore": sem.Locker(1)} {
		addDeadWaiters := func() {
			createAll(t, admin, nil, queueDir(root, name))
			for range 2 {
				form := nodeForm{mark: driver.DetachableMark + "00000000-0x1"}
				_, err := admin.Create(queueDir(root, name)+"/"+form.newPrefix(), []byte(`{"kind":"mutex"}`), form.flags(), gozk.WorldACL(gozk.PermAll))
				require.NoError(t, err)
			}
		}
		hold, err := c.AcquireDetached(testCtx(t), name, time.Second, nil)
		require.NoError(t, err)
		addDeadWaiters()
		next := locktest.Lock(t, l.Lock)
		require.True(t, time.Now().After(hold.Expires))
		addDeadWaiters()
		locktest.Unlock(t, next)
		locktest.Unlock(t, locktest.Lock(t, l.TryLock))
	}
}

// testCloseRemovesOnlyWaitingEntries reads the nodes directly, as a client that does not reap them would.
func testCloseRemovesOnlyWaitingEntries(t *testing.T, s *zkserver.Server) {
	root, admin := rootFor(t), connectTo(t, s)
	opened, err := Open(testCtx(t), connectTo(t, s), &Options{Root: root, TTL: quiet.TTL})
	require.NoError(t, err)
	for name, c := range map[string]*recipes.Client{"dialed": dial(t, urlFor(s, root), nil), "opened": opened} {
		nodes := func() int {
			names, _, err := admin.Children(queueDir(root, name))
			require.NoError(t, err)
			return len(names)
		}
		hold := detachtest.First(t, c, name)
		waiter := detachtest.AcquireAs(t, c, "run", name)
		testwait.Eventually(t, "the waiter", func() bool { return nodes() == 2 })
		require.NoError(t, c.Close())
		require.ErrorIs(t, waiter.Wait(t).Err, recipes.ErrClosed)
		require.Equal(t, 1, nodes())
		_, err := dial(t, urlFor(s, root), nil).RenewDetached(testCtx(t), hold.Key, time.Hour)
		require.NoError(t, err)
	}
}

// testDetachedHoldExcludesCurator also checks that an observer frees the lock for a client that knows nothing of expiries.
func testDetachedHoldExcludesCurator(t *testing.T, s *zkserver.Server) {
	tier.RealTime(t)
	root, curator := rootFor(t), curatorPeer(t, s)
	c := dial(t, urlFor(s, root), nil)
	first := lock(t, c, "deploy")
	detached := locktest.Async(t.Context(), func(ctx context.Context) (recipes.DetachedHold, error) {
		return c.AcquireDetached(ctx, "deploy", 2*time.Second, nil)
	})
	var peer *locktest.Attempt[time.Time]
	for change, err := range c.Watch(testCtx(t), recipes.Filter{Name: "deploy"}) {
		require.NoError(t, err)
		switch entries := change.Object.Entries; {
		case len(entries) == 2 && peer == nil:
			peer = locktest.Async(t.Context(), func(context.Context) (time.Time, error) {
				err := curator(queueDir(root, "deploy"), t.TempDir()+"/inside")
				return time.Now(), err
			})
		case len(entries) == 3:
			locktest.Unlock(t, first)
		case change.Kind == recipes.ObjectChanged && len(entries) == 0:
			require.True(t, peer.Granted(t).After(detached.Granted(t).Expires))
			return
		}
	}
	t.Fatal("the hold did not expire")
}
