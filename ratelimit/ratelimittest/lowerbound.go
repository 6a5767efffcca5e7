package ratelimittest

import (
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/ratetrace"
	"github.com/lockctl/lockctl/internal/testing/simtime"
	"github.com/lockctl/lockctl/internal/testing/soak"
	"github.com/lockctl/lockctl/internal/testing/suite"
	"github.com/lockctl/lockctl/internal/testing/testwait"
	"github.com/lockctl/lockctl/internal/testing/tier"
	"github.com/lockctl/lockctl/ratelimit"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/recipetest"
)

var modes = []ratelimit.Mode{ratelimit.Leased, ratelimit.Exact}

// testPageLoad sends simultaneous requests, far below the limit, to new and existing keys.
func testPageLoad(t *testing.T, env *suite.Env) {
	f := newFleet(t, env)
	o := options(ratelimit.Rate{Tokens: 1000, Per: time.Hour}, 1000)
	limiters := f.joinN(3, o)
	for page := range 6 {
		var wg sync.WaitGroup
		for i := range 6 {
			wg.Go(func() {
				d, err := limiters[i%(1+page%3)].Allow(testwait.Context(t), fmt.Sprint(page/2))
				assert.NoError(t, err)
				assert.True(t, d.OK, "page %d", page)
			})
		}
		wg.Wait()
	}
}

// testRoundRobinRefills spreads a slow client over several processes, for several times the burst.
func testRoundRobinRefills(t *testing.T, env *suite.Env) {
	tier.RealTime(t)
	for _, mode := range modes {
		f := newFleet(t, env)
		o := options(ratelimit.PerSecond(100), 4)
		o.Config.Mode = mode
		limiters := f.joinN(5, o)
		key := string(mode)
		set(t, env.Client(t, recipetest.Options{}), ratelimit.KeyName(name, key), o.Config)
		for i := range 20 {
			require.True(t, allow(t, limiters[i%len(limiters)], key).OK, "%s, request %d", mode, i)
			time.Sleep(20 * time.Millisecond) // the client's pace
		}
	}
}

// testRetryAfter checks that a refused client that waits for RetryAfter is admitted by another process.
func testRetryAfter(t *testing.T, env *suite.Env) {
	tier.RealTime(t)
	f := newFleet(t, env)
	o := options(ratelimit.PerSecond(2), 2)
	limiters := f.joinN(2, o)
	for i := range 4 {
		var d ratelimit.Decision
		testwait.Eventually(t, "a refusal", func() bool {
			d = f.allow(limiters[i%2], 1)
			return !d.OK
		})
		time.Sleep(d.RetryAfter)
		require.True(t, f.allow(limiters[(i+1)%2], 1).OK, "after %v", d.RetryAfter)
	}
}

// testGeneratedTraces compares the limiter with an ideal one.
func testGeneratedTraces(t *testing.T, env *suite.Env) {
	tier.RealTime(t)
	configs := []ratelimit.Config{
		{Rate: ratelimit.PerSecond(100), Burst: 100},
		{Rate: ratelimit.PerSecond(20), Burst: 20},
		{Rate: ratelimit.Rate{Tokens: 1000, Per: time.Hour}, Burst: 100},
		{Rate: ratelimit.Rate{Tokens: 60, Per: 2 * time.Second}, Policy: ratelimit.Window},
	}
	for seed := range uint64(soak.Or(1, 24)) {
		simtime.Subtest(t, fmt.Sprint(seed), func(t *testing.T) {
			rnd := rand.New(rand.NewPCG(seed, 1))
			config := configs[seed%uint64(len(configs))]
			limit := ratetrace.Limit{Tokens: float64(config.Rate.Tokens), Per: config.Rate.Per, Burst: float64(config.Burst)}
			offered := limit.Half()
			config.Mode = modes[seed/uint64(len(configs))%3/2]
			if config.Mode == ratelimit.Exact {
				offered = ratetrace.Limit{Tokens: 2 * limit.Tokens, Per: limit.Per, Burst: 2 * limit.Burst}
			}
			shape := ratetrace.RandomShape(rnd, limit.Half())
			shape.Processes = min(shape.Processes, soak.Or(4, 32))
			results := ratetrace.Replay(shape.Generate(rnd, offered, 400, soak.Or(time.Second, 5*time.Second)), func() ratetrace.Process {
				client := env.Open(t, recipetest.Options{})
				l, err := ratelimit.New(client, fmt.Sprint(name, seed), &ratelimit.Options{Config: config, Timeout: testwait.Timeout})
				require.NoError(t, err)
				return process{t, client, l}
			})
			t.Logf("%+v; %v: %d requests, %d refused", config, shape, len(results), len(ratetrace.Refused(results)))
			require.Less(t, ratetrace.Overshoot(results, limit), 0.01)
			if config.Mode == ratelimit.Exact {
				require.Empty(t, ratetrace.FalseRefusals(results, limit))
			} else {
				require.Empty(t, ratetrace.RefusedWithin(results, limit.Half()))
			}
		})
	}
}

// A process is a limiter with its own client.
type process struct {
	t       *testing.T
	client  *recipes.Client
	limiter *ratelimit.Limiter
}

func (p process) Allow(n int64) bool {
	d, err := p.limiter.AllowN(testwait.Context(p.t), "ann", n)
	assert.NoError(p.t, err)
	return d.OK
}

func (p process) Stop(crash bool) {
	if !crash {
		assert.NoError(p.t, p.limiter.Close(testwait.Context(p.t)))
	}
	assert.NoError(p.t, p.client.Close())
	_ = p.limiter.Close(testwait.Context(p.t)) // after a crash it can't return its lease
}
