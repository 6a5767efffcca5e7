package recipetest

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/locktest"
	"github.com/lockctl/lockctl/internal/testing/quiet"
	"github.com/lockctl/lockctl/internal/testing/tier"
	"github.com/lockctl/lockctl/recipes"
)

func freeze(t *testing.T, c *recipes.Client, target string, opts *recipes.FreezeOptions) recipes.FreezeResult {
	t.Helper()
	result, err := c.Freeze(testContext(t), target, opts)
	require.NoError(t, err)
	return result
}

func unfreeze(t *testing.T, c *recipes.Client, target string) {
	t.Helper()
	ended, err := c.Unfreeze(testContext(t), target, "done")
	require.NoError(t, err)
	require.NotNil(t, ended)
}

// waitForParked waits until n waiters of the named lock are waiting for a freeze to end, and none is in its queue.
func waitForParked(t *testing.T, c *recipes.Client, name string, n int) {
	t.Helper()
	eventually(t, fmt.Sprintf("%d waiters to give way to the freeze of %q", n, name), func() bool {
		locks := listObjects(t, c, recipes.Filter{Name: name, Kinds: []recipes.Kind{recipes.KindLock}})
		return len(locks) == 1 && len(locks[0].Entries) == n &&
			!slices.ContainsFunc(locks[0].Entries, func(e recipes.Entry) bool { return e.Frozen() == nil })
	})
}

func requireFrozen(t *testing.T, err error, reason string) {
	t.Helper()
	require.ErrorIs(t, err, recipes.ErrFrozen)
	var held *recipes.HeldError
	require.ErrorAs(t, err, &held)
	require.Equal(t, reason, held.Freeze.Reason)
}

// testFreeze follows a freeze from start to end. The waiter from before the freeze must be served before the one that
// arrives during it.
func testFreeze(t *testing.T, env *testEnv) {
	const name = "deploy/prod"
	operator, a, b := env.client(t, Options{Label: "operator"}), env.client(t, Options{Label: "a"}), env.client(t, Options{Label: "b"})
	hold := lock(t, mutex(t, a, name))
	early := lockAsync(t.Context(), mutex(t, b, name))
	env.waitForEntries(t, a, name, 2)

	result := freeze(t, operator, "deploy/*", &recipes.FreezeOptions{Reason: "month end"})
	require.Equal(t, "deploy/", result.Target)
	require.Len(t, result.Held, 1)
	require.Empty(t, result.IgnoredBy)
	require.NoError(t, hold.Context().Err(), "a holder finishes")
	late := lockAsync(t.Context(), mutex(t, env.client(t, Options{Label: "late"}), name))
	eventually(t, "the late waiter to join", func() bool { return len(listObjects(t, a, recipes.Filter{Name: name})[0].Entries) == 3 })
	unlock(t, hold)
	waitForParked(t, a, name, 2)

	_, err := mutex(t, a, name).TryLock(testContext(t))
	requireFrozen(t, err, "month end")
	unlock(t, lock(t, mutex(t, a, "deploy")))
	unlock(t, lock(t, mutexWith(t, a, "deploy/leader", &recipes.MutexOptions{Kind: recipes.KindElection})))
	unlock(t, lock(t, mutexWith(t, a, name, &recipes.MutexOptions{OverrideFreeze: "hotfix"})))
	require.True(t, early.Waiting() && late.Waiting())
	x, err := a.Explain(testContext(t), name)
	require.NoError(t, err)
	require.Equal(t, []recipes.Freeze{result.Freeze}, x.Freezes)

	unfreeze(t, operator, "deploy/")
	hold = early.Granted(t)
	require.True(t, late.Waiting())
	unlock(t, hold)
	unlock(t, late.Granted(t))
	unlock(t, locktest.Lock(t, mutex(t, a, "deploy/other").TryLock))

	acts, err := a.Acts(testContext(t))
	require.NoError(t, err)
	var log []string
	for _, act := range acts {
		log = append(log, fmt.Sprint(act.Do, " ", act.Name, " ", act.By.Label, " ", act.Reason))
	}
	require.Equal(t, []string{"unfreeze deploy/ operator done", "override deploy/prod a hotfix", "freeze deploy/ operator month end"}, log)
	eventually(t, "the waits to be gone", func() bool { return len(listObjects(t, a, recipes.Filter{})) == 0 })
}

// testFreezeRaces freezes locks that are changing hands in every way that needs no request.
func testFreezeRaces(t *testing.T, env *testEnv) {
	a, b := env.client(t, Options{}), env.client(t, Options{})
	shared, retained := mutex(t, a, "race/local"), mutexWith(t, a, "race/retained", &recipes.MutexOptions{Retain: time.Hour})
	rw, err := b.RWMutex("race/rw", nil)
	require.NoError(t, err)
	sem, err := b.Semaphore("race/sem", 2, nil)
	require.NoError(t, err)
	locks := []func(context.Context) (*recipes.Hold, error){
		shared.Lock, shared.Lock, mutex(t, b, "race/local").Lock, retained.Lock, rw.RLock, rw.Lock, sem.Lock, mutex(t, b, "race/try").TryLock,
	}
	var frozen atomic.Bool
	grants, refused := make([]atomic.Int64, len(locks)), make([]atomic.Bool, len(locks))
	for i, acquire := range locks {
		runUntilCleanup(t, "a locker", func(ctx context.Context) {
			for ctx.Err() == nil {
				wasFrozen := frozen.Load()
				attempt, cancel := context.WithTimeout(ctx, 500*time.Millisecond)
				hold, err := acquire(attempt)
				cancel()
				if err == nil && wasFrozen && frozen.Load() {
					t.Errorf("locker %d was granted %q during the freeze", i, hold.Name())
				}
				if err == nil {
					grants[i].Add(1)
					_ = hold.Unlock(ctx) // fails only when the test ends
				}
				if err != nil && wasFrozen {
					refused[i].Store(true)
				}
				time.Sleep(20 * time.Millisecond) // limits the load on a server that other tests share
			}
		})
	}
	allProgress := func(what string) {
		for i := range grants {
			before := grants[i].Load()
			eventually(t, fmt.Sprint("a grant to locker ", i, " ", what), func() bool { return grants[i].Load() > before })
		}
	}
	allProgress("before the freeze")
	operator := env.client(t, Options{})
	freeze(t, operator, "race/", nil)
	frozen.Store(true)
	for i := range refused {
		eventually(t, fmt.Sprint("locker ", i, " to be refused"), refused[i].Load)
	}
	frozen.Store(false)
	unfreeze(t, operator, "race/")
	allProgress("after the freeze")
}

// testFreezeUnreachable checks that a freeze does not wait for a client that is cut off, and binds it all the same.
func testFreezeUnreachable(t *testing.T, env *testEnv) {
	link := env.server.Link(t)
	cutOff, operator := env.client(t, Options{Link: link}), env.client(t, Options{})
	m := mutexWith(t, cutOff, "kept", &recipes.MutexOptions{Retain: time.Hour})
	unlock(t, lock(t, m))
	link.StallBoth()
	freeze(t, operator, "kept", &recipes.FreezeOptions{Reason: "outage"})
	ctx, cancel := context.WithTimeout(t.Context(), 200*time.Millisecond)
	defer cancel()
	_, err := m.Lock(ctx)
	require.ErrorIs(t, err, recipes.ErrUnavailable)
	link.Resume()
	waiter := lockAsync(t.Context(), m)
	waitForParked(t, operator, "kept", 1)
	unfreeze(t, operator, "kept")
	unlock(t, waiter.Granted(t))
}

// testFreezeExpires checks that a freeze outlives its client and ends by itself, for every kind of waiter.
func testFreezeExpires(t *testing.T, env *testEnv) {
	tier.RealTime(t)
	operator, c := env.open(t), env.client(t, Options{})
	until := time.Now().Add(8 * time.Second)
	freeze(t, operator, "ice", &recipes.FreezeOptions{Until: until})
	require.NoError(t, operator.Close())
	sem, err := c.Semaphore("ice", 2, nil)
	require.NoError(t, err)
	m := mutex(t, c, "ice")
	var wg sync.WaitGroup
	for _, l := range []recipes.Locker[*recipes.Hold]{m, m, sem, mutexWith(t, c, "ice", &recipes.MutexOptions{Kind: recipes.KindElection})} {
		ctx := testContext(t)
		wg.Go(func() {
			hold, err := l.Lock(ctx)
			if err != nil || time.Now().Before(until) {
				t.Errorf("Lock returned %v, %v before the end of the freeze", err, time.Until(until))
			}
			if err == nil {
				_ = hold.Unlock(ctx) // a failure would block the next waiter
			}
		})
	}
	wg.Wait()
	freezes, err := c.Freezes(testContext(t))
	require.NoError(t, err)
	require.Empty(t, freezes)
}

// testFreezeEndsWaits checks how a parked waiter's call can end, and that it leaves nothing behind.
func testFreezeEndsWaits(t *testing.T, env *testEnv) {
	quiet.AwaitsNotice(t, env.server)
	operator, c := env.client(t, Options{}), env.client(t, Options{})
	freeze(t, operator, "x", &recipes.FreezeOptions{Reason: "why"})
	ctx, cancel := context.WithCancel(t.Context())
	m := mutex(t, c, "x")
	first, second := lockAsync(ctx, m), lockAsync(ctx, m)
	waitForParked(t, operator, "x", 1)
	parked := listObjects(t, operator, recipes.Filter{Name: "x"})[0]
	require.Contains(t, parked.Summary(time.Now()), "frozen by")
	evicted := lockAsync(t.Context(), mutex(t, env.client(t, Options{}), "x"))
	waitForParked(t, operator, "x", 2)
	require.NoError(t, operator.Break(testContext(t), "x", listObjects(t, operator, recipes.Filter{Name: "x"})[0].Entries[1], "stuck"))
	locktest.RequireLost(t, evicted.Wait(t).Err, recipes.LostBroken)
	env.flushRequests(t, c)
	cancel()
	for _, a := range []*attempt{first, second} {
		require.ErrorIs(t, a.Wait(t).Err, context.Canceled)
		requireFrozen(t, a.Err, "why")
	}
	eventually(t, "the wait to be gone", func() bool { return len(listObjects(t, operator, recipes.Filter{Name: "x"})) == 0 })

	expiring := env.client(t, Options{TTL: quiet.PromptTTL(t, env.server)})
	waiter := lockAsync(t.Context(), mutex(t, expiring, "x"))
	waitForParked(t, operator, "x", 1)
	env.flushRequests(t, expiring)
	env.server.Expire(t, expiring.SessionID())
	require.ErrorIs(t, waiter.Wait(t).Err, recipes.ErrLost)
}

func testFreezeCoversPath(t *testing.T, env *testEnv) {
	tier.RealTime(t)
	if env.limits.NoPaths {
		t.Skip("the store has no paths")
	}
	c := env.client(t, Options{})
	m := mutexWith(t, c, "deploy", &recipes.MutexOptions{Path: env.root + "/elsewhere/lock"})
	hold := lock(t, m)
	early := lockAsync(t.Context(), mutexWith(t, env.client(t, Options{}), "deploy", &recipes.MutexOptions{Path: env.root + "/elsewhere/lock"}))
	freeze(t, c, "deploy", &recipes.FreezeOptions{Reason: "month end"})
	unlock(t, hold)
	waitForParked(t, c, "deploy", 1)
	_, err := m.TryLock(testContext(t))
	requireFrozen(t, err, "month end")
	unfreeze(t, c, "deploy")
	unlock(t, early.Granted(t))
}

func testFreezeInvalid(t *testing.T, env *testEnv) {
	c := env.client(t, Options{})
	for _, target := range []string{"", "a/*/b", "a\nb"} {
		_, err := c.Freeze(testContext(t), target, nil)
		require.ErrorIs(t, err, recipes.ErrInvalid, "%q", target)
	}
	_, err := c.Freeze(testContext(t), "a", &recipes.FreezeOptions{Until: time.Now().Add(-time.Second)})
	require.ErrorIs(t, err, recipes.ErrInvalid)
	_, err = c.Mutex("a", &recipes.MutexOptions{OverrideFreeze: " "})
	require.ErrorIs(t, err, recipes.ErrInvalid)
	ended, err := c.Unfreeze(testContext(t), "a", "")
	require.NoError(t, err)
	require.Nil(t, ended)
	acts, err := c.Acts(testContext(t))
	require.NoError(t, err)
	require.Empty(t, acts)
}

// testFreezeMulti checks that a Multi does not block its other locks for the duration of a freeze.
func testFreezeMulti(t *testing.T, env *testEnv) {
	c, operator := env.client(t, Options{}), env.client(t, Options{})
	freeze(t, operator, "b", nil)
	multi, err := recipes.NewMulti(map[string]recipes.Locker[*recipes.Hold]{"a": mutex(t, c, "a"), "b": mutex(t, c, "b")})
	require.NoError(t, err)
	waiter := locktest.Async(testContext(t), multi.Lock)
	waitForParked(t, operator, "b", 1)
	unlock(t, lock(t, mutex(t, operator, "a")))

	unfreeze(t, operator, "b")
	held := waiter.Granted(t)
	for _, name := range []string{"a", "b"} {
		_, err := mutex(t, operator, name).TryLock(testContext(t))
		require.ErrorIs(t, err, recipes.ErrHeld)
	}
	require.NoError(t, held.Unlock(testContext(t)))
}

// testFreezesCoexist checks that waiters name the freeze that remains, and keep their order.
func testFreezesCoexist(t *testing.T, env *testEnv) {
	c := env.client(t, Options{})
	short := freeze(t, c, "both", &recipes.FreezeOptions{Reason: "short", Until: time.Now().Add(time.Hour)})
	long := freeze(t, c, "both", &recipes.FreezeOptions{Reason: "long"})
	first := lockAsync(t.Context(), mutex(t, env.client(t, Options{}), "both"))
	waitForParked(t, c, "both", 1)
	second := lockAsync(t.Context(), mutex(t, env.client(t, Options{}), "both"))
	waitForParked(t, c, "both", 2)
	for _, f := range []recipes.Freeze{long.Freeze, short.Freeze} {
		eventually(t, "the waiters to name the "+f.Reason+" freeze", func() bool {
			entries := listObjects(t, c, recipes.Filter{Name: "both"})[0].Entries
			return !slices.ContainsFunc(entries, func(e recipes.Entry) bool { return e.Frozen() == nil || !e.Frozen().Equal(f) })
		})
		_, err := c.UnfreezeFunc(testContext(t), "both", "", f.Equal)
		require.NoError(t, err)
	}
	unlock(t, first.Granted(t))
	unlock(t, second.Granted(t))
}
