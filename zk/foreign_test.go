package zk

import (
	"context"
	"strings"
	"testing"

	gozk "github.com/go-zookeeper/zk"
	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/locktest"
	"github.com/lockctl/lockctl/internal/testing/zkserver"
	"github.com/lockctl/lockctl/recipes"
)

// create creates a node and returns its path.
func create(t testing.TB, conn *gozk.Conn, path string, data []byte, flags int32, acl []gozk.ACL) string {
	t.Helper()
	created, err := conn.Create(path, data, flags, acl)
	require.NoError(t, err)
	return created
}

// createAll creates persistent, world-writable nodes and their ancestors.
func createAll(t testing.TB, conn *gozk.Conn, data []byte, paths ...string) {
	t.Helper()
	for _, path := range paths {
		for end := 1; end < len(path); end++ {
			if next := strings.IndexByte(path[end:], '/'); next >= 0 {
				end += next
			} else {
				end = len(path)
			}
			_, err := conn.Create(path[:end], data, gozk.FlagPersistent, gozk.WorldACL(gozk.PermAll))
			if err != nil {
				require.ErrorIs(t, err, gozk.ErrNodeExists, "%q", path[:end])
			}
		}
	}
}

// awaitWatchedEntries waits until a watch on all objects reports the given number of entries for the lock "job".
func awaitWatchedEntries(t testing.TB, c *recipes.Client, entries int) {
	t.Helper()
	for change, err := range c.Watch(testCtx(t), recipes.Filter{}) {
		require.NoError(t, err)
		require.NotEqual(t, recipes.WatchLost, change.Kind, "%v", change.Err)
		if change.Object.Name == "job" && len(change.Object.Entries) == entries {
			return
		}
	}
	t.Fatalf("the watch never reported %d entries", entries)
}

// testForeignNodesAreIgnored adds unrelated nodes to a lock and a register. They must not block or hide anything.
func testForeignNodesAreIgnored(t *testing.T, s *zkserver.Server) {
	root := rootFor(t)
	admin := connectTo(t, s)
	createAll(t, admin, nil, root+"/lock/job/!", root+"/lock/job/-value-0000000000", root+"/lock/job/present/below/it",
		root+"/lock/job/a-lock-12345678901", root+"/lock/job/ü-lock-", root+"/register/n/a-lock-0000000000")
	createAll(t, admin, []byte("\xff{malformed"), root+"/lock/%zz/a-lock-0000000000", root+"/lock/%41/a", root+"/lock/a b/ü",
		root+"/a b/c/d-lock-0000000000", root+"/strange", root+"/session/1", root+"/register/strange/x-value-0000000001")
	create(t, admin, root+"/closed", nil, gozk.FlagPersistent, gozk.DigestACL(gozk.PermAll, "other", "secret"))

	a, b := dial(t, urlFor(s, root), nil), dial(t, urlFor(s, root), nil)
	hold := lock(t, a, "job")
	m := mutexOf(t, b, "job")
	waiter := locktest.Async(testCtx(t), m.Lock)
	awaitWatchedEntries(t, a, 2)
	objects, err := a.Objects(testCtx(t), recipes.Filter{Kinds: []recipes.Kind{recipes.KindLock}})
	require.NoError(t, err)
	require.Len(t, objects, 1)
	require.Len(t, objects[0].Entries, 2)
	require.NoError(t, hold.Unlock(testCtx(t)))
	require.NoError(t, waiter.Granted(t).Unlock(testCtx(t)))
	locktest.Unlock(t, locktest.Lock(t, m.TryLock))

	r, err := recipes.NewRegister[int](a, "n")
	require.NoError(t, err)
	for want := 1; want < 3; want++ {
		v, err := r.Update(testCtx(t), func(n int) (int, error) { return n + 1, nil })
		require.NoError(t, err)
		require.Equal(t, want, v.Value)
	}
}

// testUnreadableEntryHoldsLock puts an unreadable entry in a readable queue. The entry must be listed and watched
// without its value, and must hold the lock until it is deleted.
func testUnreadableEntryHoldsLock(t *testing.T, s *zkserver.Server) {
	root := rootFor(t)
	admin := connectTo(t, s)
	createAll(t, admin, nil, root+"/lock/job")
	const name = "closed-lock-0000000000"
	path := root + "/lock/job/" + name
	create(t, admin, path, []byte("secret"), gozk.FlagEphemeral, gozk.DigestACL(gozk.PermAll, "other", "secret"))
	strict := startStrictACLProxy(t, s.Addrs()[0], path)
	for _, server := range []string{s.Addrs()[0], strict} {
		c := dial(t, "zk://"+server+root, nil)
		require.NoError(t, lock(t, c, "other").Unlock(testCtx(t)))
		objects, err := c.Objects(testCtx(t), recipes.Filter{Kinds: []recipes.Kind{recipes.KindLock}})
		require.NoError(t, err)
		require.Len(t, objects, 1)
		require.Len(t, objects[0].Entries, 1)
		require.Equal(t, name, objects[0].Entries[0].ID)
		_, err = mutexOf(t, c, "job").TryLock(testCtx(t))
		require.ErrorIs(t, err, recipes.ErrHeld)
	}

	exclusive := mutexOf(t, dial(t, "zk://"+strict+root, nil), "job")
	shared := rwMutexOf(t, dial(t, "zk://"+strict+root, nil))
	first := locktest.Async(testCtx(t), exclusive.Lock)
	awaitWatchedEntries(t, dial(t, "zk://"+strict+root, nil), 2)
	second := locktest.Async(testCtx(t), shared.RLock)
	awaitWatchedEntries(t, dial(t, urlFor(s, root), nil), 3)
	require.NoError(t, admin.Delete(path, -1))
	require.NoError(t, first.Granted(t).Unlock(testCtx(t)))
	require.NoError(t, second.Granted(t).Unlock(testCtx(t)))
}

// testSwapRepairsRegister deletes one of a register's two nodes, as an operator might with zkCli.
func testSwapRepairsRegister(t *testing.T, s *zkserver.Server) {
	root := rootFor(t)
	dir := root + "/register/n"
	admin := connectTo(t, s)
	c := dial(t, urlFor(s, root), nil)
	r, err := recipes.NewRegister[int](c, "n")
	require.NoError(t, err)
	add := func(want int) {
		t.Helper()
		v, err := r.Update(testCtx(t), func(n int) (int, error) { return n + 1, nil })
		require.NoError(t, err)
		require.Equal(t, want, v.Value)
	}
	remove := func(marker bool) {
		t.Helper()
		children, _, err := admin.Children(dir)
		require.NoError(t, err)
		require.Len(t, children, 2)
		for _, name := range children {
			if (name == presentNode) == marker {
				require.NoError(t, admin.Delete(dir+"/"+name, -1))
			}
		}
	}
	add(1)
	remove(false)
	add(1)
	remove(true)
	add(2)
	remove(true)
	v, err := r.Get(context.Background())
	require.NoError(t, err)
	require.NoError(t, r.Delete(testCtx(t), v.Version))
	add(1)
	remove(false)
	zero, err := r.Snapshot(testCtx(t))
	require.NoError(t, err)
	results := make(chan error)
	for range 4 { // exactly one concurrent repair must succeed
		go func() {
			_, err := zero.Swap(testCtx(t), 7)
			results <- err
		}()
	}
	written := 0
	for range 4 {
		if err := <-results; err == nil {
			written++
		} else {
			require.ErrorIs(t, err, recipes.ErrConflict)
		}
	}
	require.Equal(t, 1, written)
	children, _, err := admin.Children(dir)
	require.NoError(t, err)
	require.Len(t, children, 2)
}
