package ratelimittest

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/suite"
	"github.com/lockctl/lockctl/internal/testing/testwait"
	"github.com/lockctl/lockctl/internal/testing/tier"
	"github.com/lockctl/lockctl/ratelimit"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/recipetest"
)

// testConcurrentClose checks that all calls to Close return the same error when tokens can't be returned.
func testConcurrentClose(t *testing.T, env *suite.Env) {
	tier.RealTime(t)
	f := newFleet(t, env)
	o := options(noRefill, 5)
	o.Timeout = 500 * time.Millisecond
	l, link := f.joinWithLink(o)
	r, err := l.Reserve(testwait.Context(t), "")
	require.NoError(t, err)
	testwait.Await(t, r.Ready(), "the reservation to be ready")
	link.StallBoth()
	errs := make(chan error)
	for range 2 {
		go func() { errs <- l.Close(testwait.Context(t)) }()
	}
	first, second := <-errs, <-errs
	require.ErrorIs(t, first, recipes.ErrUnavailable)
	require.Equal(t, first, second)
	require.Equal(t, first, l.Close(testwait.Context(t)))
}

// testConcurrencyChanges checks that a change to a key's stored limit overrides the limit passed to NewConcurrency.
func testConcurrencyChanges(t *testing.T, env *suite.Env) {
	ctx := testwait.Context(t)
	client := env.Client(t, recipetest.Options{})
	two, err := ratelimit.NewConcurrency(client, name, 2)
	require.NoError(t, err)
	stored, err := ratelimit.NewConcurrency(client, name, 0)
	require.NoError(t, err)
	_, _, err = stored.TryAcquire(ctx, "ann")
	require.ErrorIs(t, err, recipes.ErrConflict, "there is no limit yet")

	try := func(l *ratelimit.Concurrency, ok bool, limit int64) *recipes.Hold {
		hold, d, err := l.TryAcquire(ctx, "ann")
		require.NoError(t, err)
		require.Equal(t, ok, d.OK)
		require.Equal(t, limit, d.Limit)
		return hold
	}
	var changes []string
	two.OnChange = func(key string, limit int) { changes = append(changes, fmt.Sprint(key, limit)) }
	holds := []*recipes.Hold{try(two, true, 2)}
	require.Empty(t, changes)
	permits, err := client.Semaphore(ratelimit.KeyName(name, "ann"), 0, nil)
	require.NoError(t, err)
	require.NoError(t, permits.SetLimit(ctx, 1))
	try(two, false, 1)
	require.NoError(t, permits.SetLimit(ctx, 3))
	hold, err := two.Acquire(ctx, "ann")
	require.NoError(t, err)
	require.Equal(t, []string{"ann1", "ann3"}, changes)
	holds = append(holds, hold, try(stored, true, 3))
	try(stored, false, 3)
	for _, hold := range holds {
		require.NoError(t, hold.Unlock(ctx))
	}
}

// testOnChangeUsesTheLimiter checks that OnChange can call the limiter without deadlocking.
func testOnChangeUsesTheLimiter(t *testing.T, env *suite.Env) {
	f := newFleet(t, env)
	f.allow(f.join(options(noRefill, 5)), 1)
	var l *ratelimit.Limiter
	done := make(chan struct{})
	o := options(noRefill, 9)
	o.OnChange = func(string, ratelimit.Config) {
		defer close(done)
		r, err := l.Reserve(testwait.Context(t), "")
		if assert.NoError(t, err) {
			r.Cancel()
		}
		_, err = l.AllowN(testwait.Context(t), "", 5) // needs a request to the store
		assert.NoError(t, err)
	}
	l = f.join(o)
	f.allow(l, 1)
	testwait.Await(t, done, "OnChange to return")
}

// testLongNames checks that the longest valid name works with keys of any length, and that a longer name is rejected.
func testLongNames(t *testing.T, env *suite.Env) {
	const longest = 440
	ctx := testwait.Context(t)
	client := env.Client(t, recipetest.Options{})
	long := strings.Repeat("n", longest)
	l, err := ratelimit.New(client, long, options(noRefill, 5))
	require.NoError(t, err)
	permits, err := ratelimit.NewConcurrency(client, long, 1)
	require.NoError(t, err)
	for _, length := range []int{0, 70, 71, 72, 600} {
		key := strings.Repeat("k", length)
		d, err := l.Allow(ctx, key)
		require.NoError(t, err, length)
		require.True(t, d.OK)
		hold, err := permits.Acquire(ctx, key)
		require.NoError(t, err, length)
		require.NoError(t, hold.Unlock(ctx))
	}
	require.NoError(t, l.Close(ctx))
	_, err = ratelimit.Prune(ctx, client, long, 0)
	require.NoError(t, err)

	longer := long + "n"
	_, err = ratelimit.New(client, longer, options(noRefill, 5))
	require.ErrorIs(t, err, recipes.ErrInvalid)
	_, err = ratelimit.NewConcurrency(client, longer, 1)
	require.ErrorIs(t, err, recipes.ErrInvalid)
	_, err = ratelimit.Prune(ctx, client, longer, 0)
	require.ErrorIs(t, err, recipes.ErrInvalid)
}

// testLongDurations checks that refill times beyond the range of time.Duration don't overflow.
func testLongDurations(t *testing.T, env *suite.Env) {
	const century = 100 * 365 * 24 * time.Hour
	f := newFleet(t, env)
	l := f.join(options(noRefill, 1_000_000))
	d := f.allow(l, 200_000)
	require.True(t, d.OK)
	require.Greater(t, d.ResetAfter, century)
	require.True(t, f.allow(l, 700_000).OK)
	r := reserveN(t, l, "", 500_000)
	require.Greater(t, r.Delay(), century)
	r.Cancel()
}
