package zk

import (
	"context"
	"encoding/binary"
	"fmt"
	"maps"
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	gozk "github.com/go-zookeeper/zk"
	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/faultlink"
	"github.com/lockctl/lockctl/internal/testing/zkserver"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/driver"
	"github.com/lockctl/lockctl/recipes/recipetest"
)

var everything = driver.Scope{Prefix: true}

// testTreeOldServer has a server that does not know watches on trees, as before ZooKeeper 3.6.
func testTreeOldServer(t *testing.T, s *zkserver.Server) {
	front := inFront(t, s.Addrs()[0], func(request []byte) {
		if len(request) > 8 && int32(binary.BigEndian.Uint32(request[4:])) == opAddWatch {
			request[6] = 0x7f
		}
	})
	c := dial(t, "zk://"+front+rootFor(t), nil)
	hold := lock(t, c, "job")
	shows(t, c, 1)
	require.NoError(t, hold.Unlock(within(t)))
}

// testTreeClosedEntry has an entry come that may not be read, while a watch runs.
func testTreeClosedEntry(t *testing.T, s *zkserver.Server) {
	root := rootFor(t)
	c := dial(t, urlFor(s, root), nil)
	hold := lock(t, c, "job")
	admin := connect(t, s.Addrs(), 20*time.Second)
	path := root + "/lock/job/closed-lock-0000000009"
	for change, err := range c.Watch(within(t), recipes.Filter{}) {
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
	require.NoError(t, hold.Unlock(within(t)))
	require.NoError(t, admin.Delete(path, -1))
}

// A shownEntries is what a watch has told.
type shownEntries struct {
	mu      sync.Mutex
	entries map[string]uint64 // versions, by the queue and the entry
	synced  bool
}

func (s *shownEntries) take(ev driver.Event) {
	s.mu.Lock()
	defer s.mu.Unlock()
	name := ev.Entry.Queue.Space + "/" + ev.Entry.Queue.Name + "/" + ev.Entry.ID
	switch ev.Type {
	case driver.Reset:
		s.entries = map[string]uint64{}
	case driver.Put:
		s.entries[name] = ev.Entry.Version
	case driver.Delete:
		delete(s.entries, name)
	case driver.Synced:
		s.synced = true
	}
}

// are reports whether the watch has told of all that is listed.
func (s *shownEntries) are(t *testing.T, st *store) bool {
	list, err := st.List(within(t), everything)
	require.NoError(t, err)
	want := &shownEntries{entries: map[string]uint64{}}
	for _, e := range list {
		want.take(driver.Event{Type: driver.Put, Entry: e})
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.synced && maps.Equal(want.entries, s.entries)
}

// testTreeAudit lists again where no watch tells of anything.
func testTreeAudit(t *testing.T, s *zkserver.Server) {
	sess := newSession(t, s, rootFor(t), patience)
	shown := &shownEntries{entries: map[string]uint64{}, synced: true}
	tree := newTree(sess.store, everything, shown.take)
	var err error
	tree.conn, err = sess.store.direct(within(t), newDialer(s.Addrs(), patience, nil), tree.hear)
	require.NoError(t, err)
	defer sess.store.hangUp(tree.conn)
	look := func(entries int) {
		t.Helper()
		_, err := tree.conn.ask(opSync, appendString(nil, tree.top))
		require.NoError(t, err)
		require.NoError(t, tree.list())
		require.NoError(t, tree.update())
		require.True(t, shown.are(t, sess.store))
		require.Len(t, shown.entries, entries)
	}
	look(0)
	q := driver.Queue{Space: driver.SpaceLock, Name: "job"}
	first, _, err := sess.Enter(within(t), q, []byte("first"))
	require.NoError(t, err)
	_, _, err = sess.Enter(within(t), q, []byte("second"))
	require.NoError(t, err)
	look(2)
	require.NoError(t, sess.Leave(within(t), first))
	value, err := sess.store.Swap(within(t), driver.Entry{Queue: driver.Queue{Space: driver.SpaceRegister, Name: "n"}}, []byte("1"))
	require.NoError(t, err)
	look(2)
	_, err = sess.store.Swap(within(t), value, nil)
	require.NoError(t, err)
	look(1)
}

// testTreeWhileChanging begins watches, of a root that does not exist yet and later, while entries come and go. In the
// end each has told of what there is.
func testTreeWhileChanging(t *testing.T, s *zkserver.Server) {
	sess := newSession(t, s, rootFor(t), patience)
	ctx, cancel := context.WithCancel(context.Background())
	var watches, changes sync.WaitGroup
	defer watches.Wait()
	defer cancel()
	var all []*shownEntries
	watch := func() {
		shown := &shownEntries{}
		all = append(all, shown)
		watches.Go(func() { _ = sess.store.Watch(ctx, everything, shown.take) })
	}
	watch()
	for i := range 4 {
		changes.Go(func() {
			value := driver.Entry{Queue: driver.Queue{Space: driver.SpaceRegister, Name: "n" + itoa(i)}}
			for n := range 50 {
				own, _, err := sess.Enter(within(t), driver.Queue{Space: driver.SpaceLock, Name: "job" + itoa(rand.N(3))}, nil)
				require.NoError(t, err)
				value, err = sess.store.Swap(within(t), value, fmt.Append(nil, n))
				require.NoError(t, err)
				if n%10 != 0 {
					require.NoError(t, sess.Leave(within(t), own))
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
	for _, shown := range all {
		eventually(t, "a watch to tell of what there is", func() bool { return shown.are(t, sess.store) })
	}
}

// TestTreeExpire has every session end, that of the watch too.
func TestTreeExpire(t *testing.T) {
	t.Parallel()
	h := newHarness(t, 1)
	c := h.Open(t, recipetest.Options{Root: rootFor(t), TTL: patience})
	defer c.Close()
	lost := false
	for change, err := range c.Watch(within(t), recipes.Filter{}) {
		require.NoError(t, err)
		switch {
		case change.Kind == recipes.WatchSynced && !lost:
			h.mu.Lock()
			sessions := maps.Clone(h.sessions)
			h.mu.Unlock()
			for _, g := range sessions {
				expire(t, h.Server, g)
			}
		case change.Kind == recipes.WatchLost:
			lost = true
		case change.Kind == recipes.WatchSynced:
			require.NoError(t, lock(t, c, "job").Unlock(within(t)))
		case change.Object.Name == "job":
			return
		}
	}
}

// testTreeFarAway has a watch begin where two sessions take turns at a lock faster than the watch can read who has it.
func testTreeFarAway(t *testing.T, s *zkserver.Server) {
	root := rootFor(t)
	link, err := faultlink.New(s.Addrs()[0])
	require.NoError(t, err)
	t.Cleanup(link.Close)
	far := newSessionAt(t, []string{link.Addr()}, root, patience)
	ctx, cancel := context.WithCancel(within(t))
	var turns sync.WaitGroup
	defer turns.Wait()
	defer cancel()
	sess := newSession(t, s, root, patience)
	q := driver.Queue{Space: driver.SpaceLock, Name: "job"}
	own, _, err := sess.Enter(ctx, q, nil)
	require.NoError(t, err)
	turns.Go(func() { // there is always an entry, and soon another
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
	turns.Go(func() {
		_ = far.store.Watch(ctx, everything, func(ev driver.Event) {
			if ev.Type == driver.Synced {
				close(synced)
			}
		})
	})
	select {
	case <-synced:
	case <-ctx.Done():
		t.Fatal("the watch tells nothing")
	}
}

// testTreeLargeValues reads nodes of which a server could not send a few hundred at once.
func testTreeLargeValues(t *testing.T, s *zkserver.Server) {
	sess := newSession(t, s, rootFor(t), patience)
	value := make([]byte, 200<<10)
	for i := range readFirst + 4 {
		_, err := sess.store.Swap(within(t), driver.Entry{Queue: driver.Queue{Space: driver.SpaceRegister, Name: itoa(i)}}, value)
		require.NoError(t, err)
	}
	shown := &shownEntries{entries: map[string]uint64{}, synced: true}
	tree := newTree(sess.store, everything, shown.take)
	var err error
	tree.conn, err = sess.store.direct(within(t), newDialer(s.Addrs(), patience, nil), tree.hear)
	require.NoError(t, err)
	defer sess.store.hangUp(tree.conn)
	require.NoError(t, tree.list())
	require.NoError(t, tree.update())
	require.True(t, shown.are(t, sess.store))
	require.LessOrEqual(t, cap(tree.conn.buf), (readFirst+1)*len(value), "the largest answer")
}
