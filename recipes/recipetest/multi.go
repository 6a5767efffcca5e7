package recipetest

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/locktest"
	"github.com/lockctl/lockctl/internal/testing/quiet"
	"github.com/lockctl/lockctl/recipes"
)

type lockers = map[string]recipes.Locker[*recipes.Hold]

func multi(t testing.TB, locks lockers) *recipes.Multi {
	t.Helper()
	m, err := recipes.NewMulti(locks)
	require.NoError(t, err)
	return m
}

// testMulti acquires locks of different kinds and clients together.
func testMulti(t *testing.T, env *testEnv) {
	ctx := context.Background()
	a, b := env.client(t, Options{}), env.client(t, Options{})
	m := multi(t, lockers{"one": mutex(t, a, "one"), "two": mutex(t, b, "two"), "pool": semaphore(t, a, "pool", 2).Locker(2)})
	type key struct{}
	hold, err := m.Lock(context.WithValue(ctx, key{}, "value"))
	require.NoError(t, err)
	require.Equal(t, "value", hold.Context().Value(key{}))
	tokens := hold.Tokens()
	require.Len(t, tokens, 3)
	require.Equal(t, env.entries(t, a, "one")[0].Token, tokens["one"])
	require.Equal(t, a.Owner(), hold.Owner())
	require.NotZero(t, hold.Deadline())
	for _, name := range []string{"one", "pool", "two"} {
		require.Equal(t, name, hold.Holds()[name].Name())
		require.Equal(t, tokens[name], hold.Holds()[name].Token())
	}
	for _, l := range []recipes.Locker[*recipes.Hold]{mutex(t, b, "one"), mutex(t, a, "two"), semaphore(t, b, "pool", 2)} {
		_, err := l.TryLock(ctx)
		require.ErrorIs(t, err, recipes.ErrHeld)
	}
	_, err = m.Lock(hold.Context())
	require.ErrorIs(t, err, recipes.ErrDeadlock, "Lock with the context of its own hold")
	require.NoError(t, hold.Unlock(ctx))
	require.NoError(t, hold.Unlock(ctx), "Unlock is idempotent")
	require.NotErrorIs(t, context.Cause(hold.Context()), recipes.ErrLost)

	again, err := m.TryLock(ctx)
	require.NoError(t, err)
	for name, token := range again.Tokens() {
		require.Greater(t, token, tokens[name])
	}
	require.NoError(t, again.Unlock(ctx))
	for _, name := range []string{"one", "two", "pool"} {
		env.waitForEntries(t, a, name, 0)
	}
}

// testMultiAllOrNothing checks that a Multi that fails to acquire one lock releases the others.
func testMultiAllOrNothing(t *testing.T, env *testEnv) {
	ctx := context.Background()
	a, b := env.client(t, Options{Label: "a"}), env.client(t, Options{})
	m := multi(t, lockers{"1": mutex(t, b, "first"), "2": mutex(t, b, "second"), "3": mutex(t, b, "third")})
	taken := lock(t, mutex(t, a, "second"))
	_, err := m.TryLock(ctx)
	var held *recipes.HeldError
	require.ErrorAs(t, err, &held)
	require.Equal(t, "second", held.Name)
	require.Equal(t, "a", held.Holder.Label)
	env.waitForEntries(t, a, "first", 0)
	env.waitForEntries(t, a, "second", 1)

	waiting, cancel := context.WithCancel(ctx)
	waiter := locktest.Async(waiting, m.Lock)
	env.waitForEntries(t, a, "second", 2)
	env.waitForEntries(t, a, "first", 1)
	env.waitForEntries(t, a, "third", 0)
	env.flushRequests(t, b)
	cancel()
	err = waiter.Wait(t).Err
	require.ErrorIs(t, err, context.Canceled)
	require.ErrorIs(t, err, recipes.ErrHeld)
	env.waitForEntries(t, a, "first", 0)
	env.waitForEntries(t, a, "second", 1)
	unlock(t, taken)

	same := multi(t, lockers{"x": mutex(t, b, "same"), "y": mutex(t, b, "same")})
	_, err = same.Lock(ctx)
	require.ErrorIs(t, err, recipes.ErrDeadlock, "the same lock twice")
	env.waitForEntries(t, a, "same", 0)
	for _, locks := range []lockers{nil, {"": mutex(t, a, "x")}, {"a\n": mutex(t, a, "x")}, {"a": nil}} {
		_, err := recipes.NewMulti(locks)
		require.ErrorIs(t, err, recipes.ErrInvalid)
	}
}

// testMultiLost expires the session of one lock, first while the Multi is held and then while it waits for another
// lock.
func testMultiLost(t *testing.T, env *testEnv) {
	quiet.AwaitsNotice(t, env.server)
	ctx := context.Background()
	a, b, c := env.client(t, Options{}), env.client(t, Options{}), env.client(t, Options{})
	m := multi(t, lockers{"1": mutex(t, a, "first"), "2": mutex(t, b, "second")})
	hold, err := m.Lock(ctx)
	require.NoError(t, err)
	env.server.Expire(t, b.SessionID())
	await(t, hold.Context().Done(), "the hold to be lost with one of its locks")
	var lost *recipes.LostError
	require.ErrorAs(t, context.Cause(hold.Context()), &lost)
	require.Equal(t, "second", lost.Name)
	require.Len(t, env.entries(t, c, "first"), 1, "the other lock is held until Unlock")
	require.ErrorIs(t, hold.Unlock(ctx), recipes.ErrLost)
	env.waitForEntries(t, c, "first", 0)

	other := lock(t, mutex(t, c, "second"))
	waiter := locktest.Async(ctx, m.Lock)
	env.waitForEntries(t, c, "second", 2)
	env.server.Expire(t, a.SessionID())
	err = waiter.Wait(t).Err
	require.ErrorIs(t, err, recipes.ErrLost, "the first lock was lost during the wait for the second")
	require.NotErrorIs(t, err, recipes.ErrHeld)
	require.NotErrorIs(t, err, context.Canceled)
	env.waitForEntries(t, c, "second", 1)
	unlock(t, other)
}

// testMultiOrder checks that overlapping Multis do not deadlock, whatever the order in which their locks are listed.
func testMultiOrder(t *testing.T, env *testEnv) {
	var inside [3]atomic.Int32
	var wg sync.WaitGroup
	for i := range 3 {
		c := env.client(t, Options{})
		locks := lockers{}
		for j := range 2 { // two of the three
			name := fmt.Sprint("order-", (i+j)%3)
			locks[name] = mutex(t, c, name)
		}
		m := multi(t, locks)
		for range 2 {
			wg.Go(func() {
				for range 4 {
					hold, err := m.Lock(context.Background())
					if !assert.NoError(t, err) {
						return
					}
					for j := range 2 {
						if n := inside[(i+j)%3].Add(1); n != 1 {
							t.Errorf("%d holders at once", n)
						}
					}
					for j := range 2 {
						inside[(i+j)%3].Add(-1)
					}
					assert.NoError(t, hold.Unlock(context.Background()))
				}
			})
		}
	}
	wg.Wait()
}

// testMultiOfMany checks that observers and operators see separate holds, although a store may create and remove them in batches.
func testMultiOfMany(t *testing.T, env *testEnv) {
	ctx, names := testContext(t), locktest.Names("account/", 8)
	c, operator := env.client(t, Options{Label: "a"}), env.client(t, Options{Label: "operator"})
	p, _ := Follow(t, operator, recipes.Position{})
	hold := locktest.Lock(t, locktest.Multi(t, c, names).Lock)
	for _, name := range names {
		p.Shows(t, name, "mutex a holds")
		require.Equal(t, hold.Tokens()[name], env.entry(t, operator, name, 0).Token)
	}
	next := lockAsync(ctx, mutex(t, operator, names[2]))
	env.waitForEntries(t, operator, names[2], 2)
	locktest.Unlock(t, hold)
	require.Greater(t, next.Granted(t).Token(), hold.Tokens()[names[2]])
	ending := recipes.EndReleased
	if !env.reportsEndings(p) {
		ending = recipes.EndUnknown
	}
	for _, name := range names[3:] {
		p.Shows(t, name, "mutex a holds, "+string(ending))
	}

	hold = locktest.Lock(t, locktest.Multi(t, c, names[3:]).Lock)
	context.AfterFunc(hold.Context(), func() { _ = hold.Unlock(ctx) }) // the result is checked below
	require.NoError(t, operator.Break(ctx, names[5], env.entry(t, operator, names[5], 0), "stuck"))
	require.Equal(t, names[5], locktest.RequireLost(t, hold.Unlock(ctx), recipes.LostBroken).Name)
	for _, name := range names[3:] {
		env.waitForEntries(t, operator, name, 0)
	}
}
