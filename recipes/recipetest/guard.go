package recipetest

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/recipes"
)

func (env *testEnv) guarder(t testing.TB) Guarder {
	t.Helper()
	g, ok := env.server.(Guarder)
	if !ok {
		t.Skip("the driver does not support guarded writes")
	}
	return g
}

// testGuard checks that a guarded write is rejected as soon as its hold is released, expired or broken, even if the
// lock has no new holder. Publishing and downgrading must not invalidate the guard.
func testGuard(t *testing.T, env *testEnv) {
	ctx := context.Background()
	g := env.guarder(t)
	a, b := env.client(t, Options{}), env.client(t, Options{})
	m := rwmutex(t, a, "guard")
	hold := wlock(t, m)
	require.True(t, g.GuardedWrite(t, "held", hold))
	require.NoError(t, hold.Publish(ctx, "shown"))
	require.True(t, g.GuardedWrite(t, "published", hold))
	require.NoError(t, m.Downgrade(ctx, hold))
	require.True(t, g.GuardedWrite(t, "downgraded", hold))

	unlock(t, hold)
	require.False(t, g.GuardedWrite(t, "released", hold))
	again := lock(t, mutex(t, a, "guard"))
	require.True(t, g.GuardedWrite(t, "held again", again))
	require.False(t, g.GuardedWrite(t, "the first hold, in the same session", hold))

	waiter := lockAsync(ctx, mutex(t, b, "guard"))
	env.waitForEntries(t, a, "guard", 2)
	require.True(t, g.GuardedWrite(t, "with a waiter", again))
	env.server.Expire(t, again.SessionID())
	eventually(t, "the entry to be gone", func() bool { return !g.GuardedWrite(t, "expired", again) })
	require.NoError(t, waiter.Wait(t).Err)
	require.True(t, g.GuardedWrite(t, "by the next holder", waiter.Hold))
	require.False(t, g.GuardedWrite(t, "by the previous holder", again))

	require.NoError(t, a.Break(ctx, "guard", env.entry(t, a, "guard", 0), "test"))
	require.False(t, g.GuardedWrite(t, "broken", waiter.Hold))
}

// testGuardSeveral guards a write with all locks of a Multi.
func testGuardSeveral(t *testing.T, env *testEnv) {
	g := env.guarder(t)
	a, b := env.client(t, Options{}), env.client(t, Options{})
	m := multi(t, lockers{"1": mutex(t, a, "one"), "2": mutex(t, b, "two")})
	all, err := m.Lock(context.Background())
	require.NoError(t, err)
	holds := all.Holds()
	require.Len(t, holds, 2)
	require.Equal(t, all.Tokens(), map[string]uint64{"1": holds["1"].Token(), "2": holds["2"].Token()})
	guarded := func(value string) bool { return g.GuardedWrite(t, value, holds["1"], holds["2"]) }
	require.True(t, guarded("both held"))
	unlock(t, holds["2"])
	await(t, all.Context().Done(), "the Multi's context to be canceled")
	require.False(t, guarded("one released"))
	require.NoError(t, all.Unlock(context.Background()), "Unlock tolerates a lock that is already released")
	require.False(t, guarded("both released"))
}

// testGuardRetained checks guards on a Mutex whose successive holds could share one entry. A hold that was used as a
// guard must not pass its entry on, and a hold that has passed its entry on cannot become a guard.
func testGuardRetained(t *testing.T, env *testEnv) {
	g := env.guarder(t)
	m := mutexWith(t, env.client(t, Options{}), "guard", &recipes.MutexOptions{Retain: time.Minute})
	first := lock(t, m)
	unlock(t, first) // the Mutex retains the entry
	_, err := first.Pin()
	require.ErrorIs(t, err, recipes.ErrLost)

	second := lock(t, m)
	require.Greater(t, second.Token(), first.Token())
	require.True(t, g.GuardedWrite(t, "by the second holder", second))
	waiter := lockAsync(context.Background(), m)
	unlock(t, second)
	require.False(t, g.GuardedWrite(t, "released, not retained", second))
	third := waiter.Granted(t)
	require.Greater(t, third.Token(), second.Token())
	require.False(t, g.GuardedWrite(t, "by the second holder, during the third hold", second))
	require.True(t, g.GuardedWrite(t, "by the third holder", third))
	unlock(t, third)
	require.False(t, g.GuardedWrite(t, "by the third holder, after its release", third))
}

// testGuardTurns checks guards while two clients alternate, which is a fast path in some drivers.
func testGuardTurns(t *testing.T, env *testEnv) {
	g := env.guarder(t)
	clients := []*recipes.Client{env.client(t, Options{}), env.client(t, Options{})}
	hold := lock(t, mutex(t, clients[0], "turns"))
	for i := range 8 {
		next := lockAsync(context.Background(), mutex(t, clients[(i+1)%2], "turns"))
		env.waitForEntries(t, clients[0], "turns", 2)
		require.True(t, g.GuardedWrite(t, "before", hold))
		unlock(t, hold)
		require.NoError(t, next.Wait(t).Err)
		require.False(t, g.GuardedWrite(t, "by the previous holder", hold))
		hold = next.Hold
	}
	unlock(t, hold)
}

// testCostOfGuard checks that a guard adds no requests to a write.
func testCostOfGuard(t *testing.T, env *testEnv) {
	g := env.guarder(t)
	hold := lock(t, mutex(t, env.client(t, Options{}), "guard"))
	require.True(t, g.GuardedWrite(t, "first", hold)) // creates any persistent nodes
	env.waitForIdle(t)
	cost := func(written bool) Cost {
		before := env.server.Cost(t)
		require.Equal(t, written, g.GuardedWrite(t, "counted", hold))
		cost := env.server.Cost(t).Sub(before)
		t.Logf("a guarded write, written=%v: %+v", written, cost)
		require.Zero(t, cost.Reads+cost.Watches+cost.Events)
		return cost
	}
	require.Equal(t, 1, cost(true).Commits)
	unlock(t, hold)
	env.waitForIdle(t)
	require.LessOrEqual(t, cost(false).Commits, 1)
}
