package ratelimit

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/tier"
	"github.com/lockctl/lockctl/recipes/memory"
)

// The processes' requests together exceed the capacity, so partial grants could deadlock.
func TestCompetingLargeRequestsAllComplete(t *testing.T) {
	tier.Long(t)
	for _, policy := range []Policy{Bucket, Window} {
		t.Run(string(policy), func(t *testing.T) {
			for range 20 {
				seed := rand.Uint64()
				synctest.Test(t, func(t *testing.T) {
					rnd := rand.New(rand.NewPCG(seed, 0))
					config := Config{Rate: PerSecond(1 + rnd.Int64N(30)), Policy: policy}
					if policy == Bucket {
						config.Burst = 2 + rnd.Int64N(30)
						config.Slack = max(rnd.Int64N(10)-5, 0)
					}
					config, err := config.withDefaults()
					require.NoError(t, err)
					limiters := newFleet(t, memory.NewServer(), seed, 2+rnd.IntN(4), 8*time.Millisecond, config)
					w := &workload{t: t, start: time.Now()}
					var wg sync.WaitGroup
					for i, l := range limiters {
						rnd := rand.New(rand.NewPCG(seed, uint64(i+1)))
						wg.Go(func() {
							for range 5 {
								n := max(config.Limit()-rnd.Int64N(3), 1)
								ctx, cancel := context.WithTimeout(t.Context(), 10*time.Minute)
								_, err := l.WaitN(ctx, "", n)
								cancel()
								if !assert.NoError(t, err, "seed %d", seed) {
									return
								}
								w.recordSpend(n)
								time.Sleep(time.Duration(rnd.Int64N(int64(time.Second))))
							}
						})
					}
					wg.Wait()
					total := w.total()
					took := time.Since(w.start).Seconds()
					t.Logf("seed %d: %v burst %d, %d processes: used %.2f", seed, config.Rate, config.Burst, len(limiters), float64(total)/(float64(config.Limit())+took*config.Rate.perSecond()))
					require.LessOrEqual(t, w.overshoot(config), float64(config.Slack)+1e-6, "seed %d", seed)
				})
			}
		})
	}
}

// For the first six seconds, the record already lists maxProcs other processes. The unlisted processes must still get
// tokens, without exceeding the limit.
func TestUnlistedProcessesAreServedWhenRecordIsFull(t *testing.T) {
	tier.Long(t)
	synctest.Test(t, func(t *testing.T) {
		seed := rand.Uint64()
		config, err := Config{Rate: PerSecond(50), Burst: 20}.withDefaults()
		require.NoError(t, err)
		server := memory.NewServer()
		limiters := newFleet(t, server, seed, 3, 8*time.Millisecond, config)
		reg, err := openRegister(limiters[0].client, "api")
		require.NoError(t, err)
		_, err = reg.Update(t.Context(), func(s record) (record, error) {
			s = *newRecord(config, "test")
			s.Procs = map[string]proc{}
			for i := range maxProcs {
				s.Procs[fmt.Sprint(i)] = proc{Seq: 1, Demand: 1, Until: int64(6 * time.Second)}
			}
			return s, nil
		})
		require.NoError(t, err)
		w := &workload{t: t, start: time.Now(), duration: 12 * time.Second}
		earlyCalls := 0
		var wg sync.WaitGroup
		for i, l := range limiters {
			rnd := rand.New(rand.NewPCG(seed, uint64(i)))
			wg.Go(func() {
				for !w.done() {
					ctx, cancel := context.WithTimeout(t.Context(), 3*time.Second)
					n, use := 1+rnd.Int64N(8), l.AllowN
					if rnd.IntN(3) == 0 {
						use = l.WaitN
					}
					d, err := use(ctx, "", n)
					cancel()
					if err == nil && d.OK {
						w.recordSpend(n)
					}
					if rnd.IntN(20) == 0 {
						r, err := l.ReserveN(t.Context(), "", n)
						assert.NoError(t, err)
						time.Sleep(time.Duration(rnd.Int64N(int64(time.Second))))
						r.Cancel()
					}
					time.Sleep(time.Duration(rnd.Int64N(int64(400 * time.Millisecond))))
				}
			})
		}
		wg.Wait()
		for _, s := range w.spent {
			if s.Answered < 5*time.Second {
				earlyCalls++
			}
		}
		require.Greater(t, earlyCalls, 10, "seed %d", seed)
		total := w.total()
		for _, l := range limiters {
			require.NoError(t, l.Close(t.Context()))
		}
		v, err := reg.Get(t.Context())
		require.NoError(t, err)
		t.Logf("seed %d: spent %d tokens, %d calls admitted while unlisted, %d tokens counted", seed, total, earlyCalls, v.Value.Admitted)
		require.LessOrEqual(t, total, v.Value.Admitted, "seed %d: every spent token should be counted", seed)
		require.LessOrEqual(t, v.Value.Admitted, config.Burst+int64(config.Rate.perSecond()*17), "seed %d", seed)
	})
}
