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

	"github.com/lockctl/lockctl/internal/testing/ratetrace"
	"github.com/lockctl/lockctl/internal/testing/soak"
	"github.com/lockctl/lockctl/internal/testing/tier"
	"github.com/lockctl/lockctl/recipes/memory"
)

// A workload records the tokens that simulated processes spend. Its runProcess method simulates processes that start
// and stop, and that use every kind of request over links that are slow, stall, disconnect and lose replies.
type workload struct {
	t        *testing.T
	server   *memory.Server
	config   Config
	start    time.Time
	duration time.Duration

	mu    sync.Mutex
	spent []ratetrace.Result
	wg    sync.WaitGroup
}

// recordSpend records tokens that were spent just now.
func (w *workload) recordSpend(n int64) { w.recordSpendSince(time.Now(), n) }

// recordSpendSince records tokens that were spent at some point during a call.
func (w *workload) recordSpendSince(called time.Time, n int64) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.spent = append(w.spent, ratetrace.Result{Request: ratetrace.Request{N: n}, Sent: called.Sub(w.start), Answered: time.Since(w.start), OK: true})
}

func (w *workload) overshoot(config Config) float64 {
	return ratetrace.Overshoot(w.spent, idealOf(config))
}

func (w *workload) total() (n int64) {
	for _, r := range w.spent {
		n += r.N
	}
	return n
}

func (w *workload) done() bool { return time.Since(w.start) >= w.duration }

// runProcess repeatedly starts a limiter, uses it under faults and closes it, until the workload is done.
func (w *workload) runProcess(rnd *rand.Rand) {
	for !w.done() {
		link := &memory.Link{}
		store := newStore(w.t, w.server, &memory.Options{Link: link})
		client := clientOf(w.t, newSlowStore(store, rnd.Uint64(), 8*time.Millisecond))
		l := mustNew(w.t, client, &Options{Config: w.config})
		for range 100 + rnd.IntN(300) {
			if w.done() {
				break
			}
			w.injectFault(rnd, link)
			w.request(rnd, l)
			pause := time.Duration(rnd.Int64N(int64(30 * time.Millisecond)))
			if rnd.IntN(40) == 0 {
				pause = time.Duration(rnd.Int64N(int64(3 * time.Second)))
			}
			time.Sleep(pause)
		}
		if rnd.IntN(2) == 0 {
			link.Resume()
		}
		_ = l.Close(context.Background()) // the link may be stalled
		link.Resume()
		_ = client.Close()
	}
}

func (w *workload) injectFault(rnd *rand.Rand, link *memory.Link) {
	switch rnd.IntN(60) {
	case 0:
		link.StallBoth()
	case 1:
		link.StallReplies()
	case 2:
		link.LoseReply()
	case 3:
		link.Cut()
	case 4, 5, 6, 7, 8, 9:
		link.Resume()
	}
}

// request spends tokens in a randomly chosen way.
func (w *workload) request(rnd *rand.Rand, l *Limiter) {
	ctx, cancel := context.WithTimeout(context.Background(), 300*time.Millisecond)
	defer cancel()
	n := 1 + rnd.Int64N(max(w.config.Burst/8, 1))
	switch rnd.IntN(4) {
	case 0: // drain the budget
		for range 1000 {
			called := time.Now()
			d, err := l.AllowN(ctx, "", n)
			if err != nil || !d.OK {
				return
			}
			w.recordSpendSince(called, n)
		}
	case 1:
		called := time.Now()
		if d, err := l.AllowN(ctx, "", n); err == nil && d.OK {
			w.recordSpendSince(called, n)
		}
	case 2:
		if d, err := l.WaitN(ctx, "", n); err == nil && d.OK {
			w.recordSpend(n)
		}
	case 3: // a reservation that may be canceled
		r, err := l.ReserveN(ctx, "", n)
		if err != nil {
			return
		}
		select {
		case <-r.Ready():
		case <-ctx.Done():
		}
		time.Sleep(time.Duration(rnd.Int64N(int64(100 * time.Millisecond))))
		if rnd.IntN(2) == 0 {
			bounded, cancel := context.WithTimeout(context.Background(), time.Millisecond)
			defer cancel()
			if _, err := r.Wait(bounded); err == nil {
				w.recordSpend(n)
			}
		}
		r.Cancel()
	}
}

// Processes with room for one key use three keys concurrently. The tokens that evicted keys return must not push a
// budget over its limit, and eviction must not fail waiters.
func TestEvictionKeepsUpperBound(t *testing.T) {
	tier.Long(t)
	for range 10 {
		seed := rand.Uint64()
		synctest.Test(t, func(t *testing.T) {
			config, err := Config{Rate: PerSecond(200), Burst: 60}.withDefaults()
			require.NoError(t, err)
			server := memory.NewServer()
			keys := []string{"ann", "bob", "eve"}
			workloads := map[string]*workload{}
			for _, key := range keys {
				workloads[key] = &workload{t: t, start: time.Now()}
			}
			var wg sync.WaitGroup
			for _, l := range newFleet(t, server, seed, 2, 8*time.Millisecond, config) {
				l.opts.MaxKeys = 1
				for i := range 3 {
					rnd := rand.New(rand.NewPCG(seed, uint64(i)))
					wg.Go(func() {
						for range 500 {
							key, n := keys[rnd.IntN(3)], 1+rnd.Int64N(10)
							use := l.AllowN
							if rnd.IntN(3) == 0 {
								use = l.WaitN
							}
							called := time.Now()
							d, err := use(t.Context(), key, n)
							if assert.NoError(t, err, "seed %d", seed) && d.OK {
								workloads[key].recordSpendSince(called, n)
							}
							time.Sleep(time.Duration(rnd.Int64N(int64(30 * time.Millisecond))))
						}
					})
				}
			}
			wg.Wait()
			for key, w := range workloads {
				require.LessOrEqual(t, w.overshoot(config), 1e-6, "seed %d, key %s", seed, key)
				require.NotEmpty(t, w.spent)
			}
		})
	}
}

// The upper bound must hold for every interval.
func TestUpperBoundHoldsUnderFaults(t *testing.T) {
	seeds := soak.Or(8, 25)
	if testing.Short() {
		seeds = 2
	}
	for _, mode := range []Mode{Leased, Exact} {
		t.Run(string(mode), func(t *testing.T) {
			for range seeds {
				seed := rand.Uint64()
				synctest.Test(t, func(t *testing.T) {
					rnd := rand.New(rand.NewPCG(seed, 0))
					config, err := Config{Rate: Rate{50 + rnd.Int64N(500), time.Second}, Burst: 1 + rnd.Int64N(500), Mode: mode}.withDefaults()
					require.NoError(t, err)
					w := &workload{t: t, server: memory.NewServer(), config: config, start: time.Now(), duration: 60 * time.Second}
					for i := range 1 + rnd.IntN(4) {
						w.wg.Go(func() { w.runProcess(rand.New(rand.NewPCG(seed, uint64(i+1)))) })
					}
					w.wg.Wait()
					total := w.total()
					allowed := config.Burst + int64(config.Rate.perSecond()*time.Since(w.start).Seconds()) // the last requests overrun
					t.Logf("seed %d: %v burst %d: spent %d of %d", seed, config.Rate, config.Burst, total, allowed)
					require.LessOrEqual(t, w.overshoot(config), 1e-6, "seed %d", seed)
					require.LessOrEqual(t, total, allowed)
					require.Positive(t, total, "seed %d", seed)
				})
			}
		})
	}
}

// The reserved tokens expire and the key is evicted before Wait is called.
func TestReservationSurvivesEviction(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		client := newClient(t, memory.NewServer(), nil)
		l := mustNew(t, client, &Options{Config: Config{Rate: PerSecond(10), Burst: 10}, MaxKeys: 1})
		r, err := l.ReserveN(t.Context(), "ann", 10)
		require.NoError(t, err)
		<-r.Ready()
		time.Sleep(10 * time.Second)
		mustAllow(t, l, "bob")
		for range 2 { // the second Wait takes no more tokens
			d, err := r.Wait(t.Context())
			require.NoError(t, err)
			require.True(t, d.OK)
		}
		require.False(t, mustAllow(t, l, "ann").OK, "the reservation should have spent all tokens")
		require.NoError(t, l.Close(t.Context()))
		require.NoError(t, client.Close())
	})
}

func TestExpiredReservationIsRequeuedOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		link := &memory.Link{}
		client := newClient(t, memory.NewServer(), link)
		l := mustNew(t, client, &Options{Config: Config{Rate: PerSecond(10), Burst: 10}})
		r, err := l.ReserveN(t.Context(), "", 10)
		require.NoError(t, err)
		<-r.Ready()
		time.Sleep(10 * time.Second)
		// Simulate two Wait calls that both saw the reservation ready. No new tokens may arrive between them.
		link.StallRequests()
		for range 2 {
			_, done, err := r.trySpend()
			require.NoError(t, err)
			require.False(t, done)
		}
		link.Resume()
		d, err := r.Wait(t.Context())
		require.NoError(t, err)
		require.True(t, d.OK)
		require.NoError(t, l.Close(t.Context()))
		require.NoError(t, client.Close())
	})
}

func TestWildcardFreezeSparesConcurrencyLimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		client := newClient(t, memory.NewServer(), nil)
		defer client.Close()
		limit, err := NewConcurrency(client, "api", 1)
		require.NoError(t, err)
		_, err = client.Freeze(t.Context(), "*", nil)
		require.NoError(t, err)
		for _, admitted := range []bool{true, false} {
			_, d, err := limit.TryAcquire(t.Context(), "tenant")
			require.NoError(t, err)
			require.Equal(t, admitted, d.OK)
		}
	})
}
