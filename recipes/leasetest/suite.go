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
	"github.com/lockctl/lockctl/internal/testing/suite"
	"github.com/lockctl/lockctl/internal/testing/testwait"
	"github.com/lockctl/lockctl/recipes"
)

const (
	calmTTL  = suite.CalmTTL
	shortTTL = 2 * suite.ShortTTL // a lease is renewed by a request of its own, which a busy machine may delay
	briefTTL = suite.ShortTTL     // for leases that are to expire
	patience = testwait.Patience
)

type test struct {
	name string
	run  func(t *testing.T, w *world)
}

// alone are the tests that need the server for themselves. They come first.
var alone = []test{{"RestartWhileWaiting", testRestart}}

// shared are the tests that can run beside others on one server.
var shared = []test{
	{"Exclusion", testExclusion},
	{"TryLock", testTryLock},
	{"Wakes", testWakes},
	{"Tokens", testTokens},
	{"Names", testNames},
	{"InvalidInput", testInvalidInput},
	{"CancelWhileWaiting", testCancelWhileWaiting},
	{"EndedContext", testEndedContext},
	{"Deadlock", testDeadlock},
	{"UnlockTwice", testUnlockTwice},
	{"HoldTimes", testHoldTimes},
	{"Publish", testPublish},
	{"RenewalKeeps", testRenewalKeeps},
	{"BrokenIsNotRenewed", testBroken},
	{"BreakTouchesNoOther", testBreakTouchesNoOther},
	{"Trace", testTrace},
	{"Objects", testObjects},
	{"Follow", testFollow},
	{"Close", testClose},
	{"LossComesFirst", testLossComesFirst},
	{"TryLockAfterDeath", testTryLockAfterDeath},
	{"ShortStall", testShortStall},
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
	alone, shared := choose(t, names)
	server := start(t)
	for _, tc := range alone {
		t.Run(tc.name, func(t *testing.T) { tc.run(t, newWorld(server, tc.name)) })
	}
	if len(shared) == 0 {
		return
	}
	t.Run("shared", func(t *testing.T) {
		for _, tc := range shared {
			t.Run(tc.name, func(t *testing.T) {
				t.Parallel()
				tc.run(t, newWorld(server, tc.name))
			})
		}
	})
}

// Names returns the names of all tests in the suite.
func Names() []string {
	var names []string
	for _, tc := range slices.Concat(alone, shared) {
		names = append(names, tc.name)
	}
	return names
}

// choose returns those of alone and of shared that have these names, or all if there are none.
func choose(t testing.TB, names []string) (first, rest []test) {
	t.Helper()
	if len(names) == 0 {
		return alone, shared
	}
	for _, name := range names {
		is := func(tc test) bool { return tc.name == name }
		if i := slices.IndexFunc(alone, is); i >= 0 {
			first = append(first, alone[i])
		} else if i := slices.IndexFunc(shared, is); i >= 0 {
			rest = append(rest, shared[i])
		} else {
			t.Fatalf("the suite has no test %q", name)
		}
	}
	return first, rest
}

// A world is what one test works in: a server, and names of its own.
type world struct {
	server Server
	prefix string
}

var worlds atomic.Int64

func newWorld(s Server, name string) *world {
	return &world{s, fmt.Sprintf("%s-%d-%x/", name, worlds.Add(1), time.Now().UnixNano())}
}

// client makes a client that is closed, successfully, when the test ends.
func (w *world) client(t testing.TB, o Options) Client {
	t.Helper()
	if o.TTL == 0 {
		o.TTL = calmTTL
	}
	c := w.server.Open(t, o)
	t.Cleanup(func() {
		if o.Link != nil {
			o.Link.Resume()
		}
		require.NoError(t, c.Close())
	})
	return c
}

// link makes a link, or skips the test if the store has no connections.
func (w *world) link(t testing.TB) Link {
	t.Helper()
	l := w.server.Link(t)
	if l == nil {
		t.Skip("the store has no connections")
	}
	return l
}

func (w *world) mutex(t testing.TB, c Client, name string) Mutex {
	t.Helper()
	m, err := c.Mutex(w.prefix+name, nil)
	require.NoError(t, err)
	return m
}

func lock(t testing.TB, m Mutex) Hold {
	t.Helper()
	return locktest.Lock(t, m.Lock)
}

// tryLock is TryLock once the store has answered: a busy one may be too late.
func tryLock(t testing.TB, m Mutex) (h Hold, err error) {
	t.Helper()
	testwait.Eventually(t, "the store to answer", func() bool {
		h, err = m.TryLock(testwait.Within(t))
		return !errors.Is(err, recipes.ErrUnavailable)
	})
	return h, err
}

func unlock(t testing.TB, h Hold) {
	t.Helper()
	locktest.Unlock(t, h)
}

// An attempt is a call to Lock that runs while the test goes on.
type attempt = locktest.Attempt[Hold]

func lockAside(ctx context.Context, m Mutex) *attempt { return locktest.Aside(ctx, m.Lock) }

// object is the lock as the client sees it.
func (w *world) object(t testing.TB, c Client, name string) recipes.Object {
	t.Helper()
	o, err := c.Lock(testwait.Within(t), w.prefix+name)
	require.NoError(t, err)
	return o
}

// free waits until nobody holds the lock.
func (w *world) free(t testing.TB, c Client, name string) {
	t.Helper()
	testwait.Eventually(t, "the lock to be free", func() bool { return w.object(t, c, name).Gone() })
}
