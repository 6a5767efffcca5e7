package recipetest

import (
	"context"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/locktest"
	"github.com/lockctl/lockctl/internal/testing/quiet"
	"github.com/lockctl/lockctl/recipes"
)

func semaphore(t testing.TB, c *recipes.Client, name string, limit int) *recipes.Semaphore {
	t.Helper()
	s, err := c.Semaphore(name, limit, nil)
	require.NoError(t, err)
	return s
}

func acquire(t testing.TB, s *recipes.Semaphore, permits int) *recipes.Hold {
	t.Helper()
	return lockAsync(context.Background(), s.Locker(permits)).Granted(t)
}

// testSemaphoreLimitHolds checks that concurrent requests of different sizes never hold more permits than the limit.
func testSemaphoreLimitHolds(t *testing.T, env *testEnv) {
	const limit, clients, each = 3, 3, 4
	var held, peak atomic.Int32
	var wg sync.WaitGroup
	for range clients {
		s := semaphore(t, env.client(t, Options{}), "limit", limit)
		for permits := 1; permits <= limit; permits++ {
			wg.Go(func() {
				for range each {
					hold, err := s.Acquire(context.Background(), permits)
					if !assert.NoError(t, err) {
						return
					}
					n := held.Add(int32(permits))
					if n > limit {
						t.Errorf("%d permits are held", n)
					}
					if n > peak.Load() {
						peak.Store(n)
					}
					held.Add(-int32(permits))
					assert.NoError(t, hold.Unlock(context.Background()))
				}
			})
		}
	}
	wg.Wait()
	require.NotZero(t, peak.Load())
	env.waitForEntries(t, env.client(t, Options{}), "limit", 0)
}

// testSemaphoreOrder checks that requests are granted in FIFO order, even if a later, smaller request would fit.
func testSemaphoreOrder(t *testing.T, env *testEnv) {
	ctx := context.Background()
	a, b := env.client(t, Options{Label: "a"}), env.client(t, Options{Label: "b"})
	sa, sb := semaphore(t, a, "order", 3), semaphore(t, b, "order", 3)
	two := acquire(t, sa, 2)
	big := lockAsync(ctx, sb.Locker(3))
	env.waitForEntries(t, a, "order", 2)
	small1 := lockAsync(ctx, sa)
	env.waitForEntries(t, a, "order", 3)
	small2 := lockAsync(ctx, sb.Locker(2))
	env.waitForEntries(t, a, "order", 4)
	_, err := sa.TryLock(ctx)
	require.ErrorIs(t, err, recipes.ErrHeld, "TryLock must not overtake waiters for the free permit")
	locktest.RequireHeldBy(t, err, "b")

	view := inspect(t, a, "order")
	require.Len(t, view.Holders(), 1)
	require.Len(t, view.Waiters(), 3)
	require.Equal(t, recipes.KindSemaphore, view.Entries[1].Kind)
	require.Equal(t, 3, view.Entries[1].Permits)

	unlock(t, two)
	hold := big.Granted(t)
	require.Greater(t, hold.Token(), two.Token())
	require.True(t, small1.Waiting() && small2.Waiting())
	unlock(t, hold)
	h1, h2 := small1.Granted(t), small2.Granted(t) // both fit at once
	require.Greater(t, h2.Token(), h1.Token())
	view = inspect(t, a, "order")
	require.Len(t, view.Holders(), 2)
	require.Empty(t, view.Waiters())
	w := env.watchPrefix(t, env.client(t, Options{}), "order")
	w.waitFor(t, "order", "a:b")
	unlock(t, h1)
	unlock(t, h2)
	w.waitFor(t, "order", "")
	one, err := sb.TryAcquire(ctx, 3)
	require.NoError(t, err)
	unlock(t, one)
}

// testSemaphoreCancelFirst checks that canceling the first waiter unblocks the next one.
func testSemaphoreCancelFirst(t *testing.T, env *testEnv) {
	a, b := env.client(t, Options{}), env.client(t, Options{})
	sa, sb := semaphore(t, a, "cancel", 2), semaphore(t, b, "cancel", 2)
	hold := acquire(t, sa, 1)
	ctx, cancel := context.WithCancel(context.Background())
	big := lockAsync(ctx, sb.Locker(2))
	env.waitForEntries(t, a, "cancel", 2)
	env.flushRequests(t, b)
	next := lockAsync(context.Background(), sa)
	env.waitForEntries(t, a, "cancel", 3)
	last := lockAsync(context.Background(), sb)
	env.waitForEntries(t, a, "cancel", 4)
	cancel()
	require.ErrorIs(t, big.Wait(t).Err, context.Canceled)
	require.ErrorIs(t, big.Err, recipes.ErrHeld)
	h := next.Granted(t)
	require.True(t, last.Waiting())
	unlock(t, hold)
	unlock(t, last.Granted(t))
	unlock(t, h)
	env.waitForEntries(t, a, "cancel", 0)
}

// testSemaphoreExpire expires the sessions of a waiter and a holder.
func testSemaphoreExpire(t *testing.T, env *testEnv) {
	quiet.AwaitsNotice(t, env.server)
	ctx := context.Background()
	a, b, c := env.client(t, Options{}), env.client(t, Options{}), env.client(t, Options{})
	sa, sb, sc := semaphore(t, a, "expire", 2), semaphore(t, b, "expire", 2), semaphore(t, c, "expire", 2)
	expiring, stays := acquire(t, sa, 1), acquire(t, sc, 1)
	first := lockAsync(ctx, sb.Locker(2))
	env.waitForEntries(t, c, "expire", 3)
	env.flushRequests(t, b)
	next := lockAsync(ctx, sc)
	env.waitForEntries(t, c, "expire", 4)
	env.server.Expire(t, b.SessionID())
	require.ErrorIs(t, first.Wait(t).Err, recipes.ErrLost)
	env.waitForEntries(t, c, "expire", 3)
	require.True(t, next.Waiting())
	env.server.Expire(t, a.SessionID())
	await(t, expiring.Context().Done(), "the holder to detect the loss")
	h := next.Granted(t)
	require.ErrorIs(t, expiring.Unlock(ctx), recipes.ErrLost)
	unlock(t, h)
	unlock(t, stays)
	unlock(t, acquire(t, sb, 2))
}

func testSemaphoreSetLimit(t *testing.T, env *testEnv) {
	ctx := context.Background()
	a, b := env.client(t, Options{}), env.client(t, Options{})
	_, err := semaphore(t, a, "set", 0).Lock(ctx)
	require.ErrorIs(t, err, recipes.ErrConflict, "no limit is stored yet")
	sa := semaphore(t, a, "set", 2)
	two := acquire(t, sa, 2)
	_, err = semaphore(t, b, "set", 3).Lock(ctx)
	require.ErrorIs(t, err, recipes.ErrConflict)
	_, err = semaphore(t, b, "set", 3).Limit(ctx)
	require.ErrorIs(t, err, recipes.ErrConflict)
	sb := semaphore(t, b, "set", 0)
	limit, err := sb.Limit(ctx)
	require.NoError(t, err)
	require.Equal(t, 2, limit)

	var waiters []*attempt
	for i := range 4 {
		waiters = append(waiters, lockAsync(ctx, sb))
		env.waitForEntries(t, a, "set", i+2)
	}
	require.NoError(t, sa.SetLimit(ctx, 4))
	h0, h1 := waiters[0].Granted(t), waiters[1].Granted(t)
	eventually(t, "three holders to be shown", func() bool {
		view := inspect(t, a, "set")
		return len(view.Holders()) == 3 && len(view.Waiters()) == 2
	})

	require.NoError(t, sb.SetLimit(ctx, 1))
	limit, err = sa.Limit(ctx)
	require.NoError(t, err)
	require.Equal(t, 1, limit)
	unlock(t, two)
	unlock(t, h0)
	require.True(t, waiters[2].Waiting(), "the only permit is held")
	require.NoError(t, h1.Context().Err(), "lowering the limit does not revoke permits")
	unlock(t, h1)
	h2 := waiters[2].Granted(t)
	require.True(t, waiters[3].Waiting())
	require.NoError(t, sa.SetLimit(ctx, 3))
	h3 := waiters[3].Granted(t)
	big := lockAsync(ctx, sa.Locker(3))
	env.waitForEntries(t, a, "set", 3)
	require.NoError(t, sb.SetLimit(ctx, 2))
	require.ErrorIs(t, big.Wait(t).Err, recipes.ErrInvalid, "the request exceeds the new limit")
	env.waitForEntries(t, a, "set", 2)
	unlock(t, h2)
	unlock(t, h3)
}

// testSemaphoreAndMutex checks that a semaphore and a mutex with the same name exclude each other.
func testSemaphoreAndMutex(t *testing.T, env *testEnv) {
	ctx := context.Background()
	a, b := env.client(t, Options{}), env.client(t, Options{})
	s, m := semaphore(t, a, "both", 2), mutex(t, b, "both")
	one, other := acquire(t, s, 1), acquire(t, s, 1)
	exclusive := lockAsync(ctx, m)
	env.waitForEntries(t, a, "both", 3)
	late := lockAsync(ctx, s)
	env.waitForEntries(t, a, "both", 4)
	unlock(t, one)
	require.True(t, exclusive.Waiting() && late.Waiting())
	unlock(t, other)
	hold := exclusive.Granted(t)
	require.True(t, late.Waiting())
	_, err := s.TryLock(ctx)
	require.ErrorIs(t, err, recipes.ErrHeld)
	unlock(t, hold)
	unlock(t, late.Granted(t))
}

func testSemaphoreLostReply(t *testing.T, env *testEnv) {
	link := env.server.Link(t)
	c, observer := env.client(t, Options{Link: link}), env.client(t, Options{})
	s := semaphore(t, c, "lost-reply", 2)
	for range 2 {
		link.LoseReply()
		hold := acquire(t, s, 2)
		require.Len(t, env.entries(t, observer, "lost-reply"), 1)
		next := lockAsync(context.Background(), s)
		env.waitForEntries(t, observer, "lost-reply", 2)
		link.LoseReply()
		unlock(t, hold)
		unlock(t, next.Granted(t))
	}
	require.Empty(t, env.entries(t, observer, "lost-reply"))
}

func testSemaphoreInvalid(t *testing.T, env *testEnv) {
	ctx := context.Background()
	c := env.client(t, Options{})
	tooMany := math.MaxInt32
	tooMany++ // overflows to a negative number on 32-bit platforms
	for _, limit := range []int{-1, tooMany} {
		_, err := c.Semaphore("invalid", limit, nil)
		require.ErrorIs(t, err, recipes.ErrInvalid)
	}
	_, err := c.Semaphore("", 1, nil)
	require.ErrorIs(t, err, recipes.ErrInvalid)
	_, err = c.Semaphore("invalid", 1, &recipes.MutexOptions{Path: "/elsewhere"})
	require.ErrorIs(t, err, recipes.ErrInvalid)
	s := semaphore(t, c, "invalid", 2)
	for _, permits := range []int{-1, 0, 3} {
		_, err = s.Acquire(ctx, permits)
		require.ErrorIs(t, err, recipes.ErrInvalid)
		_, err = s.TryAcquire(ctx, permits)
		require.ErrorIs(t, err, recipes.ErrInvalid)
	}
	require.ErrorIs(t, s.SetLimit(ctx, 0), recipes.ErrInvalid)
	require.Empty(t, env.entries(t, c, "invalid"))
	stored, err := recipes.NewRegisterIn[int](c, "limit", "none")
	require.NoError(t, err)
	_, err = stored.CompareAndSwap(ctx, 0, 0)
	require.NoError(t, err)
	_, err = semaphore(t, c, "none", 0).Acquire(ctx, 1)
	require.ErrorIs(t, err, recipes.ErrConflict)
	hold := acquire(t, s, 1)
	_, err = s.Lock(hold.Context())
	require.ErrorIs(t, err, recipes.ErrDeadlock)
	unlock(t, hold)
}

// testCostOfSemaphore checks the cost of an uncontended cycle, and that a release wakes at most one waiter plus one per
// waiter that it admits.
func testCostOfSemaphore(t *testing.T, env *testEnv) {
	const limit, waiting, cycles = 4, 20, 10
	a, b := env.client(t, Options{}), env.client(t, Options{})
	sa, sb := semaphore(t, a, "cost", limit), semaphore(t, b, "cost", limit)
	unlock(t, acquire(t, sa, 1))
	env.waitForIdle(t)
	before := env.server.Cost(t)
	for range cycles {
		unlock(t, acquire(t, sa, 2))
	}
	cost := env.server.Cost(t).Sub(before)
	t.Logf("%d uncontended cycles: %+v", cycles, cost)
	require.Equal(t, 2*cycles, cost.Commits, "commits")
	require.Zero(t, cost.Events, "events")

	first := lockAsync(context.Background(), sa.Locker(limit)).Wait(t)
	ctx, cancel := context.WithCancel(context.Background())
	waiters := []*attempt{first}
	for i := range waiting {
		waiters = append(waiters, lockAsync(ctx, sb.Locker(1+i%2)))
		env.waitForEntries(t, a, "cost", i+2)
	}
	env.waitForIdle(t)
	next := waiters[1:]
	for i, admits := range []int{3, 0, 2} { // permits: 4, then 1, 2, 1, 2, 1, …
		before = env.server.Cost(t)
		unlock(t, waiters[i].Granted(t))
		for range admits {
			next[0].Granted(t)
			next = next[1:]
		}
		env.waitForCommits(t, before, 1+admits)
		env.waitForIdle(t)
		cost = env.server.Cost(t).Sub(before)
		t.Logf("a release that admits %d waiters: %+v", admits, cost)
		require.Equal(t, 1+admits, cost.Commits, "commits")
		require.LessOrEqual(t, cost.Events, 1+admits, "wake-ups")
	}
	cancel()
	for _, a := range waiters {
		a.Wait(t)
		if a.Err == nil {
			unlock(t, a.Hold)
		}
	}
	require.False(t, slices.ContainsFunc(waiters, (*attempt).Waiting))
	env.waitForEntries(t, a, "cost", 0)
}
