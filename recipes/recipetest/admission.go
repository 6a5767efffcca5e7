package recipetest

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/locktest"
	"github.com/lockctl/lockctl/recipes"
)

func testPool(t *testing.T, env *testEnv) {
	a, b, c := env.client(t, Options{Label: "a"}), env.client(t, Options{}), env.client(t, Options{})
	pool := func(client *recipes.Client) *recipes.Pool[*recipes.Hold] {
		p, err := recipes.NewPool(mutex(t, client, "1"), mutex(t, client, "2"), mutex(t, client, "3"))
		require.NoError(t, err)
		return p
	}
	freeze(t, a, "1", nil)
	second, third := locktest.Lock(t, pool(a).Lock), locktest.Lock(t, pool(a).Lock)
	require.Equal(t, []string{"2", "3"}, []string{second.Name(), third.Name()})
	_, err := pool(b).TryLock(testContext(t))
	locktest.RequireHeldBy(t, err, "a")

	early := locktest.Async(t.Context(), pool(b).Lock)
	env.waitForEntries(t, a, "3", 2)
	late := locktest.Async(t.Context(), pool(c).Lock)
	env.waitForEntries(t, a, "3", 3)
	unlock(t, third)
	require.Equal(t, "3", early.Granted(t).Name())
	require.True(t, late.Waiting())
	unfreeze(t, a, "1")
	require.Equal(t, "1", late.Granted(t).Name())
	for _, hold := range []*recipes.Hold{second, early.Hold, late.Hold} {
		env.waitForEntries(t, a, hold.Name(), 1)
		unlock(t, hold)
	}
}

func testBuilds(t *testing.T, env *testEnv) {
	a, b := env.client(t, Options{}), env.client(t, Options{})
	build := func(c *recipes.Client, n uint64) *recipes.Mutex {
		return mutexWith(t, c, "deploy", &recipes.MutexOptions{Build: n})
	}
	requireSuperseded := func(err error, newer uint64, waiting bool) {
		t.Helper()
		var superseded *recipes.SupersededError
		require.ErrorAs(t, err, &superseded)
		require.Equal(t, []any{newer, waiting}, []any{superseded.Newer, superseded.Waiting})
		require.False(t, recipes.Retryable(err))
	}
	holder := lock(t, build(a, 1))
	older := lockAsync(t.Context(), build(b, 2))
	env.waitForEntries(t, a, "deploy", 2)
	newer := lockAsync(t.Context(), build(a, 10))
	requireSuperseded(older.Wait(t).Err, 10, true)
	require.NoError(t, holder.Context().Err())
	unlock(t, holder)
	unlock(t, newer.Granted(t))

	unlock(t, lock(t, build(b, 10)))
	unlock(t, lock(t, mutex(t, b, "deploy")))
	unlock(t, lock(t, mutexWith(t, b, "deploy", &recipes.MutexOptions{Build: 1, Rollback: "10 is broken"})))
	acts, err := b.Acts(testContext(t))
	require.NoError(t, err)
	require.Equal(t, []any{recipes.ActRollback, "build 10", "build 1"}, []any{acts[0].Do, acts[0].Before, acts[0].After})
	_, err = build(b, 9).TryLock(testContext(t))
	requireSuperseded(err, 10, false)

	require.NoError(t, b.ResetBuild(testContext(t), "deploy", ""))
	unlock(t, lock(t, build(b, 3)))
	latest, err := b.LatestBuild(testContext(t), "deploy")
	require.NoError(t, err)
	require.EqualValues(t, 3, latest.Value)
}
