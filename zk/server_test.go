package zk

import (
	"cmp"
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	gozk "github.com/go-zookeeper/zk"
	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/locktest"
	"github.com/lockctl/lockctl/internal/testing/quiet"
	"github.com/lockctl/lockctl/internal/testing/testwait"
	"github.com/lockctl/lockctl/internal/testing/tier"
	"github.com/lockctl/lockctl/internal/testing/zkserver"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/driver"
)

// TestServer runs the tests that can share one server.
func TestServer(t *testing.T) {
	t.Parallel()
	s := zkserver.Start(t, 1)
	for name, test := range map[string]func(*testing.T, *zkserver.Server){
		"TTLFollowsGrantedTimeout":        testTTLFollowsGrantedTimeout,
		"DeadlineCountsFromFirstLock":     testDeadlineCountsFromFirstLock,
		"RenewConfirmsAfterSuspension":    testRenewConfirmsAfterSuspension,
		"EqualSequencesOrderedByCzxid":    testEqualSequencesOrderedByCzxid,
		"RevisionIsCzxid":                 testRevisionIsCzxid,
		"FastHandoffChecksOwnNode":        testFastHandoffChecksOwnNode,
		"WakeupsTakeTurns":                testWakeupsTakeTurns,
		"CanceledWaitsShareWatch":         testCanceledWaitsShareWatch,
		"UnusedWatchesAreRemoved":         testUnusedWatchesAreRemoved,
		"OpenBarrierLeavesNoWatch":        testOpenBarrierLeavesNoWatch,
		"RefusedWatchIsReported":          testRefusedWatchIsReported,
		"UnwatchFiresEarlierWatch":        testUnwatchFiresEarlierWatch,
		"SkippedReplyShiftsNoOther":       testSkippedReplyShiftsNoOther,
		"DoctorFindsUnenforcedQuota":      testDoctorFindsUnenforcedQuota,
		"DialOutlivesItsFirstSession":     testDialOutlivesItsFirstSession,
		"WatchRetriesAfterHangUps":        testWatchRetriesAfterHangUps,
		"DialReportsUnusableServer":       testDialReportsUnusableServer,
		"DisconnectIsLoss":                testDisconnectIsLoss,
		"InvalidPathIsRejected":           testInvalidPathIsRejected,
		"HeldErrorNamesPredecessor":       testHeldErrorNamesPredecessor,
		"OtherUsersObeyOperators":         testOtherUsersObeyOperators,
		"UnreadableOrdersDeny":            testUnreadableOrdersDeny,
		"NewLeaderNoticesDeletion":        testNewLeaderNoticesDeletion,
		"DigestAuthRestrictsAccess":       testDigestAuthRestrictsAccess,
		"HoldSurvivesCertificateRotation": testHoldSurvivesCertificateRotation,
		"GuardNeedsReadAccess":            testGuardNeedsReadAccess,
		"GuardFencesFormerLeader":         testGuardFencesFormerLeader,
		"ReadOnlyACLDeniesLock":           testReadOnlyACLDeniesLock,
		"LockUnderReadOnlyParent":         testLockUnderReadOnlyParent,
		"LockWithUnreadableSlash":         testLockWithUnreadableSlash,
		"UnreadableObjectsAreDenied":      testUnreadableObjectsAreDenied,
		"UsersShareOnlyTheirSpaces":       testUsersShareOnlyTheirSpaces,
		"CredentialsNeedAPrivateRoot":     testCredentialsNeedAPrivateRoot,
		"UnreadableItemsAreDenied":        testUnreadableItemsAreDenied,
		"ForeignNodesAreIgnored":          testForeignNodesAreIgnored,
		"UnreadableEntryHoldsLock":        testUnreadableEntryHoldsLock,
		"SwapRepairsRegister":             testSwapRepairsRegister,
		"MigrationToACLs":                 testMigrationToACLs,
		"TreeFallsBackOnOldServer":        testTreeFallsBackOnOldServer,
		"TreeReportsUnreadableEntry":      testTreeReportsUnreadableEntry,
		"TreeRelistFindsChanges":          testTreeRelistFindsChanges,
		"TreeConvergesUnderChurn":         testTreeConvergesUnderChurn,
		"TreeSyncsOverSlowLink":           testTreeSyncsOverSlowLink,
		"TreeLimitsReplySize":             testTreeLimitsReplySize,
		"BulkListCost":                    testBulkListCost,
		"BulkListMatchesSession":          testBulkListMatchesSession,
		"BulkListSeesReplacedRegister":    testBulkListSeesReplacedRegister,
		"HoldSurvivesBulkReads":           testHoldSurvivesBulkReads,
		"WatchesShareSideConn":            testWatchesShareSideConn,
		"BlockedSinkStallsOnlyItself":     testBlockedSinkStallsOnlyItself,
		"HintedWatchConverges":            testHintedWatchConverges,
		"OpenCloseKeepsUserSession":       testOpenCloseKeepsUserSession,
		"OpenFailsAfterConnCloses":        testOpenFailsAfterConnCloses,
		"OpenRecoversFromExpiry":          testOpenRecoversFromExpiry,
		"OpenRemovesStrayNode":            testOpenRemovesStrayNode,
		"OpenRechecksMissedWatch":         testOpenRechecksMissedWatch,
		"OpenCloseRemovesPendingEntry":    testOpenCloseRemovesPendingEntry,
		"SwapSurvivesSessionLoss":         testSwapSurvivesSessionLoss,
		"WatchResyncsAfterReconnect":      testWatchResyncsAfterReconnect,
		"AwaitRecoversFromMissedEvent":    testAwaitRecoversFromMissedEvent,
		"ReaderSeesUpgrade":               testReaderSeesUpgrade,
		"RemovedWaiterIsNotGranted":       testRemovedWaiterIsNotGranted,
		"ListBusyQueue":                   testListBusyQueue,
		"TokenAfterLostCreateReply":       testTokenAfterLostCreateReply,
		"LateDowngradeHasNoEffect":        testLateDowngradeHasNoEffect,
		"UpdateAfterUnknownWrite":         testUpdateAfterUnknownWrite,
		"UnreadableReaderBlocksUpgrade":   testUnreadableReaderBlocksUpgrade,
		"NameNotReused":                   testNameNotReused,
		"FullSessionFailsEveryRecipe":     testFullSessionFailsEveryRecipe,
		"NearlyFullSessionIsReported":     testNearlyFullSessionIsReported,
		"SessionFillsAfterJoining":        testSessionFillsAfterJoining,
		"BudgetStaysExact":                testBudgetStaysExact,
		"BudgetResetsWithSession":         testBudgetResetsWithSession,
		"BudgetIsSharedPerConnection":     testBudgetIsSharedPerConnection,
		"DeniedLockFailsNoOther":          testDeniedLockFailsNoOther,
		"BatchesRespectSessionBytes":      testBatchesRespectSessionBytes,
		"OpenSendsNoBatches":              testOpenSendsNoBatches,
		"TreeLimitsRequestSize":           testTreeLimitsRequestSize,
		"ExcludesGoZooKeeperLock":         testExcludesGoZooKeeperLock,
		"ExcludesKazoo":                   testExcludesKazoo,
		"ExcludesCurator":                 testExcludesCurator,
		"DetachedHoldExcludesCurator":     testDetachedHoldExcludesCurator,
		"EveryCallerReaps":                testEveryCallerReaps,
		"CloseRemovesOnlyWaitingEntries":  testCloseRemovesOnlyWaitingEntries,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			test(t, s)
		})
	}
}

const waitTimeout = testwait.Timeout

var (
	testCtx    = testwait.Context
	eventually = testwait.Eventually
)

// rootFor returns a root that is unique to the test.
func rootFor(t testing.TB) string {
	return fmt.Sprintf("/%s-%x", strings.ReplaceAll(t.Name(), "/", "-"), time.Now().UnixNano())
}

func urlFor(s *zkserver.Server, root string) string {
	return "zk://" + strings.Join(s.Addrs(), ",") + root
}

// unusedAddr returns an address on which nothing listens.
func unusedAddr(t testing.TB) string { return fmt.Sprint("127.0.0.1:", zkserver.FreePort(t)) }

// withLongTimeouts returns a copy of opts with timeouts that tolerate a busy machine.
func withLongTimeouts(opts *Options) *Options {
	var o Options
	if opts != nil {
		o = *opts
	}
	o.Client.ConnectTimeout, o.Client.CloseTimeout = quiet.Timeout, cmp.Or(o.Client.CloseTimeout, quiet.Timeout)
	return &o
}

// dial returns a client that is closed when the test ends.
func dial(t testing.TB, url string, opts *Options) *recipes.Client {
	t.Helper()
	opts = withLongTimeouts(opts)
	opts.TTL = quiet.DialTTL(t, url, opts.TTL)
	c, err := Dial(testCtx(t), url, opts)
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, c.Close()) })
	return c
}

func mutexOf(t testing.TB, c *recipes.Client, name string) *recipes.Mutex {
	t.Helper()
	mutex, err := c.Mutex(name, nil)
	require.NoError(t, err)
	return mutex
}

func lock(t testing.TB, c *recipes.Client, name string) *recipes.Hold {
	t.Helper()
	return locktest.Lock(t, mutexOf(t, c, name).Lock)
}

func lockQueue(name string) driver.Queue { return driver.Queue{Space: driver.SpaceLock, Name: name} }

func enter(t testing.TB, sess driver.Session, q driver.Queue, value []byte) driver.Entry {
	t.Helper()
	entry, _, err := sess.Enter(testCtx(t), q, value)
	require.NoError(t, err)
	return entry
}

// newSession returns a driver session that is closed when the test ends.
func newSession(t testing.TB, s *zkserver.Server, root string, ttl time.Duration) *session {
	t.Helper()
	return newSessionAt(t, s.Addrs(), root, ttl)
}

func newSessionAt(t testing.TB, servers []string, root string, ttl time.Duration) *session {
	t.Helper()
	sess, err := newTestStore(t, servers, Options{Root: root, TTL: ttl}).Connect(testCtx(t))
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, sess.Close(testCtx(t))) })
	return sess.(*session)
}

// newTestStore returns a store as Dial creates it, which is closed when the test ends.
func newTestStore(t testing.TB, servers []string, opts Options) *store {
	t.Helper()
	opts.TTL = quiet.DialTTL(t, "", opts.TTL)
	o, err := opts.withDefaults(DefaultDialTTL)
	require.NoError(t, err)
	st := newStore(nil, servers, o)
	t.Cleanup(func() { require.NoError(t, st.Close()) })
	return st
}

func testTTLFollowsGrantedTimeout(t *testing.T, s *zkserver.Server) {
	tier.RealTime(t)
	sess := newSession(t, s, rootFor(t), 100*time.Millisecond)
	require.Equal(t, 2*zkserver.Tick*3/4, sess.TTL(), "the server raises a short timeout")
	sess = newSession(t, s, rootFor(t), time.Hour)
	require.Equal(t, 10*time.Minute*3/4, sess.TTL(), "the server lowers a long timeout")
}

// testDeadlineCountsFromFirstLock takes the first lock on a connection that was opened earlier.
func testDeadlineCountsFromFirstLock(t *testing.T, s *zkserver.Server) {
	c := dial(t, urlFor(s, rootFor(t)), nil)
	_, err := c.Objects(testCtx(t), recipes.Filter{}) // opens the connection
	require.NoError(t, err)
	start := time.Now()
	hold := lock(t, c, "late")
	lifetime := effectiveTTL(quiet.TTL) * 7 / 8
	require.WithinRange(t, hold.Deadline(), start.Add(lifetime), time.Now().Add(lifetime))
	require.NoError(t, hold.Unlock(testCtx(t)))
}

// testEqualSequencesOrderedByCzxid gives three nodes the same sequence number, as a server with a full counter does.
func testEqualSequencesOrderedByCzxid(t *testing.T, s *zkserver.Server) {
	root := rootFor(t)
	sess := newSession(t, s, root, quiet.TTL)
	q := lockQueue("same")
	dir, err := sess.store.dir(q)
	require.NoError(t, err)
	require.NoError(t, sess.store.makeDir(testCtx(t), sess.zk, dir))
	admin := connectTo(t, s)
	var queue []string
	for _, prefix := range []string{"_c_9", "_c_1", "_c_5"} { // creation order differs from name order
		path := create(t, admin, dir+"/"+prefix+"-lock-2147483647", nil, gozk.FlagEphemeral, gozk.WorldACL(gozk.PermAll))
		queue = append(queue, strings.TrimPrefix(path, dir+"/"))
	}
	entries, err := sess.store.List(testCtx(t), driver.Scope{Space: q.Space, Name: q.Name})
	require.NoError(t, err)
	require.Len(t, entries, 3)
	for i, entry := range entries {
		require.Equal(t, queue[i], entry.ID)
	}
	for i, entry := range entries {
		ahead, err := sess.Ahead(testCtx(t), entry)
		require.NoError(t, err)
		if i == 0 {
			require.Nil(t, ahead)
			continue
		}
		require.Equal(t, queue[i-1], ahead.ID)
	}
	first, err := sess.store.List(testCtx(t), driver.Scope{Space: q.Space, Name: q.Name, First: true})
	require.NoError(t, err)
	require.Equal(t, queue[0], first[0].ID)
}

func testCanceledWaitsShareWatch(t *testing.T, s *zkserver.Server) {
	root := rootFor(t)
	holder, waiter := newSession(t, s, root, quiet.TTL), newSession(t, s, root, quiet.TTL)
	q := lockQueue("watched")
	own := enter(t, holder, q, nil)
	for range 20 {
		ctx, cancel := context.WithTimeout(testCtx(t), time.Millisecond)
		require.ErrorIs(t, waiter.Await(ctx, own), context.DeadlineExceeded)
		cancel()
	}
	count := func() int { return len(watchedPaths(t, s, waiter.ID())) }
	eventually(t, "the request that the canceled waits left in flight", func() bool { return count() >= 2 })
	require.Equal(t, 2, count(), "one watch on the entry, and the expiry watch")
	require.NoError(t, holder.Leave(testCtx(t), own))
	require.NoError(t, waiter.Await(testCtx(t), own), "the entry is gone")
	eventually(t, "the watch to be gone", func() bool { return count() == 1 })
	waiter.zk.watches.mu.Lock()
	defer waiter.zk.watches.mu.Unlock()
	require.Empty(t, waiter.zk.watches.active)
}

// watchedPaths returns the paths that a session watches. The wchc command prints each session's ID, followed by one
// indented line per path.
func watchedPaths(t *testing.T, s *zkserver.Server, session string) (paths []string) {
	t.Helper()
	ours := false
	for line := range strings.Lines(s.FourLetterWord(t, 0, "wchc")) {
		if !strings.HasPrefix(line, "\t") {
			ours = strings.TrimSpace(line) == session
		} else if ours {
			paths = append(paths, strings.TrimSpace(line))
		}
	}
	return paths
}

func testDialReportsUnusableServer(t *testing.T, s *zkserver.Server) {
	closedAddr := unusedAddr(t)
	ctx := testCtx(t)
	_, err := Dial(ctx, "zk://"+closedAddr, &Options{Client: recipes.ClientOptions{ConnectTimeout: time.Hour}})
	require.ErrorIs(t, err, recipes.ErrUnavailable)
	require.ErrorContains(t, err, closedAddr)
	require.ErrorContains(t, err, "refused")
	require.NoError(t, ctx.Err(), "a refused connection must fail without waiting for the timeout")

	_, err = Dial(testCtx(t), urlFor(s, "")+"?tls=true", nil)
	require.ErrorIs(t, err, recipes.ErrUnavailable)
	require.ErrorContains(t, err, "does not use TLS")

	c := dial(t, "zk://"+closedAddr+","+s.Addrs()[0]+rootFor(t), nil)
	require.NoError(t, lock(t, c, "one of two").Unlock(testCtx(t)))
}

func testInvalidPathIsRejected(t *testing.T, s *zkserver.Server) {
	c := dial(t, urlFor(s, rootFor(t)), nil)
	m, err := c.Mutex("bad", &recipes.MutexOptions{Path: "no/slash"})
	require.NoError(t, err)
	_, err = m.Lock(testCtx(t))
	requireInvalid(t, err, "MutexOptions.Path")
	_, err = m.TryLock(testCtx(t))
	requireInvalid(t, err, "MutexOptions.Path")
}

// testHeldErrorNamesPredecessor cancels the wait of c just after its predecessor b has left the queue.
func testHeldErrorNamesPredecessor(t *testing.T, s *zkserver.Server) {
	root := rootFor(t)
	dialAs := func(label string) *recipes.Client {
		o := &Options{Client: recipes.ClientOptions{Owner: recipes.Owner{Label: label}}}
		return dial(t, urlFor(s, root), o)
	}
	a, b, c := dialAs("a"), dialAs("b"), dialAs("c")
	hold := lock(t, a, "job")
	ctxB, cancelB := context.WithCancel(testCtx(t))
	waiterB := locktest.Async(ctxB, mutexOf(t, b, "job").Lock)
	awaitQueued(t, a, 2)
	ctxC, cancelC := context.WithCancel(testCtx(t))
	waiterC := locktest.Async(ctxC, mutexOf(t, c, "job").Lock)
	awaitQueued(t, a, 3)
	cancelB()
	require.Error(t, waiterB.Wait(t).Err)
	awaitQueued(t, a, 2)
	// The error names a or b, depending on whether c has reread the queue yet. It always names one of them.
	cancelC()
	var held *recipes.HeldError
	require.ErrorAs(t, waiterC.Wait(t).Err, &held)
	require.Contains(t, []string{"a", "b"}, held.Holder.Label)
	require.NoError(t, hold.Unlock(testCtx(t)))
}
