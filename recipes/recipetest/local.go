package recipetest

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/locktest"
	"github.com/lockctl/lockctl/internal/testing/quiet"
	"github.com/lockctl/lockctl/internal/testing/testwait"
	"github.com/lockctl/lockctl/internal/testing/tier"
	"github.com/lockctl/lockctl/recipes"
)

// maxLocalHandoffs is how many times a process can pass a lock between goroutines without a write. See recipes.Mutex.
const maxLocalHandoffs = 4095

// testLocal checks that goroutines that share a Mutex hold it one at a time, with increasing fencing tokens.
func testLocal(t *testing.T, env *testEnv) {
	const goroutines, each = 64, 20
	m := mutex(t, env.client(t, Options{}), "local")
	var inside atomic.Int32
	var last uint64 // guarded by the lock
	var wg sync.WaitGroup
	for range goroutines {
		wg.Go(func() {
			for range each {
				err := m.Do(testContext(t), func(_ context.Context, h *recipes.Hold) error {
					if n := inside.Add(1); n != 1 {
						t.Errorf("%d holders at once", n)
					}
					if h.Token() <= last {
						t.Errorf("token %d after %d", h.Token(), last)
					}
					last = h.Token()
					inside.Add(-1)
					return nil
				})
				if !assert.NoError(t, err) {
					return
				}
			}
		})
	}
	wg.Wait()
	require.Empty(t, env.entries(t, env.client(t, Options{}), "local"))
	outside := lock(t, mutex(t, env.client(t, Options{}), "local"))
	require.Greater(t, outside.Token(), last)
	unlock(t, outside)
}

// testLocalOrder checks waits, timeouts and cancellations in the local queue of a Mutex.
func testLocalOrder(t *testing.T, env *testEnv) {
	c := env.client(t, Options{Label: "inside"})
	m := mutex(t, c, "line")
	hold := lock(t, m)
	ctx, cancel := context.WithCancel(context.Background())
	canceled := lockAsync(ctx, m)
	short, cancelShort := context.WithTimeout(context.Background(), 50*time.Millisecond)
	defer cancelShort()
	_, err := m.Lock(short)
	require.ErrorIs(t, err, recipes.ErrHeld)
	require.ErrorIs(t, err, context.DeadlineExceeded)
	locktest.RequireHeldBy(t, err, "inside")
	waiter := lockAsync(context.Background(), m)
	cancel()
	require.ErrorIs(t, canceled.Wait(t).Err, context.Canceled)
	require.Len(t, env.entries(t, c, "line"), 1, "local waiters have no entries in the store")
	unlock(t, hold)
	next := waiter.Granted(t)
	require.Greater(t, next.Token(), hold.Token())
	require.NoError(t, next.Context().Err())
	require.ErrorIs(t, hold.Context().Err(), context.Canceled)
	unlock(t, next)
	unlock(t, hold) // Unlock is idempotent
	require.Empty(t, env.entries(t, c, "line"))
}

// testLocalHeir cancels the goroutine that owns a Mutex's queue entry. The next local waiter must inherit the entry,
// and with it the position in the queue.
func testLocalHeir(t *testing.T, env *testEnv) {
	a, b, c := env.client(t, Options{}), env.client(t, Options{}), env.client(t, Options{})
	first := lock(t, mutex(t, a, "heir"))
	m := mutex(t, b, "heir")
	ctx, cancel := context.WithCancel(context.Background())
	canceled := lockAsync(ctx, m)
	env.waitForEntries(t, a, "heir", 2)
	testwait.Eventually(t, "the client to receive its entry, so that it can be inherited", func() bool {
		brief, cancel := context.WithTimeout(t.Context(), time.Millisecond)
		defer cancel()
		_, err := m.Lock(brief)
		return errors.Is(err, recipes.ErrHeld)
	})
	entry := env.entries(t, a, "heir")[1].ID
	heir := &spyContext{Context: context.Background(), waiting: make(chan struct{})}
	order := make(chan string, 2)
	var wg sync.WaitGroup
	wait := func(ctx context.Context, name string, m *recipes.Mutex) {
		wg.Go(func() {
			h, err := m.Lock(ctx)
			if !assert.NoError(t, err) {
				return
			}
			order <- name
			assert.NoError(t, h.Unlock(testContext(t)))
		})
	}
	wait(heir, "heir", m)
	await(t, heir.waiting, "the heir to start waiting")
	wait(context.Background(), "other", mutex(t, c, "heir"))
	env.waitForEntries(t, a, "heir", 3)
	cancel()
	require.ErrorIs(t, canceled.Wait(t).Err, context.Canceled)
	require.Equal(t, entry, env.entries(t, a, "heir")[1].ID)
	unlock(t, first)
	wg.Wait()
	require.Equal(t, "heir", <-order)
}

// A spyContext closes waiting on the first call to Done, which shows that a goroutine is about to block on it.
type spyContext struct {
	context.Context
	once    sync.Once
	waiting chan struct{}
}

// Done implements context.Context.
func (c *spyContext) Done() <-chan struct{} {
	c.once.Do(func() { close(c.waiting) })
	return c.Context.Done()
}

// testLocalBrokenHeir breaks an inherited queue entry. The goroutine that inherited it must get ErrLost, and the next
// local waiter must create a new entry.
func testLocalBrokenHeir(t *testing.T, env *testEnv) {
	a, b := env.client(t, Options{}), env.client(t, Options{})
	first := lock(t, mutex(t, a, "broken"))
	m := mutex(t, b, "broken")
	ctx, cancel := context.WithCancel(context.Background())
	canceled := lockAsync(ctx, m)
	env.waitForEntries(t, a, "broken", 2)
	env.flushRequests(t, b) // an entry can be inherited only after the reply to Enter has arrived
	entry := env.entries(t, a, "broken")[1]
	var heirs []*attempt
	for range 2 {
		spy := &spyContext{Context: context.Background(), waiting: make(chan struct{})}
		heirs = append(heirs, lockAsync(spy, m))
		await(t, spy.waiting, "a goroutine to start waiting")
	}
	cancel()
	require.ErrorIs(t, canceled.Wait(t).Err, context.Canceled)
	require.NoError(t, a.Break(testContext(t), "broken", entry, "test"))
	eventually(t, "one of the waits to fail", func() bool { return !heirs[0].Waiting() || !heirs[1].Waiting() })
	if !heirs[1].Waiting() {
		slices.Reverse(heirs)
	}
	require.ErrorIs(t, heirs[0].Err, recipes.ErrLost)
	env.waitForEntries(t, a, "broken", 2)
	unlock(t, first)
	unlock(t, heirs[1].Granted(t))
}

// testLocalLoss expires the holder's session. A local waiter must then acquire the lock with a new entry.
func testLocalLoss(t *testing.T, env *testEnv) {
	c := env.client(t, Options{TTL: quiet.PromptTTL(t, env.server)})
	m := mutex(t, c, "loss")
	hold := lock(t, m)
	waiter := lockAsync(context.Background(), m)
	env.server.Expire(t, hold.SessionID())
	next := waiter.Granted(t)
	require.ErrorIs(t, context.Cause(hold.Context()), recipes.ErrLost)
	require.Greater(t, next.Token(), hold.Token())
	require.NotEqual(t, hold.SessionID(), next.SessionID())
	require.ErrorIs(t, hold.Unlock(testContext(t)), recipes.ErrLost)
	require.NoError(t, next.Context().Err(), "the late Unlock changes nothing")
	unlock(t, next)
}

// testLocalOutsider checks that local handoffs cannot starve another process, which must acquire the lock within
// maxLocalHandoffs grants.
func testLocalOutsider(t *testing.T, env *testEnv) {
	inside, outside := env.client(t, Options{}), env.client(t, Options{})
	m := mutex(t, inside, "turns")
	ctx, cancel := context.WithCancel(context.Background())
	var grants atomic.Int64
	var wg sync.WaitGroup
	for range 8 {
		wg.Go(func() {
			for ctx.Err() == nil {
				h, err := m.Lock(ctx)
				if err != nil {
					if !errors.Is(err, context.Canceled) {
						t.Error(err)
					}
					return
				}
				grants.Add(1)
				time.Sleep(10 * time.Microsecond) // lets simulated time advance
				assert.NoError(t, h.Unlock(testContext(t)))
			}
		})
	}
	eventually(t, "some local handoffs", func() bool { return grants.Load() > 100 })
	other := mutex(t, outside, "turns")
	for range 5 {
		waiter := lockAsync(context.Background(), other)
		eventually(t, "the other process to join the queue", func() bool { // or to have been granted the lock already
			for _, e := range env.entries(t, outside, "turns") {
				if e.Session == outside.SessionID() {
					return true
				}
			}
			return !waiter.Waiting()
		})
		before := grants.Load()
		require.NoError(t, waiter.Wait(t).Err)
		require.LessOrEqual(t, grants.Load()-before, int64(maxLocalHandoffs+1))
		unlock(t, waiter.Hold)
	}
	cancel()
	wg.Wait()
}

func retainingMutex(t *testing.T, c *recipes.Client, name string, d time.Duration) *recipes.Mutex {
	t.Helper()
	return mutexWith(t, c, name, &recipes.MutexOptions{Retain: d})
}

// testCostOfRetain checks that reacquiring a retained lock costs no requests, and that another client can still
// acquire it.
func testCostOfRetain(t *testing.T, env *testEnv) {
	cycles := 200
	if holds := env.limits.EntryHolds; holds > 0 {
		cycles = min(cycles, holds-2) // the last hold of an entry removes it
	}
	a, b := env.client(t, Options{}), env.client(t, Options{})
	m := retainingMutex(t, a, "kept", time.Hour)
	unlock(t, lock(t, m))
	env.waitForIdle(t)
	before, start := env.server.Cost(t), time.Now()
	var last uint64
	for range cycles {
		h := lock(t, m)
		require.Greater(t, h.Token(), last)
		last = h.Token()
		unlock(t, h)
	}
	cost := env.server.Cost(t).Sub(before)
	t.Logf("%d cycles: %+v", cycles, cost)
	require.Zero(t, cost.Commits+cost.Events, "commits and events")
	require.LessOrEqual(t, cost.Reads, freezeReads(start), "reads")
	require.Len(t, env.entries(t, b, "kept"), 1, "a retained lock keeps its entry")

	other := lock(t, mutex(t, b, "kept"))
	require.Greater(t, other.Token(), last)
	require.Len(t, env.entries(t, b, "kept"), 1, "the retained entry was removed")
	unlock(t, other)
	again := lock(t, m)
	require.Greater(t, again.Token(), other.Token())
	unlock(t, again)
}

// testRetainTokens checks that fencing tokens keep increasing after more than maxLocalHandoffs reacquisitions.
func testRetainTokens(t *testing.T, env *testEnv) {
	m := retainingMutex(t, env.client(t, Options{}), "tokens", time.Hour)
	var last uint64
	for range 2*cmp.Or(env.limits.EntryHolds, maxLocalHandoffs) + 100 {
		h := lock(t, m)
		require.Greater(t, h.Token(), last)
		last = h.Token()
		unlock(t, h)
	}
	h := lock(t, mutex(t, env.client(t, Options{}), "tokens"))
	require.Greater(t, h.Token(), last)
	unlock(t, h)
}

// testRetainEnds checks every way in which retention can end: a timeout, a release request, a break, removal of the
// entry, session expiry and Close.
func testRetainEnds(t *testing.T, env *testEnv) {
	tier.RealTime(t)
	c, operator := env.client(t, Options{TTL: shortTTL}), env.client(t, Options{})
	unlock(t, lock(t, retainingMutex(t, c, "time", 50*time.Millisecond)))
	env.waitForEntries(t, operator, "time", 0)

	m := retainingMutex(t, c, "asked", time.Hour)
	unlock(t, lock(t, m))
	require.NoError(t, operator.Ask(testContext(t), "asked", "test"))
	env.waitForEntries(t, operator, "asked", 0)
	h := lock(t, m)
	asked := make(chan error, 1)
	go func() { asked <- operator.Ask(testContext(t), "asked", "test") }()
	select {
	case <-h.Asked():
	case <-h.Context().Done():
		t.Fatal(context.Cause(h.Context()))
	case <-testContext(t).Done():
		t.Fatal("the holder received no release request")
	}
	unlock(t, h)
	require.NoError(t, <-asked)
	env.waitForEntries(t, operator, "asked", 0)

	m = retainingMutex(t, c, "broken", time.Hour)
	unlock(t, lock(t, m))
	require.NoError(t, operator.Break(testContext(t), "broken", env.entries(t, operator, "broken")[0], "test"))
	env.waitForEntries(t, operator, "broken", 0)
	unlock(t, lock(t, m))

	m = retainingMutex(t, c, "removed", time.Hour)
	h = lock(t, m)
	unlock(t, h)
	env.server.Remove(t, env.root, "removed")
	other := mutex(t, operator, "removed")
	unlock(t, lock(t, other))
	eventually(t, "the client to detect the removal", func() bool {
		next := lock(t, m)
		if err := next.Unlock(testContext(t)); err != nil {
			require.ErrorIs(t, err, recipes.ErrLost)
		}
		return next.Token() > h.Token()+maxLocalHandoffs
	})

	m = retainingMutex(t, c, "broken", time.Hour)
	h = lock(t, m)
	unlock(t, h)
	env.server.Expire(t, h.SessionID())
	eventually(t, "the client to detect the loss", func() bool { return c.SessionID() != h.SessionID() })
	again := lock(t, m)
	require.Greater(t, again.Token(), h.Token())
	unlock(t, again)
	require.NoError(t, c.Close())
	env.waitForEntries(t, operator, "broken", 0)
	_, err := m.Lock(testContext(t))
	require.ErrorIs(t, err, recipes.ErrClosed)

	_, err = operator.Mutex("x", &recipes.MutexOptions{Retain: -1})
	require.ErrorIs(t, err, recipes.ErrInvalid)
}

// testCostOfTurns checks the cost per hold when two clients alternate.
func testCostOfTurns(t *testing.T, env *testEnv) {
	const turns = 100
	clients := []*recipes.Client{env.client(t, Options{}), env.client(t, Options{})}
	var grants atomic.Int64
	alternate := func(n int64) {
		var wg sync.WaitGroup
		for _, c := range clients {
			m := mutex(t, c, "turns")
			wg.Go(func() {
				for grants.Load() < n {
					h, err := m.Lock(testContext(t))
					if !assert.NoError(t, err) {
						return
					}
					grants.Add(1)
					if !assert.NoError(t, h.Unlock(testContext(t))) {
						return
					}
				}
			})
		}
		wg.Wait()
	}
	for _, c := range clients { // opens both sessions, even if one client wins every turn below
		unlock(t, lock(t, mutex(t, c, "turns")))
	}
	alternate(20)
	env.waitForIdle(t)
	before, start := env.server.Cost(t), time.Now()
	grants.Store(0)
	alternate(turns)
	cost := env.server.Cost(t).Sub(before)
	n := int(grants.Load())
	t.Logf("%d turns of two clients: %+v", n, cost)
	require.Equal(t, 2*n, cost.Commits, "commits")
	require.LessOrEqual(t, cost.Reads, env.limits.TurnReads*n+len(clients)*freezeReads(start), "reads")
	require.LessOrEqual(t, cost.Events, 3*n, "events")
}
