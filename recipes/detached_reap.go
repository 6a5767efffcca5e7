package recipes

import (
	"context"
	"errors"
	"strings"
	"time"

	"github.com/lockctl/lockctl/internal/concurrency/lifetime"
	"github.com/lockctl/lockctl/internal/concurrency/retry"
	"github.com/lockctl/lockctl/recipes/driver"
)

// ZooKeeper never expires a detached hold, and etcd restarts its expiry after a leader election. Each client that comes
// across such an entry therefore enforces the expiry. A reapingStore and a reapingSession do that, so the recipes see a store
// that expires entries itself.

// The limits of the interval between two checks of an entry. Timers ignore suspension and changes of the wall clock.
const (
	minReapInterval = 100 * time.Millisecond
	maxReapInterval = time.Minute
)

// snapshotReapDelay is how long a watch spares the entries of its snapshot. Subscriptions that start together, such as a
// console's alerts and history, then all see a hold that expired while none was running.
const snapshotReapDelay = 2 * time.Second

func isDetachable(e driver.Entry) bool { return strings.Contains(e.ID, driver.DetachableMark) }

// mayBeDetached reports whether a scope can have detached entries, which include parked waiters and the notices of breaks.
func mayBeDetached(scope driver.Scope) bool {
	return includesLocks(scope) || scope.Space == driver.SpaceWait || scope.Space == driver.SpaceInbox
}

// A reapingStore is a storeReader that removes overdue entries.
type reapingStore struct {
	*storeDriver
	hides bool // it omits the overdue entries that it may not remove; see detached_hide.go
}

// reap removes e if it is overdue, and reports whether it is gone. After an error, the entry still blocks its lock, and
// the caller treats it that way. e may be nil.
func (s *storeDriver) reap(ctx context.Context, e *driver.Entry) bool {
	return e != nil && errors.Is(s.tryReap(ctx, *e), driver.ErrGone)
}

func (s *storeDriver) tryReap(ctx context.Context, e driver.Entry) (err error) {
	if s.reaper != nil && isDetachable(e) {
		_, err = s.reaper.Reap(ctx, e)
	}
	return err
}

// monitor removes e when it becomes overdue, but not before delay, until stop is called. It calls denied when the
// client lacks the permission.
func (s *storeDriver) monitor(ctx context.Context, e driver.Entry, delay time.Duration, denied func(error)) (stop func()) {
	var backoff retry.Backoff
	return lifetime.Repeat(ctx, delay, func(ctx context.Context) (time.Duration, bool) {
		next, err := s.reaper.Reap(ctx, e)
		if next > maxReapInterval { // a waiter may have become a detached hold by the next call
			e.Value = nil
		}
		switch {
		case err == nil:
			return min(max(next, minReapInterval), maxReapInterval), true
		case errors.Is(err, driver.ErrGone), errors.Is(err, driver.ErrClosed):
			return 0, false
		case errors.Is(err, driver.ErrDenied):
			denied(err)
			return maxReapInterval, true
		}
		return backoff.Next(), true
	})
}

// List lists again after a removal, because omitting the entry would not give the guarantees of driver.Store.List.
func (s reapingStore) List(ctx context.Context, scope driver.Scope) ([]driver.Entry, error) {
	entries, err := s.Store.List(ctx, scope)
	if err != nil || !mayBeDetached(scope) || scope.Behind != "" || scope.IDsOnly {
		return entries, err
	}
	reaped := false
	var denied []driver.Entry
	for _, e := range entries {
		switch err := s.tryReap(ctx, e); {
		case errors.Is(err, driver.ErrGone):
			reaped = true
		case s.hides && errors.Is(err, driver.ErrDenied):
			denied = append(denied, e)
		}
	}
	if reaped {
		entries, err = s.Store.List(ctx, scope)
	}
	return withoutOverdue(entries, denied), err
}

func (s reapingStore) Watch(ctx context.Context, scope driver.Scope, sink func(driver.Event)) error {
	if !mayBeDetached(scope) {
		return s.Store.Watch(ctx, scope, sink)
	}
	hide := func(driver.Entry) {} // an observer often has only read access
	if s.hides {
		h := &hidingSink{sink: sink}
		sink, hide = h.apply, h.hide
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
		if ev.Type == driver.Reset {
			stopAll()
		}
		sink(ev)
		switch {
		case ev.Type == driver.Reset:
			delay = snapshotReapDelay
		case ev.Type == driver.Synced:
			delay = 0
		case ev.Type == driver.Put && isDetachable(ev.Entry):
			monitors[ev.Entry.ID] = s.monitor(ctx, ev.Entry, delay, func(error) { hide(ev.Entry) })
		}
	})
}
