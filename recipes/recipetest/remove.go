package recipetest

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/recipes"
)

// testObjectsRemove checks that removing an object of each kind spares objects whose names extend its name.
func testObjectsRemove(t *testing.T, env *testEnv) {
	ctx := context.Background()
	c := env.client(t, Options{})
	for _, name := range []string{"a", "a/b"} {
		storeAllKinds(t, c, name)
	}
	kinds := []recipes.Kind{"register", "counter", "latch", "barrier", "double-barrier", "once", "queue", "semaphore"}
	list := func(name string) []recipes.Object { return listObjects(t, c, recipes.Filter{Name: name}) }
	require.Len(t, list("a"), len(kinds))
	for i, kind := range kinds {
		require.NoError(t, c.Remove(ctx, kind, "a"))
		require.NoError(t, c.Remove(ctx, kind, "a"), "Remove is idempotent")
		require.Len(t, list("a"), len(kinds)-i-1, kind)
	}
	require.Len(t, list("a/b"), len(kinds))
	storeAllKinds(t, c, "a") // starts from scratch
	require.Len(t, list("a"), len(kinds))
	require.ErrorIs(t, c.Remove(ctx, recipes.KindRegister, ""), recipes.ErrInvalid)
}

// storeAllKinds creates one object with the given name for each recipe that has persistent state.
func storeAllKinds(t *testing.T, c *recipes.Client, name string) {
	t.Helper()
	ctx := context.Background()
	_, err := register[int](t, c, name).CompareAndSwap(ctx, 0, 1)
	require.NoError(t, err)
	require.EqualValues(t, 1, increment(t, counter(t, c, name), 1))
	countDown(t, latch(t, c, name, 2))
	require.NoError(t, barrier(t, c, name).Set(ctx))
	crossing, err := doubleBarrier(t, c, name, 1).Enter(ctx)
	require.NoError(t, err)
	require.NoError(t, crossing.Leave(ctx))
	o, err := recipes.NewOnce[string](c, name, nil)
	require.NoError(t, err)
	_, err = o.Do(ctx, "b", returns("x"))
	require.NoError(t, err)
	q, err := recipes.NewQueue[int](c, name, nil)
	require.NoError(t, err)
	put(t, q, 1, nil)
	put(t, q, 2, &recipes.PutOptions{Delay: time.Hour})
	unlock(t, acquire(t, semaphore(t, c, name, 3), 1))
}

// testObjectsRemoveInUse checks that Remove rejects objects that are in use.
func testObjectsRemoveInUse(t *testing.T, env *testEnv) {
	ctx := context.Background()
	a, b := env.client(t, Options{Label: "a"}), env.client(t, Options{})
	requireInUse := func(kind recipes.Kind, name string) {
		t.Helper()
		err := b.Remove(ctx, kind, name)
		require.ErrorIs(t, err, recipes.ErrConflict)
		require.ErrorContains(t, err, "in use by "+a.Owner().String())
	}
	permit := acquire(t, semaphore(t, a, "pool", 3), 1)
	requireInUse(recipes.KindSemaphore, "pool")
	unlock(t, permit)

	q := workQueue[int](t, a, nil)
	put(t, q, 1, nil)
	item := take(t, q)
	requireInUse(recipes.KindQueue, "work")
	require.NoError(t, item.Return(ctx, 0))

	crossing, err := doubleBarrier(t, a, "phase", 1).Enter(ctx)
	require.NoError(t, err)
	requireInUse(recipes.KindDoubleBarrier, "phase")
	require.NoError(t, crossing.Leave(ctx))

	objects := listObjects(t, b, recipes.Filter{})
	require.Equal(t, "double-barrier phase, semaphore pool, queue work", kindsAndNames(objects))
	for _, o := range objects {
		eventually(t, o.Name+" to be removed", func() bool { // workers leave the wait queue in the background
			return b.Remove(ctx, o.Kind, o.Name) == nil
		})
	}
	require.Empty(t, listObjects(t, b, recipes.Filter{}))
}
