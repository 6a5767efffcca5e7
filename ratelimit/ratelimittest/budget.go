package ratelimittest

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/suite"
	"github.com/lockctl/lockctl/internal/testing/testwait"
	"github.com/lockctl/lockctl/internal/testing/tier"
	"github.com/lockctl/lockctl/ratelimit"
	"github.com/lockctl/lockctl/recipes/recipetest"
)

// testUpperBound checks the upper bound for every interval while several processes overload the limiter.
func testUpperBound(t *testing.T, env *suite.Env) {
	const burst = 1500
	rate := ratelimit.PerSecond(3000)
	f := newFleet(t, env)
	limiters := f.joinN(4, options(rate, burst))
	running := f.until(3*time.Second, 2*burst)
	concurrently(limiters, func(i int, l *ratelimit.Limiter) {
		for round := 0; running(); round++ {
			f.spend(l, 40)
			pause := time.Millisecond
			if i == 0 && round%50 == 0 { // one process occasionally hoards its lease
				pause = 300 * time.Millisecond
			}
			time.Sleep(pause) // simulate work
		}
	})
	require.LessOrEqual(t, f.overshoot(burst, rate), 0.0)
	require.Greater(t, f.total(), int64(2*burst), "refilled tokens should be spent too")
}

// testHoardThenBurst checks that tokens held during a refill don't let spending exceed the burst.
func testHoardThenBurst(t *testing.T, env *suite.Env) {
	const burst = 400
	rate := ratelimit.PerSecond(400)
	f := newFleet(t, env)
	a, b := f.join(options(rate, burst)), f.join(options(rate, burst))
	for range 5 {
		f.spend(a, 1) // lease some tokens and hoard them
		f.spend(b, 1)
		time.Sleep(700 * time.Millisecond) // long enough to refill the bucket
		concurrently([]*ratelimit.Limiter{a, b}, func(_ int, l *ratelimit.Limiter) { f.spend(l, 2*burst) })
	}
	require.LessOrEqual(t, f.overshoot(burst, rate), 0.0)
	require.Greater(t, f.total(), int64(burst))
}

// testCrashLosesTokens checks that no other process spends a crashed process's tokens, and that those tokens don't
// block the refill forever.
func testCrashLosesTokens(t *testing.T, env *suite.Env) {
	tier.RealTime(t)
	const burst = 100
	rate := ratelimit.PerSecond(100)
	f := newFleet(t, env)
	o := options(rate, burst)
	o.Timeout = 300 * time.Millisecond // keeps Close short for the partitioned process
	a, link := f.joinWithLink(o)
	f.drain(a, 10)
	link.StallBoth()
	b := f.join(options(rate, burst))
	testwait.Eventually(t, "the bucket to be full again", func() bool { return f.allow(b, burst).OK })
	require.LessOrEqual(t, f.overshoot(burst, rate), 0.0)
}

// testPartition checks the upper bound while a partitioned process spends its lease until it expires.
func testPartition(t *testing.T, env *suite.Env) {
	tier.RealTime(t)
	const burst = 300
	rate := ratelimit.PerSecond(300)
	f := newFleet(t, env)
	o := options(rate, burst)
	o.Timeout = 100 * time.Millisecond
	a, link := f.joinWithLink(o)
	b := f.join(options(rate, burst))
	running := f.until(4*time.Second, burst)
	concurrently([]*ratelimit.Limiter{a, b}, func(i int, l *ratelimit.Limiter) {
		for round := 0; running(); round++ {
			if i == 0 && round == 20 {
				link.StallBoth()
			}
			f.spend(l, 5)
			time.Sleep(10 * time.Millisecond) // simulate work
		}
	})
	link.Resume()
	require.LessOrEqual(t, f.overshoot(burst, rate), 0.0)
	require.Greater(t, f.total(), int64(burst))
}

func testCloseReturnsTokens(t *testing.T, env *suite.Env) {
	const burst = 90
	f := newFleet(t, env)
	a, b := f.join(options(noRefill, burst)), f.join(options(noRefill, burst))
	require.EqualValues(t, 7, f.spend(a, 7))
	f.close(a)
	f.drain(b, burst-7)
	f.requireRefused(b)
	s := f.inspect(env.Client(t, recipetest.Options{}))
	require.Zero(t, s.Level)
	require.EqualValues(t, burst, f.total())
	f.close(b)
	s = f.inspect(env.Client(t, recipetest.Options{}))
	require.Empty(t, s.Processes)
	require.EqualValues(t, burst, s.Admitted)
}

func testIdleReturnsTokens(t *testing.T, env *suite.Env) {
	const burst = 90
	f := newFleet(t, env)
	a := f.join(options(noRefill, burst))
	f.spend(a, 1)
	client := env.Client(t, recipetest.Options{})
	testwait.Eventually(t, "the unspent tokens to be returned", func() bool {
		s := f.inspect(client)
		return len(s.Processes) == 0 && s.Level == burst-1
	})
	require.EqualValues(t, 1, f.spend(a, 1), "returned tokens should be available")
}

// testAllTokensAreUsed checks that processes sharing a bucket without refill spend each token exactly once.
func testAllTokensAreUsed(t *testing.T, env *suite.Env) {
	const burst = 500
	f := newFleet(t, env)
	limiters := f.joinN(4, options(noRefill, burst))
	concurrently(limiters, func(_ int, l *ratelimit.Limiter) { f.spend(l, burst) })
	for _, l := range limiters[1:] {
		f.close(l)
	}
	f.drain(limiters[0], burst-f.total())
	f.requireRefused(limiters[0])
	require.EqualValues(t, burst, f.total())
}

// testExactCount checks that Exact mode admits exactly the burst.
func testExactCount(t *testing.T, env *suite.Env) {
	const burst = 60
	f := newFleet(t, env)
	o := options(noRefill, burst)
	o.Config.Mode = ratelimit.Exact
	var limiters []*ratelimit.Limiter
	for range 4 {
		limiters = append(limiters, f.join(o), f.joinWithClient(env.Client(t, recipetest.Options{}), o))
	}
	concurrently(limiters, func(_ int, l *ratelimit.Limiter) { f.spend(l, burst) })
	require.EqualValues(t, burst, f.total())
	s := f.inspect(env.Client(t, recipetest.Options{}))
	require.EqualValues(t, burst, s.Admitted)
	require.Zero(t, s.Out())
}

func testWindow(t *testing.T, env *suite.Env) {
	f := newFleet(t, env)
	o := &ratelimit.Options{
		Config:  ratelimit.Config{Rate: ratelimit.Rate{Tokens: 17, Per: time.Hour}, Policy: ratelimit.Window},
		Timeout: testwait.Timeout,
	}
	a, b := f.join(o), f.join(o)
	concurrently([]*ratelimit.Limiter{a, b}, func(_ int, l *ratelimit.Limiter) { f.spend(l, 30) })
	f.close(a)
	f.drain(b, 17-f.total())
	d := f.allow(b, 1)
	require.False(t, d.OK)
	require.EqualValues(t, 17, d.Limit)

	short := f.join(&ratelimit.Options{Timeout: testwait.Timeout})
	set(t, env.Client(t, recipetest.Options{}), name,
		ratelimit.Config{Rate: ratelimit.Rate{Tokens: 17, Per: time.Second}, Policy: ratelimit.Window})
	f.ledger = nil
	for running := f.until(4*time.Second, 17); running(); time.Sleep(5 * time.Millisecond) {
		f.spend(short, 20)
	}
	for i, first := range f.ledger {
		sum := int64(0)
		for _, s := range f.ledger[i:] {
			if s.to-first.from < time.Second {
				sum += s.n
			}
		}
		require.LessOrEqual(t, sum, int64(17), "tokens spent within one second")
	}
	require.Greater(t, f.total(), int64(17), "tokens that leave the window should become available")
}

// spendInBackground makes each limiter spend up to n tokens per millisecond until stop is called.
func (f *fleet) spendInBackground(limiters []*ratelimit.Limiter, n int64) (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan struct{})
	go func() {
		defer close(done)
		concurrently(limiters, func(_ int, l *ratelimit.Limiter) {
			for ctx.Err() == nil {
				f.spend(l, n)
				time.Sleep(time.Millisecond) // simulate work
			}
		})
	}()
	return func() {
		cancel()
		testwait.Await(f.t, done, "the processes to stop")
	}
}

// testQuietIsNotStarved checks that a process with low demand gets its tokens while others overload the limiter.
func testQuietIsNotStarved(t *testing.T, env *suite.Env) {
	tier.RealTime(t)
	f := newFleet(t, env)
	rate := ratelimit.PerSecond(300)
	stop := f.spendInBackground(f.joinN(3, options(rate, 300)), 1000)
	defer stop()
	testwait.Eventually(t, "the bucket to be empty", func() bool { return f.total() > 300 })
	quiet := f.join(options(rate, 300))
	for range 5 {
		_, err := quiet.Wait(testwait.Context(t), "")
		require.NoError(t, err)
	}
}
