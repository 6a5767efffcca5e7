package recipes_test

import (
	"context"
	"fmt"
	"runtime"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/memory"
)

// A depthContext records the depth of the call stack at which a lookup reaches it.
type depthContext struct {
	context.Context
	depth *int
}

type depthKey struct{}

func (c depthContext) Value(key any) any {
	if key == (depthKey{}) {
		*c.depth = runtime.Callers(0, make([]uintptr, 1000))
	}
	return c.Context.Value(key)
}

func newMultiOf(t testing.TB, n int) (*recipes.Client, map[string]recipes.Locker[*recipes.Hold]) {
	store, err := memory.NewStore(memory.NewServer(), nil)
	require.NoError(t, err)
	c, err := recipes.NewClient(store, nil)
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, c.Close()) })
	locks := map[string]recipes.Locker[*recipes.Hold]{}
	for i := range n {
		name := fmt.Sprintf("%05d", i)
		locks[name], err = c.Mutex(name, nil)
		require.NoError(t, err)
	}
	return c, locks
}

func TestMultiContextsDoNotNest(t *testing.T) {
	depthOf := func(n int) (depth int) {
		_, locks := newMultiOf(t, n)
		multi, err := recipes.NewMulti(locks)
		require.NoError(t, err)
		hold, err := multi.Lock(depthContext{t.Context(), &depth})
		require.NoError(t, err)
		hold.Context().Value(depthKey{})
		require.NoError(t, hold.Unlock(hold.Context()))
		return depth
	}
	few := depthOf(2)
	require.Positive(t, few)
	require.Equal(t, few, depthOf(100))
}

func TestMultiFindsEveryLockThatTheCallerHolds(t *testing.T) {
	for _, name := range []string{"outer", "00000", "00005", "00009"} {
		c, locks := newMultiOf(t, 10)
		outer := lock(t, c, "outer")
		multi, err := recipes.NewMulti(locks)
		require.NoError(t, err)
		again, err := c.Mutex(name, nil)
		require.NoError(t, err)

		hold, err := multi.Lock(outer.Context())
		require.NoError(t, err)
		_, err = again.TryLock(hold.Context())
		require.ErrorIs(t, err, recipes.ErrDeadlock, "under the Multi")
		require.NoError(t, hold.Unlock(t.Context()))

		locks["last"] = again
		multi, err = recipes.NewMulti(locks)
		require.NoError(t, err)
		_, err = multi.TryLock(outer.Context())
		require.ErrorIs(t, err, recipes.ErrDeadlock, "in the Multi")
	}
}

// BenchmarkLargeMulti should report about the same time per lock for each size.
func BenchmarkLargeMulti(b *testing.B) {
	for _, n := range []int{600, 6000, 24000} {
		b.Run(fmt.Sprint(n), func(b *testing.B) {
			_, locks := newMultiOf(b, n)
			multi, err := recipes.NewMulti(locks)
			require.NoError(b, err)
			for b.Loop() {
				hold, err := multi.Lock(b.Context())
				require.NoError(b, err)
				require.NoError(b, hold.Unlock(hold.Context()))
			}
			b.ReportMetric(float64(b.Elapsed())/float64(b.N*n), "ns/lock")
		})
	}
}
