package locktest

import (
	"fmt"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/testwait"
	"github.com/lockctl/lockctl/recipes"
)

// Names returns n names that start with prefix, in sorted order.
func Names(prefix string, n int) []string {
	names := make([]string, n)
	for i := range names {
		names[i] = fmt.Sprintf("%s%04d", prefix, i)
	}
	return names
}

// Multi returns a Multi of the named mutexes.
func Multi(t testing.TB, c *recipes.Client, names []string) *recipes.Multi {
	t.Helper()
	locks := map[string]recipes.Locker[*recipes.Hold]{}
	for _, name := range names {
		m, err := c.Mutex(name, nil)
		require.NoError(t, err)
		locks[name] = m
	}
	multi, err := recipes.NewMulti(locks)
	require.NoError(t, err)
	return multi
}

// Burst locks the named mutexes concurrently, and then unlocks them concurrently. It returns the errors by name.
func Burst(t testing.TB, c *recipes.Client, names []string) map[string]error {
	ctx, failures := testwait.Context(t), map[string]error{}
	var mu sync.Mutex
	var locking, running sync.WaitGroup
	locking.Add(len(names))
	for _, name := range names {
		m, err := c.Mutex(name, nil)
		require.NoError(t, err)
		running.Go(func() {
			hold, err := m.Lock(ctx)
			locking.Done()
			locking.Wait()
			if err == nil {
				err = hold.Unlock(ctx)
			}
			mu.Lock()
			defer mu.Unlock()
			if err != nil {
				failures[name] = err
			}
		})
	}
	running.Wait()
	return failures
}
