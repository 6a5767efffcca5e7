// Package batchtest makes a client send every kind of request whose size depends on the workload, for tests of servers with low
// request limits.
package batchtest

import (
	"context"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/concurrency/parallel"
	"github.com/lockctl/lockctl/internal/testing/locktest"
	"github.com/lockctl/lockctl/internal/testing/puttest"
	"github.com/lockctl/lockctl/internal/testing/testwait"
	"github.com/lockctl/lockctl/recipes"
)

// names exceed any batch in number, and have 45 KB in total.
var names = locktest.Names(strings.Repeat("x", 300), 150)

// Run runs each workload in a parallel subtest. dial must return a client with a root of its own, which has yet to learn the limits.
func Run(t *testing.T, dial func(*testing.T) *recipes.Client) {
	for name, workload := range map[string]func(*testing.T, *recipes.Client){
		"Multi": func(t *testing.T, c *recipes.Client) {
			locktest.Unlock(t, locktest.Lock(t, locktest.Multi(t, c, names).Lock))
		},
		"Burst":     func(t *testing.T, c *recipes.Client) { require.Empty(t, locktest.Burst(t, c, names)) },
		"Registers": testRegisters,
		"Queue":     testQueue,
		"Once":      testOnce,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := dial(t)
			bystander := locktest.Lock(t, locktest.Multi(t, c, []string{"bystander"}).Lock)
			workload(t, c)
			locktest.Unlock(t, bystander)
		})
	}
}

func testRegisters(t *testing.T, c *recipes.Client) {
	ctx, refs := testwait.Context(t), make([]recipes.SnapshotRef, len(names))
	require.NoError(t, parallel.For(ctx, len(names), 16, func(ctx context.Context, i int) error {
		r, err := recipes.NewRegister[int](c, names[i])
		if err != nil {
			return err
		}
		snapshot, err := r.Empty().Swap(ctx, i)
		refs[i] = snapshot.Ref()
		return err
	}))
	filter := recipes.Filter{Prefix: "x"}
	require.Equal(t, len(names), countWatched(t, c, filter))
	objects, err := c.Objects(ctx, filter)
	require.NoError(t, err)
	require.Len(t, objects, len(names))

	deleted, err := c.DeleteSnapshots(ctx, refs)
	require.NoError(t, err)
	require.NotContains(t, deleted, false)
	objects, err = c.Objects(ctx, filter)
	require.NoError(t, err)
	require.Empty(t, objects)
}

// countWatched returns the number of objects that a watch reports at its start. The watch may be interrupted first.
func countWatched(t *testing.T, c *recipes.Client, filter recipes.Filter) int {
	seen := map[string]bool{}
	for change, err := range c.Watch(testwait.Context(t), filter) {
		require.NoError(t, err)
		if change.Kind == recipes.WatchSynced {
			break
		}
		if change.Object.Name != "" {
			seen[change.Object.Name] = true
		}
	}
	return len(seen)
}

func testQueue(t *testing.T, c *recipes.Client) {
	ctx := testwait.Context(t)
	q, err := recipes.NewQueue[string](c, names[0], nil)
	require.NoError(t, err)
	for _, replace := range []bool{false, true} {
		puttest.Add(t, q, puttest.Items(len(names), names[0], replace))
	}
	require.NoError(t, c.Remove(ctx, recipes.KindQueue, names[0]))
	objects, err := c.Objects(ctx, recipes.Filter{Prefix: "x"})
	require.NoError(t, err)
	require.Empty(t, objects)
}

func testOnce(t *testing.T, c *recipes.Client) {
	ctx := testwait.Context(t)
	once, err := recipes.NewOnce[int](c, names[0], &recipes.OnceOptions{Retention: testwait.Timeout})
	require.NoError(t, err)
	run := func(ctx context.Context, key string, result int) (int, error) {
		return once.Do(ctx, key, func(context.Context, *recipes.Hold) (int, error) { return result, nil })
	}
	keys := locktest.Names("key", len(names))
	require.NoError(t, parallel.For(ctx, len(keys), 16, func(ctx context.Context, i int) error {
		_, err := run(ctx, keys[i], 1)
		return err
	}))
	require.NoError(t, c.Remove(ctx, recipes.KindOnce, names[0]))
	result, err := run(ctx, keys[len(keys)-1], 2)
	require.NoError(t, err)
	require.Equal(t, 2, result)
}
