package ratelimit

import (
	"context"
	"math/rand/v2"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/memory"
)

// TestStrictKeepsRefillingOnASlowStore saturates a slow store with processes that wait and poll. Their writes start new
// bases all the time, which must not stop the refill or starve a process.
func TestStrictKeepsRefillingOnASlowStore(t *testing.T) {
	const (
		processes = 10
		latency   = 30 * time.Millisecond
		duration  = 20 * time.Second
	)
	for name, tc := range map[string]struct {
		config Config
		least  float64 // the fraction of the rate that is used
	}{
		"leased": {Config{Rate: PerSecond(40), Burst: 20}, 0.85},
		"exact":  {Config{Rate: PerSecond(40), Burst: 20, Mode: Exact}, 0.85},
		"window": {Config{Rate: PerSecond(40), Policy: Window}, 0.6},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				config, err := tc.config.complete()
				require.NoError(t, err)
				server, begun := memory.NewServer(), time.Now()
				spent := make([]int64, processes)
				var wg sync.WaitGroup
				for i := range processes {
					store, err := memory.NewStore(server, nil)
					require.NoError(t, err)
					client, err := recipes.NewClient(newFar(silent{store}, uint64(i), latency), nil)
					require.NoError(t, err)
					l, err := New(client, "api", &Options{Config: config, Strict: true})
					require.NoError(t, err)
					wg.Go(func() {
						spent[i] = pollAndWait(t, l, rand.New(rand.NewPCG(uint64(i), 38)), begun.Add(duration))
						assert.NoError(t, l.Close(t.Context()))
						assert.NoError(t, client.Close())
					})
				}
				wg.Wait()
				var total int64
				for _, n := range spent {
					total += n
				}
				rate := config.Rate.perSecond()
				require.Greater(t, float64(total), tc.least*rate*duration.Seconds())
				require.LessOrEqual(t, float64(total), float64(config.Limit())+rate*time.Since(begun).Seconds())
			})
		})
	}
}

// pollAndWait mixes Allow and Wait calls until the deadline, and returns the tokens that it received.
func pollAndWait(t *testing.T, l *Limiter, rnd *rand.Rand, deadline time.Time) (spent int64) {
	for time.Now().Before(deadline) {
		n, decide := 1+rnd.Int64N(3), l.AllowN
		if rnd.IntN(4) == 0 {
			decide = l.WaitN
		}
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
		d, err := decide(ctx, "", n)
		cancel()
		if assert.NoError(t, err, "a waiter starved") && d.OK {
			spent += n
		}
		time.Sleep(time.Duration(5+rnd.IntN(100)) * time.Millisecond)
	}
	return spent
}
