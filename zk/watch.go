package zk

import (
	"context"
	"errors"
	"time"

	"github.com/lockctl/lockctl/internal/concurrency/retry"
	"github.com/lockctl/lockctl/recipes/driver"
	"github.com/lockctl/lockctl/zk/internal/wire"
)

// minListInterval is the delay between reads of a busy queue or tree.
const minListInterval = 10 * time.Millisecond

// Watch implements driver.Store. It uses a treeWatcher for a prefix scope if a recursive watch is possible, and a
// nodeWatcher otherwise.
func (s *store) Watch(ctx context.Context, scope driver.Scope, sink func(driver.Event)) error {
	backoff := retry.Backoff{Max: maxBackoff}
	for last := new(lastSynced); ; {
		synced, err := s.watch(ctx, scope, last, sink)
		switch {
		case ctx.Err() != nil:
			return ctx.Err()
		case s.ctx.Err() != nil:
			return driver.ErrClosed
		case errors.Is(err, driver.ErrDenied), errors.Is(err, driver.ErrClosed):
			return err
		case synced:
			backoff.Reset()
		}
		sink(driver.Event{Type: driver.Lost, Err: err})
		backoff.Wait(ctx)
	}
}

// watch runs a watcher until the connection breaks. It reports whether the sink received driver.Synced.
func (s *store) watch(ctx context.Context, scope driver.Scope, last *lastSynced, sink func(driver.Event)) (synced bool, err error) {
	if s.userConn == nil && scope.Prefix {
		synced, err = s.watchTree(ctx, scope, last, sink)
		if errors.Is(err, wire.ErrHungUp) { // if the main connection works and this recurs, the server is at its connection limit
			if _, err := s.syncedSession(ctx); err != nil {
				return false, err
			}
			synced, err = s.watchTree(ctx, scope, last, sink)
		}
		if !errors.Is(err, wire.Unimplemented) && !errors.Is(err, wire.NoAuth) && !errors.Is(err, wire.ErrHungUp) {
			return synced, err
		}
	}
	w := newNodeWatcher(s, scope, sink)
	err = w.run(ctx)
	return w.synced, err
}

// watchTree runs a treeWatcher on a side connection, and starts over if the watcher falls too far behind.
func (s *store) watchTree(ctx context.Context, scope driver.Scope, last *lastSynced, sink func(driver.Event)) (synced bool, err error) {
	slot := &s.spaceSide
	if scope.Space == "" {
		slot = &s.rootSide
	}
	side, err := slot.acquire(ctx, s)
	if err != nil {
		return false, err
	}
	defer side.release()
	for {
		t := newTreeWatcher(s, side, scope, sink)
		if err := t.run(ctx, last); !errors.Is(err, errOverflow) {
			return t.synced, err
		}
	}
}
