package zk

import (
	"context"
	"encoding/binary"
	"fmt"
	"maps"
	"math/rand/v2"
	"strconv"
	"sync"
	"testing"
	"time"

	gozk "github.com/go-zookeeper/zk"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/faultlink"
	"github.com/lockctl/lockctl/internal/testing/testwait"
	"github.com/lockctl/lockctl/internal/testing/tier"
	"github.com/lockctl/lockctl/internal/testing/zkserver"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/driver"
	"github.com/lockctl/lockctl/recipes/recipetest"
)

var allQueues = driver.Scope{Prefix: true}

// testTreeFallsBackOnOldServer simulates a server without recursive watches, as before ZooKeeper 3.6.
func testTreeFallsBackOnOldServer(t *testing.T, s *zkserver.Server) {
	proxy := startRewriteProxy(t, s.Addrs()[0], func(request []byte) {
		if len(request) > 8 && int32(binary.BigEndian.Uint32(request[4:])) == opAddWatch {
			request[6] = 0x7f
		}
	})
	c := dial(t, "zk://"+proxy+rootFor(t), nil)
	hold := lock(t, c, "job")
	awaitWatchedEntries(t, c, 1)
	require.NoError(t, hold.Unlock(testCtx(t)))
}

// testTreeReportsUnreadableEntry creates an unreadable entry while a watch is running.
func testTreeReportsUnreadableEntry(t *testing.T, s *zkserver.Server) {
	tier.RealTime(t)
	root := rootFor(t)
	c := dial(t, urlFor(s, root), nil)
	hold := lock(t, c, "job")
	admin := connectTo(t, s)
	path := root + "/lock/job/closed-lock-0000000009"
	ctx := testCtx(t)
	for change, err := range c.Watch(ctx, recipes.Filter{}) {
		require.NoError(t, err)
		require.NotEqual(t, recipes.WatchLost, change.Kind, "%v", change.Err)
		if change.Kind == recipes.WatchSynced {
			_, err := admin.Create(path, []byte("secret"), gozk.FlagEphemeral, gozk.DigestACL(gozk.PermAll, "other", "secret"))
			if err != nil {
				require.ErrorIs(t, err, gozk.ErrNodeExists)
			}
		}
		if len(change.Object.Entries) == 2 {
			break
		}
	}
	require.NoError(t, ctx.Err(), "the watch did not report the entry")
	require.NoError(t, hold.Unlock(testCtx(t)))
	require.NoError(t, admin.Delete(path, -1))
}

// A watchMirror accumulates the events of a watch.
type watchMirror struct {
	mu      sync.Mutex
	entries map[string]uint64 // versions, by queue and entry ID
	synced  bool
}

func (m *watchMirror) apply(ev driver.Event) {
	m.mu.Lock()
	defer m.mu.Unlock()
	name := ev.Entry.Queue.Space + "/" + ev.Entry.Queue.Name + "/" + ev.Entry.ID
	switch ev.Type {
	case driver.Reset:
		m.entries = map[string]uint64{}
	case driver.Put:
		m.entries[name] = ev.Entry.Version
	case driver.Delete:
		delete(m.entries, name)
	case driver.Synced:
		m.synced = true
	}
}

// matchesList reports whether the watch has synced and agrees with List.
func (m *watchMirror) matchesList(t *testing.T, st *store) bool {
	list, err := st.List(testCtx(t), allQueues)
	require.NoError(t, err)
	want := &watchMirror{entries: map[string]uint64{}}
	for _, e := range list {
		want.apply(driver.Event{Type: driver.Put, Entry: e})
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.synced && maps.Equal(want.entries, m.entries)
}

// connectTree returns a connected treeWatcher that has not set its watch, and the mirror that is its sink.
func connectTree(t *testing.T, st *store) (*treeWatcher, *watchMirror) {
	mirror := &watchMirror{entries: map[string]uint64{}, synced: true}
	side, err := st.rootSide.acquire(testCtx(t), st)
	require.NoError(t, err)
	t.Cleanup(side.release)
	return newTreeWatcher(st, side, allQueues, mirror.apply), mirror
}

// relistAll makes the watcher list every space and report what it finds.
func relistAll(t *testing.T, tree *treeWatcher) {
	t.Helper()
	_, err := tree.side.conn.Sync(testCtx(t), tree.root)
	require.NoError(t, err)
	clear(tree.nextList)
	require.NoError(t, tree.relist(testCtx(t)))
	_, err = tree.flush(testCtx(t))
	require.NoError(t, err)
}

// testTreeRelistFindsChanges sets no watch, so only relist can find the changes.
func testTreeRelistFindsChanges(t *testing.T, s *zkserver.Server) {
	sess := newSession(t, s, rootFor(t), waitTimeout)
	tree, mirror := connectTree(t, sess.store)
	relist := func(entries int) {
		t.Helper()
		relistAll(t, tree)
		require.True(t, mirror.matchesList(t, sess.store))
		require.Len(t, mirror.entries, entries)
	}
	relist(0)
	q := lockQueue("job")
	first := enter(t, sess, q, []byte("first"))
	enter(t, sess, q, []byte("second"))
	relist(2)
	require.NoError(t, sess.Leave(testCtx(t), first))
	value, err := sess.store.Swap(testCtx(t), driver.Entry{Queue: driver.Queue{Space: driver.SpaceRegister, Name: "n"}}, []byte("1"))
	require.NoError(t, err)
	relist(2)
	_, err = sess.store.Swap(testCtx(t), value, nil)
	require.NoError(t, err)
	relist(1)
}

// testTreeConvergesUnderChurn starts one watch before the root exists, and others while entries come and go. All of
// them must end up agreeing with List.
func testTreeConvergesUnderChurn(t *testing.T, s *zkserver.Server) {
	sess := newSession(t, s, rootFor(t), waitTimeout)
	ctx, cancel := context.WithCancel(context.Background())
	var watches, changes sync.WaitGroup
	defer watches.Wait()
	defer cancel()
	var all []*watchMirror
	watch := func() {
		mirror := &watchMirror{}
		all = append(all, mirror)
		watches.Go(func() { _ = sess.store.Watch(ctx, allQueues, mirror.apply) })
	}
	watch()
	for i := range 4 {
		changes.Go(func() {
			value := driver.Entry{Queue: driver.Queue{Space: driver.SpaceRegister, Name: "n" + strconv.Itoa(i)}}
			for n := range 50 {
				own := enter(t, sess, lockQueue("job"+strconv.Itoa(rand.N(3))), nil)
				var err error
				value, err = sess.store.Swap(testCtx(t), value, fmt.Append(nil, n))
				require.NoError(t, err)
				if n%10 != 0 {
					require.NoError(t, sess.Leave(testCtx(t), own))
				}
			}
		})
	}
	for range 5 {
		watch()
		before := s.Zxid(t)
		eventually(t, "some changes", func() bool { return s.Zxid(t) > before+40 })
	}
	changes.Wait()
	for _, mirror := range all {
		eventually(t, "the watch to agree with List", func() bool { return mirror.matchesList(t, sess.store) })
	}
}

// TestTreeResumesAfterExpiry expires all sessions, including the watch's own.
func TestTreeResumesAfterExpiry(t *testing.T) {
	t.Parallel()
	h := newHarness(t, 1)
	c := h.Open(t, recipetest.Options{Root: rootFor(t)})
	defer c.Close()
	lost := false
	for change, err := range c.Watch(testCtx(t), recipes.Filter{}) {
		require.NoError(t, err)
		switch {
		case change.Kind == recipes.WatchSynced && !lost:
			h.mu.Lock()
			sessions := maps.Clone(h.sessions)
			h.mu.Unlock()
			for id := range sessions {
				h.Expire(t, formatSessionID(id))
			}
		case change.Kind == recipes.WatchLost:
			lost = true
		case change.Kind == recipes.WatchSynced:
			lock(t, c, "job") // stays held, because a watch need not report a hold that has already ended
		case change.Object.Name == "job":
			return
		}
	}
	t.Fatal("the watch did not report the lock after the expiry")
}

// testTreeSyncsOverSlowLink starts a watch while a lock's entries are replaced faster than the watch can read them.
func testTreeSyncsOverSlowLink(t *testing.T, s *zkserver.Server) {
	root := rootFor(t)
	link := linkTo(t, s.Addrs()[0])
	slow := newSessionAt(t, []string{link.Addr()}, root, waitTimeout)
	ctx, cancel := context.WithCancel(testCtx(t))
	var wg sync.WaitGroup
	defer wg.Wait()
	defer cancel()
	sess := newSession(t, s, root, waitTimeout)
	q := lockQueue("job")
	own := enter(t, sess, q, nil)
	wg.Go(func() { // the queue is never empty
		for ctx.Err() == nil {
			next, _, err := sess.Enter(ctx, q, nil)
			if err != nil {
				return
			}
			_ = sess.Leave(ctx, own)
			own = next
		}
	})
	link.Delay(50*time.Millisecond, 0)
	synced := make(chan struct{})
	wg.Go(func() {
		_ = slow.store.Watch(ctx, allQueues, func(ev driver.Event) {
			if ev.Type == driver.Synced {
				close(synced)
			}
		})
	})
	testwait.Await(t, synced, "the watch to sync")
}

// testTreeLimitsReplySize reads nodes that are too large to be read a few hundred at a time.
func testTreeLimitsReplySize(t *testing.T, s *zkserver.Server) {
	link := linkTo(t, s.Addrs()[0])
	value := make([]byte, 200<<10)
	observePackets(link, func(_ faultlink.Direction, _ bool, body []byte) {
		assert.LessOrEqual(t, len(body), (firstBatchOps+1)*len(value), "packet size")
	})
	sess := newSessionAt(t, []string{link.Addr()}, rootFor(t), waitTimeout)
	for i := range firstBatchOps + 4 {
		_, err := sess.store.Swap(testCtx(t), driver.Entry{Queue: driver.Queue{Space: driver.SpaceRegister, Name: strconv.Itoa(i)}}, value)
		require.NoError(t, err)
	}
	tree, mirror := connectTree(t, sess.store)
	relistAll(t, tree)
	require.True(t, mirror.matchesList(t, sess.store))
}

// TestWatchesDontPileUp watches one queue repeatedly. All calls must share the same server watches, and the watch on an
// entry must disappear with the entry.
func TestWatchesDontPileUp(t *testing.T) {
	t.Parallel()
	s := zkserver.Start(t, 1)
	sess := newSession(t, s, rootFor(t), waitTimeout)
	q := lockQueue("held")
	own := enter(t, sess, q, []byte("0"))
	scope := driver.Scope{Space: q.Space, Name: q.Name}
	watch := func(until func(driver.Event) bool) {
		ctx, cancel := context.WithCancel(testCtx(t))
		defer cancel()
		err := sess.store.Watch(ctx, scope, func(ev driver.Event) {
			if until(ev) {
				cancel()
			}
		})
		require.ErrorIs(t, err, context.Canceled)
	}
	active := func() int {
		sess.zk.watches.mu.Lock()
		defer sess.zk.watches.mu.Unlock()
		return len(sess.zk.watches.active)
	}
	for range 20 {
		watch(func(ev driver.Event) bool { return ev.Type == driver.Synced })
	}
	require.Equal(t, 2, active(), "one watch on the children, and one on the entry")

	values := []string{}
	watch(func(ev driver.Event) bool {
		switch ev.Type {
		case driver.Synced:
			var err error
			own, err = sess.Update(testCtx(t), own, []byte("1"))
			require.NoError(t, err)
		case driver.Put:
			values = append(values, string(ev.Entry.Value))
			return string(ev.Entry.Value) == "1"
		}
		return false
	})
	require.Equal(t, []string{"0", "1"}, values)
	watch(func(ev driver.Event) bool {
		if ev.Type == driver.Synced {
			require.NoError(t, sess.Leave(testCtx(t), own))
		}
		return ev.Type == driver.Delete
	})
	eventually(t, "the watch on the entry to be gone", func() bool { return active() <= 1 })
}
