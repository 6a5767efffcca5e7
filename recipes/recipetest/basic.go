package recipetest

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/locktest"
	"github.com/lockctl/lockctl/internal/testing/tier"
	"github.com/lockctl/lockctl/recipes"
)

// testExclusion checks that clients hold a lock one at a time, with increasing fencing tokens.
func testExclusion(t *testing.T, env *testEnv) {
	const clients, cycles = 8, 15
	var inside atomic.Int32
	var tokens []uint64 // guarded by the lock under test
	var wg sync.WaitGroup
	for range clients {
		m := mutex(t, env.client(t, Options{}), "counter")
		wg.Go(func() {
			for range cycles {
				err := m.Do(context.Background(), func(_ context.Context, h *recipes.Hold) error {
					if n := inside.Add(1); n != 1 {
						t.Errorf("%d holders at once", n)
					}
					tokens = append(tokens, h.Token())
					inside.Add(-1)
					return nil
				})
				assert.NoError(t, err)
			}
		})
	}
	wg.Wait()
	require.Len(t, tokens, clients*cycles)
	for i := 1; i < len(tokens); i++ {
		require.Greater(t, tokens[i], tokens[i-1], "each hold has a larger fencing token")
	}
}

func testFIFO(t *testing.T, env *testEnv) {
	const waiters = 12
	first := env.client(t, Options{})
	clients := []*recipes.Client{first, env.client(t, Options{}), env.client(t, Options{})}
	hold := lock(t, mutex(t, first, "line"))
	var order []int // guarded by the lock under test
	var wg sync.WaitGroup
	for i := range waiters {
		m := mutex(t, clients[i%len(clients)], "line")
		wg.Go(func() {
			err := m.Do(context.Background(), func(context.Context, *recipes.Hold) error {
				order = append(order, i)
				return nil
			})
			assert.NoError(t, err)
		})
		env.waitForEntries(t, first, "line", i+2)
	}
	unlock(t, hold)
	wg.Wait()
	require.True(t, slices.IsSorted(order), "waiters were not served in FIFO order: %v", order)
	require.Len(t, order, waiters)
}

func testTwoHundredWaiters(t *testing.T, env *testEnv) {
	const clients, each = 10, 20
	first := env.client(t, Options{})
	hold := lock(t, mutex(t, first, "crowd"))
	var inside, served atomic.Int32
	var wg sync.WaitGroup
	for range clients {
		c := env.client(t, Options{})
		for range each {
			m := mutex(t, c, "crowd") // goroutines that shared a Mutex would share one entry
			wg.Go(func() {
				err := m.Do(context.Background(), func(context.Context, *recipes.Hold) error {
					if n := inside.Add(1); n != 1 {
						t.Errorf("%d holders at once", n)
					}
					served.Add(1)
					inside.Add(-1)
					return nil
				})
				assert.NoError(t, err)
			})
		}
	}
	env.waitForEntries(t, first, "crowd", clients*each+1)
	unlock(t, hold)
	wg.Wait()
	require.EqualValues(t, clients*each, served.Load())
	env.waitForEntries(t, first, "crowd", 0)
}

func testTryLock(t *testing.T, env *testEnv) {
	ctx := context.Background()
	a, b := env.client(t, Options{Label: "first"}), env.client(t, Options{})
	hold, err := mutex(t, a, "try").TryLock(ctx)
	require.NoError(t, err)

	before := time.Now()
	_, err = mutex(t, b, "try").TryLock(ctx)
	require.ErrorIs(t, err, recipes.ErrHeld)
	held := locktest.RequireHeldBy(t, err, "first")
	require.Equal(t, a.Owner().PID, held.Holder.PID)
	require.WithinDuration(t, before, held.Since, waitTimeout)
	require.Len(t, env.entries(t, a, "try"), 1, "a failed TryLock leaves no entry")

	unlock(t, hold)
	hold, err = mutex(t, b, "try").TryLock(ctx)
	require.NoError(t, err)
	unlock(t, hold)
}

func testCancelWhileWaiting(t *testing.T, env *testEnv) {
	a, b := env.client(t, Options{Label: "holder"}), env.client(t, Options{})
	hold := lock(t, mutex(t, a, "cancel"))
	ctx, cancel := context.WithCancel(context.Background())
	waiter := lockAsync(ctx, mutex(t, b, "cancel"))
	env.waitForEntries(t, a, "cancel", 2)
	env.flushRequests(t, b)
	cancel()
	require.ErrorIs(t, waiter.Wait(t).Err, context.Canceled)
	require.ErrorIs(t, waiter.Err, recipes.ErrHeld)
	locktest.RequireHeldBy(t, waiter.Err, "holder")
	env.waitForEntries(t, a, "cancel", 1)
	require.NoError(t, hold.Context().Err(), "the holder is unaffected")
	unlock(t, hold)
}

func testWaitTimeout(t *testing.T, env *testEnv) {
	a, b := env.client(t, Options{}), env.client(t, Options{})
	hold := lock(t, mutex(t, a, "timeout"))
	last := lockAsync(context.Background(), mutex(t, a, "timeout"))
	env.waitForEntries(t, a, "timeout", 2)
	env.flushRequests(t, b) // opens b's session
	ctx, cancel := context.WithTimeout(context.Background(), 300*time.Millisecond)
	defer cancel()
	_, err := mutex(t, b, "timeout").Lock(ctx)
	require.ErrorIs(t, err, context.DeadlineExceeded)
	require.ErrorIs(t, err, recipes.ErrHeld)
	env.waitForEntries(t, a, "timeout", 2)
	unlock(t, hold)
	unlock(t, last.Granted(t))
}

// testTryLockAfterGivingUp checks that a canceled wait leaves no entry that blocks the client's next TryLock.
func testTryLockAfterGivingUp(t *testing.T, env *testEnv) {
	a, b := env.client(t, Options{}), env.client(t, Options{Label: "holder"})
	for range 20 {
		hold := lock(t, mutex(t, b, "given-up"))
		ctx, cancel := context.WithCancel(context.Background())
		waiter := lockAsync(ctx, mutex(t, a, "given-up"))
		env.waitForEntries(t, b, "given-up", 2)
		cancel()
		require.ErrorIs(t, waiter.Wait(t).Err, context.Canceled)
		unlock(t, hold)
		var err error
		eventually(t, "a to see the release", func() bool { // a read on ZooKeeper's leader can lag briefly
			hold, err = mutex(t, a, "given-up").TryLock(context.Background())
			held := (*recipes.HeldError)(nil)
			return !errors.As(err, &held) || held.Holder.Label != "holder"
		})
		require.NoError(t, err)
		unlock(t, hold)
	}
}

func testEndedContext(t *testing.T, env *testEnv) {
	c := env.client(t, Options{})
	hold, err := mutex(t, c, "ended").Lock(canceledContext())
	if err == nil { // the grant won the race with the cancellation
		unlock(t, hold)
	} else {
		require.ErrorIs(t, err, context.Canceled)
	}
	env.waitForEntries(t, c, "ended", 0)
}

func testUnlock(t *testing.T, env *testEnv) {
	c := env.client(t, Options{})
	hold := lock(t, mutex(t, c, "unlock"))
	require.NoError(t, hold.Context().Err())
	require.True(t, time.Now().Before(hold.Deadline()))
	require.Equal(t, "unlock", hold.Name())
	require.Equal(t, c.SessionID(), hold.SessionID())
	var wg sync.WaitGroup
	for range 5 { // Unlock is idempotent and safe for concurrent use
		wg.Go(func() { assert.NoError(t, hold.Unlock(context.Background())) })
	}
	wg.Wait()
	unlock(t, hold)
	require.ErrorIs(t, context.Cause(hold.Context()), context.Canceled)
	require.NotErrorIs(t, context.Cause(hold.Context()), recipes.ErrLost)
	require.Empty(t, env.entries(t, c, "unlock"))
}

func testUnlockWithEndedContext(t *testing.T, env *testEnv) {
	a, b := env.client(t, Options{}), env.client(t, Options{})
	hold := lock(t, mutex(t, a, "late"))
	if err := hold.Unlock(canceledContext()); err != nil {
		require.ErrorIs(t, err, context.Canceled)
	}
	unlock(t, lock(t, mutex(t, b, "late"))) // the release completed in the background
	unlock(t, hold)                         // a second Unlock reports that success
}

func testStaleHold(t *testing.T, env *testEnv) {
	a, b := env.client(t, Options{}), env.client(t, Options{})
	m := mutex(t, a, "stale")
	old := lock(t, m)
	unlock(t, old)
	hold := lock(t, m) // in the same session as old
	unlock(t, old)
	require.Len(t, env.entries(t, b, "stale"), 1)
	require.NoError(t, hold.Context().Err())
	_, err := mutex(t, b, "stale").TryLock(context.Background())
	require.ErrorIs(t, err, recipes.ErrHeld)
	unlock(t, hold)
}

func testHoldOutlivesWaitingContext(t *testing.T, env *testEnv) {
	tier.RealTime(t)
	c := env.client(t, Options{TTL: shortTTL})
	type key struct{}
	ctx, cancel := context.WithCancel(context.WithValue(context.Background(), key{}, "value"))
	hold, err := mutex(t, c, "outlive").Lock(ctx)
	require.NoError(t, err)
	cancel()
	first := hold.Deadline()
	eventually(t, "a renewal after the context was canceled", func() bool { return hold.Deadline().After(first) })
	require.NoError(t, hold.Context().Err())
	require.Equal(t, "value", hold.Context().Value(key{}))
	unlock(t, hold)
}

func testDo(t *testing.T, env *testEnv) {
	c := env.client(t, Options{})
	m := mutex(t, c, "do")
	failure := errors.New("work failed")
	require.ErrorIs(t, m.Do(context.Background(), func(context.Context, *recipes.Hold) error { return failure }), failure)
	require.Empty(t, env.entries(t, c, "do"))

	require.PanicsWithValue(t, "oops", func() {
		_ = m.Do(context.Background(), func(context.Context, *recipes.Hold) error { panic("oops") })
	})
	require.Empty(t, env.entries(t, c, "do"), "a panic releases the lock")

	ctx, cancel := context.WithCancel(context.Background())
	err := m.Do(ctx, func(work context.Context, hold *recipes.Hold) error {
		cancel()
		await(t, work.Done(), "the cancellation to reach the work's context")
		return hold.Context().Err()
	})
	require.NoError(t, err, "the hold outlives the caller's context until the work returns")
	require.Empty(t, env.entries(t, c, "do"))
}

func testTokens(t *testing.T, env *testEnv) {
	var last uint64
	for i := range 6 {
		c := env.open(t) // a new session in each iteration
		for range 3 {
			hold := lock(t, mutex(t, c, "token"))
			require.Greater(t, hold.Token(), last)
			last = hold.Token()
			require.GreaterOrEqual(t, last, env.entries(t, c, "token")[0].Token, "the listed token is at most the holder's")
			unlock(t, hold)
		}
		if i%2 == 1 {
			env.server.Reap(t, env.root, "token")
		}
		require.NoError(t, c.Close())
	}
}

func testNames(t *testing.T, env *testEnv) {
	names := []string{
		"a", "a/b", "a/b/c", "/", "//", "a/", "/a", "..", ".", "...", "a%2Fb", "a%", "%", "%%41", " ", "a b", " a ",
		"größe", "日本語", "🔒", "A", "a.b", "a?b=c", "a#b", "a\\b", "a*", "[a]", "\u202eevil", "lock", "zookeeper", "_c_-lock-0000000001",
		strings.Repeat("x", 512), strings.Repeat("/", 512), strings.Repeat("ü", 256),
	}
	c, other := env.client(t, Options{}), env.client(t, Options{})
	holds := map[string]*recipes.Hold{}
	for _, name := range names {
		holds[name] = lock(t, mutex(t, c, name)) // distinct names must not collide
	}
	locks := listObjects(t, other, recipes.Filter{})
	var seen []string
	for _, l := range locks {
		seen = append(seen, l.Name)
		require.Len(t, l.Entries, 1)
	}
	require.ElementsMatch(t, names, seen)
	for _, name := range names {
		_, err := mutex(t, other, name).TryLock(context.Background())
		require.ErrorIs(t, err, recipes.ErrHeld, "%q", name)
		unlock(t, holds[name])
	}
}

func testInvalidInput(t *testing.T, env *testEnv) {
	c := env.client(t, Options{})
	for _, name := range []string{"", "a\x00b", "a\nb", "\x7f", "a\u0085b", "\xff", strings.Repeat("x", 513)} {
		_, err := c.Mutex(name, nil)
		require.ErrorIs(t, err, recipes.ErrInvalid, "%q", name)
		var invalid *recipes.InvalidError
		require.ErrorAs(t, err, &invalid)
		require.Equal(t, "name", invalid.Field)
		_, err = c.Inspect(context.Background(), name)
		require.ErrorIs(t, err, recipes.ErrInvalid, "%q", name)
	}
	_, err := c.Objects(context.Background(), recipes.Filter{Prefix: "a\x00"})
	require.ErrorIs(t, err, recipes.ErrInvalid)
	for _, err := range c.Watch(context.Background(), recipes.Filter{Prefix: "a\x00"}) {
		require.ErrorIs(t, err, recipes.ErrInvalid)
	}
}

func testClose(t *testing.T, env *testEnv) {
	a, b := env.client(t, Options{}), env.client(t, Options{})
	hold := lock(t, mutex(t, a, "close"))
	waiter := lockAsync(context.Background(), mutex(t, a, "close"))
	next := lockAsync(context.Background(), mutex(t, b, "close"))
	env.waitForEntries(t, b, "close", 3)
	require.NoError(t, a.Close())
	require.ErrorIs(t, context.Cause(hold.Context()), recipes.ErrLost)
	require.ErrorIs(t, context.Cause(hold.Context()), recipes.ErrClosed)
	require.ErrorIs(t, waiter.Wait(t).Err, recipes.ErrClosed)
	require.NoError(t, next.Wait(t).Err, "Close removes the client's holds and waits")
	require.ErrorIs(t, hold.Unlock(context.Background()), recipes.ErrLost)
	_, err := mutex(t, b, "close").Lock(canceledContext())
	require.Error(t, err)
	_, err = mutex(t, a, "close").Lock(context.Background())
	require.ErrorIs(t, err, recipes.ErrClosed)
	_, err = mutex(t, a, "close").TryLock(context.Background())
	require.ErrorIs(t, err, recipes.ErrClosed)
	_, err = a.Objects(context.Background(), recipes.Filter{})
	require.ErrorIs(t, err, recipes.ErrClosed)
	require.NoError(t, a.Close(), "Close is idempotent")
	unlock(t, next.Hold)
}

func canceledContext() context.Context {
	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	return ctx
}

func testSeveralHolds(t *testing.T, env *testEnv) {
	c := env.client(t, Options{})
	var holds []*recipes.Hold
	for i := range 20 {
		holds = append(holds, lock(t, mutex(t, c, fmt.Sprintf("several/%02d", i))))
	}
	for _, h := range holds {
		require.Equal(t, c.SessionID(), h.SessionID(), "all holds share one session")
	}
	unlock(t, holds[7])
	for i, h := range holds {
		if i != 7 {
			require.NoError(t, h.Context().Err(), "the other holds are unaffected")
		}
	}
	require.Len(t, listObjects(t, c, recipes.Filter{Prefix: "several/"}), 19)
	for _, h := range holds {
		unlock(t, h)
	}
}

func testRawPath(t *testing.T, env *testEnv) {
	a, b := env.client(t, Options{}), env.client(t, Options{})
	options := &recipes.MutexOptions{Path: env.root + "/elsewhere/lock"}
	ma := mutexWith(t, a, "raw", options)
	mb := mutexWith(t, b, "another name", options)
	if env.limits.NoPaths {
		_, err := ma.Lock(testContext(t))
		require.ErrorIs(t, err, recipes.ErrInvalid)
		_, err = ma.TryLock(testContext(t))
		require.ErrorIs(t, err, recipes.ErrInvalid)
		return
	}
	hold := lock(t, ma)
	waiter := lockAsync(context.Background(), mb)
	_, err := mb.TryLock(context.Background())
	require.ErrorIs(t, err, recipes.ErrHeld)
	require.True(t, waiter.Waiting())
	unlock(t, hold)
	require.NoError(t, waiter.Wait(t).Err)
	require.Greater(t, waiter.Hold.Token(), hold.Token())
	unlock(t, waiter.Hold)
}
