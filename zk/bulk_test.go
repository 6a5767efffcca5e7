package zk

import (
	"context"
	"encoding/binary"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	gozk "github.com/go-zookeeper/zk"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/faultlink"
	"github.com/lockctl/lockctl/internal/testing/tier"
	"github.com/lockctl/lockctl/internal/testing/zkserver"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/driver"
)

const opMultiRead = 22

func itemsOf(queue string) driver.Scope {
	return driver.Scope{Space: driver.SpaceItem, Name: queue + driver.PartSeparator, Prefix: true}
}

// groupDir returns the parent of the nodes of a work queue's items.
func groupDir(root, queue string) string { return root + "/item/!/" + driver.Escape(queue) }

// fillItems creates n registers in the scope itemsOf(queue).
func fillItems(t *testing.T, s *zkserver.Server, root, queue string, n int, value []byte) {
	t.Helper()
	admin := connectTo(t, s)
	createAll(t, admin, nil, groupDir(root, queue))
	var ops []any
	for i := range n {
		dir := groupDir(root, queue) + "/" + driver.Escape(fmt.Sprint(itemsOf(queue).Name, i))
		for _, node := range []*gozk.CreateRequest{{Path: dir}, {Path: dir + "/" + presentNode}, {Path: dir + "/a-value-0000000000", Data: value}} {
			node.Acl = gozk.WorldACL(gozk.PermAll)
			ops = append(ops, node)
		}
		if len(ops)*(200+len(value)) > 500_000 || i == n-1 {
			_, err := admin.Multi(ops...)
			require.NoError(t, err)
			ops = nil
		}
	}
}

// A trafficCounter counts what a client sends through a link, apart from pings and syncs.
type trafficCounter struct {
	mu              sync.Mutex
	conns, requests int
}

// countedSession returns a session whose traffic is counted.
func countedSession(t *testing.T, s *zkserver.Server, root string) (*session, *trafficCounter) {
	link, c := linkTo(t, s.Addrs()[0]), &trafficCounter{}
	observePackets(link, func(dir faultlink.Direction, first bool, body []byte) {
		c.mu.Lock()
		defer c.mu.Unlock()
		switch {
		case dir != faultlink.Requests:
		case first:
			c.conns++
		case int32(binary.BigEndian.Uint32(body)) > 0 && binary.BigEndian.Uint32(body[4:]) != opSync:
			c.requests++
		}
	})
	sess := newSessionAt(t, []string{link.Addr()}, root, waitTimeout)
	c.take()
	return sess, c
}

// take returns the counts since the last call.
func (c *trafficCounter) take() (conns, requests int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	conns, requests = c.conns, c.requests
	c.conns, c.requests = 0, 0
	return conns, requests
}

func testBulkListCost(t *testing.T, s *zkserver.Server) {
	for _, test := range []struct{ items, conns, requests int }{
		{3, 0, 2 + 2*3},
		{2 * maxSessionQueues, 1, 12},
		{2 * maxSessionSpace, 1, 24},
	} {
		root := rootFor(t)
		fillItems(t, s, root, "q", test.items, []byte("value"))
		fillItems(t, s, root, "other", 2, nil)
		sess, traffic := countedSession(t, s, root)
		_, err := sess.store.hasFlatNodes(testCtx(t)) // once per client
		require.NoError(t, err)
		traffic.take()
		entries, err := sess.store.List(testCtx(t), itemsOf("q"))
		require.NoError(t, err)
		require.Len(t, entries, test.items)
		conns, requests := traffic.take()
		require.Equal(t, test.conns, conns, "connections for %d items", test.items)
		require.LessOrEqual(t, requests, test.requests, "requests for %d items", test.items)
	}
}

// testBulkListMatchesSession lists a tree with irregular queues in bulk, one node at a time, and on a server without
// batched reads.
func testBulkListMatchesSession(t *testing.T, s *zkserver.Server) {
	root := rootFor(t)
	fillItems(t, s, root, "q", 2*maxSessionQueues, []byte("value"))
	admin := connectTo(t, s)
	createAll(t, admin, []byte("x"), root+"/lock/plain/b-lock-0000000001", root+"/lock/plain/a-lock-0000000002", root+"/lock/plain/foreign",
		root+"/lock/full/b-lock-2147483647", root+"/lock/full/a-lock-2147483647", root+"/lock/empty", root+"/lock/secret", root+"/item/secret")
	for _, path := range []string{"/lock/secret/a-lock-0000000001", "/lock/closed", "/item/secret/a-value-0000000000", "/closed"} {
		create(t, admin, root+path, []byte("secret"), gozk.FlagPersistent, gozk.DigestACL(gozk.PermAll, "other", "secret"))
	}
	oldServer := startRewriteProxy(t, s.Addrs()[0], func(request []byte) {
		if len(request) > 8 && binary.BigEndian.Uint32(request[4:]) == opMultiRead {
			request[6] = 0x7f
		}
	})
	byQueue := func(entries []driver.Entry, err error) map[driver.Queue][]driver.Entry {
		require.NoError(t, err)
		queues := map[driver.Queue][]driver.Entry{}
		for _, e := range entries {
			queues[e.Queue] = append(queues[e.Queue], e)
		}
		return queues
	}
	for _, addr := range []string{s.Addrs()[0], oldServer} {
		sess := newSessionAt(t, []string{addr}, root, waitTimeout)
		_, err := sess.store.List(testCtx(t), allQueues)
		require.ErrorIs(t, err, driver.ErrDenied)
		for _, scope := range []driver.Scope{{Prefix: true, Partial: true}, {Prefix: true, Partial: true, First: true}} {
			folders := []folder{sess.store.spaceFolder(driver.SpaceLock), sess.store.spaceFolder(driver.SpaceItem), {driver.SpaceItem, groupDir(root, "q")}}
			queues, _, err := sess.store.findQueues(testCtx(t), sess.zk, scope, folders, false)
			require.NoError(t, err)
			want := byQueue(sess.store.readQueues(testCtx(t), sess.zk, scope, queues))
			require.Len(t, want, 2*maxSessionQueues+3)
			require.Equal(t, want, byQueue(sess.store.List(testCtx(t), scope)))
		}
	}
}

// testBulkListSeesReplacedRegister replaces a register between the listing of its node and the read of its value.
func testBulkListSeesReplacedRegister(t *testing.T, s *zkserver.Server) {
	const items = 2 * maxSessionQueues
	root := rootFor(t)
	fillItems(t, s, root, "q", items, []byte("old"))
	writer := newSession(t, s, root, waitTimeout)
	old := driver.Entry{Queue: driver.Queue{Space: driver.SpaceItem, Name: itemsOf("q").Name + "7"}, ID: "a-value-0000000000"}
	var once sync.Once
	proxy := startRewriteProxy(t, s.Addrs()[0], func(request []byte) {
		if strings.Contains(string(request), old.ID) {
			once.Do(func() {
				_, err := writer.store.Swap(testCtx(t), old, []byte("new"))
				assert.NoError(t, err)
			})
		}
	})
	entries, err := newSessionAt(t, []string{proxy}, root, waitTimeout).store.List(testCtx(t), itemsOf("q"))
	require.NoError(t, err)
	require.Len(t, entries, items)
	for _, e := range entries {
		require.Equal(t, e.Queue == old.Queue, string(e.Value) == "new")
	}
}

func TestCatchUpWaitsForLaggingServer(t *testing.T) {
	t.Parallel()
	zxid := int64(0)
	lagging := func(context.Context) (int64, error) { zxid++; return zxid, nil }
	require.NoError(t, catchUp(testCtx(t), lagging, func(context.Context) (int64, error) { return 3, nil }))
	require.EqualValues(t, 3, zxid)
	canceled, cancel := context.WithCancel(t.Context())
	cancel() // skips the delays
	require.ErrorIs(t, catchUp(canceled, lagging, func(context.Context) (int64, error) { return 1000, nil }), errServerBehind)
}

// testHoldSurvivesBulkReads lists and watches a queue that takes longer than the session timeout to download. The
// link is too slow for a renewal to wait for maxWindowBytes.
func testHoldSurvivesBulkReads(t *testing.T, s *zkserver.Server) {
	tier.RealTime(t)
	const items, itemBytes, bytesPerSecond, ttl = 100, 12 << 10, 112 << 10, 10 * time.Second
	root := rootFor(t)
	fillItems(t, s, root, "q", items, make([]byte, itemBytes))
	link := linkTo(t, s.Addrs()[0])
	link.Throttle(bytesPerSecond)
	opened, err := Open(testCtx(t), connect(t, []string{link.Addr()}, ttl), withLongTimeouts(&Options{Root: root, TTL: ttl}))
	require.NoError(t, err)
	defer opened.Close()
	holds := map[string]*recipes.Hold{}
	var reads sync.WaitGroup
	for name, c := range map[string]*recipes.Client{"Dial": dial(t, "zk://"+link.Addr()+root, &Options{TTL: ttl}), "Open": opened} {
		holds[name] = lock(t, c, name)
		filter := recipes.Filter{Name: "q"}
		reads.Go(func() {
			objects, err := c.Objects(testCtx(t), filter)
			assert.NoError(t, err, name)
			assert.Len(t, objects, 1, name)
		})
		reads.Go(func() {
			for change, err := range c.Watch(testCtx(t), filter) {
				if change.Kind != recipes.ObjectChanged {
					assert.Equal(t, recipes.WatchSynced, change.Kind, "%s: %v %v", name, err, change.Err)
					return
				}
			}
			t.Errorf("%s: the watch never synced", name)
		})
	}
	reads.Wait()
	for name, hold := range holds {
		assert.NoError(t, hold.Unlock(testCtx(t)), name)
	}
}
