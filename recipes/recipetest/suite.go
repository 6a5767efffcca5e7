package recipetest

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/locktest"
	"github.com/lockctl/lockctl/internal/testing/quiet"
	"github.com/lockctl/lockctl/internal/testing/simtime"
	"github.com/lockctl/lockctl/internal/testing/testwait"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/internal/introspect"
)

const (
	// shortTTL is for real-time tests that wait for a session to expire.
	shortTTL = 2 * time.Second
	// mediumTTL is like shortTTL, but leaves time for a few steps before the session expires.
	mediumTTL   = 3 * shortTTL
	waitTimeout = testwait.Timeout
)

var (
	testContext = testwait.Context
	await       = testwait.Await
	eventually  = testwait.Eventually
)

// Run runs the suite. It calls start once for a server that most tests share, and again for each test that
// needs a dedicated server. Tests run in parallel, up to the limit set by "go test -parallel".
func Run(t *testing.T, limits Limits, start func(t testing.TB) Server) {
	RunSome(t, limits, start)
}

// RunSome runs the named tests, or all tests if names is empty. Use it to run only the relevant tests against
// a second configuration of a store, such as a cluster.
func RunSome(t *testing.T, limits Limits, start func(t testing.TB) Server, names ...string) {
	for _, name := range names {
		if !slices.Contains(Names(), name) {
			t.Fatalf("the suite has no test %q", name)
		}
	}
	chosen := func(tc testCase) bool { return len(names) == 0 || slices.Contains(names, tc.name) }
	run := func(t *testing.T, tests []testCase, server func(testing.TB) Server) {
		for _, tc := range tests {
			if !chosen(tc) {
				continue
			}
			t.Run(tc.name, func(t *testing.T) {
				t.Parallel()
				simtime.Run(t, server(t), start, func(t *testing.T, server Server) {
					env := newTestEnv(t, server)
					env.limits = limits
					tc.run(t, env)
				})
			})
		}
	}
	t.Run("shared", func(t *testing.T) {
		server := start(t)
		run(t, sharedTests, func(testing.TB) Server { return server })
	})
	t.Run("own", func(t *testing.T) { run(t, dedicatedTests, start) })
}

// sharedTests run in parallel on one server.
var sharedTests = []testCase{
	{"Exclusion", testExclusion},
	{"FIFO", testFIFO},
	{"TwoHundredWaiters", testTwoHundredWaiters},
	{"TryLock", testTryLock},
	{"CancelWhileWaiting", testCancelWhileWaiting},
	{"WaitTimeout", testWaitTimeout},
	{"EndedContext", testEndedContext},
	{"TryLockAfterGivingUp", testTryLockAfterGivingUp},
	{"Unlock", testUnlock},
	{"UnlockWithEndedContext", testUnlockWithEndedContext},
	{"StaleHold", testStaleHold},
	{"HoldOutlivesWaitingContext", testHoldOutlivesWaitingContext},
	{"Do", testDo},
	{"Tokens", testTokens},
	{"Names", testNames},
	{"InvalidInput", testInvalidInput},
	{"Close", testClose},
	{"SeveralHoldsOfOneClient", testSeveralHolds},
	{"RawPath", testRawPath},
	{"Detached", testDetached},
	{"DetachedExpiry", testDetachedExpiry},
	{"DetachedLostReplies", testDetachedLostReplies},
	{"DetachedAmongOthers", testDetachedAmongOthers},
	{"DetachedIDs", testDetachedIDs},
	{"DetachedCancel", testDetachedCancel},
	{"DetachedAttach", testDetachedAttach},
	{"DetachedStopsWork", testDetachedStopsWork},
	{"DetachedBreakEndsAtExpiry", testDetachedBreakEndsAtExpiry},
	{"DetachedLateRelease", testDetachedLateRelease},
	{"DetachedOwners", testDetachedOwners},
	{"DetachedCancelUnlisted", testDetachedCancelUnlisted},
	{"DetachedSilentTwin", testDetachedSilentTwin},
	{"DetachedSlowTwin", testDetachedSlowTwin},
	{"DetachedWaitersKeepTheirOrder", testDetachedWaitersKeepTheirOrder},
	{"DetachedWaitersAcrossAFreeze", testDetachedWaitersAcrossAFreeze},
	{"DetachedWaiterLeaves", testDetachedWaiterLeaves},
	{"DetachedWaiterLapses", testDetachedWaiterLapses},
	{"ParkedWaiterLapses", testParkedWaiterLapses},
	{"DetachedWaiterTwins", testDetachedWaiterTwins},
	{"DetachedWaiterLostReplies", testDetachedWaiterLostReplies},
	{"Pool", testPool},
	{"Builds", testBuilds},
	{"ExpireWhileHolding", testExpireWhileHolding},
	{"ExpireWhileWaiting", testExpireWhileWaiting},
	{"ExpireBeforeGrant", testExpireBeforeGrant},
	{"UnlockAfterLoss", testUnlockAfterLoss},
	{"RenewalKeeps", testRenewalKeeps},
	{"ShortStall", testShortStall},
	{"Outage", testOutage},
	{"SlowConnect", testSlowConnect},
	{"LossComesFirst", testLossComesFirst},
	{"LostReplyToLock", testLostReplyToLock},
	{"LostReplyToUnlock", testLostReplyToUnlock},
	{"LostReplyThenCancel", testLostReplyThenCancel},
	{"CancelOnStalledLink", testCancelOnStalledLink},
	{"CutWhileWaiting", testCutWhileWaiting},
	{"ParentReaped", testParentReaped},
	{"ForeignSiblings", testForeignSiblings},
	{"RemovedByHand", testRemovedByHand},
	{"HolderNoticesRemoval", testHolderNoticesRemoval},
	{"HolderNoticesMissedBreak", testHolderNoticesMissedBreak},
	{"Locks", testLocks},
	{"Trace", testTrace},
	{"TraceTimes", testTraceTimes},
	{"HeldSinceExcludesWait", testHeldSinceExcludesWait},
	{"Watch", testWatch},
	{"WatchPrefix", testWatchPrefix},
	{"Follow", testFollow},
	{"CloseAfterRelease", testCloseAfterRelease},
	{"FollowDeadWaiter", testFollowDeadWaiter},
	{"FollowItems", testFollowItems},
	{"FollowDeadLetters", testFollowDeadLetters},
	{"FollowDeadlock", testFollowDeadlock},
	{"Acts", testActs},
	{"NothingLeft", testNothingLeft},
	{"Local", testLocal},
	{"LocalOrder", testLocalOrder},
	{"LocalHeir", testLocalHeir},
	{"LocalBrokenHeir", testLocalBrokenHeir},
	{"LocalLoss", testLocalLoss},
	{"LocalOutsider", testLocalOutsider},
	{"RetainTokens", testRetainTokens},
	{"RetainEnds", testRetainEnds},
	{"RWExclusion", testRWExclusion},
	{"RWOrder", testRWOrder},
	{"RWReaderAheadOfWriter", testRWReaderAheadOfWriter},
	{"RWDowngrade", testRWDowngrade},
	{"RWWatch", testRWWatch},
	{"RWUpgrade", testRWUpgrade},
	{"RWUpgradeRace", testRWUpgradeRace},
	{"RWExpireWhileWaiting", testRWExpireWhileWaiting},
	{"Reentry", testReentry},
	{"MinHold", testMinHold},
	{"MaxHold", testMaxHold},
	{"Publish", testPublish},
	{"PublishLostReply", testPublishLostReply},
	{"PublishAfterLoss", testPublishAfterLoss},
	{"Register", testRegister},
	{"RegisterUpdate", testRegisterUpdate},
	{"RegisterReplace", testRegisterReplace},
	{"RegisterInvalid", testRegisterInvalid},
	{"RegisterDeleteSnapshots", testDeleteSnapshots},
	{"RegisterLostReply", testRegisterLostReply},
	{"RegisterWatchWhileReplaced", testRegisterWatchWhileReplaced},
	{"RegisterWatch", testRegisterWatch},
	{"Break", testBreak},
	{"BreakChangedHands", testBreakChangedHands},
	{"BreakOutlivesOperator", testBreakOutlivesOperator},
	{"BreakWaitsForSession", testBreakWaitsForSession},
	{"BreakNow", testBreakNow},
	{"BreakWaiter", testBreakWaiter},
	{"Guard", testGuard},
	{"GuardSeveral", testGuardSeveral},
	{"GuardRetained", testGuardRetained},
	{"GuardTurns", testGuardTurns},
	{"Ask", testAsk},
	{"AskTwice", testAskTwice},
	{"SemaphoreLimitHolds", testSemaphoreLimitHolds},
	{"SemaphoreOrder", testSemaphoreOrder},
	{"SemaphoreCancelFirst", testSemaphoreCancelFirst},
	{"SemaphoreExpire", testSemaphoreExpire},
	{"SemaphoreSetLimit", testSemaphoreSetLimit},
	{"SemaphoreAndMutex", testSemaphoreAndMutex},
	{"SemaphoreLostReply", testSemaphoreLostReply},
	{"SemaphoreInvalid", testSemaphoreInvalid},
	{"Multi", testMulti},
	{"MultiAllOrNothing", testMultiAllOrNothing},
	{"MultiLost", testMultiLost},
	{"MultiOrder", testMultiOrder},
	{"MultiOfMany", testMultiOfMany},
	{"WaitReports", testWaitReports},
	{"Probe", testProbe},
	{"Freeze", testFreeze},
	{"FreezeRaces", testFreezeRaces},
	{"FreezeUnreachable", testFreezeUnreachable},
	{"FreezesCoexist", testFreezesCoexist},
	{"FreezeExpires", testFreezeExpires},
	{"FreezeEndsWaits", testFreezeEndsWaits},
	{"FreezeMulti", testFreezeMulti},
	{"FreezeCoversPath", testFreezeCoversPath},
	{"FreezeInvalid", testFreezeInvalid},
	{"Deadlock", testDeadlock},
	{"DeadlockVictim", testDeadlockVictim},
	{"DeadlockYoungest", testDeadlockYoungest},
	{"DeadlockSemaphore", testDeadlockSemaphore},
	{"DeadlockReaders", testDeadlockReaders},
	{"DeadlockSharedSession", testDeadlockSharedSession},
	{"Latch", testLatch},
	{"LatchCount", testLatchCount},
	{"Barrier", testBarrier},
	{"DoubleBarrier", testDoubleBarrier},
	{"DoubleBarrierRounds", testDoubleBarrierRounds},
	{"DoubleBarrierGiveUp", testDoubleBarrierGiveUp},
	{"DoubleBarrierDeath", testDoubleBarrierDeath},
	{"DoubleBarrierForgotten", testDoubleBarrierForgotten},
	{"Group", testGroup},
	{"GroupWatch", testGroupWatch},
	{"GroupLoss", testGroupLoss},
	{"Once", testOnce},
	{"OnceByAge", testOnceByAge},
	{"OnceExpiry", testOnceExpiry},
	{"OnceImport", testOnceImport},
	{"OnceRemoveResult", testOnceRemoveResult},
	{"OnceLoss", testOnceLoss},
	{"OnceBusy", testOnceBusy},
	{"QueueWorkers", testQueueWorkers},
	{"QueueOrder", testQueueOrder},
	{"QueueDelay", testQueueDelay},
	{"QueueWorkerDies", testQueueWorkerDies},
	{"QueueAckAfterLoss", testQueueAckAfterLoss},
	{"QueueAckAfterAnothersAck", testQueueAckAfterAnothersAck},
	{"QueueDeadLetters", testQueueDeadLetters},
	{"QueueRemoveFuncIsAtomic", testQueueRemoveFuncIsAtomic},
	{"QueueRelease", testQueueRelease},
	{"QueueTokens", testQueueTokens},
	{"QueueOwnContext", testQueueOwnContext},
	{"QueueLostReply", testQueueLostReply},
	{"QueueSettlesInTheBackground", testQueueSettlesInTheBackground},
	{"QueueCancel", testQueueCancel},
	{"QueueTakeOutlivesSession", testQueueTakeOutlivesSession},
	{"QueueCut", testQueueCut},
	{"QueueClose", testQueueClose},
	{"QueueCloseSettles", testQueueCloseSettles},
	{"QueuePutMany", testQueuePutMany},
	{"QueuePutManyOrder", testQueuePutManyOrder},
	{"QueuePutManyReplace", testQueuePutManyReplace},
	{"QueuePutManyLimit", testQueuePutManyLimit},
	{"QueuePutManyLostReply", testQueuePutManyLostReply},
	{"QueueWorkResults", testQueueWorkResults},
	{"QueueWorkShutdown", testQueueWorkShutdown},
	{"QueueWorkOutlivesSession", testQueueWorkOutlivesSession},
	{"QueueSameID", testQueueSameID},
	{"QueueOtherValue", testQueueOtherValue},
	{"QueueLatest", testQueueLatest},
	{"QueuePause", testQueuePause},
	{"QueuePauseEnds", testQueuePauseEnds},
	{"QueueInvalid", testQueueInvalid},
	{"QueueCrashingItem", testQueueCrashingItem},
	{"QueueLimit", testQueueLimit},
	{"PartitionMoves", testPartitionMoves},
	{"PartitionChurn", testPartitionChurn},
	{"PartitionDrain", testPartitionDrain},
	{"PartitionMismatch", testPartitionMismatch},
	{"PartitionLoss", testPartitionLoss},
	{"PartitionExpire", testPartitionExpire},
	{"PartitionStandBy", testPartitionStandBy},
	{"PartitionWork", testPartitionWork},
	{"PartitionWatch", testPartitionWatch},
	{"PartitionCut", testPartitionCut},
	{"PartitionClose", testPartitionClose},
	{"PartitionEnded", testPartitionEnded},
	{"PartitionInvalid", testPartitionInvalid},
	{"ObjectsLocks", testObjectsLocks},
	{"ObjectsSemaphore", testObjectsSemaphore},
	{"ObjectsGroup", testObjectsGroup},
	{"ObjectsQueue", testObjectsQueue},
	{"ObjectsValues", testObjectsValues},
	{"ObjectsDoubleBarrier", testObjectsDoubleBarrier},
	{"ObjectsOnce", testObjectsOnce},
	{"ObjectsPartition", testObjectsPartition},
	{"ObjectsFilter", testObjectsFilter},
	{"ObjectsChangeKind", testObjectsChangeKind},
	{"ObjectsInternal", testObjectsInternal},
	{"ObjectsRemove", testObjectsRemove},
	{"ObjectsRemoveInUse", testObjectsRemoveInUse},
}

// dedicatedTests each need their own server.
var dedicatedTests = []testCase{
	{"RestartWhileWaiting", testRestartWhileWaiting},
	{"WatchThroughRestart", testWatchThroughRestart},
	{"ObjectsThroughRestart", testObjectsThroughRestart},
	{"CostOfCycle", testCostOfCycle},
	{"CostOfTurns", testCostOfTurns},
	{"CostOfRetain", testCostOfRetain},
	{"CostOfWakeUp", testCostOfWakeUp},
	{"CostOfIdling", testCostOfIdling},
	{"CostOfSemaphore", testCostOfSemaphore},
	{"CostOfQueue", testCostOfQueue},
	{"CostOfItem", testCostOfItem},
	{"CostOfNeighborQueue", testCostOfNeighborQueue},
	{"CostOfBacklog", testCostOfBacklog},
	{"CostOfGuard", testCostOfGuard},
	{"CostOfPartition", testCostOfPartition},
	{"PartitionMany", testPartitionMany},
	{"CostOfDetached", testCostOfDetached},
	{"CostOfView", testCostOfView},
}

// Names returns the names of all tests in the suite.
func Names() []string {
	var names []string
	for _, tc := range slices.Concat(sharedTests, dedicatedTests) {
		names = append(names, tc.name)
	}
	return names
}

type testCase struct {
	name string
	run  func(t *testing.T, env *testEnv)
}

// A testEnv is the environment of one test: a server and a root that no other test uses.
type testEnv struct {
	server Server
	root   string
	limits Limits
}

func newTestEnv(t *testing.T, server Server) *testEnv {
	name := strings.ToLower(t.Name()[strings.LastIndexByte(t.Name(), '/')+1:])
	return &testEnv{server: server, root: fmt.Sprintf("/test-%s-%x", name, time.Now().UnixNano())}
}

// client opens a client. A cleanup closes it, and fails the test if Close returns an error.
func (env *testEnv) client(t testing.TB, o Options) *recipes.Client {
	t.Helper()
	o.Root, o.TTL = env.root, quiet.SessionTTL(t, o.TTL)
	c := env.server.Open(t, o)
	t.Cleanup(func() {
		if o.Link != nil {
			o.Link.Resume()
		}
		require.NoError(t, c.Close())
	})
	return c
}

// open opens a client that the caller must close.
func (env *testEnv) open(t testing.TB) *recipes.Client {
	t.Helper()
	return env.server.Open(t, Options{Root: env.root, TTL: quiet.SessionTTL(t, 0)})
}

func mutex(t testing.TB, c *recipes.Client, name string) *recipes.Mutex {
	t.Helper()
	return mutexWith(t, c, name, nil)
}

func mutexWith(t testing.TB, c *recipes.Client, name string, opts *recipes.MutexOptions) *recipes.Mutex {
	t.Helper()
	m, err := c.Mutex(name, opts)
	require.NoError(t, err)
	return m
}

func lock(t testing.TB, m *recipes.Mutex) *recipes.Hold {
	t.Helper()
	return locktest.Lock(t, m.Lock)
}

func unlock(t testing.TB, h *recipes.Hold) {
	t.Helper()
	locktest.Unlock(t, h)
}

// An attempt is a Lock call that runs in the background.
type attempt = locktest.Attempt[*recipes.Hold]

func lockAsync(ctx context.Context, l recipes.Locker[*recipes.Hold]) *attempt {
	return locktest.Async(ctx, l.Lock)
}

// runUntilCleanup calls run in a new goroutine. A cleanup cancels run's context and waits for it to return.
func runUntilCleanup(t testing.TB, what string, run func(ctx context.Context)) {
	done := make(chan struct{})
	go func() {
		defer close(done)
		run(t.Context())
	}()
	t.Cleanup(func() { await(t, done, what+" to return after its context was canceled") })
}

func listObjects(t testing.TB, c *recipes.Client, filter recipes.Filter) []recipes.Object {
	t.Helper()
	objects, err := c.Objects(testContext(t), filter)
	require.NoError(t, err)
	return objects
}

// inspect returns the current state of the named lock.
func inspect(t testing.TB, c *recipes.Client, name string) recipes.Object {
	t.Helper()
	l, err := c.Inspect(testContext(t), name)
	require.NoError(t, err)
	return l
}

// entries returns the wait queue of the named lock.
func (env *testEnv) entries(t testing.TB, c *recipes.Client, name string) []recipes.Entry {
	t.Helper()
	return inspect(t, c, name).Entries
}

// waitForEntries waits until the named lock has n entries.
func (env *testEnv) waitForEntries(t testing.TB, c *recipes.Client, name string, n int) {
	t.Helper()
	eventually(t, fmt.Sprintf("%d entries in the queue of %q", n, name), func() bool {
		return len(env.entries(t, c, name)) == n
	})
}

// flushRequests waits until every call on c whose entry is visible has started waiting. It then makes a few round trips, which
// give those calls time to set their watches.
//
// Other clients can see an entry before its owner has received the reply. During that window, a session expiry makes Lock
// enqueue again, and a cancellation is reported as ErrUnavailable. Later requests can overtake that reply.
func (env *testEnv) flushRequests(t testing.TB, c *recipes.Client) {
	t.Helper()
	eventually(t, "the replies to the requests to join a queue", func() bool { return introspect.PendingJoins(c) == 0 })
	for range 3 {
		unlock(t, lock(t, mutex(t, c, "entered")))
	}
}
