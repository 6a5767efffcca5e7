package recipetest

import (
	"context"
	"errors"
	"math"
	"strings"
	"sync"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/driver"
)

func register[T any](t testing.TB, c *recipes.Client, name string) *recipes.Register[T] {
	t.Helper()
	r, err := recipes.NewRegister[T](c, name)
	require.NoError(t, err)
	return r
}

func readRegister[T any](t testing.TB, r *recipes.Register[T]) recipes.Versioned[T] {
	t.Helper()
	v, err := r.Get(testContext(t))
	require.NoError(t, err)
	return v
}

func counter(t testing.TB, c *recipes.Client, name string) *recipes.Counter {
	t.Helper()
	count, err := c.Counter(name)
	require.NoError(t, err)
	return count
}

// increment adds delta to the counter and returns the new value.
func increment(t testing.TB, c *recipes.Counter, delta int64) int64 {
	t.Helper()
	n, err := c.Add(testContext(t), delta)
	require.NoError(t, err)
	return n
}

func testRegister(t *testing.T, env *testEnv) {
	type config struct {
		Rate  int
		Hosts []string
	}
	ctx := context.Background()
	a, b := register[config](t, env.client(t, Options{Label: "a"}), "config"), register[config](t, env.client(t, Options{}), "config")

	require.Zero(t, readRegister(t, a))
	first, err := a.CompareAndSwap(ctx, 0, config{Rate: 1})
	require.NoError(t, err)
	require.NotZero(t, first.Version)
	_, err = b.CompareAndSwap(ctx, 0, config{Rate: 2})
	require.ErrorIs(t, err, recipes.ErrConflict)
	seen := readRegister(t, b)
	require.Equal(t, first, seen)
	require.Equal(t, "a", seen.By.Label)

	second, err := b.CompareAndSwap(ctx, first.Version, config{Rate: 2, Hosts: []string{"x"}})
	require.NoError(t, err)
	require.Greater(t, second.Version, first.Version)
	_, err = a.CompareAndSwap(ctx, first.Version, config{Rate: 3})
	require.ErrorIs(t, err, recipes.ErrConflict)

	require.ErrorIs(t, a.Delete(ctx, first.Version), recipes.ErrConflict)
	require.NoError(t, a.Delete(ctx, second.Version))
	require.NoError(t, a.Delete(ctx, 0))
	require.Zero(t, readRegister(t, b))
	again, err := b.CompareAndSwap(ctx, 0, config{Rate: 2})
	require.NoError(t, err)
	require.Greater(t, again.Version, second.Version, "versions keep increasing after a delete")
	_, err = a.CompareAndSwap(ctx, second.Version, config{})
	require.ErrorIs(t, err, recipes.ErrConflict)
}

// testRegisterReplace checks that snapshots allow consecutive writes without a read in between.
func testRegisterReplace(t *testing.T, env *testEnv) {
	ctx := context.Background()
	a, b := register[int](t, env.client(t, Options{}), "level"), register[int](t, env.client(t, Options{}), "level")
	none, err := a.Snapshot(ctx)
	require.NoError(t, err)
	require.Zero(t, none.Version)
	require.NoError(t, none.Delete(ctx))
	first, err := none.Swap(ctx, 1)
	require.NoError(t, err)
	require.Equal(t, 1, first.Value)
	second, err := first.Swap(ctx, 2)
	require.NoError(t, err)
	require.Greater(t, second.Version, first.Version)
	require.Equal(t, first.Stored.IsZero(), second.Stored.IsZero())
	require.False(t, second.Stored.Before(first.Stored), "the store's timestamps do not decrease")

	seen, err := b.Snapshot(ctx)
	require.NoError(t, err)
	require.Equal(t, second.Versioned, seen.Versioned)
	require.True(t, second.Stored.Equal(seen.Stored))
	third, err := seen.Swap(ctx, 3)
	require.NoError(t, err)
	for _, old := range []recipes.Snapshot[int]{none, first, second} {
		current, err := old.Swap(ctx, 4)
		require.ErrorIs(t, err, recipes.ErrConflict)
		require.True(t, current.Known())
		require.Equal(t, third.Versioned, current.Versioned, "a conflict returns the current value")
		require.True(t, third.Stored.Equal(current.Stored))
	}
	require.ErrorIs(t, second.Delete(ctx), recipes.ErrConflict)
	require.NoError(t, third.Delete(ctx))
	current, err := third.Swap(ctx, 5)
	require.ErrorIs(t, err, recipes.ErrConflict)
	require.True(t, current.Known())
	require.Zero(t, current.Version)
	again, err := none.Swap(ctx, 6)
	require.NoError(t, err)
	require.Greater(t, again.Version, third.Version, "versions keep increasing after a delete")
}

func testRegisterUpdate(t *testing.T, env *testEnv) {
	const writers, each = 5, 8
	ctx := context.Background()
	var wg sync.WaitGroup
	for range writers {
		c := counter(t, env.client(t, Options{}), "hits")
		wg.Go(func() {
			for range each {
				_, err := c.Add(ctx, 2)
				assert.NoError(t, err)
			}
		})
	}
	wg.Wait()
	c := counter(t, env.client(t, Options{}), "hits")
	n, err := c.Get(ctx)
	require.NoError(t, err)
	require.EqualValues(t, 2*writers*each, n, "no update is lost")

	_, err = c.Add(ctx, math.MaxInt64)
	require.ErrorIs(t, err, recipes.ErrInvalid)
	increment(t, c, math.MinInt64)
	_, err = c.Add(ctx, -3*writers*each)
	require.ErrorIs(t, err, recipes.ErrInvalid)

	failure := errors.New("no")
	r := register[int](t, env.client(t, Options{}), "hits") // registers and counters have separate namespaces
	_, err = r.Update(ctx, func(int) (int, error) { return 7, failure })
	require.ErrorIs(t, err, failure)
	require.Zero(t, readRegister(t, r).Version)
}

func testRegisterInvalid(t *testing.T, env *testEnv) {
	ctx := context.Background()
	c := env.client(t, Options{})
	_, err := recipes.NewRegister[int](c, "")
	require.ErrorIs(t, err, recipes.ErrInvalid)
	_, err = register[any](t, c, "value").CompareAndSwap(ctx, 0, func() {})
	require.ErrorIs(t, err, recipes.ErrInvalid)
	text := register[string](t, c, "value")
	_, err = text.CompareAndSwap(ctx, 0, strings.Repeat("x", 300<<10))
	require.ErrorIs(t, err, recipes.ErrInvalid)
	_, err = text.CompareAndSwap(ctx, 0, strings.Repeat("x", 200<<10))
	require.NoError(t, err)
	_, err = register[int](t, c, "value").Get(ctx)
	require.ErrorIs(t, err, recipes.ErrConflict, "the stored value is not an int")
	for _, space := range []string{"", "a/b", "A", "..", strings.Repeat("x", 65)} {
		_, err = recipes.NewRegisterIn[int](c, space, "value")
		require.ErrorIs(t, err, recipes.ErrInvalid)
	}
	_, err = recipes.NewRegisterIn[int](c, "other-1", "")
	require.ErrorIs(t, err, recipes.ErrInvalid)
	other, err := recipes.NewRegisterIn[int](c, "other-1", "value")
	require.NoError(t, err)
	none, err := other.Get(ctx)
	require.NoError(t, err, "spaces are independent")
	require.Zero(t, none)
}

// testRegisterLostReply checks that a write is applied exactly once if its reply is lost.
func testRegisterLostReply(t *testing.T, env *testEnv) {
	link := env.server.Link(t)
	c := counter(t, env.client(t, Options{Link: link}), "lost-reply")
	for i := range faultRounds {
		link.LoseReply()
		require.EqualValues(t, i+1, increment(t, c, 1))
	}
}

// testRegisterWatchWhileReplaced checks that a watch never reports an empty register or an older value during
// continuous writes.
func testRegisterWatchWhileReplaced(t *testing.T, env *testEnv) {
	const writes = 200
	ctx := context.Background()
	a := register[int](t, env.client(t, Options{}), "replaced")
	write := func(i int) {
		_, err := a.Update(ctx, func(int) (int, error) { return i, nil })
		require.NoError(t, err)
	}
	write(0)
	started, done := make(chan struct{}), make(chan struct{})
	b := register[int](t, env.client(t, Options{}), "replaced")
	go func() {
		defer close(done)
		last := -1
		for v, err := range b.Watch(ctx) {
			if err != nil || v.Version == 0 || v.Value < last {
				t.Errorf("after %d: version %d, value %d: %v", last, v.Version, v.Value, err)
				return
			}
			if last < 0 {
				close(started)
			}
			if last = v.Value; last == writes {
				return
			}
		}
	}()
	await(t, started, "the watch to start")
	for i := range writes {
		write(i + 1)
	}
	await(t, done, "the watch to report the last value")
}

// testRegisterWatch watches a register in its default space, and one in a space that holds parts of other objects.
func testRegisterWatch(t *testing.T, env *testEnv) {
	newRegister := func(space string) *recipes.Register[int] {
		r, err := recipes.NewRegisterIn[int](env.client(t, Options{}), space, "watched")
		require.NoError(t, err)
		return r
	}
	for _, space := range []string{driver.SpaceRegister, driver.SpaceJob} {
		watchRegister(t, newRegister(space), newRegister(space))
	}
}

func watchRegister(t *testing.T, a, b *recipes.Register[int]) {
	t.Helper()
	ctx := context.Background()
	seen := make(chan recipes.Versioned[int], 100)
	runUntilCleanup(t, "Register.Watch", func(ctx context.Context) {
		for v, err := range b.Watch(ctx) {
			if !assert.NoError(t, err) {
				return
			}
			seen <- v
		}
	})
	require.Zero(t, (<-seen).Version, "there is no value yet")
	for i := range 5 {
		v, err := a.Update(ctx, func(int) (int, error) { return i, nil })
		require.NoError(t, err)
		require.Equal(t, v, <-seen)
	}
	require.NoError(t, a.Delete(ctx, readRegister(t, a).Version))
	require.Zero(t, (<-seen).Version)
}
