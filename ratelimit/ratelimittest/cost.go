package ratelimittest

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/suite"
	"github.com/lockctl/lockctl/internal/testing/testwait"
	"github.com/lockctl/lockctl/internal/testing/tier"
	"github.com/lockctl/lockctl/ratelimit"
	"github.com/lockctl/lockctl/recipes/recipetest"
)

// testCostLeased checks that the number of commits under load depends on the number of processes and periods, and not
// on the rate.
func testCostLeased(t *testing.T, env *suite.Env) {
	tier.RealTime(t)
	const processes = 4
	f := newFleet(t, env)
	o := &ratelimit.Options{
		Config:  ratelimit.Config{Rate: ratelimit.PerSecond(1_000_000), Burst: 1_500_000, Slack: 1_500_000, Period: 500 * time.Millisecond},
		Timeout: testwait.Timeout,
	}
	limiters := f.joinN(processes, o)
	concurrently(limiters, func(_ int, l *ratelimit.Limiter) { f.spend(l, 10_000) }) // warm up
	start, spent, before := time.Now(), f.total(), env.Server.Cost(t)
	until := start.Add(3 * time.Second)
	concurrently(limiters, func(_ int, l *ratelimit.Limiter) {
		for time.Now().Before(until) {
			f.spend(l, 1_000)
			time.Sleep(10 * time.Millisecond) // the demand must not depend on the machine's speed
		}
	})
	cost := env.Server.Cost(t).Sub(before)
	periods := float64(time.Since(start)) / float64(o.Config.Period)
	t.Logf("%d tokens in %.1f periods of %d processes: %+v", f.total()-spent, periods, processes, cost)
	require.LessOrEqual(t, float64(cost.Commits), 2*processes*(periods+1), "commits")
	require.Zero(t, cost.Watches+cost.Events, "watches and events")
}

// testCostExact checks that Exact mode costs one commit per admitted request and none per refusal.
func testCostExact(t *testing.T, env *suite.Env) {
	const burst = 20
	f := newFleet(t, env)
	o := options(noRefill, burst)
	o.Config.Mode = ratelimit.Exact
	l := f.join(o)
	client := env.Client(t, recipetest.Options{})
	f.spend(l, 5)
	before := env.Server.Cost(t)
	n := f.spend(l, 10)
	cost := env.Server.Cost(t).Sub(before)
	require.EqualValues(t, 10, n)
	require.Equal(t, 10, cost.Commits)
	f.drain(l, burst-15)
	before = env.Server.Cost(t)
	for range 10 {
		f.requireRefused(l)
	}
	require.Zero(t, env.Server.Cost(t).Sub(before).Commits, "a refusal writes nothing")
	require.EqualValues(t, burst, f.inspect(client).Admitted)
}
