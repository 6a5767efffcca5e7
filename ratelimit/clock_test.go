package ratelimit

import (
	"context"
	"math"
	"math/rand/v2"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/recipes/driver"
	"github.com/lockctl/lockctl/recipes/memory"
)

// A noTimestampStore does not timestamp its values, like etcd.
type noTimestampStore struct{ driver.Store }

func (s noTimestampStore) List(ctx context.Context, scope driver.Scope) ([]driver.Entry, error) {
	entries, err := s.Store.List(ctx, scope)
	for i := range entries {
		entries[i].Created = time.Time{}
	}
	return entries, err
}

func (s noTimestampStore) Swap(ctx context.Context, old driver.Entry, value []byte) (driver.Entry, error) {
	e, err := s.Store.Swap(ctx, old, value)
	e.Created = time.Time{}
	return e, err
}

// A process that starts with a wrong wall clock gains no tokens if the store has timestamps. Otherwise, each start can
// refill the bucket once.
func TestWrongWallClockAtStartup(t *testing.T) {
	const burst = 20
	for _, timestamps := range []bool{true, false} {
		synctest.Test(t, func(t *testing.T) {
			server := memory.NewServer()
			spend := func(o Options, shift time.Duration) (spent int) {
				store := newStore(t, server, nil)
				if !timestamps {
					store = noTimestampStore{store}
				}
				client := clientOf(t, store)
				o.Config = Config{Rate: Rate{1, 24 * time.Hour}, Burst: burst}
				l := mustNew(t, client, &o)
				if shift != 0 {
					l.wall = func() time.Time { return time.Now().Add(shift) }
				}
				for range 5 * burst {
					if mustAllow(t, l, "").OK {
						spent++
					} else {
						time.Sleep(10 * time.Millisecond)
					}
				}
				require.NoError(t, l.Close(t.Context()))
				require.NoError(t, client.Close())
				return spent
			}
			require.Equal(t, burst, spend(Options{}, 0))
			added := burst
			if timestamps {
				added = 0
			}
			for _, ahead := range []time.Duration{1000 * time.Hour, 10_000 * time.Hour, 1 << 62} {
				require.Equal(t, added, spend(Options{}, ahead), "%v ahead", ahead)
				require.Zero(t, spend(Options{}, -ahead), "%v behind", ahead)
				require.Zero(t, spend(Options{Strict: true}, ahead), "strict")
			}
			late := func() time.Time { return time.Now().Add(1000 * time.Hour) }
			require.Equal(t, added, spend(Options{Clock: late}, 0), "the deprecated field")
		})
	}
}

// A leaderClockStore timestamps values with its leader's clock, as ZooKeeper does. From version next onward, the leader
// is a server whose clock is five hours ahead.
type leaderClockStore struct {
	driver.Store
	next, last *atomic.Uint64
}

func (l leaderClockStore) stamp(e driver.Entry) driver.Entry {
	l.last.Store(max(l.last.Load(), e.Version))
	if e.Version >= l.next.Load() {
		e.Created = e.Created.Add(5 * time.Hour)
	}
	return e
}

func (l leaderClockStore) List(ctx context.Context, s driver.Scope) ([]driver.Entry, error) {
	entries, err := l.Store.List(ctx, s)
	for i, e := range entries {
		entries[i] = l.stamp(e)
	}
	return entries, err
}

func (l leaderClockStore) Swap(ctx context.Context, old driver.Entry, value []byte) (driver.Entry, error) {
	e, err := l.Store.Swap(ctx, old, value)
	return l.stamp(e), err
}

func TestStoreClockJumpAddsNoTokens(t *testing.T) {
	for _, mode := range []Mode{Leased, Exact} {
		t.Run(string(mode), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				server, next, last := memory.NewServer(), new(atomic.Uint64), new(atomic.Uint64)
				next.Store(math.MaxUint64)
				take := func(n int64) (taken int) { // each call uses a new process
					store := newStore(t, server, nil)
					client := clientOf(t, leaderClockStore{store, next, last})
					l := mustNew(t, client, &Options{Config: Config{Rate: Rate{5, 5 * time.Hour}, Burst: 5, Mode: mode}})
					for range n {
						if mustAllow(t, l, "").OK {
							taken++
						}
					}
					require.NoError(t, l.Close(t.Context()))
					require.NoError(t, client.Close())
					return taken
				}
				require.Equal(t, 5, take(6))
				next.Store(last.Load() + 1)
				time.Sleep(time.Minute)
				require.Zero(t, take(5))
				time.Sleep(61 * time.Minute)
				require.Equal(t, 1, take(5))
			})
		})
	}
}

// A machine is suspended while the bucket fills. After it resumes, catching up on the missed time must not refill the
// tokens that it spends.
func TestSuspendAddsNoTokens(t *testing.T) {
	for _, mode := range []Mode{Leased, Exact} {
		t.Run(string(mode), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				seed := rand.Uint64()
				config, err := Config{Rate: PerSecond(10), Burst: 100, Mode: mode}.withDefaults()
				require.NoError(t, err)
				limiters := newFleet(t, memory.NewServer(), seed, 2, 8*time.Millisecond, config)
				w := &workload{t: t, start: time.Now()}
				for range 20 {
					for _, l := range limiters {
						_, err := l.Wait(t.Context(), "")
						require.NoError(t, err)
						w.recordSpend(1)
						time.Sleep(time.Second)
					}
				}
				_, err = limiters[0].WaitN(t.Context(), "", 60)
				require.NoError(t, err)
				w.recordSpend(60)
				for _, l := range []*Limiter{limiters[1], limiters[0]} { // synchronize both on the same base
					_, err := l.Wait(t.Context(), "")
					require.NoError(t, err)
					w.recordSpend(1)
				}
				const slept = 20 * time.Second
				time.Sleep(2*time.Second + slept)
				synctest.Wait()
				limiters[0].start = limiters[0].start.Add(slept) // its monotonic clock stopped
				for _, l := range limiters {
					for range 200 {
						called := time.Now()
						if mustAllow(t, l, "").OK {
							w.recordSpendSince(called, 1)
						} else {
							time.Sleep(20 * time.Millisecond)
						}
					}
				}
				t.Logf("seed %d: spent %d times", seed, len(w.spent))
				require.Greater(t, len(w.spent), 100, "seed %d", seed)
				require.LessOrEqual(t, w.overshoot(config), 1e-6, "seed %d", seed)
			})
		})
	}
}
