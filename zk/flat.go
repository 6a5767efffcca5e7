package zk

import (
	"context"
	"errors"
	"slices"
	"sync/atomic"

	gozk "github.com/go-zookeeper/zk"

	"github.com/lockctl/lockctl/internal/batch"
	"github.com/lockctl/lockctl/recipes/driver"
)

// Up to v0.2.0, items and claims were stored flat, instead of in groups (see folder.go). Reads find them there, and the next write
// of an item or a pause moves it to its group, in the same transaction. Nothing moves back, so a read that starts with the flat node
// misses nothing.

// A flatState is what a store knows about flat nodes. Only a listing or a watch notices those that appear after the first check.
type flatState struct{ checked, found atomic.Bool }

// flatDir returns the path that an earlier version has used for q, or "" if no such node can exist.
func (s *store) flatDir(ctx context.Context, q driver.Queue) (string, error) {
	if _, isGroup := s.folderOf(q.Space, q.Name); !isGroup {
		return "", nil
	}
	if found, err := s.hasFlatNodes(ctx); !found || err != nil {
		return "", err
	}
	return s.spacePath(q.Space) + "/" + driver.Escape(q.Name), nil
}

// hasFlatNodes reports whether any items or claims may be flat. Only its first call costs a round trip.
func (s *store) hasFlatNodes(ctx context.Context) (bool, error) {
	if s.flat.checked.Load() || s.flat.found.Load() {
		return s.flat.found.Load(), nil
	}
	// The parent of the groups is never deleted, so it is among the children that the next read counts.
	paths := []string{s.groupsPath(driver.SpaceItem), s.spacePath(driver.SpaceItem), s.groupsPath(driver.SpaceClaim), s.spacePath(driver.SpaceClaim)}
	var stats []*gozk.Stat
	err := s.withConnectTimeout(ctx, func(ctx context.Context) error {
		return retryUntilReply(ctx, func() error {
			z, err := s.zkSession(ctx, false)
			if err == nil {
				stats, err = z.statInOrder(ctx, paths)
			}
			return asInterrupted(err)
		})
	})
	if err != nil {
		return false, err
	}
	for pair := range slices.Chunk(stats, 2) {
		if groups, space := pair[0], pair[1]; space != nil && (space.NumChildren > 1 || space.NumChildren == 1 && groups == nil) {
			s.flat.found.Store(true)
		}
	}
	s.flat.checked.Store(true)
	return s.flat.found.Load(), nil
}

// statInOrder is like statEach, but needs no pipeline.
func (z *zkSession) statInOrder(ctx context.Context, paths []string) ([]*gozk.Stat, error) {
	stats, err := z.statEach(ctx, paths)
	if !errors.Is(err, batch.ErrDeclined) {
		return stats, err
	}
	stats = make([]*gozk.Stat, len(paths))
	for i, node := range paths {
		switch stat, err := z.stat(ctx, node); {
		case err == nil:
			stats[i] = stat
		case errors.Is(err, driver.ErrDenied):
			stats[i] = new(gozk.Stat)
		case !errors.Is(err, gozk.ErrNoNode):
			return nil, err
		}
	}
	return stats, nil
}

// listFlat returns the entries in the flat node of a scope's queue, and that node's path.
func (s *store) listFlat(ctx context.Context, scope driver.Scope) (_ []driver.Entry, dir string, err error) {
	dir, err = s.flatDir(ctx, driver.Queue{Space: scope.Space, Name: scope.Name, Raw: scope.Raw})
	if dir == "" || err != nil {
		return nil, "", err
	}
	entries, err := s.listDir(ctx, scope, dir)
	return entries, dir, err
}

// withoutMoved returns the flat entries and the grouped ones, except for a register's flat value that has since moved.
func withoutMoved(flat, grouped []driver.Entry) []driver.Entry {
	moved := map[driver.Queue]bool{}
	if slices.ContainsFunc(flat, func(e driver.Entry) bool { return isGrouped(e.Queue.Space) }) {
		for _, e := range grouped {
			moved[e.Queue] = e.Queue.IsRegister()
		}
	}
	return append(slices.DeleteFunc(flat, func(e driver.Entry) bool { return moved[e.Queue] }), grouped...)
}

// swapOrMove is Swap for a register whose node is dir, unless its value is still flat.
func (s *store) swapOrMove(ctx context.Context, dir string, old driver.Entry, value []byte) (driver.Entry, error) {
	var values []driver.Entry
	var flatDir string
	err := retryUntilReply(ctx, func() (err error) {
		values, flatDir, err = s.listFlat(ctx, driver.Scope{Space: old.Queue.Space, Name: old.Queue.Name})
		return asInterrupted(err)
	})
	if err != nil {
		return driver.Entry{}, err
	}
	if len(values) == 0 {
		return s.swapIn(ctx, dir, dir, old, value)
	}
	flat, from := values[len(values)-1], dir
	switch old.ID {
	case "":
		return flat, driver.ErrConflict
	case flat.ID:
		from = flatDir
	}
	entry, err := s.swapIn(ctx, from, dir, old, value)
	if errors.Is(err, driver.ErrConflict) && entry.ID == "" { // the value may be in the other node
		entry = driver.Entry{}
	}
	return entry, err
}
