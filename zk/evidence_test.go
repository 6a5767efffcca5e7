package zk

import (
	"context"
	"encoding/binary"
	"testing"
	"time"
	"unsafe"

	gozk "github.com/go-zookeeper/zk"
	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/faultlink"
	"github.com/lockctl/lockctl/internal/testing/quiet"
	"github.com/lockctl/lockctl/internal/testing/zkserver"
	"github.com/lockctl/lockctl/recipes/driver"
)

// TestWeakEvidenceDecidesNothing checks that the driver does not act on estimates, stale reads or missing replies.
func TestWeakEvidenceDecidesNothing(t *testing.T) {
	t.Parallel()
	s := zkserver.Start(t, 1)
	for name, test := range map[string]func(*testing.T, *zkserver.Server){
		"EstimatedClock":    testEstimatedClockReapsNothing,
		"OwnerInOtherRoot":  testOwnerInOtherRootIsNotReaped,
		"UnansweredRenewal": testUnansweredRenewalFails,
		"WatchOnUserConn":   testUserConnIsVerifiedByReads,
		"DeletedDuringSort": testEntryDeletedDuringSort,
		"UnreadableQueue":   testUnreadableQueueIsNotEmpty,
		"RepairedMeanwhile": testRepairedRegisterIsLeftAlone,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			test(t, s)
		})
	}
}

var jobQueue = driver.Queue{Space: driver.SpaceLock, Name: "job"}

// enterDetachable adds an entry to q in a new session.
func enterDetachable(t *testing.T, st *store, q driver.Queue) (*session, driver.Entry) {
	t.Helper()
	connected, err := st.Connect(testCtx(t))
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, connected.Close(testCtx(t))) })
	sess := connected.(*session)
	own, _, err := sess.EnterDetachable(testCtx(t), q, []byte(`{"n":0}`), driver.DetachableMark+"0123abcd")
	require.NoError(t, err)
	return sess, own
}

func testEstimatedClockReapsNothing(t *testing.T, s *zkserver.Server) {
	st := newTestStore(t, s.Addrs(), Options{Root: rootFor(t)})
	_, own := enterDetachable(t, st, jobQueue)
	require.NoError(t, st.Extend(testCtx(t), own, own.Value, time.Hour+time.Microsecond, 1))
	extendedBy := time.Now().UnixMilli()
	eventually(t, "the server's clock to leave less time than watching would", func() bool { return time.Now().UnixMilli() > extendedBy+1 })
	st.clock.reading, st.clock.when = time.Now().Add(2*time.Hour), time.Now() // the server's clock has since been set back

	next, err := st.Reap(testCtx(t), driver.Entry{Queue: own.Queue, ID: own.ID})
	require.NoError(t, err)
	admin, dir := connectTo(t, s), queueDir(st.opts.Root, own.Queue.Name)
	_, extended, err := admin.Exists(dir + "/" + own.ID)
	require.NoError(t, err)
	_, reading, err := admin.Exists(dir)
	require.NoError(t, err)
	elapsed := time.Duration(reading.Mtime-extended.Mtime) * time.Millisecond
	require.Equal(t, time.Hour+time.Millisecond-elapsed, next, "only the server's clock counts, and the TTL is rounded up")
}

func testOwnerInOtherRootIsNotReaped(t *testing.T, s *zkserver.Server) {
	root := rootFor(t)
	shared := driver.Queue{Space: driver.SpaceLock, Name: "job", Raw: root + "/shared"}
	_, own := enterDetachable(t, newTestStore(t, s.Addrs(), Options{Root: root + "/a"}), shared)

	next, err := newTestStore(t, s.Addrs(), Options{Root: root + "/b"}).Reap(testCtx(t), own)
	require.NoError(t, err)
	require.Positive(t, next)
}

func testUnansweredRenewalFails(t *testing.T, s *zkserver.Server) {
	link := linkTo(t, s.Addrs()[0])
	sess, _ := enterDetachable(t, newTestStore(t, []string{link.Addr()}, Options{Root: rootFor(t)}), jobQueue)
	link.Stall(faultlink.Requests)
	defer link.Resume()
	ctx, cancel := context.WithCancel(testCtx(t))
	cancel()
	require.ErrorIs(t, sess.Renew(ctx), context.Canceled)
}

func testUserConnIsVerifiedByReads(t *testing.T, s *zkserver.Server) {
	for st, watches := range map[*store]bool{
		newTestStore(t, s.Addrs(), Options{Root: rootFor(t)}):      true,
		openStore(t, connect(t, s.Addrs(), quiet.TTL), rootFor(t)): false,
	} {
		sess, own := enterDetachable(t, st, jobQueue)
		_, err := sess.Verify(testCtx(t), []driver.Entry{own})
		require.NoError(t, err)
		require.Equal(t, watches, sess.Watches(own))
	}
}

// testEntryDeletedDuringSort removes a waiter after its node was read, and while its predecessor is already gone.
func testEntryDeletedDuringSort(t *testing.T, s *zkserver.Server) {
	root, admin := rootFor(t), connectTo(t, s)
	dir := queueDir(root, jobQueue.Name)
	sess, _ := enterDetachable(t, newTestStore(t, []string{startRewriteProxy(t, s.Addrs()[0], func(request []byte) {
		if binary.BigEndian.Uint32(request[4:]) == opGetChildren2 {
			_ = admin.Delete(dir+"/waiter", anyVersion) // missing at the earlier listings
		}
	})}, Options{Root: root}), jobQueue)
	_, err := admin.Create(dir+"/waiter", nil, gozk.FlagEphemeral, gozk.WorldACL(gozk.PermAll))
	require.NoError(t, err)

	queue, err := sess.zk.sortByCzxid(testCtx(t), dir, []contender{{name: "holder"}, {name: "waiter"}})
	require.NoError(t, err)
	require.Empty(t, queue)
}

func testUnreadableQueueIsNotEmpty(t *testing.T, s *zkserver.Server) {
	root := rootFor(t)
	sess, own := enterDetachable(t, newTestStore(t, s.Addrs(), Options{Root: root}), jobQueue)
	_, err := connectTo(t, s).SetACL(queueDir(root, jobQueue.Name), gozk.WorldACL(gozk.PermAll&^gozk.PermRead), anyVersion)
	require.NoError(t, err)

	_, err = sess.Ahead(testCtx(t), own)
	require.ErrorIs(t, err, driver.ErrDenied)
}

// testRepairedRegisterIsLeftAlone starts a repair after another writer has given the register a value.
func testRepairedRegisterIsLeftAlone(t *testing.T, s *zkserver.Server) {
	st := newTestStore(t, s.Addrs(), Options{Root: rootFor(t)})
	sess, _ := enterDetachable(t, st, jobQueue)
	register := driver.Queue{Space: driver.SpaceItem, Name: "job"}
	_, err := st.Swap(testCtx(t), driver.Entry{Queue: register}, []byte("first"))
	require.NoError(t, err)
	dir, err := st.dir(register)
	require.NoError(t, err)
	require.Nil(t, st.repairOps(testCtx(t), sess.zk, dir, "", st.swapOps(dir, "", "second", []byte("second"))))
}

// afterSuspension returns a time that is d after t by the wall clock, and equal to t by the monotonic clock.
func afterSuspension(t time.Time, d time.Duration) time.Time {
	later := t.Add(d)
	(*[2]int64)(unsafe.Pointer(&later))[1] -= int64(d) // package time cannot set the two readings separately
	return later
}

func TestSuspensionCountsAsAGap(t *testing.T) {
	t.Parallel()
	const ttl = time.Minute
	for jump, want := range map[time.Duration]bool{
		0:          true,
		ttl / 2:    false,
		-ttl / 2:   true, // the clock was set back
		1000 * ttl: true, // the clock was set, because the session would have expired
	} {
		before := time.Now()
		after := afterSuspension(before, jump)
		require.Zero(t, after.Sub(before))
		var log activityLog
		log.reset(before)
		_, confirmed := log.record(after, after, ttl)
		require.Equal(t, want, confirmed, jump)
	}
}
