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
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/memory"
)

func TestContentionLongerThanTheTimeoutRefusesNothing(t *testing.T) {
	for _, mode := range []Mode{Leased, Exact} {
		synctest.Test(t, func(t *testing.T) {
			start := time.Now()
			var wg sync.WaitGroup
			for _, l := range newFleet(t, memory.NewServer(), 1, 32, 10*time.Millisecond, Config{Rate: PerSecond(1), Burst: 64, Mode: mode}) {
				l.opts.Timeout = maxBriefTimeout
				wg.Go(func() {
					d, err := l.Allow(t.Context(), "ann")
					assert.NoError(t, err)
					assert.True(t, d.OK)
				})
			}
			wg.Wait()
			require.Greater(t, time.Since(start), maxBriefTimeout)
		})
	}
}

func TestQuietKeyUsesTheStoreAgainAfterAnOutage(t *testing.T) {
	withCountingStore(t, &Options{Config: Config{Rate: PerSecond(10)}}, func(t *testing.T, _ *recipes.Client, l *Limiter, store *countingStore) {
		store.down.Store(true)
		for range 2 {
			require.True(t, mustAllow(t, l, "ann").Degraded)
			time.Sleep(5 * time.Second)
		}
		store.down.Store(false)
		time.Sleep(2 * maxBackoff)
		require.True(t, mustAllow(t, l, "ann").OK)
	})
}

func TestAllowIsAdmittedAlongsideWaitersWhileTokensLast(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		limiters := newFleet(t, memory.NewServer(), 1, 2, time.Millisecond, Config{Rate: PerSecond(100), Burst: 20})
		for i := range 200 {
			var wg sync.WaitGroup
			for _, use := range []func(context.Context, string) (Decision, error){limiters[i%2].Wait, limiters[i/2%2].Allow} {
				wg.Go(func() {
					d, err := use(t.Context(), "")
					assert.NoError(t, err)
					assert.True(t, d.OK)
				})
			}
			wg.Wait()
			time.Sleep(40 * time.Millisecond)
		}
	})
}

// TestNoProcessStarves overloads a key with every mix of callers that poll and callers that wait.
func TestNoProcessStarves(t *testing.T) {
	tier.Long(t)
	const processes = 10
	for config, mixes := range map[Config][]int{
		{Rate: PerSecond(20), Burst: 5}:              {0, 1, 5, 9, processes},
		{Rate: PerSecond(20), Burst: 5, Mode: Exact}: {5, 9},
		{Rate: PerSecond(200), Burst: 100}:           {0, 5, processes},
		{Rate: PerSecond(5), Burst: 1}:               {processes},
	} {
		for _, waiters := range mixes {
			synctest.Test(t, func(t *testing.T) {
				ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
				defer cancel()
				var admitted [processes]int64
				var wg sync.WaitGroup
				for i, l := range newFleet(t, memory.NewServer(), 1, processes, 2*time.Millisecond, config) {
					use, rnd := l.Allow, rand.New(rand.NewPCG(1, uint64(i)))
					if i < waiters {
						use = l.Wait
					}
					wg.Go(func() {
						for ctx.Err() == nil {
							if d, _ := use(ctx, ""); d.OK {
								admitted[i]++
							}
							time.Sleep(time.Duration(rnd.Int64N(int64(40 * time.Millisecond))))
						}
					})
				}
				wg.Wait()
				t.Logf("%+v, %d waiters: %v", config, waiters, admitted)
				total := int64(0)
				for _, n := range admitted {
					total += n
					if config.Burst > 1 { // a single token goes to the first caller
						require.GreaterOrEqual(t, n, 20*config.Rate.Tokens/processes/4, "a quarter of an equal share")
					}
				}
				require.Greater(t, total, 20*config.Rate.Tokens*9/10)
			})
		}
	}
}

func TestKeysUsedByManyProcessesAreAllPruned(t *testing.T) {
	for _, config := range []Config{{Rate: PerSecond(1), Burst: 5}, {Rate: Rate{5, 3 * time.Second}, Policy: Window}, {Rate: PerSecond(50), Burst: 50}} {
		synctest.Test(t, func(t *testing.T) {
			rnd := rand.New(rand.NewPCG(1, 1))
			limiters := newFleet(t, memory.NewServer(), 1, 3, 2*time.Millisecond, config)
			for range 300 {
				l, key := limiters[rnd.IntN(3)], fmt.Sprint(rnd.IntN(50))
				for range 1 + rnd.IntN(8) {
					mustAllow(t, l, key)
				}
				time.Sleep(time.Duration(rnd.Int64N(int64(100 * time.Millisecond))))
			}
			time.Sleep(time.Minute)
			keys, err := limiters[0].client.Objects(t.Context(), recipes.Filter{Kinds: []recipes.Kind{recipes.KindLimiter}, Prefix: "api/"})
			require.NoError(t, err)
			require.Zero(t, len(keys), "%+v", config)
		})
	}
}

// Other processes compete with the waiter by taking each token as soon as it arrives.
func TestLargeWaiterIsNotStarvedBySmallCalls(t *testing.T) {
	tier.Long(t)
	for _, mode := range []Mode{Leased, Exact} {
		synctest.Test(t, func(t *testing.T) {
			limiters := newFleet(t, memory.NewServer(), 1, 4, 2*time.Millisecond, Config{Rate: PerSecond(40), Burst: 20, Mode: mode})
			ctx, cancel := context.WithCancel(t.Context())
			var wg sync.WaitGroup
			defer wg.Wait()
			defer cancel()
			for _, l := range limiters[1:] {
				wg.Go(func() {
					for ctx.Err() == nil {
						_, _ = l.Allow(ctx, "") // only the load matters
						time.Sleep(8 * time.Millisecond)
					}
				})
			}
			for range 10 {
				time.Sleep(2 * time.Second)
				start := time.Now()
				limited, stop := context.WithTimeout(ctx, 3*time.Second)
				_, err := limiters[0].WaitN(limited, "", 8)
				stop()
				require.NoError(t, err, "%s, after %v", mode, time.Since(start))
			}
		})
	}
}

func TestRetryAfterOfALargeRequestCountsOnlyTheShortfall(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		limiters := newFleet(t, memory.NewServer(), 1, 3, time.Millisecond, Config{Rate: Rate{600, time.Hour}, Burst: 600})
		for i := range 301 {
			d, err := limiters[i%3].Allow(t.Context(), "")
			require.NoError(t, err)
			require.True(t, d.OK)
		}
		time.Sleep(3 * time.Second) // unused leases are returned
		for i := range 40 {         // enough to make the key busy
			_, err := limiters[1].AllowN(t.Context(), "", 400)
			require.NoError(t, err, i)
		}
		d, err := limiters[0].AllowN(t.Context(), "", 300)
		require.NoError(t, err)
		require.False(t, d.OK)
		require.Less(t, d.RetryAfter, 10*time.Second)
		time.Sleep(d.RetryAfter)
		d, err = limiters[2].AllowN(t.Context(), "", 300)
		require.NoError(t, err)
		require.True(t, d.OK)
	})
}

func TestCloseReportsRefusedKeys(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newFleet(t, memory.NewServer(), 1, 1, 0, Config{Rate: Rate{1, time.Hour}})[0]
		for range 4 {
			mustAllow(t, l, "ann")
		}
		require.NoError(t, l.Close(t.Context()))
		refused, err := TopRefused(t.Context(), l.client, "api")
		require.NoError(t, err)
		require.Len(t, refused, 1)
		require.EqualValues(t, 3, refused[0].Tokens)
		state, err := Inspect(t.Context(), l.client, KeyName("api", "ann"))
		require.NoError(t, err)
		require.EqualValues(t, 3, state.Denied)
	})
}

// A call can read the clock, be descheduled while a round admits another call, and only then check for a hold-off.
func TestDescheduledCallIsNotRefusedLocally(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for _, mode := range []Mode{Leased, Exact} {
			l := newFleet(t, memory.NewServer(), 1, 1, time.Millisecond, Config{Rate: PerSecond(100), Burst: 100, Mode: mode})[0]
			before := l.now()
			time.Sleep(time.Millisecond)
			d, err := l.Allow(t.Context(), "")
			require.NoError(t, err)
			require.True(t, d.OK)
			b, err := l.bucket("")
			require.NoError(t, err)
			require.False(t, b.refusesLocally(1, before), mode)
		}
	})
}

// A call can miss the lease, and be descheduled while a round leases the last tokens and starts a hold-off.
func TestDescheduledCallSpendsTheRenewedLease(t *testing.T) {
	const limit = 200
	for _, config := range []Config{{Rate: PerSecond(100), Burst: limit}, {Rate: PerSecond(limit), Policy: Window}} {
		synctest.Test(t, func(t *testing.T) {
			l := newFleet(t, memory.NewServer(), 1, 1, 0, config)[0]
			b, err := l.bucket("")
			require.NoError(t, err)
			spent := 0
			for ; !b.refusesLocally(1, l.now()); spent++ {
				require.True(t, mustAllow(t, l, "").OK)
				synctest.Wait()
			}
			require.Less(t, spent, limit, "the hold-off must start while tokens are left")

			for ; spent <= limit; spent++ {
				d, err := b.allowSlow(t.Context(), 1)
				require.NoError(t, err)
				require.Equal(t, spent < limit, d.OK, "%+v, after %d tokens", config, spent)
			}
		})
	}
}
