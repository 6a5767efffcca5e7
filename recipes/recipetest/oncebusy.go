package recipetest

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/recipes"
)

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

// testOnceBusy checks that contending clients run each key once, and that closing them leaves no locks behind.
func testOnceBusy(t *testing.T, env *testEnv) {
	const clients, keys = 3, 60
	var runs atomic.Int64
	var wg sync.WaitGroup
	for i := range clients {
		c := env.client(t, Options{})
		o := onceWith(t, c, recipes.OnceOptions{})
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
}
