package recipetest

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/recipes"
)

// receipt returns a result that is large enough for a few dozen keys to make a Once use its journal.
func receipt(key string) string { return key + strings.Repeat(".", 150) }

// doKeys calls Do for the keys first to first+n-1, from the given number of goroutines, and checks the results.
func doKeys(t *testing.T, o *recipes.Once[string], first, n, goroutines int, runs *atomic.Int64) {
	var next atomic.Int64
	var wg sync.WaitGroup
	for range goroutines {
		wg.Go(func() {
			for i := int(next.Add(1)) - 1; i < n; i = int(next.Add(1)) - 1 {
				key := fmt.Sprint("order-", first+i)
				result, err := o.Do(context.Background(), key, func(context.Context, *recipes.Hold) (string, error) {
					runs.Add(1)
					return receipt(key), nil
				})
				if err != nil || result != receipt(key) {
					t.Errorf("%s: %q, %v", key, result, err)
				}
			}
		})
	}
	wg.Wait()
}

// testOnceBusy checks that contending clients run each key once, and that closing them leaves all results in the
// register and no locks behind.
func testOnceBusy(t *testing.T, env *testEnv) {
	const clients, keys = 3, 60
	var runs atomic.Int64
	var wg sync.WaitGroup
	for i := range clients {
		c := env.client(t, Options{})
		o := once(t, c, 1000)
		wg.Go(func() {
			doKeys(t, o, i*keys/2, keys, 8, &runs) // half of the keys are shared with the next client
			if err := c.Close(); err != nil {
				t.Error(err)
			}
		})
	}
	wg.Wait()
	const distinct = (clients + 1) * keys / 2
	require.EqualValues(t, distinct, runs.Load())
	objects := listObjects(t, env.client(t, Options{}), recipes.Filter{})
	require.Len(t, objects, 1)
	require.Empty(t, objects[0].Entries)
	state, _ := objects[0].State.(recipes.OnceState)
	require.Len(t, state.Keys, distinct)
}

// testCostOfOnce checks that the number of keys per rewrite of the results grows with the number of results, so that
// the bytes per key stay constant.
func testCostOfOnce(t *testing.T, env *testEnv) {
	for _, keep := range []int{40, 120} {
		var swaps, runs atomic.Int64
		trace := &recipes.Trace{Requested: func(_ context.Context, r recipes.RequestInfo) {
			if r.Op == "swap" {
				swaps.Add(1)
			}
		}}
		c := env.client(t, Options{Trace: trace})
		skipWithoutTrace(t, c)
		o, err := recipes.NewOnce[string](c, fmt.Sprint("keep-", keep), &recipes.OnceOptions{Keep: keep}) //nolint:staticcheck // must keep working
		require.NoError(t, err)
		doKeys(t, o, 0, keep, 8, &runs)
		eventually(t, "the locks to be released", func() bool {
			return len(listObjects(t, c, recipes.Filter{Name: o.Name()})[0].Entries) == 0
		})

		versions := map[uint64]bool{}
		reader, err := recipes.NewRegisterIn[any](env.client(t, Options{}), "result", o.Name())
		require.NoError(t, err)
		start, before := time.Now(), swaps.Load()
		for i := range keep {
			doKeys(t, o, keep+i, 1, 1, &runs)
			v, err := reader.Get(context.Background())
			require.NoError(t, err)
			versions[v.Version] = true
		}
		require.NoError(t, c.Close())
		// Four batches cover all keys. A second without a full batch, or without a key, causes up to three more writes.
		maxRewrites := 4 + 4 + 3*int(time.Since(start)/time.Second)
		t.Logf("%d keys: %d rewrites, %d writes", keep, len(versions), swaps.Load()-before)
		require.LessOrEqual(t, len(versions), maxRewrites, "rewrites of the results for %d keys", keep)
		require.LessOrEqual(t, int(swaps.Load()-before), 2*keep+2*maxRewrites, "writes for %d keys", keep)
	}
}
