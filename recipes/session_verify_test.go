package recipes_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/driver"
	"github.com/lockctl/lockctl/recipes/memory"
)

// TestRemovedHolderStopsWithinOneTTL disconnects a holder right after the first renewal that follows the removal of
// its entry. It tries every phase of the renewal interval.
func TestRemovedHolderStopsWithinOneTTL(t *testing.T) {
	const ttl = 8 * time.Second
	for delay := time.Millisecond; delay < ttl/4; delay += ttl / 32 {
		synctest.Test(t, func(t *testing.T) {
			server, link := memory.NewServer(), &memory.Link{}
			o := &memory.Options{Root: "/r", TTL: ttl, Link: link}
			store, err := memory.NewStore(server, o)
			require.NoError(t, err)
			c, err := recipes.NewClient(flappingStore{store, link}, nil)
			require.NoError(t, err)
			defer c.Close()
			defer link.Resume()
			require.NoError(t, c.Connect(t.Context()))
			time.Sleep(delay)
			m, err := c.Mutex("deploy", nil)
			require.NoError(t, err)
			hold, err := m.Lock(t.Context())
			require.NoError(t, err)
			server.Remove("/r", "deploy")
			time.Sleep(ttl)
			require.ErrorIs(t, context.Cause(hold.Context()), recipes.ErrLost, "acquired %v after a renewal", delay)
		})
	}
}

// A flappingStore loses its connection as the reply to a renewal arrives.
type flappingStore struct {
	driver.Store
	link *memory.Link
}

func (s flappingStore) Connect(ctx context.Context) (driver.Session, error) {
	session, err := s.Store.Connect(ctx)
	return flappingSession{session, s.link}, err
}

type flappingSession struct {
	driver.Session
	link *memory.Link
}

func (s flappingSession) Renew(ctx context.Context) error {
	defer s.link.StallBoth()
	return s.Session.Renew(ctx)
}

func TestHolderSurvivesStalledReads(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store, err := memory.NewStore(memory.NewServer(), nil)
		require.NoError(t, err)
		c, err := recipes.NewClient(unreadableStore{store}, nil)
		require.NoError(t, err)
		defer c.Close()
		m, err := c.Mutex("deploy", nil)
		require.NoError(t, err)
		hold, err := m.Lock(t.Context())
		require.NoError(t, err)
		time.Sleep(time.Hour)
		require.NoError(t, context.Cause(hold.Context()))
	})
}

// An unreadableStore never replies to a read of a lock.
type unreadableStore struct{ driver.Store }

func (s unreadableStore) Connect(ctx context.Context) (driver.Session, error) {
	session, err := s.Store.Connect(ctx)
	return struct{ driver.Session }{session}, err // without its optional interfaces, it reads through List
}

func (s unreadableStore) List(ctx context.Context, scope driver.Scope) ([]driver.Entry, error) {
	if scope.Space == driver.SpaceLock {
		<-ctx.Done()
		return nil, ctx.Err()
	}
	return s.Store.List(ctx, scope)
}
