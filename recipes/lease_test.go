package recipes_test

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/locktest"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/driver"
)

// slowLeaser is a store with a single lease that never expires. Its requests can be delayed.
type slowLeaser struct {
	driver.Leaser
	mu    sync.Mutex
	lease driver.Lease

	acquireDelay time.Duration // the next Acquire fails with no reply, and arrives after this delay
	renewDelay   time.Duration // the next Renew takes this long to arrive
}

func (s *slowLeaser) Engine() string { return "slow" }
func (s *slowLeaser) Close() error   { return nil }

func (s *slowLeaser) Acquire(_ context.Context, want driver.Lease, _ time.Duration) (driver.Lease, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if late := s.acquireDelay; late != 0 {
		s.acquireDelay = 0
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

func (s *slowLeaser) Renew(_ context.Context, lease driver.Lease, _ time.Duration) error {
	s.mu.Lock()
	delay := s.renewDelay
	s.renewDelay = 0
	s.mu.Unlock()
	time.Sleep(delay)
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.lease.ID != lease.ID {
		return driver.ErrGone
	}
	s.lease = lease
	return nil
}

func (s *slowLeaser) Release(_ context.Context, lease driver.Lease) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.lease.ID != lease.ID {
		return driver.ErrGone
	}
	s.lease = driver.Lease{}
	return nil
}

func (s *slowLeaser) current() driver.Lease {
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

// unreleasingLeaser grants every lease, and fails every release.
type unreleasingLeaser struct{ slowLeaser }

func (*unreleasingLeaser) Acquire(_ context.Context, want driver.Lease, _ time.Duration) (driver.Lease, error) {
	want.Token = 1
	return want, nil
}

func (*unreleasingLeaser) Release(_ context.Context, lease driver.Lease) error {
	return fmt.Errorf("release %s: %w", lease.Name, driver.ErrDenied)
}

func TestLeaseCloseSummarizesFailures(t *testing.T) {
	t.Parallel()
	c, err := recipes.NewLeaseClient(&unreleasingLeaser{}, &recipes.LeaseOptions{TTL: time.Hour})
	require.NoError(t, err)
	for i := range 100 {
		m, err := c.Mutex(fmt.Sprint(i), nil)
		require.NoError(t, err)
		_, err = m.Lock(t.Context())
		require.NoError(t, err)
	}
	err = c.Close()
	require.ErrorIs(t, err, recipes.ErrDenied)
	require.ErrorContains(t, err, "100 locks were not released")
	require.Less(t, len(err.Error()), 200)
}

// TestLateAcquireIsReleased delays the first acquire request until after its retry has acquired and released the
// lock.
func TestLateAcquireIsReleased(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store := &slowLeaser{acquireDelay: 3 * time.Second}
		m := leaseMutex(t, store)
		hold := locktest.Lock(t, m.Lock)
		require.NoError(t, hold.Unlock(context.Background()))
		time.Sleep(5 * time.Second)
		require.Empty(t, store.current().ID, "the lease should be free")
	})
}

// replylessLeaser applies each acquire request, but loses the reply.
type replylessLeaser struct{ slowLeaser }

func (*replylessLeaser) Prompt() bool { return true }

func (s *replylessLeaser) Acquire(ctx context.Context, want driver.Lease, ttl time.Duration) (driver.Lease, error) {
	_, _ = s.slowLeaser.Acquire(ctx, want, ttl)
	return want, errors.New("no reply")
}

// A hookedContext calls onErr whenever it is checked for cancellation.
type hookedContext struct {
	context.Context
	onErr func()
}

func (c hookedContext) Err() error {
	c.onErr()
	return c.Context.Err()
}

// TestCloseRightAfterLostReplyReleasesLease closes the client after an acquire request has failed, but before Lock has
// handled the failure.
func TestCloseRightAfterLostReplyReleasesLease(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store := &replylessLeaser{}
		c, err := recipes.NewLeaseClient(store, nil)
		require.NoError(t, err)
		m, err := c.Mutex("a", nil)
		require.NoError(t, err)
		_, err = m.Lock(hookedContext{t.Context(), func() {
			if store.current().ID != "" {
				go func() { _ = c.Close() }() // the call below returns the same result
				synctest.Wait()
			}
		}})
		require.ErrorIs(t, err, recipes.ErrClosed)
		require.NoError(t, c.Close())
		require.Empty(t, store.current().ID, "the lease should be free")
	})
}

func TestSlowRenewalKeepsPublishedValue(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store := &slowLeaser{renewDelay: time.Second}
		hold := locktest.Lock(t, leaseMutex(t, store).Lock)
		time.Sleep(ttl/4 + time.Millisecond)
		require.NoError(t, hold.Publish(context.Background(), "shown"))
		time.Sleep(time.Second)
		require.Contains(t, string(store.current().Value), "shown")
		require.NoError(t, hold.Unlock(context.Background()))
	})
}

// contendedLeaser is a driver.ReleaseWatcher whose next acquire attempts find the lease held by other owners.
type contendedLeaser struct {
	slowLeaser
	holders   []string // the holder that each attempt finds
	watchedAt []int    // len(holders) at the start of each subscription
}

func (s *contendedLeaser) Acquire(ctx context.Context, want driver.Lease, ttl time.Duration) (driver.Lease, error) {
	s.mu.Lock()
	holders := s.holders
	s.holders = holders[min(1, len(holders)):]
	s.mu.Unlock()
	if len(holders) > 0 {
		return driver.Lease{Name: want.Name, ID: holders[0]}, driver.ErrTaken
	}
	return s.slowLeaser.Acquire(ctx, want, ttl)
}

func (s *contendedLeaser) Releases(context.Context, string) (<-chan struct{}, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.watchedAt = append(s.watchedAt, len(s.holders))
	return make(chan struct{}), nil
}

// TestBusyLeasePollsInsteadOfSubscribing checks that a client polls only if it locks again immediately, and only
// while the holder keeps changing.
func TestBusyLeasePollsInsteadOfSubscribing(t *testing.T) {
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
				store := &contendedLeaser{}
				m := leaseMutex(t, store)
				hold := locktest.Lock(t, m.Lock)
				time.Sleep(c.held)
				require.NoError(t, hold.Unlock(t.Context()))

				store.holders = c.holders
				start := time.Now()
				locktest.Lock(t, m.Lock)
				require.LessOrEqual(t, time.Since(start), c.atMost)
				require.Equal(t, c.watchedAt, store.watchedAt)
			})
		})
	}
}

// TestWaiterBehindOwnHoldSubscribes starts a wait just after another goroutine acquired the same mutex. That is no
// evidence of short holds, so the waiter must not poll.
func TestWaiterBehindOwnHoldSubscribes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store := &contendedLeaser{}
		m := leaseMutex(t, store)
		locktest.Lock(t, m.Lock)
		ctx, cancel := context.WithTimeout(t.Context(), time.Microsecond)
		defer cancel()
		_, err := m.Lock(ctx)
		require.ErrorIs(t, err, recipes.ErrHeld)
		synctest.Wait()
		require.Len(t, store.watchedAt, 1)
	})
}
