package recipes_test

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/concurrency/retry"
	"github.com/lockctl/lockctl/internal/testing/locktest"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/driver"
	"github.com/lockctl/lockctl/recipes/memory"
)

// pooledLeaser grants every lease. Each request occupies a connection of a FIFO pool for a while.
type pooledLeaser struct {
	driver.Leaser // for the methods that the tests don't call

	pool           chan struct{}
	latency, lists time.Duration
	waited         atomic.Int64 // requests that found the pool exhausted
}

func (s *pooledLeaser) Engine() string { return "pooled" }
func (s *pooledLeaser) Close() error   { return nil }
func (s *pooledLeaser) PoolSize() int  { return cap(s.pool) }

func (s *pooledLeaser) request(ctx context.Context, latency time.Duration) error {
	if len(s.pool) == cap(s.pool) {
		s.waited.Add(1)
	}
	s.pool <- struct{}{}
	defer func() { <-s.pool }()
	return retry.Sleep(ctx, latency)
}

func (s *pooledLeaser) Acquire(ctx context.Context, want driver.Lease, _ time.Duration) (driver.Lease, error) {
	want.Token = 1
	return want, s.request(ctx, s.latency)
}

func (s *pooledLeaser) Renew(ctx context.Context, _ driver.Lease, _ time.Duration) error {
	return s.request(ctx, s.latency)
}

func (s *pooledLeaser) Release(ctx context.Context, _ driver.Lease) error { return s.request(ctx, 0) }

func (s *pooledLeaser) List(ctx context.Context, _ driver.Scope) ([]driver.Lease, error) {
	return nil, s.request(ctx, s.lists)
}

// TestLeaseRenewalsGoFirst overloads a client in several ways. It must lose no hold, and never exhaust the pool.
func TestLeaseRenewalsGoFirst(t *testing.T) {
	const leaseTTL = 8 * time.Second
	for name, load := range map[string]func(ctx context.Context, c *recipes.LeaseClient, name string) *recipes.Hold{
		"endless listings": func(ctx context.Context, c *recipes.LeaseClient, _ string) *recipes.Hold {
			_, _ = c.Objects(ctx, recipes.Filter{})
			return nil
		},
		"endless reads": func(ctx context.Context, c *recipes.LeaseClient, name string) *recipes.Hold {
			_, _ = c.Inspect(ctx, name)
			return nil
		},
		"more holds than the store can renew": func(ctx context.Context, c *recipes.LeaseClient, name string) *recipes.Hold {
			m, _ := c.Mutex(name, nil)
			hold, _ := m.Lock(ctx)
			return hold
		},
	} {
		for _, size := range []int{2, 4} {
			t.Run(fmt.Sprint(name, "/", size), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					store := &pooledLeaser{pool: make(chan struct{}, size), latency: 200 * time.Millisecond, lists: time.Hour}
					c, err := recipes.NewLeaseClient(store, &recipes.LeaseOptions{TTL: leaseTTL})
					require.NoError(t, err)
					defer func() { require.NoError(t, c.Close()) }()
					m, err := c.Mutex("first", nil)
					require.NoError(t, err)
					first := locktest.Lock(t, m.Lock)
					ctx, cancel := context.WithTimeout(t.Context(), 5*leaseTTL)
					defer cancel()
					var wg sync.WaitGroup
					for i := range 100 {
						wg.Go(func() {
							if hold := load(ctx, c, fmt.Sprint(i)); hold != nil {
								<-ctx.Done()
								assert.NoError(t, context.Cause(hold.Context()))
							}
						})
					}
					wg.Wait()
					require.NoError(t, context.Cause(first.Context()))
					require.Zero(t, store.waited.Load())
				})
			})
		}
	}
}

func TestLeaseMaxHolds(t *testing.T) {
	for _, tc := range []struct {
		options recipes.LeaseOptions
		limit   int
	}{
		{recipes.LeaseOptions{MaxHolds: 3}, 3},
		{recipes.LeaseOptions{TTL: 100 * time.Millisecond}, 1000},
		{recipes.LeaseOptions{TTL: 2 * time.Second}, 2000},
	} {
		synctest.Test(t, func(t *testing.T) {
			c, err := memory.OpenLeases(&memory.LeaseServer{}, &memory.LeaseOptions{Lease: tc.options})
			require.NoError(t, err)
			defer func() { require.NoError(t, c.Close()) }()
			var last *recipes.Hold
			for i := range tc.limit {
				m, err := c.Mutex(fmt.Sprint(i), nil)
				require.NoError(t, err)
				last = locktest.Lock(t, m.Lock)
			}
			m, err := c.Mutex("one more", nil)
			require.NoError(t, err)
			for _, lock := range []func(context.Context) (*recipes.Hold, error){m.Lock, m.TryLock} {
				_, err = lock(t.Context())
				require.ErrorIs(t, err, recipes.ErrSessionFull)
				require.ErrorContains(t, err, "MaxHolds")
			}
			locktest.Unlock(t, last)
			locktest.Lock(t, m.TryLock)
		})
	}
	_, err := memory.OpenLeases(&memory.LeaseServer{}, &memory.LeaseOptions{Lease: recipes.LeaseOptions{MaxHolds: -1}})
	require.ErrorIs(t, err, recipes.ErrInvalid)
}
