package recipes_test

import (
	"context"
	"errors"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/driver"
)

// slow is a store of one lease that never expires. Its requests can arrive late.
type slow struct {
	driver.Leaser
	mu    sync.Mutex
	lease driver.Lease

	late  time.Duration // after which the next Acquire arrives, which is told that there is no reply
	renew time.Duration // which the next Renew takes to arrive
}

func (s *slow) Engine() string { return "slow" }
func (s *slow) Close() error   { return nil }

func (s *slow) Acquire(_ context.Context, want driver.Lease, _ time.Duration) (driver.Lease, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if late := s.late; late != 0 {
		s.late = 0
		time.AfterFunc(late, func() { _, _ = s.Acquire(context.Background(), want, 0) })
		return driver.Lease{}, errors.New("no reply")
	}
	if s.lease.ID != "" && s.lease.ID != want.ID {
		return s.lease, driver.ErrTaken
	}
	want.Token = 1
	s.lease = want
	return want, nil
}

func (s *slow) Renew(_ context.Context, lease driver.Lease, _ time.Duration) error {
	s.mu.Lock()
	takes := s.renew
	s.renew = 0
	s.mu.Unlock()
	time.Sleep(takes)
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.lease.ID != lease.ID {
		return driver.ErrGone
	}
	s.lease = lease
	return nil
}

func (s *slow) Release(_ context.Context, lease driver.Lease) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.lease.ID != lease.ID {
		return driver.ErrGone
	}
	s.lease = driver.Lease{}
	return nil
}

func (s *slow) present() driver.Lease {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.lease
}

func leaseMutex(t *testing.T, store driver.Leaser) *recipes.LeaseMutex {
	t.Helper()
	c, err := recipes.NewLeaseClient(store, &recipes.LeaseOptions{TTL: ttl})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, c.Close()) })
	m, err := c.Mutex("a", nil)
	require.NoError(t, err)
	return m
}

// TestLateRequestForLease has the first request for a lock arrive when the lock was held by
// way of the second, and released.
func TestLateRequestForLease(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store := &slow{late: 3 * time.Second}
		m := leaseMutex(t, store)
		hold, err := m.Lock(context.Background())
		require.NoError(t, err)
		require.NoError(t, hold.Unlock(context.Background()))
		time.Sleep(5 * time.Second)
		require.Empty(t, store.present().ID, "nobody holds it")
	})
}

// TestPublishBesideRenewal publishes in a lease while a renewal is on its way.
func TestPublishBesideRenewal(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store := &slow{renew: time.Second}
		hold, err := leaseMutex(t, store).Lock(context.Background())
		require.NoError(t, err)
		time.Sleep(ttl/4 + time.Millisecond)
		require.NoError(t, hold.Publish(context.Background(), "shown"))
		time.Sleep(time.Second)
		require.Contains(t, string(store.present().Value), "shown")
		require.NoError(t, hold.Unlock(context.Background()))
	})
}

// contested is a store that tells of releases, in which others hold the lease at the next attempts.
type contested struct {
	slow
	holders   []string
	watchedAt []int // how many of those were left when each watch began
}

func (s *contested) Acquire(ctx context.Context, want driver.Lease, ttl time.Duration) (driver.Lease, error) {
	s.mu.Lock()
	holders := s.holders
	s.holders = holders[min(1, len(holders)):]
	s.mu.Unlock()
	if len(holders) > 0 {
		return driver.Lease{Name: want.Name, ID: holders[0]}, driver.ErrTaken
	}
	return s.slow.Acquire(ctx, want, ttl)
}

func (s *contested) Releases(context.Context, string) (<-chan struct{}, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.watchedAt = append(s.watchedAt, len(s.holders))
	return make(chan struct{}), nil
}

// TestBusyLease has a client come back for a lock. It polls only if it comes at once, and while holders change.
func TestBusyLease(t *testing.T) {
	for name, c := range map[string]struct {
		held      time.Duration
		holders   []string
		watchedAt []int
		atMost    time.Duration
	}{
		"holders change":      {0, []string{"a", "b", "c"}, nil, 6 * time.Millisecond},
		"a holder stays":      {0, []string{"a", "b", "b"}, []int{0}, 4 * time.Millisecond},
		"after a longer hold": {time.Millisecond, []string{"a"}, []int{0}, 0},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				store := &contested{}
				m := leaseMutex(t, store)
				hold, err := m.Lock(t.Context())
				require.NoError(t, err)
				time.Sleep(c.held)
				require.NoError(t, hold.Unlock(t.Context()))

				store.holders = c.holders
				start := time.Now()
				_, err = m.Lock(t.Context())
				require.NoError(t, err)
				require.LessOrEqual(t, time.Since(start), c.atMost)
				require.Equal(t, c.watchedAt, store.watchedAt)
			})
		})
	}
}

// TestWaiterBehindOwnHold has a goroutine wait right after another got the lock by the same mutex. That is no sign of
// short holds, so it does not poll.
func TestWaiterBehindOwnHold(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store := &contested{}
		m := leaseMutex(t, store)
		_, err := m.Lock(t.Context())
		require.NoError(t, err)
		ctx, cancel := context.WithTimeout(t.Context(), time.Microsecond)
		defer cancel()
		_, err = m.Lock(ctx)
		require.ErrorIs(t, err, recipes.ErrHeld)
		synctest.Wait()
		require.Len(t, store.watchedAt, 1)
	})
}
