package recipes

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/lockctl/lockctl/internal/concurrency/flight"
	"github.com/lockctl/lockctl/internal/detach"
	"github.com/lockctl/lockctl/recipes/driver"
)

// No store can look up an entry by its hold ID, and thousands of waiters can give up together. A search therefore takes a long
// queue from the client's mirror, and reads only its front. If the mirror lags, the search misses a new waiter. That waiter lapses or
// finds the record of the cancellation, and never gets the lock; see detached_canceled.go.

// shortQueue is the largest number of entries that a search lists although the client has a mirror.
const shortQueue = 8

// An idSearch finds the entries that have an ID, as often as its caller needs.
type idSearch struct {
	holds detachedHolds
	id    string
	names []string

	withdrawn []string // the IDs of the detached waiters that the caller has dealt with
	listed    []string // the long queues whose listing had no other waiters with the ID
}

// find returns the detached holds with the ID, and the other entries that have it.
func (x *idSearch) find(ctx context.Context) (holds []DetachedHold, others []driver.Entry, err error) {
	for _, name := range x.names {
		entries, err := x.candidates(ctx, name)
		if err != nil {
			return nil, nil, err
		}
		for _, e := range entries {
			if err := checkCaller(ctx, e); err != nil {
				return nil, nil, err
			}
			if hold, ok := x.holds.holdWithID(e, x.id); ok {
				holds = append(holds, hold)
			} else if !slices.Contains(x.withdrawn, e.ID) && !slices.ContainsFunc(others, func(o driver.Entry) bool { return o.ID == e.ID }) {
				others = append(others, e)
			}
		}
	}
	return holds, others, nil
}

// candidates returns the entries of one lock that have the ID. Detached waiters among them may be outdated.
func (x *idSearch) candidates(ctx context.Context, name string) ([]driver.Entry, error) {
	s := x.holds
	if s.queues == nil {
		entries, err := s.list(ctx, driver.Scope{Space: driver.SpaceLock, Name: name})
		return x.matching(entries), err
	}
	m := s.client.waitMirrors.find(name)
	mirrored, total := m.withID(x.id)
	if total <= shortQueue && !slices.Contains(x.listed, name) || slices.ContainsFunc(mirrored, hasSession) {
		return x.listAll(ctx, name)
	}
	front, err := s.readFront(ctx, name, m)
	waiters := slices.DeleteFunc(mirrored, func(e driver.Entry) bool { return !isDetachedWaiter(e) || len(front) > 0 && e.ID == front[0].ID })
	return append(x.matching(front), waiters...), err
}

func hasSession(e driver.Entry) bool { return !hasNoSession(e) }

func (x *idSearch) matching(entries []driver.Entry) (found []driver.Entry) {
	for _, e := range entries {
		if readEntry(e).HoldID() == x.id {
			found = append(found, e)
		}
	}
	return found
}

// listAll lists the parked waiters twice, because a waiter can move from either place to the other. Concurrent searches share
// the listings.
func (x *idSearch) listAll(ctx context.Context, name string) (found []driver.Entry, _ error) {
	c, total := x.holds.client, 0
	for _, space := range []string{driver.SpaceWait, driver.SpaceLock, driver.SpaceWait} {
		scope := driver.Scope{Space: space, Name: name}
		request := sharedRequest(c, scope, func(ctx context.Context) ([]driver.Entry, error) { return c.reader.List(ctx, scope) })
		if err := x.holds.retry(ctx, func(ctx context.Context) error {
			entries, err := flight.Fresh(ctx, &c.shared.listings, request)
			found, total = append(found, x.matching(entries)...), max(total, len(entries))
			return err
		}); err != nil {
			return nil, fmt.Errorf("lock %q: %w", name, err)
		}
	}
	x.listed = slices.DeleteFunc(x.listed, func(other string) bool { return other == name })
	if total > shortQueue && !slices.ContainsFunc(found, hasSession) {
		x.listed = append(x.listed, name)
		if detach.IsServer(ctx) {
			_, release := c.waitMirrors.open(c, name) // it lingers for the next search
			release()
		}
	}
	return found, nil
}

// readFront reads the first entry of a lock's queue, if there is one. To find it, etcd and ZooKeeper go through the whole queue. An
// entry stays first for as long as it exists, so m remembers it unless it is nil.
func (s detachedHolds) readFront(ctx context.Context, name string, m *waitMirror) ([]driver.Entry, error) {
	finder := s.client.store.finder
	if m == nil || finder == nil {
		return s.list(ctx, frontOf(name))
	}
	if id, ok := m.confirmedFront.Load().(string); ok {
		var e driver.Entry
		exists, err := s.try(ctx, func(ctx context.Context) (err error) {
			e, err = finder.FindEntry(ctx, driver.Queue{Space: driver.SpaceLock, Name: name}, id, 0)
			return err
		})
		if exists {
			return []driver.Entry{e}, nil
		}
		if err != nil && !errors.Is(err, ErrDenied) { // a listing includes an unreadable entry
			return nil, fmt.Errorf("lock %q: %w", name, err)
		}
	}
	front, err := s.list(ctx, frontOf(name))
	if len(front) > 0 {
		m.confirmedFront.Store(front[0].ID)
	}
	return front, err
}
