package zk

import (
	"encoding/binary"
	"strings"
	"sync/atomic"
	"testing"

	gozk "github.com/go-zookeeper/zk"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/drivertest"
	"github.com/lockctl/lockctl/internal/testing/locktest"
	"github.com/lockctl/lockctl/internal/testing/puttest"
	"github.com/lockctl/lockctl/internal/testing/quiet"
	"github.com/lockctl/lockctl/internal/testing/zkserver"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/driver"
)

func TestPutMany(t *testing.T) {
	t.Parallel()
	s := zkserver.Start(t, 1, "enforceQuota=true")
	t.Run("Commits", func(t *testing.T) { // runs alone
		puttest.RunCommits(t, dial(t, urlFor(s, rootFor(t)), nil), func() int { return int(s.Zxid(t)) },
			puttest.Commits{New: 2, Skipping: 2, Mixed: 8, Existing: 8})
	})
	for name, test := range map[string]func(*testing.T, *zkserver.Server){
		"Conflicts": func(t *testing.T, s *zkserver.Server) {
			puttest.RunConflicts(t, newTestStore(t, s.Addrs(), Options{Root: rootFor(t)}))
		},
		"ChangeAfterListing": testBatchAfterChange,
		"LostReply":          testBatchWithLostReply,
		"DamagedRegister":    testBatchWithDamagedRegister,
		"Quota":              testBatchUnderQuota,
		"ACL":                testBatchWithoutPermission,
		"IdleWorker":         testIdleWorkerKeepsOrder,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			test(t, s)
		})
	}
}

// queueWithFault returns a queue whose client passes through a proxy, and the number of its transactions. The proxy calls
// fault for the first one.
func queueWithFault(t *testing.T, s *zkserver.Server, root string, fault func() drivertest.Fault) (*recipes.Queue[string], *atomic.Int64) {
	const opMulti = 14
	multis := new(atomic.Int64)
	proxy := startFaultProxy(t, s.Addrs()[0], func(request []byte) drivertest.Fault {
		if binary.BigEndian.Uint32(request[4:]) == opMulti && multis.Add(1) == 1 {
			return fault()
		}
		return drivertest.Deliver
	})
	return puttest.Queue(t, dial(t, "zk://"+proxy+root, nil)), multis
}

func testBatchAfterChange(t *testing.T, s *zkserver.Server) {
	root := rootFor(t)
	other := puttest.Queue(t, dial(t, urlFor(s, root), nil))
	q, multis := queueWithFault(t, s, root, func() drivertest.Fault {
		_, err := other.Put(testCtx(t), "", &recipes.PutOptions{ID: "0005"})
		assert.NoError(t, err)
		return drivertest.Deliver
	})
	counts, err := puttest.Put(t, q, puttest.Items(20, "", false))
	require.NoError(t, err)
	require.Equal(t, map[recipes.PutStatus]int{recipes.PutAdded: 19, recipes.PutSkipped: 1}, counts)
	require.EqualValues(t, 2, multis.Load())
}

func testBatchWithLostReply(t *testing.T, s *zkserver.Server) {
	q, multis := queueWithFault(t, s, rootFor(t), func() drivertest.Fault { return drivertest.LoseReply })
	puttest.Add(t, q, puttest.Items(20, "", false))
	require.EqualValues(t, 1, multis.Load())
}

func testBatchWithDamagedRegister(t *testing.T, s *zkserver.Server) {
	root, admin := rootFor(t), connectTo(t, s)
	dir := func(id string) string {
		return groupDir(root, "work") + "/" + driver.Escape("work"+driver.PartSeparator+id)
	}
	createAll(t, admin, nil, dir("0002")+"/"+presentNode)
	q := puttest.Queue(t, dial(t, urlFor(s, root), nil))
	puttest.Add(t, q, puttest.Items(5, "old", false))
	require.NoError(t, admin.Delete(dir("0003")+"/"+presentNode, anyVersion))
	puttest.Add(t, q, puttest.Items(5, "new", true))
}

func testBatchUnderQuota(t *testing.T, s *zkserver.Server) {
	for limits, most := range map[string]int{"countHardLimit=20": 5, "byteHardLimit=1000": 9} {
		root := rootFor(t)
		q := puttest.Queue(t, dial(t, urlFor(s, root), nil))
		puttest.Add(t, q, puttest.Items(1, "", false))
		s.SetQuota(t, root, limits)
		counts, err := puttest.Put(t, q, make([]recipes.PutItem[string], 400))
		require.ErrorContains(t, err, "quota exceeded")
		require.Zero(t, counts[recipes.PutUnknown])
		require.Positive(t, counts[recipes.PutAdded])
		require.LessOrEqual(t, counts[recipes.PutAdded], most)
		containers, _, err := connectTo(t, s).Children(groupDir(root, "work"))
		require.NoError(t, err)
		require.Len(t, containers, 1+counts[recipes.PutAdded])
	}
}

func testBatchWithoutPermission(t *testing.T, s *zkserver.Server) {
	root, admin := rootFor(t), connectTo(t, s)
	createAll(t, admin, nil, root+"/item")
	_, err := admin.SetACL(root+"/item", gozk.WorldACL(gozk.PermRead), anyVersion)
	require.NoError(t, err)
	counts, err := puttest.Put(t, puttest.Queue(t, dial(t, urlFor(s, root), nil)), puttest.Items(5, "", false))
	require.ErrorIs(t, err, recipes.ErrDenied)
	require.ErrorContains(t, err, "check the ACL")
	require.Equal(t, 5, counts[recipes.PutNotSent])
}

// testIdleWorkerKeepsOrder checks the order in which both kinds of watchers report the items of a batch.
func testIdleWorkerKeepsOrder(t *testing.T, s *zkserver.Server) {
	root := rootFor(t)
	o, err := (&Options{Root: root, TTL: quiet.TTL}).withDefaults(DefaultDialTTL)
	require.NoError(t, err)
	onUserConn := newStore(&conn{lib: connectTo(t, s)}, nil, o)
	t.Cleanup(func() { require.NoError(t, onUserConn.Close()) })
	var watches []chan driver.Event
	for _, st := range []*store{newTestStore(t, s.Addrs(), o), onUserConn} {
		events, done := make(chan driver.Event, 1000), make(chan struct{})
		go func() {
			defer close(done)
			_ = st.Watch(t.Context(), driver.Scope{Space: driver.SpaceItem, Prefix: true}, func(ev driver.Event) { events <- ev })
		}()
		t.Cleanup(func() { <-done })
		eventually(t, "the watch", func() bool { return (<-events).Type == driver.Synced })
		watches = append(watches, events)
	}
	items := puttest.Items(100, "", false)
	puttest.Add(t, puttest.Queue(t, dial(t, urlFor(s, root), nil)), items)
	for _, events := range watches {
		for _, item := range items {
			eventually(t, "an item", func() bool { return len(events) > 0 })
			require.Equal(t, "work"+driver.PartSeparator+item.Options.ID, (<-events).Entry.Queue.Name)
		}
	}
}

// TestBatchesHonorMaxBuffer uses an ensemble, because the limit also applies to the leader's proposals.
func TestBatchesHonorMaxBuffer(t *testing.T) {
	t.Parallel()
	e := zkserver.StartEnsemble(t, "-Djute.maxbuffer=40000")
	for name, c := range map[string]struct {
		opts     Options
		warnings int64
		batch    int64 // the smallest size that the store may settle on
	}{
		"trial":            {Options{}, 2, 7 << 10},
		"MaxSessionBytes":  {Options{MaxSessionBytes: 38_000}, 0, 16 << 10},
		"DisconnectIsLoss": {Options{DisconnectIsLoss: true}, 0, safeRequestBytes},
	} {
		t.Run(name, func(t *testing.T) {
			var warnings atomic.Int64
			c.opts.Root, c.opts.Warn = rootFor(t), func(text string) {
				if strings.Contains(text, "jute.maxbuffer") {
					warnings.Add(1)
				}
			}
			c.opts.TTL = quiet.TTL
			o, err := withLongTimeouts(&c.opts).withDefaults(DefaultDialTTL)
			require.NoError(t, err)
			st := newStore(nil, e.Addrs(), o)
			client, err := recipes.NewClient(st, nil)
			require.NoError(t, err)
			t.Cleanup(func() { require.NoError(t, client.Close()) })
			hold, q := lock(t, client, "held"), puttest.Queue(t, client)
			for _, replace := range []bool{false, true} {
				puttest.Add(t, q, puttest.Items(200, strings.Repeat("x", 200), replace))
			}
			locktest.Unlock(t, locktest.Lock(t, locktest.Multi(t, client, locktest.Names(strings.Repeat("x", 300), 60)).Lock))
			require.NoError(t, hold.Context().Err())
			require.Equal(t, c.warnings, warnings.Load())
			require.GreaterOrEqual(t, st.requestLimit.accepted.Load(), c.batch)
		})
	}
}
