package ratelimittest

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/locktest"
	"github.com/lockctl/lockctl/internal/testing/suite"
	"github.com/lockctl/lockctl/internal/testing/testwait"
	"github.com/lockctl/lockctl/internal/testing/tier"
	"github.com/lockctl/lockctl/ratelimit"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/recipetest"
)

func set(t testing.TB, client *recipes.Client, name string, config ratelimit.Config) {
	t.Helper()
	_, err := ratelimit.Set(testwait.Context(t), client, name, config)
	require.NoError(t, err)
}

func take(t testing.TB, client *recipes.Client, key string, n int64) ratelimit.Decision {
	t.Helper()
	d, err := ratelimit.Take(testwait.Context(t), client, name, key, n, nil)
	require.NoError(t, err)
	return d
}

// testRateChanges lowers and raises the limit under load. Processes must apply the new limit, and must not spend the
// tokens that they leased under the old one.
func testRateChanges(t *testing.T, env *suite.Env) {
	tier.RealTime(t)
	f := newFleet(t, env)
	client := env.Client(t, recipetest.Options{})
	a, b := f.join(options(ratelimit.PerSecond(100_000), 100_000)), f.join(options(ratelimit.PerSecond(100_000), 100_000))
	both := []*ratelimit.Limiter{a, b}
	use := func(d time.Duration) {
		until := time.Now().Add(d)
		concurrently(both, func(_ int, l *ratelimit.Limiter) {
			for time.Now().Before(until) {
				f.spend(l, 100)
				time.Sleep(time.Millisecond) // simulate work
			}
		})
	}
	use(300 * time.Millisecond)
	set(t, client, name, ratelimit.Config{Rate: ratelimit.PerSecond(10), Burst: 10})
	testwait.Eventually(t, "both processes to apply the new limit", func() bool {
		use(50 * time.Millisecond)
		return f.allow(a, 1).Limit == 10 && f.allow(b, 1).Limit == 10
	})
	use(500 * time.Millisecond) // let the processes return their excess tokens
	before, start := f.total(), time.Now()
	use(time.Second)
	require.LessOrEqual(t, float64(f.total()-before), 20+10*time.Since(start).Seconds())

	set(t, client, name, ratelimit.Config{Rate: ratelimit.PerSecond(50_000), Burst: 50_000})
	changed := time.Now()
	before = f.total()
	testwait.Eventually(t, "the new rate to be used", func() bool {
		use(50 * time.Millisecond)
		return f.total()-before > 1000
	})
	t.Logf("a higher rate is used after %v", time.Since(changed))
	for _, l := range both {
		testwait.Eventually(t, "the process to apply the new limit", func() bool { return f.allow(l, 1).Limit == 50_000 })
	}
}

// testModeChanges switches from Leased to Exact mode and back.
func testModeChanges(t *testing.T, env *suite.Env) {
	const burst = 200
	f := newFleet(t, env)
	client := env.Client(t, recipetest.Options{})
	a, b := f.join(options(noRefill, burst)), f.join(options(noRefill, burst))
	f.spend(a, 10)
	f.spend(b, 10)
	set(t, client, name, ratelimit.Config{Rate: noRefill, Burst: burst, Mode: ratelimit.Exact})
	testwait.Eventually(t, "leases to be returned", func() bool {
		f.spend(a, 1)
		f.spend(b, 1)
		return f.inspect(client).Out() == 0
	})
	before := f.inspect(client).Admitted
	n := f.spend(a, 5)
	require.Equal(t, before+n, f.inspect(client).Admitted)
	set(t, client, name, ratelimit.Config{Rate: noRefill, Burst: burst, Policy: ratelimit.Bucket})
	testwait.Eventually(t, "leasing to resume", func() bool {
		f.spend(a, 1)
		return f.inspect(client).Out() > 0 || f.total() >= burst
	})
	f.close(a)
	f.drain(b, burst-f.total())
	f.requireRefused(b)
}

// testStoredConfigWins checks that the stored configuration overrides Options.Config, and that OnChange reports it.
func testStoredConfigWins(t *testing.T, env *suite.Env) {
	f := newFleet(t, env)
	a := f.join(options(noRefill, 5))
	require.True(t, f.allow(a, 1).OK)
	o := options(ratelimit.PerSecond(1000), 1000)
	var mu sync.Mutex
	var changes []ratelimit.Config
	o.OnChange = func(key string, config ratelimit.Config) {
		mu.Lock()
		defer mu.Unlock()
		if key != "" {
			t.Errorf("key %q", key)
		}
		changes = append(changes, config)
	}
	b := f.join(o)
	d := f.allow(b, 1)
	require.EqualValues(t, 5, d.Limit)
	require.Equal(t, noRefill, d.Rate)
	set(t, env.Client(t, recipetest.Options{}), name, ratelimit.Config{Rate: noRefill, Burst: 7})
	testwait.Eventually(t, "OnChange to be called", func() bool {
		f.allow(b, 1)
		mu.Lock()
		defer mu.Unlock()
		return len(changes) == 2
	})
	mu.Lock()
	defer mu.Unlock()
	require.EqualValues(t, 5, changes[0].Burst)
	require.EqualValues(t, 7, changes[1].Burst)

	keysOnly := options(noRefill, 9)
	keyChanges := make(chan string, 2)
	keysOnly.OnChange = func(key string, config ratelimit.Config) { keyChanges <- fmt.Sprint(key, config.Burst) }
	allow(t, f.join(keysOnly), "ann")
	require.Equal(t, "7", <-keyChanges)
	require.Equal(t, "ann7", <-keyChanges)
}

// testKeys checks that each key has its own budget and inherits the limiter's configuration.
func testKeys(t *testing.T, env *suite.Env) {
	f := newFleet(t, env)
	client := env.Client(t, recipetest.Options{})
	l := f.join(options(noRefill, 3))
	ctx := testwait.Context(t)
	keys := []string{"ann", "bob/x", "ünï", "\x00\x1f", strings.Repeat("long", 200), "\xff"}
	for _, key := range keys {
		for i := range 4 {
			require.Equal(t, i < 3, allow(t, l, key).OK, "%q %d", key, i)
		}
	}
	s, err := ratelimit.Inspect(ctx, client, ratelimit.KeyName(name, "ann"))
	require.NoError(t, err)
	require.True(t, s.Set)
	require.Equal(t, "api/ann", ratelimit.KeyName(name, "ann"))
	set(t, client, name, ratelimit.Config{Rate: ratelimit.PerSecond(1000), Burst: 50})
	testwait.Eventually(t, "a key to inherit the new configuration", func() bool {
		d := allowN(t, l, "ann", 5)
		return d.OK && d.Limit == 50
	})
}

// testKeysAreEvicted uses more than MaxKeys keys. Evicted keys must return their tokens, and a key whose budget is full
// again must be deleted.
func testKeysAreEvicted(t *testing.T, env *suite.Env) {
	f := newFleet(t, env)
	client := env.Client(t, recipetest.Options{})
	o := options(ratelimit.PerSecond(1000), 30)
	o.MaxKeys = 4
	l := f.join(o)
	ctx := testwait.Context(t)
	for i := range 12 {
		require.True(t, allow(t, l, fmt.Sprint(i)).OK)
	}
	testwait.Eventually(t, "evicted keys to return their tokens", func() bool {
		for i := range 8 {
			s, err := ratelimit.Inspect(ctx, client, fmt.Sprint(name, "/", i))
			require.NoError(t, err)
			if s.Out() > 0 {
				return false
			}
		}
		return true
	})
	testwait.Eventually(t, "a refilled key to be removed", func() bool {
		s, err := ratelimit.Inspect(ctx, client, name+"/11")
		require.NoError(t, err)
		return !s.Set
	})
	require.True(t, allow(t, l, "11").OK, "a removed key should be usable again")
}

// testPruneKeys checks that Prune removes a crashed process's keys once they have refilled, and leaves explicitly
// configured keys and other limiters alone.
func testPruneKeys(t *testing.T, env *suite.Env) {
	config := ratelimit.Config{Rate: ratelimit.PerSecond(10), Burst: 30}
	f := newFleet(t, env)
	client := env.Client(t, recipetest.Options{})
	ctx := testwait.Context(t)
	prune := func(unused time.Duration) int {
		n, err := ratelimit.Prune(ctx, client, name, unused)
		require.NoError(t, err)
		return n
	}
	stored := func() (names []string) {
		limiters, err := client.Objects(ctx, recipes.Filter{Kinds: []recipes.Kind{recipes.KindLimiter}})
		require.NoError(t, err)
		for _, o := range limiters {
			names = append(names, o.Name)
		}
		return names
	}
	require.Zero(t, prune(0), "there are no keys yet")

	crashing := env.Open(t, recipetest.Options{})
	crashed := f.joinWithClient(crashing, options(config.Rate, config.Burst))
	for i := range 40 {
		require.True(t, allowN(t, crashed, fmt.Sprint(i), config.Burst).OK)
	}
	allow(t, crashed, "explicit")
	require.NoError(t, crashing.Close()) // before the limiter, so that it can't return its leases
	set(t, client, name+"/explicit", config)
	set(t, client, name+"/unused", config)
	set(t, client, name+"2/x", config)
	require.Zero(t, prune(time.Hour), "the keys were used in the last hour")

	removed, stay := 0, []string{name, name + "/explicit", name + "/unused", name + "2/x"}
	testwait.Eventually(t, "all keys to be removed", func() bool {
		time.Sleep(200 * time.Millisecond) // each attempt reads every key
		removed += prune(0)
		return slices.Equal(stay, stored())
	})
	require.Positive(t, removed) // with a slow store, the process may have removed some keys itself
	require.Zero(t, prune(0), "no prunable keys should remain")
}

// testKeysInUseStay checks that a key with a pending reservation is not evicted.
func testKeysInUseStay(t *testing.T, env *suite.Env) {
	f := newFleet(t, env)
	o := options(ratelimit.PerSecond(20), 10)
	o.MaxKeys = 2
	l := f.join(o)
	ctx := testwait.Context(t)
	_, err := l.WaitN(ctx, "ann", 10)
	require.NoError(t, err)
	r := reserveN(t, l, "ann", 10)
	for i, waiting := 0, true; waiting; i++ {
		require.True(t, allow(t, l, fmt.Sprint(i)).OK)
		select {
		case <-r.Ready():
			waiting = false
		case <-time.After(time.Millisecond):
		}
	}
	allow(t, l, "bob")
	d, err := r.Wait(ctx)
	require.NoError(t, err)
	require.True(t, d.OK)
}

// testKeyOverride checks that a key's own configuration overrides its limiter's until it is removed.
func testKeyOverride(t *testing.T, env *suite.Env) {
	f := newFleet(t, env)
	client := env.Client(t, recipetest.Options{})
	set(t, client, name, ratelimit.Config{Rate: noRefill, Burst: 2})
	set(t, client, name+"/vip", ratelimit.Config{Rate: noRefill, Burst: 40})
	l := f.join(&ratelimit.Options{Timeout: testwait.Timeout})
	ctx := testwait.Context(t)
	for key, want := range map[string]int64{"vip": 40, "ann": 2} {
		require.Equal(t, want, allow(t, l, key).Limit)
	}
	require.NoError(t, ratelimit.Remove(ctx, client, name+"/vip"))
	testwait.Eventually(t, "the key to inherit the limiter's configuration again", func() bool {
		return allow(t, l, "vip").Limit == 2
	})
}

func testTake(t *testing.T, env *suite.Env) {
	client := env.Client(t, recipetest.Options{})
	ctx := testwait.Context(t)
	_, err := ratelimit.Take(ctx, client, name, "", 1, nil)
	require.ErrorIs(t, err, ratelimit.ErrUnset)
	set(t, client, name, ratelimit.Config{Rate: noRefill, Burst: 10})
	f := newFleet(t, env)
	l := f.join(options(noRefill, 10))
	f.spend(l, 1) // Close must return anything else that this leases
	f.close(l)
	taken := int64(1)
	for _, n := range []int64{4, 3, 2} {
		d := take(t, client, "", n)
		require.True(t, d.OK)
		taken += n
		require.EqualValues(t, 10-taken, d.Remaining)
	}
	d := take(t, client, "", 1)
	require.False(t, d.OK)
	require.Positive(t, d.RetryAfter)
	require.ErrorIs(t, d.Err(), ratelimit.ErrRefused)
	d = take(t, client, "", 11)
	require.Equal(t, ratelimit.Never, d.RetryAfter)
	require.ErrorIs(t, d.Err(), ratelimit.ErrTooMany)
	_, err = ratelimit.Take(ctx, client, name, "", 0, nil)
	require.ErrorIs(t, err, recipes.ErrInvalid)

	for _, ok := range []bool{true, true, false} {
		d = take(t, client, "ann", 5)
		require.Equal(t, ok, d.OK, "each key should have its own budget")
	}
	require.Zero(t, d.Remaining)
}

func testInspect(t *testing.T, env *suite.Env) {
	f := newFleet(t, env)
	client := env.Client(t, recipetest.Options{})
	ctx := testwait.Context(t)
	s, err := ratelimit.Inspect(ctx, client, name)
	require.NoError(t, err)
	require.False(t, s.Set)
	l := f.joinWithClient(env.Client(t, recipetest.Options{Label: "first"}), options(ratelimit.PerSecond(100), 100))
	testwait.Eventually(t, "a process with tokens", func() bool {
		f.spend(l, 1)
		s = f.inspect(client)
		return len(s.Processes) == 1 && s.Out() > 0
	})
	require.Contains(t, s.Processes[0].Who, "first")
	require.EqualValues(t, 100, s.Config.Burst)
	objects, err := client.Objects(ctx, recipes.Filter{Kinds: []recipes.Kind{recipes.KindLimiter}})
	require.NoError(t, err)
	require.Len(t, objects, 1)
	require.Equal(t, recipes.KindLimiter, objects[0].Kind)
	require.Equal(t, name, objects[0].Name)
	seen, err := ratelimit.StateOf(objects[0])
	require.NoError(t, err)
	require.Equal(t, s.Config, seen.Config)
	require.Regexp(t, `^100/s burst 100, \d+ available`, ratelimit.Summary(objects[0]))
	require.NoError(t, ratelimit.Remove(ctx, client, name))
	require.NoError(t, ratelimit.Remove(ctx, client, name))
}

func testConcurrency(t *testing.T, env *suite.Env) {
	ctx := testwait.Context(t)
	a, err := ratelimit.NewConcurrency(env.Client(t, recipetest.Options{}), name, 2)
	require.NoError(t, err)
	b, err := ratelimit.NewConcurrency(env.Client(t, recipetest.Options{}), name, 2)
	require.NoError(t, err)
	first, err := a.Acquire(ctx, "ann")
	require.NoError(t, err)
	second, d, err := b.TryAcquire(ctx, "ann")
	require.NoError(t, err)
	require.True(t, d.OK)
	_, d, err = b.TryAcquire(ctx, "ann")
	require.NoError(t, err)
	require.False(t, d.OK)
	other, d, err := b.TryAcquire(ctx, "bob")
	require.NoError(t, err)
	require.True(t, d.OK, "each key should have its own permits")
	require.NoError(t, first.Unlock(ctx))
	third, err := b.Acquire(ctx, "ann")
	require.NoError(t, err)
	for _, hold := range []*recipes.Hold{second, other, third} {
		require.NoError(t, hold.Unlock(ctx))
	}
	_, err = ratelimit.NewConcurrency(env.Client(t, recipetest.Options{}), name, -1)
	require.ErrorIs(t, err, recipes.ErrInvalid)
}

func testUnset(t *testing.T, env *suite.Env) {
	f := newFleet(t, env)
	client := env.Client(t, recipetest.Options{})
	l := f.join(&ratelimit.Options{Timeout: testwait.Timeout, OnUnavailable: ratelimit.FailOpen})
	ctx := testwait.Context(t)
	for _, key := range []string{"", "ann"} {
		for range 3 {
			requireCallsFail(t, l, key, ratelimit.ErrUnset)
		}
	}
	set(t, client, name, ratelimit.Config{Rate: noRefill, Burst: 2})
	for _, key := range []string{"", "ann"} {
		testwait.Eventually(t, "the new limit to be applied", func() bool {
			d, err := l.Allow(ctx, key)
			return err == nil && d.OK
		})
	}
}

// testForeignValue stores something other than a limiter in a limiter's register. Calls must fail for as long as the
// value is there, rather than treat it as an outage.
func testForeignValue(t *testing.T, env *suite.Env) {
	client := env.Client(t, recipetest.Options{})
	for i, value := range []any{"text", map[string]any{"rate": map[string]any{"tokens": 0, "per": 0}}} {
		other := fmt.Sprint("foreign-", i)
		r, err := recipes.NewRegisterIn[any](client, "rate", other)
		require.NoError(t, err)
		_, err = r.CompareAndSwap(testwait.Context(t), 0, value)
		require.NoError(t, err)
		o := options(noRefill, 5)
		o.OnUnavailable = ratelimit.FailOpen
		l, err := ratelimit.New(client, other, o)
		require.NoError(t, err)
		for range 3 {
			for _, key := range []string{"", "ann"} {
				requireCallsFail(t, l, key, recipes.ErrConflict)
			}
		}
		require.NoError(t, l.Close(testwait.Context(t)))
	}
	l := newFleet(t, env).join(options(noRefill, 5))
	_, err := l.WaitN(testwait.Context(t), "", 5)
	require.NoError(t, err)
	waiter, err := l.Reserve(testwait.Context(t), "")
	require.NoError(t, err)
	r, err := recipes.NewRegisterIn[any](client, "rate", name)
	require.NoError(t, err)
	_, err = r.Update(testwait.Context(t), func(any) (any, error) { return "text", nil })
	require.NoError(t, err)
	_, err = waiter.Wait(testwait.Context(t))
	require.ErrorIs(t, err, recipes.ErrConflict)
	_, err = l.Allow(testwait.Context(t), "")
	require.ErrorIs(t, err, recipes.ErrConflict)
	require.ErrorIs(t, ratelimit.Remove(testwait.Context(t), client, name), recipes.ErrConflict)
	snap, err := r.Snapshot(testwait.Context(t))
	require.NoError(t, err)
	require.NoError(t, snap.Delete(testwait.Context(t)))
	testwait.Eventually(t, "the limiter to be recreated", func() bool {
		d, err := l.Allow(testwait.Context(t), "")
		return err == nil && d.OK
	})
}

func testInvalid(t *testing.T, env *suite.Env) {
	client := env.Client(t, recipetest.Options{})
	ctx := context.Background()
	for field, o := range map[string]*ratelimit.Options{
		"Config.Rate":           {Config: ratelimit.Config{Burst: 1}},
		"Config.Burst":          {Config: ratelimit.Config{Rate: noRefill, Burst: -1}},
		"Options.Timeout":       {Timeout: -1},
		"Options.MaxKeys":       {MaxKeys: -1},
		"Options.OnUnavailable": {OnUnavailable: 9},
	} {
		_, err := ratelimit.New(client, name, o)
		var invalid *recipes.InvalidError
		require.ErrorAs(t, err, &invalid)
		require.Equal(t, field, invalid.Field)
	}
	_, err := ratelimit.New(client, "", nil)
	require.ErrorIs(t, err, recipes.ErrInvalid)
	_, err = ratelimit.Set(ctx, client, name, ratelimit.Config{})
	require.ErrorIs(t, err, recipes.ErrInvalid)
	l := newFleet(t, env).join(options(noRefill, 5))
	for _, n := range []int64{0, -1} {
		_, err = l.AllowN(ctx, "", n)
		require.ErrorIs(t, err, recipes.ErrInvalid)
		_, err = l.WaitN(ctx, "", n)
		require.ErrorIs(t, err, recipes.ErrInvalid)
	}
	requireTooMany(t, l, 6)
	window := ratelimit.Config{Rate: ratelimit.Rate{Tokens: 3, Per: time.Hour}, Policy: ratelimit.Window}
	for _, mode := range modes {
		window.Mode = mode
		l, err := ratelimit.New(client, fmt.Sprint(name, "-", mode), &ratelimit.Options{Config: window, Timeout: testwait.Timeout})
		require.NoError(t, err)
		requireTooMany(t, l, 4)
		require.NoError(t, l.Close(testwait.Context(t)))
	}
}

// requireTooMany checks that WaitN and AllowN reject n tokens as exceeding the capacity, and that n-1 are admitted.
func requireTooMany(t *testing.T, l *ratelimit.Limiter, n int64) {
	t.Helper()
	_, err := l.WaitN(testwait.Context(t), "", n)
	require.ErrorIs(t, err, ratelimit.ErrTooMany)
	require.ErrorIs(t, err, recipes.ErrInvalid)
	var invalid *recipes.InvalidError
	require.ErrorAs(t, err, &invalid)
	require.Equal(t, "n", invalid.Field)
	d := allowN(t, l, "", n)
	require.Equal(t, ratelimit.Never, d.RetryAfter)
	require.ErrorIs(t, d.Err(), ratelimit.ErrTooMany)
	require.NoError(t, allowN(t, l, "", n-1).Err())
}

func testClosed(t *testing.T, env *suite.Env) {
	f := newFleet(t, env)
	l := f.join(options(noRefill, 5))
	f.drain(l, 5)
	waiter := locktest.Async(testwait.Context(t), reserveN(t, l, "", 2).Wait)
	f.close(l)
	f.close(l)
	require.ErrorIs(t, waiter.Wait(t).Err, recipes.ErrClosed)
	for _, key := range []string{"", "ann"} {
		requireCallsFail(t, l, key, recipes.ErrClosed)
	}
}
