package recipes_test

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/driver"
	"github.com/lockctl/lockctl/recipes/memory"
)

// A busyStore handles one request at a time, in order, as a server that is short of CPU does.
type busyStore struct {
	driver.Store
	mu        sync.Mutex
	busyUntil time.Time
}

const busyRequest = 5 * time.Millisecond

func openBusy(t *testing.T) *recipes.Client {
	store, err := memory.NewStore(memory.NewServer(), &memory.Options{TTL: ttl})
	require.NoError(t, err)
	c, err := recipes.NewClient(&busyStore{Store: store}, nil)
	require.NoError(t, err)
	return c
}

func (s *busyStore) serve(ctx context.Context) {
	s.mu.Lock()
	wait := max(0, time.Until(s.busyUntil)) + busyRequest
	s.busyUntil = time.Now().Add(wait)
	s.mu.Unlock()
	select {
	case <-time.After(wait):
	case <-ctx.Done():
	}
}

func (s *busyStore) List(ctx context.Context, scope driver.Scope) ([]driver.Entry, error) {
	s.serve(ctx)
	return s.Store.List(ctx, scope)
}

func (s *busyStore) Connect(ctx context.Context) (driver.Session, error) {
	s.serve(ctx)
	session, err := s.Store.Connect(ctx)
	return busySession{session, s}, err
}

type busySession struct {
	driver.Session
	store *busyStore
}

func (s busySession) Renew(ctx context.Context) error {
	s.store.serve(ctx)
	return s.Session.Renew(ctx)
}

func (s busySession) Enter(ctx context.Context, q driver.Queue, value []byte) (driver.Entry, *driver.Entry, error) {
	s.store.serve(ctx)
	return s.Session.Enter(ctx, q, value)
}

func (s busySession) Leave(ctx context.Context, own driver.Entry) error {
	s.store.serve(ctx)
	return s.Session.Leave(ctx, own)
}

// Each of these bursts is enough to keep the server busy for longer than the TTL.
const burstSize = 4000

func TestBurstDelaysNeitherRenewalsNorReleases(t *testing.T) {
	for name, request := range map[string]func(context.Context, *recipes.Client, string) error{
		"acquisitions": func(ctx context.Context, c *recipes.Client, name string) error {
			m, err := c.Mutex(name, nil)
			if err != nil {
				return err
			}
			return m.Do(ctx, func(context.Context, *recipes.Hold) error { return nil })
		},
		"reads": func(ctx context.Context, c *recipes.Client, name string) error {
			r, err := recipes.NewRegister[int](c, name)
			if err == nil {
				_, err = r.Get(ctx)
			}
			return err
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := openBusy(t)
				defer c.Close()
				kept, released := lock(t, c, "kept"), lock(t, c, "released")
				var burst sync.WaitGroup
				for i := range burstSize {
					burst.Go(func() { assert.NoError(t, request(t.Context(), c, fmt.Sprint(i))) })
				}
				time.Sleep(5 * time.Second)
				start := time.Now()
				assert.NoError(t, released.Unlock(t.Context()))
				assert.Less(t, time.Since(start), time.Second)
				burst.Wait()
				require.NoError(t, context.Cause(kept.Context()))
			})
		})
	}
}

func TestBurstOfReadsDoesNotDelayALock(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := openBusy(t)
		defer c.Close()
		r, err := recipes.NewRegister[int](c, "r")
		require.NoError(t, err)
		ctx, cancel := context.WithCancel(t.Context())
		var burst sync.WaitGroup
		defer burst.Wait()
		defer cancel()
		for range burstSize {
			burst.Go(func() { _, _ = r.Get(ctx) })
		}
		time.Sleep(time.Second)
		start := time.Now()
		lock(t, c, "a") // opens the session, and reads the freezes
		require.Less(t, time.Since(start), 2*time.Second)
	})
}

func TestBurstOfReleasesKeepsTheSession(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := openBusy(t)
		defer c.Close()
		kept := lock(t, c, "kept")
		var holds []*recipes.Hold
		for i := range burstSize {
			holds = append(holds, lock(t, c, fmt.Sprint(i)))
		}
		var burst sync.WaitGroup
		for _, h := range holds {
			burst.Go(func() { assert.NoError(t, h.Unlock(t.Context())) })
		}
		burst.Wait()
		require.NoError(t, context.Cause(kept.Context()))
	})
}

// A timingOutStore gives up on each read after a while, as drivers do during an outage.
type timingOutStore struct{ driver.Store }

func (timingOutStore) List(context.Context, driver.Scope) ([]driver.Entry, error) {
	time.Sleep(3 * time.Second)
	return nil, context.DeadlineExceeded
}

func TestCallersDoNotTakeTurnsToTimeOut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store, err := memory.NewStore(memory.NewServer(), nil)
		require.NoError(t, err)
		c, err := recipes.NewClient(timingOutStore{store}, nil)
		require.NoError(t, err)
		defer c.Close()
		start := time.Now()
		var burst sync.WaitGroup
		for range 1000 {
			burst.Go(func() {
				_, err := c.Inspect(t.Context(), "a")
				assert.ErrorIs(t, err, recipes.ErrUnavailable)
			})
		}
		burst.Wait()
		require.LessOrEqual(t, time.Since(start), 6*time.Second)
	})
}
