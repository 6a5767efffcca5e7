package recipes

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/lockctl/lockctl/internal/concurrency/lifetime"
	"github.com/lockctl/lockctl/internal/concurrency/retry"
	"github.com/lockctl/lockctl/recipes/driver"
)

// ZooKeeper never expires a detached hold, and etcd restarts its expiry after a leader election. Each client that comes
// across such an entry therefore enforces the expiry. The wrappers in this file do that, so the recipes see a store that
// expires entries itself.

// The limits of the interval between two checks of an entry. Timers ignore suspension and changes of the wall clock.
const (
	minReapInterval = 100 * time.Millisecond
	maxReapInterval = time.Minute
)

// snapshotReapDelay is how long a watch spares the entries of its snapshot. Subscriptions that start together, such as a
// console's alerts and history, then all see a hold that expired while none was running.
const snapshotReapDelay = 2 * time.Second

func isDetachable(e driver.Entry) bool { return strings.Contains(e.ID, driver.DetachableMark) }

// A reapingStore is a storeReader that removes overdue entries.
type reapingStore struct{ *storeDriver }

// reap removes e if it is overdue, and reports whether it is gone. After an error, the entry still blocks its lock, and
// the caller treats it that way. e may be nil.
func (s *storeDriver) reap(ctx context.Context, e *driver.Entry) bool {
	if s.reaper == nil || e == nil || !isDetachable(*e) {
		return false
	}
	_, err := s.reaper.Reap(ctx, *e)
	return errors.Is(err, driver.ErrGone)
}

// monitor removes e when it becomes overdue, but not before delay, until stop is called. It calls denied, if that
// is not nil, when the client lacks the permission.
func (s *storeDriver) monitor(ctx context.Context, e driver.Entry, delay time.Duration, denied func(error)) (stop func()) {
	var backoff retry.Backoff
	return lifetime.Repeat(ctx, delay, func(ctx context.Context) (time.Duration, bool) {
		switch next, err := s.reaper.Reap(ctx, e); {
		case err == nil:
			return min(max(next, minReapInterval), maxReapInterval), true
		case errors.Is(err, driver.ErrGone), errors.Is(err, driver.ErrClosed):
			return 0, false
		case errors.Is(err, driver.ErrDenied):
			if denied != nil {
				denied(err)
			}
			return maxReapInterval, true
		}
		return backoff.Next(), true
	})
}

// List lists again after a removal, because omitting the entry would not give the guarantees of driver.Store.List.
func (s reapingStore) List(ctx context.Context, scope driver.Scope) ([]driver.Entry, error) {
	entries, err := s.Store.List(ctx, scope)
	if err != nil || !includesLocks(scope) || scope.Behind != "" || scope.IDsOnly {
		return entries, err
	}
	reaped := false
	for i := range entries {
		reaped = s.reap(ctx, &entries[i]) || reaped
	}
	if reaped {
		return s.Store.List(ctx, scope)
	}
	return entries, nil
}

func (s reapingStore) Watch(ctx context.Context, scope driver.Scope, sink func(driver.Event)) error {
	if !includesLocks(scope) {
		return s.Store.Watch(ctx, scope, sink)
	}
	monitors := map[string]func(){} // by entry ID
	stopAll := func() {
		for _, stop := range monitors {
			stop()
		}
		clear(monitors)
	}
	defer stopAll()
	var delay time.Duration
	return s.Store.Watch(ctx, scope, func(ev driver.Event) {
		if stop := monitors[ev.Entry.ID]; stop != nil {
			stop()
			delete(monitors, ev.Entry.ID)
		}
		switch {
		case ev.Type == driver.Reset:
			stopAll()
			delay = snapshotReapDelay
		case ev.Type == driver.Synced:
			delay = 0
		case ev.Type == driver.Put && isDetachable(ev.Entry):
			monitors[ev.Entry.ID] = s.monitor(ctx, ev.Entry, delay, nil) // an observer often has only read access
		}
		sink(ev)
	})
}

// A reapingSession is a driver.Session that removes the entry that it waits for when that becomes overdue.
type reapingSession struct {
	driver.Session
	advancer driver.Advancer
	client   *Client
	warned   sync.Once
}

func (d *storeSession) reapWhileWaiting(c *Client) {
	s := &reapingSession{Session: d.Session, advancer: d.advancer, client: c}
	if d.Session = s; d.advancer != nil {
		d.advancer = s
	}
}

func (s *reapingSession) monitor(ctx context.Context, e driver.Entry) (stop func()) {
	if !isDetachable(e) {
		return func() {}
	}
	name := displayName(e.Queue)
	return s.client.store.monitor(ctx, e, 0, func(err error) {
		s.warned.Do(func() {
			s.client.Warn(ctx, fmt.Errorf("lock %q: this client cannot expire the detached hold that it waits for; "+
				"if the wait continues, list the lock as a user with write access: %w", name, mapError(err)))
		})
	})
}

func (s *reapingSession) Await(ctx context.Context, other driver.Entry) error {
	defer s.monitor(ctx, other)()
	return s.Session.Await(ctx, other)
}

func (s *reapingSession) Advance(ctx context.Context, own, ahead driver.Entry) (*driver.Entry, error) {
	defer s.monitor(ctx, ahead)()
	return s.advancer.Advance(ctx, own, ahead)
}
