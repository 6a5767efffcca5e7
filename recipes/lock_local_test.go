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

// TestRemovedIsNotPassedOn removes the entry of a lock while goroutines of the process line
// up for it: the next one takes a place of its own.
func TestRemovedIsNotPassedOn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		server := memory.NewServer()
		c := open(t, server, nil)
		defer c.Close()
		m, err := c.Mutex("a", &recipes.MutexOptions{Retain: time.Hour})
		require.NoError(t, err)
		ctx := context.Background()
		first, err := m.Lock(ctx)
		require.NoError(t, err)
		require.NoError(t, first.Unlock(ctx)) // and the queue is watched from now on
		hold, err := m.Lock(ctx)
		require.NoError(t, err)
		next := make(chan *recipes.Hold, 1)
		go func() {
			h, err := m.Lock(ctx)
			if err != nil {
				t.Error(err)
			}
			next <- h
		}()
		synctest.Wait()
		server.Remove("/lockctl", "a")
		synctest.Wait()
		require.ErrorIs(t, hold.Unlock(ctx), recipes.ErrLost)
		h := <-next
		require.Len(t, server.Left("/lockctl"), 1, "the lock is in the queue")
		require.NoError(t, h.Unlock(ctx))
	})
}

// TestPublishedIsNotPassedOn publishes in a lock, without a reply, while another goroutine
// of the process lines up for it: that one's entry shows nothing of it.
func TestPublishedIsNotPassedOn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		link := &memory.Link{}
		c := open(t, memory.NewServer(), &memory.Options{Link: link})
		defer c.Close()
		m, err := c.Mutex("a", nil)
		require.NoError(t, err)
		hold, err := m.Lock(context.Background())
		require.NoError(t, err)
		next := make(chan *recipes.Hold, 1)
		go func() {
			h, err := m.Lock(context.Background())
			if err != nil {
				t.Error(err)
			}
			next <- h
		}()
		synctest.Wait()
		link.StallReplies()
		ctx, cancel := context.WithTimeout(context.Background(), time.Millisecond)
		defer cancel()
		require.ErrorIs(t, hold.Publish(ctx, "mine"), context.DeadlineExceeded)
		link.Resume()
		require.NoError(t, hold.Unlock(context.Background()))
		h := <-next
		lock, err := c.Lock(context.Background(), "a")
		require.NoError(t, err)
		require.Len(t, lock.Entries, 1)
		require.Empty(t, lock.Entries[0].Published)
		require.NoError(t, h.Unlock(context.Background()))
	})
}

// TestUnreachableForAll has goroutines line up for a lock while the service does not
// answer: all are told at the same time.
func TestUnreachableForAll(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		link := &memory.Link{}
		c := open(t, memory.NewServer(), &memory.Options{Link: link})
		defer c.Close()
		m, err := c.Mutex("a", nil)
		require.NoError(t, err)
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
		hold, err := m.Lock(context.Background())
		require.NoError(t, err)
		require.NoError(t, hold.Unlock(context.Background()))
	})
}

// refusingStore refuses to list once, when told to.
type refusingStore struct {
	driver.Store
	refuse chan struct{}
	once   sync.Once
}

func (s *refusingStore) List(ctx context.Context, scope driver.Scope) (entries []driver.Entry, err error) {
	s.once.Do(func() {
		<-s.refuse
		err = errors.New("refused")
	})
	if err != nil {
		return nil, err
	}
	return s.Store.List(ctx, scope)
}

// TestFailedTryLockFailsAlone has a goroutine line up behind a TryLock that the service refuses.
func TestFailedTryLockFailsAlone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		inner, err := memory.NewStore(memory.NewServer(), nil)
		require.NoError(t, err)
		store := &refusingStore{Store: inner, refuse: make(chan struct{})}
		c, err := recipes.NewClient(store, nil)
		require.NoError(t, err)
		defer c.Close()
		m, err := c.Mutex("a", nil)
		require.NoError(t, err)
		tried := locktest.Aside(t.Context(), m.TryLock)
		synctest.Wait()
		waits := locktest.Aside(t.Context(), m.Lock)
		synctest.Wait()
		close(store.refuse)
		require.ErrorIs(t, tried.Wait(t).Err, recipes.ErrUnavailable)
		locktest.Unlock(t, waits.Granted(t))
	})
}
