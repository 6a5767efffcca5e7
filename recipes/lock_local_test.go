package recipes_test

import (
	"context"
	"errors"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/locktest"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/driver"
	"github.com/lockctl/lockctl/recipes/memory"
)

// TestRemovedEntryIsNotHandedOff removes the holder's entry while another goroutine waits. That goroutine must
// create its own entry.
func TestRemovedEntryIsNotHandedOff(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		server := memory.NewServer()
		c := open(t, server, nil)
		defer c.Close()
		m := newMutex(t, c, "a", &recipes.MutexOptions{Retain: time.Hour})
		ctx := context.Background()
		first := locktest.Lock(t, m.Lock)
		require.NoError(t, first.Unlock(ctx)) // starts the retain watch
		hold := locktest.Lock(t, m.Lock)
		next := locktest.Async(t.Context(), m.Lock)
		synctest.Wait()
		server.Remove("/lockctl", "a")
		synctest.Wait()
		require.ErrorIs(t, hold.Unlock(ctx), recipes.ErrLost)
		h := next.Granted(t)
		require.Len(t, server.Left("/lockctl"), 1, "the new holder should have an entry")
		require.NoError(t, h.Unlock(ctx))
	})
}

// TestPublishedEntryIsNotHandedOff checks that the next goroutine does not inherit a published value, even if the
// write was never confirmed.
func TestPublishedEntryIsNotHandedOff(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		link := &memory.Link{}
		c := open(t, memory.NewServer(), &memory.Options{Link: link})
		defer c.Close()
		m := newMutex(t, c, "a", nil)
		hold := locktest.Lock(t, m.Lock)
		next := locktest.Async(t.Context(), m.Lock)
		synctest.Wait()
		link.StallReplies()
		ctx, cancel := context.WithTimeout(context.Background(), time.Millisecond)
		defer cancel()
		require.ErrorIs(t, hold.Publish(ctx, "mine"), context.DeadlineExceeded)
		link.Resume()
		require.NoError(t, hold.Unlock(context.Background()))
		h := next.Granted(t)
		lock, err := c.Lock(context.Background(), "a")
		require.NoError(t, err)
		require.Len(t, lock.Entries, 1)
		require.Empty(t, lock.Entries[0].Published)
		require.NoError(t, h.Unlock(context.Background()))
	})
}

// TestLocalWaitersFailTogether checks that an unreachable backend fails all local waiters after a single timeout.
func TestLocalWaitersFailTogether(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		link := &memory.Link{}
		c := open(t, memory.NewServer(), &memory.Options{Link: link})
		defer c.Close()
		m := newMutex(t, c, "a", nil)
		link.StallBoth()
		start := time.Now()
		var wg sync.WaitGroup
		for range 5 {
			wg.Go(func() {
				if _, err := m.Lock(context.Background()); !errors.Is(err, recipes.ErrUnavailable) {
					t.Error(err)
				}
			})
		}
		wg.Wait()
		require.Equal(t, 5*time.Second, time.Since(start), "ConnectTimeout")
		link.Resume()
		hold := locktest.Lock(t, m.Lock)
		require.NoError(t, hold.Unlock(context.Background()))
	})
}

// failingListStore blocks the first List of a lock until fail is closed, and then returns an error.
type failingListStore struct {
	driver.Store
	fail chan struct{}
	once sync.Once
}

func (s *failingListStore) List(ctx context.Context, scope driver.Scope) (entries []driver.Entry, err error) {
	if scope.Space != driver.SpaceLock {
		return s.Store.List(ctx, scope)
	}
	s.once.Do(func() {
		<-s.fail
		err = errors.New("refused")
	})
	if err != nil {
		return nil, err
	}
	return s.Store.List(ctx, scope)
}

func TestFailedTryLockDoesNotFailWaiters(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		inner, err := memory.NewStore(memory.NewServer(), nil)
		require.NoError(t, err)
		store := &failingListStore{Store: inner, fail: make(chan struct{})}
		c := newClient(t, store)
		defer c.Close()
		m := newMutex(t, c, "a", nil)
		tried := locktest.Async(t.Context(), m.TryLock)
		synctest.Wait()
		waits := locktest.Async(t.Context(), m.Lock)
		synctest.Wait()
		close(store.fail)
		require.ErrorIs(t, tried.Wait(t).Err, recipes.ErrUnavailable)
		locktest.Unlock(t, waits.Granted(t))
	})
}
