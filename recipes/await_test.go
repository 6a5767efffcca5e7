package recipes_test

import (
	"context"
	"errors"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/recipes/driver"
)

// brokenAwaitStore is a store whose Await always fails. Each new entry has a predecessor until gone is set.
type brokenAwaitStore struct {
	driver.Store
	driver.Session
	mu   sync.Mutex
	gone bool
}

func (s *brokenAwaitStore) Engine() string { return "broken-await" }

func (s *brokenAwaitStore) Connect(context.Context) (driver.Session, error) {
	return brokenAwaitSession{s}, nil
}

func (s *brokenAwaitStore) List(context.Context, driver.Scope) ([]driver.Entry, error) {
	return nil, nil
}

func (s *brokenAwaitStore) Close() error { return nil }

func (s *brokenAwaitStore) Enter(_ context.Context, q driver.Queue, value []byte) (driver.Entry, *driver.Entry, error) {
	return driver.Entry{Queue: q, ID: "own", Revision: 2, Value: value}, &driver.Entry{Queue: q, ID: "other", Revision: 1}, nil
}

func (s *brokenAwaitStore) Ahead(_ context.Context, own driver.Entry) (*driver.Entry, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.gone {
		return nil, nil
	}
	return &driver.Entry{Queue: own.Queue, ID: "other", Revision: 1}, nil
}

func (s *brokenAwaitStore) Watch(ctx context.Context, _ driver.Scope, _ func(driver.Event)) error {
	<-ctx.Done()
	return ctx.Err()
}

// brokenAwaitSession is the session of a brokenAwaitStore.
type brokenAwaitSession struct{ *brokenAwaitStore }

func (brokenAwaitSession) ID() string                                { return "1" }
func (brokenAwaitSession) TTL() time.Duration                        { return time.Minute }
func (brokenAwaitSession) Done() <-chan struct{}                     { return nil }
func (brokenAwaitSession) Renew(context.Context) error               { return nil }
func (brokenAwaitSession) Leave(context.Context, driver.Entry) error { return nil }
func (brokenAwaitSession) Close(context.Context) error               { return nil }
func (brokenAwaitSession) Await(context.Context, driver.Entry) error {
	return errors.New("watch failed")
}

func TestLockPollsWhenAwaitFails(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store := &brokenAwaitStore{}
		c := newClient(t, store)
		defer c.Close()
		time.AfterFunc(10*time.Second, func() {
			store.mu.Lock()
			defer store.mu.Unlock()
			store.gone = true
		})
		start := time.Now()
		hold := lock(t, c, "job")
		require.WithinRange(t, time.Now(), start.Add(10*time.Second), start.Add(12*time.Second))
		require.NoError(t, hold.Unlock(context.Background()))
	})
}
