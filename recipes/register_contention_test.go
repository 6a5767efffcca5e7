package recipes_test

import (
	"context"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/driver"
)

func TestContendingUpdatesTakeTurns(t *testing.T) {
	for _, goroutines := range []int{4, 64} {
		synctest.Test(t, func(t *testing.T) {
			const adds = 5
			c, store := openWithSwapStore(t, nil)
			defer c.Close()
			var writes atomic.Int64
			store.swap = func(ctx context.Context, old driver.Entry, value []byte) (driver.Entry, error) {
				writes.Add(1)
				time.Sleep(time.Millisecond)
				return store.Store.Swap(ctx, old, value)
			}
			var wg sync.WaitGroup
			for range goroutines {
				n, err := c.Counter("visits")
				require.NoError(t, err)
				wg.Go(func() {
					for range adds {
						if _, err := n.Add(t.Context(), 1); err != nil {
							t.Error(err)
						}
					}
				})
			}
			wg.Wait()
			require.LessOrEqual(t, int(writes.Load()), 2*goroutines*adds)
		})
	}
}

// TestSlowUpdateDoesNotBlockOthers has an update's function conflict with itself, and then update the same register
// during its turn.
func TestSlowUpdateDoesNotBlockOthers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, _ := openWithSwapStore(t, nil)
		defer c.Close()
		r, err := recipes.NewRegister[int](c, "n")
		require.NoError(t, err)
		increment := func(n int) (int, error) { return n + 1, nil }
		v, err := r.Update(t.Context(), func(n int) (int, error) {
			if n < 3 {
				_, err := r.Update(t.Context(), increment)
				require.NoError(t, err)
			}
			return increment(n)
		})
		require.NoError(t, err)
		require.Equal(t, 4, v.Value)
		start := time.Now()
		_, err = r.Update(t.Context(), increment)
		require.NoError(t, err)
		require.Zero(t, time.Since(start))
	})
}
