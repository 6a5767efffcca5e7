package zk

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/lockctl/lockctl/internal/concurrency/retry"
	"github.com/lockctl/lockctl/internal/watchloop"
	"github.com/lockctl/lockctl/recipes/driver"
	"github.com/lockctl/lockctl/zk/internal/wire"
)

const (
	// minListInterval is the delay between reads of a busy queue or tree.
	minListInterval = 10 * time.Millisecond
	// minHangUps is how many connections must be closed before a watch falls back. Behind a load balancer, each may reach
	// another server, and one that is starting closes them too.
	minHangUps = 6
)

// Watch implements driver.Store. It uses a treeWatcher for a prefix scope if a recursive watch is possible, and a
// nodeWatcher otherwise.
func (s *store) Watch(ctx context.Context, scope driver.Scope, sink func(driver.Event)) error {
	last := new(lastSynced)
	permanent := func(err error) bool { return errors.Is(err, driver.ErrDenied) || errors.Is(err, driver.ErrClosed) }
	return watchloop.Run(ctx, retry.Backoff{Max: maxBackoff}, permanent, sink, func() error {
		err := s.watch(ctx, scope, last, sink)
		if s.ctx.Err() != nil {
			return driver.ErrClosed
		}
		if errors.Is(err, wire.ErrOvertaken) { // a move is no outage
			return nil
		}
		return err
	})
}

// watch runs a watcher until the connection breaks.
func (s *store) watch(ctx context.Context, scope driver.Scope, last *lastSynced, sink func(driver.Event)) error {
	if s.userConn == nil && scope.Prefix {
		err := s.watchTree(ctx, scope, last, sink)
		// If the main connection works and this recurs, the server is at its connection limit.
		for tries := len(s.servers); errors.Is(err, wire.ErrHungUp) && (tries == len(s.servers) || tries < minHangUps); tries += len(s.servers) {
			if _, err := s.freshSession(ctx, synced); err != nil {
				return err
			}
			err = s.watchTree(ctx, scope, last, sink)
		}
		if watched, _ := s.folderOf(scope.Space, scope.Name); !s.fallsBack(watched.path, err) {
			return err
		}
	}
	return newNodeWatcher(s, scope, sink).run(ctx)
}

// fallsBack reports whether the error of a treeWatcher calls for a nodeWatcher, and warns about the cause.
func (s *store) fallsBack(path string, err error) bool {
	const effect = ", so this client watches each node separately, which suits only a few thousand objects"
	switch {
	case errors.Is(err, wire.NoAuth): // the other watcher tells which denials matter
	case errors.Is(err, wire.Unimplemented), errors.Is(err, wire.Unprocessable):
		s.warnOnce(wire.Unimplemented, "ZooKeeper refused a recursive watch"+effect+": use ZooKeeper 3.6 or later, without watchManagerName=WatchManagerOptimized")
	case errors.Is(err, wire.ErrHungUp):
		s.warnOnce(wire.ErrHungUp, "ZooKeeper refused a connection for watches"+effect+": "+err.Error())
	default:
		s.warnIfWatchRefused(path, err)
		return false
	}
	return true
}

// warnIfWatchRefused reports an error code from the server. The watch is retried, so its caller would only seem to hang.
func (s *store) warnIfWatchRefused(path string, err error) {
	if code, ok := errors.AsType[wire.Code](err); ok && !code.ConcernsSession() {
		s.warnOnce(code, fmt.Sprintf("ZooKeeper refused to watch %s, so waits and watches are delayed until a retry succeeds: %v", path, code))
	}
}

func (s *store) warnOnce(cause error, problem string) {
	if _, warned := s.watchWarnings.LoadOrStore(cause, nil); !warned && s.opts.Warn != nil {
		s.opts.Warn(problem)
	}
}

// watchTree runs a treeWatcher on a side connection, and starts over if the watcher falls too far behind.
func (s *store) watchTree(ctx context.Context, scope driver.Scope, last *lastSynced, sink func(driver.Event)) error {
	slot := &s.spaceSide
	if scope.Space == "" {
		slot = &s.rootSide
	}
	side, err := slot.acquire(ctx, s)
	if err != nil {
		return err
	}
	defer side.release()
	for {
		if err := newTreeWatcher(s, side, scope, sink).run(ctx, last); !errors.Is(err, errOverflow) {
			return err
		}
	}
}
