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
		config   Config
		minUsage float64 // the fraction of the rate that is used
	}{
		"leased": {Config{Rate: PerSecond(40), Burst: 20}, 0.85},
		"exact":  {Config{Rate: PerSecond(40), Burst: 20, Mode: Exact}, 0.85},
		"window": {Config{Rate: PerSecond(40), Policy: Window}, 0.6},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				config, err := tc.config.withDefaults()
				require.NoError(t, err)
				s := &simulation{
					t: t, rnd: rand.New(rand.NewPCG(0, 1)), server: memory.NewServer(), config: config, latency: latency, strict: true,
				}
				start, spent := time.Now(), make([]int64, processes)
				var wg sync.WaitGroup
				for i := range processes {
					l, rnd := s.process().Limiter, rand.New(rand.NewPCG(uint64(i), 2))
					wg.Go(func() { spent[i] = pollAndWait(t, l, rnd, start.Add(duration)) })
				}
				wg.Wait()
				var total int64
				for _, n := range spent {
					total += n
				}
				rate := config.Rate.perSecond()
				require.Greater(t, float64(total), tc.minUsage*rate*duration.Seconds())
				require.LessOrEqual(t, float64(total), float64(config.Limit())+rate*time.Since(start).Seconds())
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
