package txtest

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/quiet"
	"github.com/lockctl/lockctl/internal/testing/suite"
	"github.com/lockctl/lockctl/internal/testing/testwait"
	"github.com/lockctl/lockctl/internal/txstore"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/recipetest"
)

// tests returns the tests of RunBridge that apply to d.
func tests(d Database) (all []suite.Test) {
	byName := map[string]func(*testing.T, env){
		"LeaseExcludesEveryKind":      testLeaseExcludesEveryKind,
		"WaitForLeaseTimesOut":        testWaitForLeaseTimesOut,
		"LastReaderReleasesLease":     testLastReaderReleasesLease,
		"LeaseOvertakesWaiters":       testLeaseOvertakesWaiters,
		"HolderBehindStalledEntry":    testHolderBehindStalledEntry,
		"MixedContention":             testMixedContention,
		"LeaseClientBreaksHold":       testLeaseClientBreaksHold,
		"HandoffChangesLeaseToken":    testHandoffChangesLeaseToken,
		"PausedHolderLearnsOfBreak":   testPausedHolderLearnsOfBreak,
		"BrokenDetachedHold":          testBrokenDetachedHold,
		"LateJoinRevivesNoHold":       testLateJoinRevivesNoDetachedHold,
		"RecordsAreNotListed":         testRecordsAreNotListed,
		"UndoneWrites":                testUndoneWrites,
		"RejectedWritesNameTheCause":  testRejectedWritesNameTheCause,
		"WorkersOfBothKinds":          testWorkersOfBothKinds,
		"WorkerSkipsForeignItems":     testWorkerSkipsForeignItems,
		"CanceledTakeUsesNoAttempt":   testCanceledTakeUsesNoAttempt,
		"ItemPutsCombined":            testItemPutsCombined,
		"WorkerSkipsTruncatedItem":    testWorkerSkipsTruncatedItem,
		"LargeQueueIsPaged":           testLargeQueueIsPaged,
		"WatchSummarizes":             testWatchSummarizes,
		"ItemsAcknowledgedWithTake":   testItemsAcknowledgedWithTake,
		"ItemsAcknowledgedLate":       testItemsAcknowledgedLate,
		"WorkNeedsOneRequestPerItem":  testWorkNeedsOneRequestPerItem,
		"WorkResolvesSharedRequest":   testWorkResolvesSharedRequest,
		"WorkStopsAfterSharedRequest": testWorkStopsAfterSharedRequest,
		"WorkKeepsReplacedItem":       testWorkKeepsReplacedItem,
		"ItemOrder":                   testItemOrder,
		"ItemStates":                  testItemStates,
		"ItemRequestsRepeated":        testItemRequestsRepeated,
		"ItemChangesAreLogged":        testItemChangesAreLogged,
		"ExpiredCreation":             testExpiredCreation,
		"ItemSwaps":                   testItemSwaps,
		"PutManyCommits":              testPutManyCommits,
		"ItemHeaders":                 testItemHeaders,
		"CombinedCalls":               testCombinedCalls,
		"CombinedContention":          testCombinedContention,
		"RepeatedRequests":            testRepeatedRequests,
		"LeaseIsNeverShortened":       testLeaseIsNeverShortened,
		"SessionIsNeverShortened":     testSessionIsNeverShortened,
		"AdaptiveTTL":                 testAdaptiveTTL,
		"MaxHolds":                    testMaxHolds,
		"RevisionsFollowClock":        testRevisionsFollowClock,
		"BreakAndAskPlainLease":       testBreakAndAskPlainLease,
		"BreakDetachedLease":          testBreakDetachedLease,
		"JointLeaseExpires":           testJointLeaseExpires,
		"PublishReachesLeaseClients":  testPublishReachesLeaseClients,
		"Clock":                       testClock,
		"HistoryOfBothKinds":          testHistoryOfBothKinds,
		"LogIsExact":                  testLogIsExact,
		"WatchLargeValues":            testWatchLargeValues,
		"QuietWritesAreSeen":          testQuietWritesAreSeen,
		"ListingReaps":                testListingReaps,
		"ReadOnlyClientOmitsExpired":  testReadOnlyClientOmitsExpired,
	}
	if d.InProcess { // they take minutes, and do not depend on the driver
		byName["SkippedChange"], byName["StuckSession"] = testSkippedChange, testStuckSession
	}
	if d.Guard != nil {
		byName["GuardExcludes"] = testGuardExcludes
	}
	for name, run := range byName {
		all = append(all, suite.Test{Name: name, Run: func(t *testing.T, w *suite.Env) {
			s := w.Server.(*Server)
			run(t, env{s, w.Root, s.namespace(t, w.Root), w})
		}})
	}
	return all
}

// An env is the environment of one test.
type env struct {
	*Server
	Root  string
	name  string // the root's namespace
	suite *suite.Env
}

// lockName is the lock that the tests contend for.
const lockName = "bridged"

// Client opens a client that a cleanup closes.
func (e env) Client(t *testing.T, o recipetest.Options) *recipes.Client { return e.suite.Client(t, o) }

// OpenWith is like Server.OpenWith, but checks the TTL.
func (e env) OpenWith(t *testing.T, o recipetest.Options, change func(*txstore.Backend, *recipes.LeaseOptions)) *recipes.Client {
	t.Helper()
	o.TTL = quiet.SessionTTL(t, o.TTL)
	return e.Server.OpenWith(t, o, change)
}

func (e env) client(t *testing.T, label string, ttl time.Duration) *recipes.Client {
	return e.Client(t, recipetest.Options{Label: label, TTL: ttl})
}

func (e env) leaseClient(t *testing.T, label string, ttl time.Duration) *recipes.LeaseClient {
	t.Helper()
	c, err := recipes.NewLeaseClient(e.Backend(t, e.name, nil).Leaser, &recipes.LeaseOptions{
		TTL: quiet.SessionTTL(t, ttl), Poll: 100 * time.Millisecond, Client: recipes.ClientOptions{Owner: recipes.Owner{Label: label}},
	})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, c.Close()) })
	return c
}

func (e env) leaseMutex(t *testing.T, label string, ttl time.Duration) *recipes.LeaseMutex {
	t.Helper()
	m, err := e.leaseClient(t, label, ttl).Mutex(lockName, nil)
	require.NoError(t, err)
	return m
}

// lockers returns every way for c to hold the lock.
func lockers(t *testing.T, c *recipes.Client) map[string]recipes.Locker[*recipes.Hold] {
	t.Helper()
	mutex, err := c.Mutex(lockName, nil)
	require.NoError(t, err)
	rw, err := c.RWMutex(lockName, nil)
	require.NoError(t, err)
	semaphore, err := c.Semaphore(lockName, 2, nil)
	require.NoError(t, err)
	return map[string]recipes.Locker[*recipes.Hold]{
		"exclusive": mutex, "shared": rw.RLocker(), "one permit": semaphore, "all permits": semaphore.Locker(2),
	}
}

func inspect(t *testing.T, c *recipes.Client) recipes.Object {
	t.Helper()
	lock, err := c.Inspect(testwait.Context(t), lockName)
	require.NoError(t, err)
	return lock
}

// background runs f until the test ends.
func background(t *testing.T, f func(ctx context.Context)) {
	done := make(chan struct{})
	go func() {
		defer close(done)
		f(t.Context())
	}()
	t.Cleanup(func() { testwait.Await(t, done, "a background task to stop") })
}
