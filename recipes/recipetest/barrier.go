package recipetest

import (
	"context"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/locktest"
	"github.com/lockctl/lockctl/recipes"
)

func latch(t testing.TB, c *recipes.Client, name string, count int) *recipes.Latch {
	t.Helper()
	l, err := c.Latch(name, count)
	require.NoError(t, err)
	return l
}

func countDown(t testing.TB, l *recipes.Latch) (left int) {
	t.Helper()
	left, err := l.CountDown(testContext(t))
	require.NoError(t, err)
	return left
}

func barrier(t testing.TB, c *recipes.Client, name string) *recipes.Barrier {
	t.Helper()
	b, err := c.Barrier(name)
	require.NoError(t, err)
	return b
}

// runAsync runs a blocking call in the background.
func runAsync(wait func() error) *locktest.Attempt[struct{}] {
	return locktest.Async(context.Background(), func(context.Context) (struct{}, error) { return struct{}{}, wait() })
}

func testLatch(t *testing.T, env *testEnv) {
	ctx := context.Background()
	a, b := latch(t, env.client(t, Options{}), "latch", 2), latch(t, env.client(t, Options{}), "latch", 2)
	early := runAsync(func() error { return b.Wait(ctx) })
	left, err := a.Left(ctx)
	require.NoError(t, err)
	require.Equal(t, 2, left)
	require.NoError(t, a.Remove(ctx), "removing a missing latch succeeds")
	require.Equal(t, 1, countDown(t, a))
	require.ErrorIs(t, a.Remove(ctx), recipes.ErrConflict)
	short, cancel := context.WithTimeout(ctx, 100*time.Millisecond)
	defer cancel()
	require.ErrorIs(t, a.Wait(short), context.DeadlineExceeded)
	require.True(t, early.Waiting())
	require.Zero(t, countDown(t, b))
	require.NoError(t, early.Wait(t).Err)
	require.NoError(t, a.Wait(ctx), "the latch stays open")
	require.Zero(t, countDown(t, a), "the count stays at zero")

	other := latch(t, env.client(t, Options{}), "latch", 3)
	_, err = other.CountDown(ctx)
	require.ErrorIs(t, err, recipes.ErrConflict)
	_, err = other.Left(ctx)
	require.ErrorIs(t, err, recipes.ErrConflict)
	require.ErrorIs(t, other.Wait(ctx), recipes.ErrConflict)

	require.NoError(t, b.Remove(ctx))
	require.Equal(t, 2, countDown(t, other), "a removed latch can be recreated with another count")
	_, err = env.client(t, Options{}).Latch("", 1)
	require.ErrorIs(t, err, recipes.ErrInvalid)
	_, err = env.client(t, Options{}).Latch("latch", 0)
	require.ErrorIs(t, err, recipes.ErrInvalid)
}

// testLatchCount checks that each concurrent CountDown is applied exactly once, even if its reply is lost.
func testLatchCount(t *testing.T, env *testEnv) {
	const counters, each = 3, 3
	ctx := context.Background()
	link := env.server.Link(t)
	lossy := latch(t, env.client(t, Options{Link: link}), "count", counters*each+1)
	waiter := runAsync(func() error { return lossy.Wait(ctx) })
	link.LoseReply()
	countDown(t, lossy)
	var wg sync.WaitGroup
	for range counters {
		l := latch(t, env.client(t, Options{}), "count", counters*each+1)
		wg.Go(func() {
			for range each {
				_, err := l.CountDown(ctx)
				assert.NoError(t, err)
			}
		})
	}
	wg.Wait()
	left, err := lossy.Left(ctx)
	require.NoError(t, err)
	require.Zero(t, left)
	require.NoError(t, waiter.Wait(t).Err)
}

func testBarrier(t *testing.T, env *testEnv) {
	ctx := context.Background()
	a := barrier(t, env.client(t, Options{}), "barrier")
	b := barrier(t, env.client(t, Options{}), "barrier")
	require.NoError(t, b.Wait(ctx), "Wait returns at once if the barrier is not set")
	require.NoError(t, a.Lift(ctx))
	require.NoError(t, a.Set(ctx))
	require.NoError(t, b.Set(ctx), "Set is idempotent")
	set, err := b.IsSet(ctx)
	require.NoError(t, err)
	require.True(t, set)
	short, cancel := context.WithTimeout(ctx, 300*time.Millisecond)
	defer cancel()
	late := runAsync(func() error { return a.Wait(ctx) })
	require.ErrorIs(t, b.Wait(short), context.DeadlineExceeded)
	require.True(t, late.Waiting()) // it has either seen the barrier set, or will see it lifted
	require.NoError(t, b.Lift(ctx))
	require.NoError(t, late.Wait(t).Err)
	set, err = a.IsSet(ctx)
	require.NoError(t, err)
	require.False(t, set)

	for range 5 { // a waiter passes even if the barrier is lifted only briefly
		require.NoError(t, a.Set(ctx))
		seen := make(chan struct{})
		waiter := runAsync(func() error { close(seen); return b.Wait(ctx) })
		<-seen
		require.NoError(t, a.Lift(ctx))
		require.NoError(t, a.Set(ctx))
		require.NoError(t, a.Lift(ctx))
		require.NoError(t, waiter.Wait(t).Err)
	}
	_, err = env.client(t, Options{}).Barrier("a\x00")
	require.ErrorIs(t, err, recipes.ErrInvalid)
}
