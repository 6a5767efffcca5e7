package zk

import (
	"context"
	"strings"
	"testing"
	"time"

	gozk "github.com/go-zookeeper/zk"
	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/locktest"
	"github.com/lockctl/lockctl/internal/testing/zkserver"
	"github.com/lockctl/lockctl/recipes"
)

// makeAll makes persistent nodes that everybody may change, and those above them.
func makeAll(t testing.TB, conn *gozk.Conn, data []byte, paths ...string) {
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

// shows waits until a watch of everything shows the lock job with so many entries.
func shows(t testing.TB, c *recipes.Client, entries int) {
	t.Helper()
	for change, err := range c.Watch(within(t), recipes.Filter{}) {
		require.NoError(t, err)
		require.NotEqual(t, recipes.WatchLost, change.Kind, "%v", change.Err)
		if change.Object.Name == "job" && len(change.Object.Entries) == entries {
			return
		}
	}
	t.Fatalf("the watch does not show %d entries", entries)
}

// testForeignNodes has nodes among those of a lock and of a register that no client of ours makes.
// They are in nobody's way, and hide nothing.
func testForeignNodes(t *testing.T, s *zkserver.Server) {
	root := rootFor(t)
	admin := connect(t, s.Addrs(), 20*time.Second)
	makeAll(t, admin, nil, root+"/lock/job/!", root+"/lock/job/-value-0000000000", root+"/lock/job/present/below/it",
		root+"/lock/job/a-lock-12345678901", root+"/lock/job/ü-lock-", root+"/register/n/a-lock-0000000000")
	makeAll(t, admin, []byte("\xff{rubbish"), root+"/lock/%zz/a-lock-0000000000", root+"/lock/%41/a", root+"/lock/a b/ü",
		root+"/a b/c/d-lock-0000000000", root+"/strange", root+"/session/1", root+"/register/strange/x-value-0000000001")
	_, err := admin.Create(root+"/closed", nil, gozk.FlagPersistent, gozk.DigestACL(gozk.PermAll, "other", "secret"))
	require.NoError(t, err)

	a, b := dial(t, urlFor(s, root), nil), dial(t, urlFor(s, root), nil)
	hold := lock(t, a, "job")
	m, err := b.Mutex("job", nil)
	require.NoError(t, err)
	waiter := locktest.Aside(within(t), m.Lock)
	shows(t, a, 2)
	objects, err := a.Objects(within(t), recipes.Filter{Kinds: []recipes.Kind{recipes.KindLock}})
	require.NoError(t, err)
	require.Len(t, objects, 1)
	require.Len(t, objects[0].Entries, 2)
	require.NoError(t, hold.Unlock(within(t)))
	require.NoError(t, waiter.Granted(t).Unlock(within(t)))
	hold, err = m.TryLock(within(t))
	require.NoError(t, err)
	require.NoError(t, hold.Unlock(within(t)))

	r, err := recipes.NewRegister[int](a, "n")
	require.NoError(t, err)
	for want := 1; want < 3; want++ {
		v, err := r.Update(within(t), func(n int) (int, error) { return n + 1, nil })
		require.NoError(t, err)
		require.Equal(t, want, v.Value)
	}
}

// testClosedEntry has an entry in an open queue that others may not read. It is listed and watched, without
// its value, and keeps the lock until it is gone.
func testClosedEntry(t *testing.T, s *zkserver.Server) {
	root := rootFor(t)
	admin := connect(t, s.Addrs(), 20*time.Second)
	makeAll(t, admin, nil, root+"/lock/job")
	const name = "closed-lock-0000000000"
	path := root + "/lock/job/" + name
	_, err := admin.Create(path, []byte("secret"), gozk.FlagEphemeral, gozk.DigestACL(gozk.PermAll, "other", "secret"))
	require.NoError(t, err)
	newer := newerServer(t, s.Addrs()[0], path)
	for _, server := range []string{s.Addrs()[0], newer} {
		c := dial(t, "zk://"+server+root, nil)
		require.NoError(t, lock(t, c, "other").Unlock(within(t)))
		objects, err := c.Objects(within(t), recipes.Filter{Kinds: []recipes.Kind{recipes.KindLock}})
		require.NoError(t, err)
		require.Len(t, objects, 1)
		require.Len(t, objects[0].Entries, 1)
		require.Equal(t, name, objects[0].Entries[0].ID)
		m, err := c.Mutex("job", nil)
		require.NoError(t, err)
		_, err = m.TryLock(within(t))
		require.ErrorIs(t, err, recipes.ErrHeld)
	}

	exclusive, err := dial(t, "zk://"+newer+root, nil).Mutex("job", nil)
	require.NoError(t, err)
	shared, err := dial(t, "zk://"+newer+root, nil).RWMutex("job", nil)
	require.NoError(t, err)
	first := locktest.Aside(within(t), exclusive.Lock)
	shows(t, dial(t, "zk://"+newer+root, nil), 2)
	second := locktest.Aside(within(t), shared.RLock)
	shows(t, dial(t, urlFor(s, root), nil), 3)
	require.NoError(t, admin.Delete(path, -1))
	require.NoError(t, first.Granted(t).Unlock(within(t)))
	require.NoError(t, second.Granted(t).Unlock(within(t)))
}

// testHalfRegister removes one of the two nodes that a register has, as somebody with zkCli may who wants
// to remove its value.
func testHalfRegister(t *testing.T, s *zkserver.Server) {
	root := rootFor(t)
	dir := root + "/register/n"
	admin := connect(t, s.Addrs(), 20*time.Second)
	c := dial(t, urlFor(s, root), nil)
	r, err := recipes.NewRegister[int](c, "n")
	require.NoError(t, err)
	add := func(want int) {
		t.Helper()
		v, err := r.Update(within(t), func(n int) (int, error) { return n + 1, nil })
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
	require.NoError(t, r.Delete(within(t), v.Version))
	add(1)
	remove(false)
	none, err := r.Snapshot(within(t))
	require.NoError(t, err)
	results := make(chan error)
	for range 4 { // of those who find it so, one writes
		go func() {
			_, err := none.Swap(within(t), 7)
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
