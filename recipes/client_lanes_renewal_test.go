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
	"github.com/lockctl/lockctl/internal/detach"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/driver"
	"github.com/lockctl/lockctl/recipes/memory"
)

type detachingStore interface {
	driver.Store
	driver.Detacher
}

// A delayedStore calls delay before each request that renewing a detached hold takes, and before each renewal of a session.
type delayedStore struct {
	detachingStore
	delay func(ctx context.Context, name string)
}

func openDelayed(t *testing.T, delay func(ctx context.Context, name string)) *recipes.Client {
	store, err := memory.NewStore(memory.NewServer(), &memory.Options{TTL: ttl})
	require.NoError(t, err)
	c, err := recipes.NewClient(delayedStore{store.(detachingStore), delay}, nil)
	require.NoError(t, err)
	return c
}

func (s delayedStore) List(ctx context.Context, scope driver.Scope) ([]driver.Entry, error) {
	s.delay(ctx, scope.Name)
	return s.detachingStore.List(ctx, scope)
}

func (s delayedStore) Extend(ctx context.Context, e driver.Entry, value []byte, ttl time.Duration, sequence uint64) error {
	s.delay(ctx, e.Queue.Name)
	return s.detachingStore.Extend(ctx, e, value, ttl, sequence)
}

func (s delayedStore) Connect(ctx context.Context) (driver.Session, error) {
	session, err := s.detachingStore.Connect(ctx)
	return delayedSession{session, session.(driver.DetachableEnterer), s.delay}, err
}

type delayedSession struct {
	driver.Session
	driver.DetachableEnterer
	delay func(ctx context.Context, name string)
}

func (s delayedSession) Renew(ctx context.Context) error {
	s.delay(ctx, "")
	return s.Session.Renew(ctx)
}

func acquireDetachedHolds(t *testing.T, c *recipes.Client, n int) []recipes.HoldKey {
	keys := make([]recipes.HoldKey, n)
	for i := range keys {
		hold, err := c.AcquireDetached(t.Context(), fmt.Sprint(i), time.Hour, nil)
		require.NoError(t, err)
		keys[i] = hold.Key
	}
	return keys
}

func renewAll(t *testing.T, c *recipes.Client, keys []recipes.HoldKey) {
	var renewals sync.WaitGroup
	for _, key := range keys {
		renewals.Go(func() {
			ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
			defer cancel()
			_, err := c.RenewDetached(ctx, key, time.Hour)
			assert.NoError(t, err)
		})
	}
	renewals.Wait()
}

func TestDetachedRenewalsDoNotWaitOnASlowLink(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const latency = 400 * time.Millisecond
		var slow atomic.Bool
		c := openDelayed(t, func(ctx context.Context, _ string) {
			if slow.Load() {
				_ = retry.Sleep(ctx, latency)
			}
		})
		defer c.Close()
		keys := acquireDetachedHolds(t, c, 200)
		renewAll(t, c, keys)
		slow.Store(true)
		start := time.Now()
		renewAll(t, c, keys)
		require.Equal(t, 2*latency, time.Since(start), "one read and one write")
	})
}

func TestDetachedRenewalsDoNotWaitForOtherRequests(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var stuckReads atomic.Int64
		c := openDelayed(t, func(ctx context.Context, name string) {
			if name == "stuck" {
				stuckReads.Add(1)
				<-ctx.Done()
			}
		})
		defer c.Close()
		ctx, cancel := context.WithCancel(t.Context())
		var others sync.WaitGroup
		defer others.Wait()
		defer cancel()

		keys := acquireDetachedHolds(t, c, 2)
		short, err := c.AcquireDetached(ctx, "attached", ttl, nil)
		require.NoError(t, err)
		work, err := c.AttachDetached(ctx, short.Key, ttl)
		require.NoError(t, err)
		others.Go(func() {
			wait := &detach.Wait{Until: time.Now().Add(time.Hour)}
			_, _ = c.AcquireDetached(detach.WithWait(ctx, wait), "0", time.Hour, &recipes.DetachedOptions{ID: "waiter"})
		})
		time.Sleep(time.Second)
		before, err := c.Inspect(ctx, "0")
		require.NoError(t, err)

		stuck, unstick := context.WithCancel(ctx)
		defer unstick()
		for range 1000 {
			others.Go(func() {
				for stuck.Err() == nil {
					_, _ = c.Inspect(stuck, "stuck")
				}
			})
		}
		synctest.Wait()
		require.Less(t, stuckReads.Load(), int64(1000), "the other requests are waiting")
		start := time.Now()
		renewAll(t, c, keys)
		require.Zero(t, time.Since(start))

		time.Sleep(3 * ttl)
		require.NoError(t, context.Cause(work.Context()))
		unstick()
		after, err := c.Inspect(ctx, "0")
		require.NoError(t, err)
		require.Len(t, after.Waiters(), 1)
		require.Equal(t, before.Waiters()[0].ID, after.Waiters()[0].ID)
	})
}

func TestBurstOfDetachedRenewalsKeepsTheSession(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var server busyStore
		c := openDelayed(t, func(ctx context.Context, _ string) { server.serve(ctx) })
		defer c.Close()
		kept := lock(t, c, "kept")
		renewAll(t, c, acquireDetachedHolds(t, c, 3000))
		require.NoError(t, context.Cause(kept.Context()))
	})
}
