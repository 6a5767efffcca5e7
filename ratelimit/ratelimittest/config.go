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

	"github.com/lockctl/lockctl/internal/testing/suite"
	"github.com/lockctl/lockctl/internal/testing/testwait"
	"github.com/lockctl/lockctl/ratelimit"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/recipetest"
)

func set(t testing.TB, client *recipes.Client, name string, config ratelimit.Config) {
	t.Helper()
	_, err := ratelimit.Set(testwait.Within(t), client, name, config)
	require.NoError(t, err)
}

// testRateChanges changes the limit while it is used, up and down: processes follow, and
// what they had of the old one is not spent.
func testRateChanges(t *testing.T, w *suite.World) {
	c := newCrowd(t, w)
	client := w.Client(t, recipetest.Options{})
	a, b := c.join(options(ratelimit.PerSecond(100_000), 100_000)), c.join(options(ratelimit.PerSecond(100_000), 100_000))
	both := []*ratelimit.Limiter{a, b}
	use := func(d time.Duration) {
		until := time.Now().Add(d)
		all(both, func(_ int, l *ratelimit.Limiter) {
			for time.Now().Before(until) {
				c.spend(l, 100)
				time.Sleep(time.Millisecond) // the work that is limited
			}
		})
	}
	use(300 * time.Millisecond)
	set(t, client, name, ratelimit.Config{Rate: ratelimit.PerSecond(10), Burst: 10})
	testwait.Eventually(t, "the new limit to be known to both", func() bool {
		use(50 * time.Millisecond)
		return c.allow(a, 1).Limit == 10 && c.allow(b, 1).Limit == 10
	})
	use(500 * time.Millisecond) // the one that was first to know gives back
	before, begun := c.total(), time.Now()
	use(time.Second)
	require.LessOrEqual(t, float64(c.total()-before), 20+10*time.Since(begun).Seconds())

	set(t, client, name, ratelimit.Config{Rate: ratelimit.PerSecond(50_000), Burst: 50_000})
	changed := time.Now()
	before = c.total()
	testwait.Eventually(t, "the new rate to be used", func() bool {
		use(50 * time.Millisecond)
		return c.total()-before > 1000
	})
	t.Logf("a higher rate is used after %v", time.Since(changed))
	for _, l := range both {
		testwait.Eventually(t, "the new limit to be known", func() bool { return c.allow(l, 1).Limit == 50_000 })
	}
}

// testModeChanges goes over from leases to exact decisions and back.
func testModeChanges(t *testing.T, w *suite.World) {
	const burst = 200
	c := newCrowd(t, w)
	client := w.Client(t, recipetest.Options{})
	a, b := c.join(options(hourly, burst)), c.join(options(hourly, burst))
	c.spend(a, 10)
	c.spend(b, 10)
	set(t, client, name, ratelimit.Config{Rate: hourly, Burst: burst, Mode: ratelimit.Exact})
	testwait.Eventually(t, "leases to be given back", func() bool {
		c.spend(a, 1)
		c.spend(b, 1)
		return c.look(client).Out() == 0
	})
	before := c.look(client).Admitted
	n := c.spend(a, 5)
	require.Equal(t, before+n, c.look(client).Admitted)
	set(t, client, name, ratelimit.Config{Rate: hourly, Burst: burst, Policy: ratelimit.Bucket})
	testwait.Eventually(t, "leases again", func() bool {
		c.spend(a, 1)
		return c.look(client).Out() > 0 || c.total() >= burst
	})
	c.close(a)
	c.drain(b, burst-c.total())
	c.refuses(b)
}

// testStoredConfigCounts has a process want something else than is stored: it follows what
// is stored, and is told.
func testStoredConfigCounts(t *testing.T, w *suite.World) {
	c := newCrowd(t, w)
	a := c.join(options(hourly, 5))
	require.True(t, c.allow(a, 1).OK)
	o := options(ratelimit.PerSecond(1000), 1000)
	var mu sync.Mutex
	var told []ratelimit.Config
	o.OnChange = func(key string, config ratelimit.Config) {
		mu.Lock()
		defer mu.Unlock()
		if key != "" {
			t.Errorf("key %q", key)
		}
		told = append(told, config)
	}
	b := c.join(o)
	d := c.allow(b, 1)
	require.EqualValues(t, 5, d.Limit)
	require.Equal(t, hourly, d.Rate)
	set(t, w.Client(t, recipetest.Options{}), name, ratelimit.Config{Rate: hourly, Burst: 7})
	testwait.Eventually(t, "the change to be told", func() bool {
		c.allow(b, 1)
		mu.Lock()
		defer mu.Unlock()
		return len(told) == 2
	})
	mu.Lock()
	defer mu.Unlock()
	require.EqualValues(t, 5, told[0].Burst)
	require.EqualValues(t, 7, told[1].Burst)

	keysOnly := options(hourly, 9)
	tells := make(chan string, 2)
	keysOnly.OnChange = func(key string, config ratelimit.Config) { tells <- fmt.Sprint(key, config.Burst) }
	_, err := c.join(keysOnly).Allow(testwait.Within(t), "ann")
	require.NoError(t, err)
	require.Equal(t, "7", <-tells)
	require.Equal(t, "ann7", <-tells)
}

// testKeys has keys with budgets of their own, and configurations that follow.
func testKeys(t *testing.T, w *suite.World) {
	c := newCrowd(t, w)
	client := w.Client(t, recipetest.Options{})
	l := c.join(options(hourly, 3))
	ctx := testwait.Within(t)
	keys := []string{"ann", "bob/x", "ünï", "\x00\x1f", strings.Repeat("long", 200), "\xff"}
	for _, key := range keys {
		for i := range 4 {
			d, err := l.Allow(ctx, key)
			require.NoError(t, err)
			require.Equal(t, i < 3, d.OK, "%q %d", key, i)
		}
	}
	s, err := ratelimit.Inspect(ctx, client, ratelimit.KeyName(name, "ann"))
	require.NoError(t, err)
	require.True(t, s.Set)
	require.Equal(t, "api/ann", ratelimit.KeyName(name, "ann"))
	set(t, client, name, ratelimit.Config{Rate: ratelimit.PerSecond(1000), Burst: 50})
	testwait.Eventually(t, "a key to follow its limiter", func() bool {
		d, err := l.AllowN(ctx, "ann", 5)
		require.NoError(t, err)
		return d.OK && d.Limit == 50
	})
}

// testKeysAreForgotten has more keys than are remembered: those that are forgotten give
// back what they have, and nothing is left of who is whole again.
func testKeysAreForgotten(t *testing.T, w *suite.World) {
	c := newCrowd(t, w)
	client := w.Client(t, recipetest.Options{})
	o := options(ratelimit.PerSecond(1000), 30)
	o.MaxKeys = 4
	l := c.join(o)
	ctx := testwait.Within(t)
	for i := range 12 {
		d, err := l.Allow(ctx, fmt.Sprint(i))
		require.NoError(t, err)
		require.True(t, d.OK)
	}
	testwait.Eventually(t, "tokens of forgotten keys to be back", func() bool {
		for i := range 8 {
			s, err := ratelimit.Inspect(ctx, client, fmt.Sprint(name, "/", i))
			require.NoError(t, err)
			if s.Out() > 0 {
				return false
			}
		}
		return true
	})
	testwait.Eventually(t, "a whole key to be removed", func() bool {
		s, err := ratelimit.Inspect(ctx, client, name+"/11")
		require.NoError(t, err)
		return !s.Set
	})
	d, err := l.Allow(ctx, "11")
	require.NoError(t, err)
	require.True(t, d.OK, "and it can be used again")
}

// testPruneKeys has a process crash that has used keys. What is stored of them is removed
// when their tokens are there again; other keys and limiters stay.
func testPruneKeys(t *testing.T, w *suite.World) {
	config := ratelimit.Config{Rate: ratelimit.PerSecond(10), Burst: 30}
	c := newCrowd(t, w)
	client := w.Client(t, recipetest.Options{})
	ctx := testwait.Within(t)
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
	require.Zero(t, prune(0), "nothing is there")

	crashing := w.Open(t, recipetest.Options{})
	crashed := c.with(crashing, options(config.Rate, config.Burst))
	for i := range 40 {
		d, err := crashed.AllowN(ctx, fmt.Sprint(i), config.Burst)
		require.NoError(t, err)
		require.True(t, d.OK)
	}
	_, err := crashed.Allow(ctx, "by hand")
	require.NoError(t, err)
	require.NoError(t, crashing.Close()) // before the limiter: it can't give back
	set(t, client, name+"/by hand", config)
	set(t, client, name+"/unused", config)
	set(t, client, name+"2/x", config)
	require.Zero(t, prune(time.Hour), "they were used in the last hour")

	removed, stay := 0, []string{name, name + "/by hand", name + "/unused", name + "2/x"}
	testwait.Eventually(t, "all keys to be removed", func() bool {
		removed += prune(0)
		return slices.Equal(stay, stored())
	})
	require.Positive(t, removed) // on a slow service the process has removed some by itself
	require.Zero(t, prune(0), "nothing more goes")
}

// testKeysInUseStay has calls wait for a key's tokens, and others use more keys than are
// remembered.
func testKeysInUseStay(t *testing.T, w *suite.World) {
	c := newCrowd(t, w)
	o := options(ratelimit.PerSecond(20), 10)
	o.MaxKeys = 2
	l := c.join(o)
	ctx := testwait.Within(t)
	_, err := l.WaitN(ctx, "ann", 10)
	require.NoError(t, err)
	r, err := l.ReserveN(ctx, "ann", 10)
	require.NoError(t, err)
	for i, waits := 0, true; waits; i++ {
		d, err := l.Allow(ctx, fmt.Sprint(i))
		require.NoError(t, err)
		require.True(t, d.OK)
		select {
		case <-r.Ready():
			waits = false
		default:
		}
	}
	_, err = l.Allow(ctx, "bob")
	require.NoError(t, err)
	d, err := r.Wait(ctx)
	require.NoError(t, err)
	require.True(t, d.OK)
}

// testKeySetByHand has a key that does not follow its limiter.
func testKeySetByHand(t *testing.T, w *suite.World) {
	c := newCrowd(t, w)
	client := w.Client(t, recipetest.Options{})
	set(t, client, name, ratelimit.Config{Rate: hourly, Burst: 2})
	set(t, client, name+"/vip", ratelimit.Config{Rate: hourly, Burst: 40})
	l := c.join(&ratelimit.Options{Timeout: testwait.Patience})
	ctx := testwait.Within(t)
	for key, want := range map[string]int64{"vip": 40, "ann": 2} {
		d, err := l.Allow(ctx, key)
		require.NoError(t, err)
		require.Equal(t, want, d.Limit)
	}
	require.NoError(t, ratelimit.Remove(ctx, client, name+"/vip"))
	testwait.Eventually(t, "the key to follow again", func() bool {
		d, err := l.Allow(ctx, "vip")
		require.NoError(t, err)
		return d.Limit == 2
	})
}

func testTake(t *testing.T, w *suite.World) {
	client := w.Client(t, recipetest.Options{})
	ctx := testwait.Within(t)
	_, err := ratelimit.Take(ctx, client, name, "", 1, nil)
	require.ErrorIs(t, err, ratelimit.ErrUnset)
	set(t, client, name, ratelimit.Config{Rate: hourly, Burst: 10})
	c := newCrowd(t, w)
	l := c.join(options(hourly, 10))
	c.spend(l, 1) // has some out, which are not to be had
	c.close(l)
	taken := int64(1)
	for _, n := range []int64{4, 3, 2} {
		d, err := ratelimit.Take(ctx, client, name, "", n, nil)
		require.NoError(t, err)
		require.True(t, d.OK)
		taken += n
		require.EqualValues(t, 10-taken, d.Remaining)
	}
	d, err := ratelimit.Take(ctx, client, name, "", 1, nil)
	require.NoError(t, err)
	require.False(t, d.OK)
	require.Positive(t, d.RetryAfter)
	require.ErrorIs(t, d.Err(), ratelimit.ErrRefused)
	d, err = ratelimit.Take(ctx, client, name, "", 11, nil)
	require.NoError(t, err)
	require.Equal(t, ratelimit.Never, d.RetryAfter)
	require.ErrorIs(t, d.Err(), ratelimit.ErrTooMany)
	_, err = ratelimit.Take(ctx, client, name, "", 0, nil)
	require.ErrorIs(t, err, recipes.ErrInvalid)

	for _, ok := range []bool{true, true, false} {
		d, err = ratelimit.Take(ctx, client, name, "ann", 5, nil)
		require.NoError(t, err)
		require.Equal(t, ok, d.OK, "a key's budget is its own")
	}
	require.Zero(t, d.Remaining)
}

func testLook(t *testing.T, w *suite.World) {
	c := newCrowd(t, w)
	client := w.Client(t, recipetest.Options{})
	ctx := testwait.Within(t)
	s, err := ratelimit.Inspect(ctx, client, name)
	require.NoError(t, err)
	require.False(t, s.Set)
	l := c.with(w.Client(t, recipetest.Options{Label: "first"}), options(ratelimit.PerSecond(100), 100))
	testwait.Eventually(t, "a process with tokens", func() bool {
		c.spend(l, 1)
		s = c.look(client)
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

func testConcurrency(t *testing.T, w *suite.World) {
	ctx := testwait.Within(t)
	a, err := ratelimit.NewConcurrency(w.Client(t, recipetest.Options{}), name, 2)
	require.NoError(t, err)
	b, err := ratelimit.NewConcurrency(w.Client(t, recipetest.Options{}), name, 2)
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
	require.True(t, d.OK, "a key has permits of its own")
	require.NoError(t, first.Unlock(ctx))
	third, err := b.Acquire(ctx, "ann")
	require.NoError(t, err)
	for _, hold := range []*recipes.Hold{second, other, third} {
		require.NoError(t, hold.Unlock(ctx))
	}
	_, err = ratelimit.NewConcurrency(w.Client(t, recipetest.Options{}), name, -1)
	require.ErrorIs(t, err, recipes.ErrInvalid)
}

func testUnset(t *testing.T, w *suite.World) {
	c := newCrowd(t, w)
	client := w.Client(t, recipetest.Options{})
	l := c.join(&ratelimit.Options{Timeout: testwait.Patience, OnUnavailable: ratelimit.FailOpen})
	ctx := testwait.Within(t)
	for _, key := range []string{"", "ann"} {
		for range 3 {
			_, err := l.Allow(ctx, key)
			require.ErrorIs(t, err, ratelimit.ErrUnset)
			_, err = l.Wait(ctx, key)
			require.ErrorIs(t, err, ratelimit.ErrUnset)
		}
	}
	set(t, client, name, ratelimit.Config{Rate: hourly, Burst: 2})
	for _, key := range []string{"", "ann"} {
		testwait.Eventually(t, "a limit that was set since", func() bool {
			d, err := l.Allow(ctx, key)
			return err == nil && d.OK
		})
	}
}

// testForeign has a register in the place of a limiter's that is not one. That is an error for
// as long as it is so, and not an outage.
func testForeign(t *testing.T, w *suite.World) {
	client := w.Client(t, recipetest.Options{})
	for i, value := range []any{"text", map[string]any{"rate": map[string]any{"tokens": 0, "per": 0}}} {
		other := fmt.Sprint("foreign-", i)
		r, err := recipes.NewRegisterIn[any](client, "rate", other)
		require.NoError(t, err)
		_, err = r.CompareAndSwap(testwait.Within(t), 0, value)
		require.NoError(t, err)
		o := options(hourly, 5)
		o.OnUnavailable = ratelimit.FailOpen
		l, err := ratelimit.New(client, other, o)
		require.NoError(t, err)
		for range 3 {
			for _, key := range []string{"", "ann"} {
				_, err = l.Allow(testwait.Within(t), key)
				require.ErrorIs(t, err, recipes.ErrConflict)
				_, err = l.Wait(testwait.Within(t), key)
				require.ErrorIs(t, err, recipes.ErrConflict)
			}
		}
		require.NoError(t, l.Close(testwait.Within(t)))
	}
	l := newCrowd(t, w).join(options(hourly, 5))
	_, err := l.WaitN(testwait.Within(t), "", 5)
	require.NoError(t, err)
	waiter, err := l.Reserve(testwait.Within(t), "")
	require.NoError(t, err)
	r, err := recipes.NewRegisterIn[any](client, "rate", name)
	require.NoError(t, err)
	_, err = r.Update(testwait.Within(t), func(any) (any, error) { return "text", nil })
	require.NoError(t, err)
	_, err = waiter.Wait(testwait.Within(t))
	require.ErrorIs(t, err, recipes.ErrConflict)
	_, err = l.Allow(testwait.Within(t), "")
	require.ErrorIs(t, err, recipes.ErrConflict)
	require.ErrorIs(t, ratelimit.Remove(testwait.Within(t), client, name), recipes.ErrConflict)
	snap, err := r.Snapshot(testwait.Within(t))
	require.NoError(t, err)
	require.NoError(t, snap.Delete(testwait.Within(t)))
	testwait.Eventually(t, "the limiter to be made anew", func() bool {
		d, err := l.Allow(testwait.Within(t), "")
		return err == nil && d.OK
	})
}

func testInvalid(t *testing.T, w *suite.World) {
	client := w.Client(t, recipetest.Options{})
	ctx := context.Background()
	for field, o := range map[string]*ratelimit.Options{
		"Config.Rate":           {Config: ratelimit.Config{Burst: 1}},
		"Config.Burst":          {Config: ratelimit.Config{Rate: hourly, Burst: -1}},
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
	l := newCrowd(t, w).join(options(hourly, 5))
	for _, n := range []int64{0, -1} {
		_, err = l.AllowN(ctx, "", n)
		require.ErrorIs(t, err, recipes.ErrInvalid)
		_, err = l.WaitN(ctx, "", n)
		require.ErrorIs(t, err, recipes.ErrInvalid)
	}
	asksTooMuch(t, l, 6)
	window := ratelimit.Config{Rate: ratelimit.Rate{Tokens: 3, Per: time.Hour}, Policy: ratelimit.Window}
	for _, mode := range []ratelimit.Mode{ratelimit.Leased, ratelimit.Exact} {
		window.Mode = mode
		l, err := ratelimit.New(client, fmt.Sprint(name, "-", mode), &ratelimit.Options{Config: window, Timeout: testwait.Patience})
		require.NoError(t, err)
		asksTooMuch(t, l, 4)
		require.NoError(t, l.Close(testwait.Within(t)))
	}
}

// asksTooMuch asks for more tokens than there can be, in all ways.
func asksTooMuch(t *testing.T, l *ratelimit.Limiter, n int64) {
	_, err := l.WaitN(testwait.Within(t), "", n)
	require.ErrorIs(t, err, ratelimit.ErrTooMany)
	require.ErrorIs(t, err, recipes.ErrInvalid)
	var invalid *recipes.InvalidError
	require.ErrorAs(t, err, &invalid)
	require.Equal(t, "n", invalid.Field)
	d, err := l.AllowN(testwait.Within(t), "", n)
	require.NoError(t, err)
	require.Equal(t, ratelimit.Never, d.RetryAfter)
	require.ErrorIs(t, d.Err(), ratelimit.ErrTooMany)
	d, err = l.AllowN(testwait.Within(t), "", n-1)
	require.NoError(t, err)
	require.NoError(t, d.Err())
}

func testClosed(t *testing.T, w *suite.World) {
	c := newCrowd(t, w)
	l := c.join(options(hourly, 5))
	c.drain(l, 5)
	done := make(chan error, 1)
	r, err := l.ReserveN(testwait.Within(t), "", 2)
	require.NoError(t, err)
	go func() {
		_, err := r.Wait(testwait.Within(t))
		done <- err
	}()
	c.close(l)
	c.close(l)
	require.ErrorIs(t, <-done, recipes.ErrClosed)
	for _, key := range []string{"", "ann"} {
		_, err = l.Allow(testwait.Within(t), key)
		require.ErrorIs(t, err, recipes.ErrClosed)
		_, err = l.Wait(testwait.Within(t), key)
		require.ErrorIs(t, err, recipes.ErrClosed)
	}
}
