package leasetest

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/locktest"
	"github.com/lockctl/lockctl/internal/testing/quiet"
	"github.com/lockctl/lockctl/internal/testing/simtime"
	"github.com/lockctl/lockctl/internal/testing/suite"
	"github.com/lockctl/lockctl/internal/testing/testwait"
	"github.com/lockctl/lockctl/recipes"
)

const (
	shortTTL    = 2 * suite.ShortTTL // leaves room for a busy machine to delay a renewal
	expiringTTL = suite.ShortTTL     // for leases that should expire quickly
	waitTimeout = testwait.Timeout
)

type testCase struct {
	name string
	run  func(t *testing.T, env *testEnv)
}

// exclusiveTests need the server to themselves, so they run first.
var exclusiveTests = []testCase{{"RestartWhileWaiting", testRestart}}

// sharedTests run in parallel on one server.
var sharedTests = []testCase{
	{"Exclusion", testExclusion},
	{"TryLock", testTryLock},
	{"Wakes", testWakes},
	{"Tokens", testTokens},
	{"HeldSinceExcludesWait", testHeldSinceExcludesWait},
	{"Names", testNames},
	{"InvalidInput", testInvalidInput},
	{"CancelWhileWaiting", testCancelWhileWaiting},
	{"EndedContext", testEndedContext},
	{"Deadlock", testDeadlock},
	{"UnlockTwice", testUnlockTwice},
	{"HoldTimes", testHoldTimes},
	{"Publish", testPublish},
	{"Detached", testDetached},
	{"DetachedIDs", testDetachedIDs},
	{"DetachedExpiry", testDetachedExpiry},
	{"DetachedLostReplies", testDetachedLostReplies},
	{"DetachedStopsWork", testDetachedStopsWork},
	{"RenewalKeeps", testRenewalKeeps},
	{"OwnLoad", testOwnLoad},
	{"BrokenIsNotRenewed", testBroken},
	{"BreakWaitsForHolder", testBreakWaitsForHolder},
	{"BreakOfUnreachableHolder", testBreakOfUnreachableHolder},
	{"BreakTouchesNoOther", testBreakTouchesNoOther},
	{"Trace", testTrace},
	{"Objects", testObjects},
	{"Follow", testFollow},
	{"Close", testClose},
	{"LossComesFirst", testLossComesFirst},
	{"TryLockAfterDeath", testTryLockAfterDeath},
	{"ShortStall", testShortStall},
	{"Outage", testOutage},
	{"LostReplyToLock", testLostReplyToLock},
	{"LostReplyThenCancel", testLostReplyThenCancel},
	{"LostReplyThenClose", testLostReplyThenClose},
	{"InLineWhileAway", testInLineWhileAway},
	{"LostReplyToUnlock", testLostReplyToUnlock},
	{"LostReplyToRenewal", testLostReplyToRenewal},
	{"UnlockAfterLoss", testUnlockAfterLoss},
	{"Contenders", testContenders},
	{"Processes", testProcesses},
	{"Clocks", testClocks},
}

// Run runs the suite on one server.
func Run(t *testing.T, start func(t testing.TB) Server) {
	RunOnly(t, start)
}

// RunOnly runs the named tests, such as "Wakes", or all tests if names is empty. Use it to run only the
// relevant tests against a second configuration of a store.
func RunOnly(t *testing.T, start func(t testing.TB) Server, names ...string) {
	exclusive, shared := selectTests(t, names)
	server := start(t)
	run := func(t *testing.T, tc testCase) {
		simtime.Run(t, server, start, func(t *testing.T, server Server) { tc.run(t, newTestEnv(server, tc.name)) })
	}
	for _, tc := range exclusive {
		t.Run(tc.name, func(t *testing.T) { run(t, tc) })
	}
	if len(shared) == 0 {
		return
	}
	t.Run("shared", func(t *testing.T) {
		for _, tc := range shared {
			t.Run(tc.name, func(t *testing.T) {
				t.Parallel()
				run(t, tc)
			})
		}
	})
}

// Names returns the names of all tests in the suite.
func Names() []string {
	var names []string
	for _, tc := range slices.Concat(exclusiveTests, sharedTests) {
		names = append(names, tc.name)
	}
	return names
}

// selectTests returns the named exclusive and shared tests, or all of them if names is empty.
func selectTests(t testing.TB, names []string) (exclusive, shared []testCase) {
	t.Helper()
	if len(names) == 0 {
		return exclusiveTests, sharedTests
	}
	for _, name := range names {
		is := func(tc testCase) bool { return tc.name == name }
		if i := slices.IndexFunc(exclusiveTests, is); i >= 0 {
			exclusive = append(exclusive, exclusiveTests[i])
		} else if i := slices.IndexFunc(sharedTests, is); i >= 0 {
			shared = append(shared, sharedTests[i])
		} else {
			t.Fatalf("the suite has no test %q", name)
		}
	}
	return exclusive, shared
}

// A testEnv is the environment of one test: a server and a name prefix that no other test uses.
type testEnv struct {
	server Server
	prefix string
}

var envCount atomic.Int64

func newTestEnv(s Server, name string) *testEnv {
	return &testEnv{s, fmt.Sprintf("%s-%d-%x/", name, envCount.Add(1), time.Now().UnixNano())}
}

// client opens a client. A cleanup closes it, and fails the test if Close returns an error.
func (env *testEnv) client(t testing.TB, o Options) Client {
	t.Helper()
	o.TTL = quiet.SessionTTL(t, o.TTL)
	c := env.server.Open(t, o)
	t.Cleanup(func() {
		if o.Link != nil {
			o.Link.Resume()
		}
		require.NoError(t, c.Close())
	})
	return c
}

// link returns a new link, or skips the test if the store has no connections.
func (env *testEnv) link(t testing.TB) Link {
	t.Helper()
	l := env.server.Link(t)
	if l == nil {
		t.Skip("the store has no connections")
	}
	return l
}

func (env *testEnv) mutex(t testing.TB, c Client, name string) Mutex {
	t.Helper()
	m, err := c.Mutex(env.prefix+name, nil)
	require.NoError(t, err)
	return m
}

func lock(t testing.TB, m Mutex) Hold {
	t.Helper()
	return locktest.Lock(t, m.Lock)
}

// tryLock calls TryLock, and retries on ErrUnavailable because a busy store can be slow to reply.
func tryLock(t testing.TB, m Mutex) (h Hold, err error) {
	t.Helper()
	testwait.Eventually(t, "the store to reply", func() bool {
		h, err = m.TryLock(testwait.Context(t))
		return !errors.Is(err, recipes.ErrUnavailable)
	})
	return h, err
}

func unlock(t testing.TB, h Hold) {
	t.Helper()
	locktest.Unlock(t, h)
}

func lockAsync(ctx context.Context, m Mutex) *locktest.Attempt[Hold] {
	return locktest.Async(ctx, m.Lock)
}

// object returns the current state of the named lock.
func (env *testEnv) object(t testing.TB, c Client, name string) recipes.Object {
	t.Helper()
	o, err := c.Lock(testwait.Context(t), env.prefix+name)
	require.NoError(t, err)
	return o
}

// waitUntilFree waits until the named lock has no holder.
func (env *testEnv) waitUntilFree(t testing.TB, c Client, name string) {
	t.Helper()
	testwait.Eventually(t, "the lock to be free", func() bool { return env.object(t, c, name).Gone() })
}
