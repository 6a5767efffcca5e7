package ratelimit

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/soak"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/driver"
	"github.com/lockctl/lockctl/recipes/memory"
)

// A slowStore adds a random delay to each request and each reply.
type slowStore struct {
	driver.Store
	maxDelay time.Duration

	mu  sync.Mutex
	rnd *rand.Rand
}

func newSlowStore(store driver.Store, seed uint64, maxDelay time.Duration) *slowStore {
	return &slowStore{Store: store, maxDelay: maxDelay, rnd: rand.New(rand.NewPCG(seed, 1))}
}

func (s *slowStore) delay() {
	if s.maxDelay > 0 {
		s.mu.Lock()
		d := time.Duration(s.rnd.Int64N(int64(s.maxDelay)))
		s.mu.Unlock()
		time.Sleep(d)
	}
}

func (s *slowStore) List(ctx context.Context, scope driver.Scope) ([]driver.Entry, error) {
	s.delay()
	defer s.delay()
	return s.Store.List(ctx, scope)
}

func (s *slowStore) Swap(ctx context.Context, old driver.Entry, value []byte) (driver.Entry, error) {
	s.delay()
	defer s.delay()
	return s.Store.Swap(ctx, old, value)
}

// newClient returns a client of server. link may be nil.
func newClient(t *testing.T, server *memory.Server, link *memory.Link) *recipes.Client {
	t.Helper()
	return clientOf(t, newStore(t, server, &memory.Options{Link: link}))
}

// newFleet returns n limiters, each with its own client and slowStore. They are closed when the test ends.
func newFleet(t *testing.T, server *memory.Server, seed uint64, n int, delay time.Duration, c Config) []*Limiter {
	var fleet []*Limiter
	for i := range n {
		store := newStore(t, server, nil)
		client := clientOf(t, newSlowStore(store, seed+uint64(i), delay))
		l := mustNew(t, client, &Options{Config: c})
		fleet = append(fleet, l)
		t.Cleanup(func() {
			require.NoError(t, l.Close(context.Background()))
			require.NoError(t, client.Close())
		})
	}
	return fleet
}

// Under overload, the processes use nearly the whole rate without exceeding it.
func TestOverloadUsesWholeRate(t *testing.T) {
	for name, tc := range map[string]struct {
		config   Config
		minUsage float64
	}{
		"million": {Config{Rate: PerSecond(1_000_000), Burst: 1_000_000, Slack: 2_000_000, Period: time.Second}, 0.99},
		"strict":  {Config{Rate: PerSecond(5_000), Burst: 5_000}, 0.98},
		"small":   {Config{Rate: PerSecond(400), Burst: 100}, 0.9},
	} {
		for _, processes := range []int{1, 3, 8} {
			t.Run(fmt.Sprintf("%s/%d", name, processes), func(t *testing.T) {
				t.Parallel()
				synctest.Test(t, func(t *testing.T) { testUtilization(t, tc.config, tc.minUsage, processes) })
			})
		}
	}
}

func testUtilization(t *testing.T, config Config, minUsage float64, processes int) {
	seed := rand.Uint64()
	server := memory.NewServer()
	limiters := newFleet(t, server, seed, processes, 4*time.Millisecond, config)
	start := time.Now()
	var spent []spending
	due := make([]float64, processes)
	share := config.Rate.perSecond() / float64(processes) / 1000
	measured, commits := int64(0), 0
	warmup, duration := 5*time.Second, soak.Or(25*time.Second, 65*time.Second)
	done := make(chan struct{}, processes)
	results := make([][]spending, processes)
	for i, l := range limiters {
		go func() {
			for time.Since(start) < duration {
				due[i] = min(due[i]+1.3*share, 20*share+1)
				if time.Since(start) < warmup {
					due[i] += share
				}
				n := int64(0)
				for ; due[i] >= 1; due[i]-- {
					step := int64(max(share/50, 1)) // fewer calls
					if due[i] < float64(step) {
						break
					}
					due[i] -= float64(step - 1)
					if d, err := l.AllowN(context.Background(), "", step); err != nil || !d.OK {
						break
					}
					n += step
				}
				results[i] = append(results[i], spending{int64(time.Since(start)), n})
				time.Sleep(time.Millisecond)
			}
			done <- struct{}{}
		}()
	}
	time.Sleep(warmup)
	commits = server.Counts().Commits
	for range limiters {
		<-done
	}
	commits = server.Counts().Commits - commits
	for _, r := range results {
		for _, s := range r {
			spent = append(spent, s)
			if s.at >= int64(warmup) {
				measured += s.n
			}
		}
	}
	c, err := config.withDefaults()
	require.NoError(t, err)
	used := float64(measured) / (c.Rate.perSecond() * (duration - warmup).Seconds())
	last := limiters[0].base.syncer.replica.known.Value
	t.Logf("%d processes, seed %d: used %.4f, %d commits, base %d, level %d", processes, seed, used, commits, last.Base, last.Level)
	require.LessOrEqual(t, overshoot(spent, c), float64(c.Slack)+1e-6)
	// Tokens that accrue in the last period would only be granted in the next.
	edge := c.period().Seconds() / (duration - warmup).Seconds()
	assert.GreaterOrEqual(t, used, minUsage-edge)
	require.Less(t, float64(commits), 2*float64(processes)*(duration-warmup).Seconds()/c.period().Seconds()+2)
}

// A lossyStore loses a quarter of the replies to successful writes.
type lossyStore struct {
	*slowStore
	lost atomic.Int64
}

func (s *lossyStore) Swap(ctx context.Context, old driver.Entry, value []byte) (driver.Entry, error) {
	entry, err := s.slowStore.Swap(ctx, old, value)
	s.mu.Lock()
	delivered := err != nil || s.rnd.IntN(4) > 0
	s.mu.Unlock()
	if delivered {
		return entry, err
	}
	s.lost.Add(1)
	return driver.Entry{}, errors.New("the reply is lost")
}

// Each token is spent exactly once, even if other processes write after a write whose reply was lost.
func TestExactCountWithLostReplies(t *testing.T) {
	const burst = 300
	for range 20 {
		synctest.Test(t, func(t *testing.T) {
			seed := rand.Uint64()
			server := memory.NewServer()
			var wg sync.WaitGroup
			var spent, lost atomic.Int64
			for i := range 4 {
				store := newStore(t, server, nil)
				link := &lossyStore{slowStore: newSlowStore(store, seed+uint64(i), 8*time.Millisecond)}
				client := clientOf(t, link)
				l, err := New(client, "api", &Options{
					Config: Config{Rate: Rate{1, time.Hour}, Burst: burst, Mode: Exact}, Timeout: time.Minute,
				})
				require.NoError(t, err)
				wg.Go(func() {
					for {
						d, err := l.Allow(t.Context(), "")
						if err != nil || !d.OK {
							assert.NoError(t, err)
							break
						}
						spent.Add(1)
					}
					lost.Add(link.lost.Load())
					assert.NoError(t, l.Close(t.Context()))
					assert.NoError(t, client.Close())
				})
			}
			wg.Wait()
			require.EqualValues(t, burst, spent.Load(), "seed %d", seed)
			require.Greater(t, lost.Load(), int64(burst/10), "seed %d", seed)
		})
	}
}
