package ratelimit

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/driver"
	"github.com/lockctl/lockctl/recipes/memory"
)

// A countingStore counts requests and delays each by a millisecond. While it is down, all requests fail.
type countingStore struct {
	driver.Store
	down     atomic.Bool
	requests atomic.Int64
}

func (c *countingStore) request() error {
	c.requests.Add(1)
	time.Sleep(time.Millisecond)
	if c.down.Load() {
		return errors.New("connection refused")
	}
	return nil
}

func (c *countingStore) List(ctx context.Context, s driver.Scope) ([]driver.Entry, error) {
	if err := c.request(); err != nil {
		return nil, err
	}
	return c.Store.List(ctx, s)
}

func (c *countingStore) Swap(ctx context.Context, old driver.Entry, value []byte) (driver.Entry, error) {
	if err := c.request(); err != nil {
		return driver.Entry{}, err
	}
	return c.Store.Swap(ctx, old, value)
}

func withCountingStore(t *testing.T, o *Options, test func(t *testing.T, c *recipes.Client, l *Limiter, store *countingStore)) {
	synctest.Test(t, func(t *testing.T) {
		store := &countingStore{Store: newStore(t, memory.NewServer(), nil)}
		client := clientOf(t, store)
		l := mustNew(t, client, o)
		test(t, client, l, store)
		require.NoError(t, l.Close(t.Context()))
		require.NoError(t, client.Close())
	})
}

// While the store is down, a waiter causes about one request per second, however often the queue is checked.
func TestWaiterBacksOffDuringOutage(t *testing.T) {
	for _, policy := range []Unavailable{FailClosed, Decay} {
		o := &Options{Config: Config{Rate: PerSecond(2), Burst: 100}, OnUnavailable: policy}
		withCountingStore(t, o, func(t *testing.T, _ *recipes.Client, l *Limiter, store *countingStore) {
			_, err := l.WaitN(t.Context(), "", 100)
			require.NoError(t, err)
			store.down.Store(true)
			var before atomic.Int64
			time.AfterFunc(DefaultTimeout, func() { before.Store(store.requests.Load()) })
			ctx, cancel := context.WithTimeout(t.Context(), DefaultTimeout+20*time.Second)
			defer cancel()
			_, err = l.WaitN(ctx, "", 100)
			require.ErrorIs(t, err, context.DeadlineExceeded)
			require.Less(t, store.requests.Load()-before.Load(), int64(40), "policy %d", policy)
			store.down.Store(false)
		})
	}
}

// After a change to Exact mode, the limiter returns its lease once and then only polls its configuration.
func TestCostAfterChangeToExact(t *testing.T) {
	config := Config{Rate: PerSecond(100), Burst: 100}
	withCountingStore(t, &Options{Config: config}, func(t *testing.T, c *recipes.Client, l *Limiter, store *countingStore) {
		mustAllow(t, l, "")
		config.Mode = Exact
		_, err := Set(t.Context(), c, "api", config)
		require.NoError(t, err)
		time.Sleep(time.Second)
		before := store.requests.Load()
		time.Sleep(5 * time.Second)
		require.Less(t, store.requests.Load()-before, int64(25), "expected only four configuration reads per second")
	})
}
