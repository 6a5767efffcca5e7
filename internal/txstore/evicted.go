package txstore

import (
	"context"
	"slices"
	"sync"

	"github.com/lockctl/lockctl/recipes/driver"
)

// After an outage, Follow starts again with a snapshot. This file finds out which of the missing holds were lost.

// knownEntries lists the entries of locks' queues that Follow has reported, by ID.
type knownEntries map[string]Key

// interruptedFollows keeps what the calls of Follow that have returned knew, because an outage can make package recipes call
// Follow again. Any list suits any call: a sink ignores the removal of an entry that it does not know.
type interruptedFollows struct {
	mu    sync.Mutex
	lists []knownEntries
}

func (f *interruptedFollows) put(known knownEntries) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.lists = append(f.lists, known)
}

func (f *interruptedFollows) take() knownEntries {
	f.mu.Lock()
	defer f.mu.Unlock()
	last := len(f.lists) - 1
	if last < 0 {
		return knownEntries{}
	}
	known := f.lists[last]
	f.lists = f.lists[:last]
	return known
}

// track returns a sink that keeps the list up to date.
func (k knownEntries) track(sink func(driver.Event)) func(driver.Event) {
	return func(ev driver.Event) {
		switch {
		case ev.Type == driver.Reset:
			clear(k)
		case ev.Entry.Queue.Space != driver.SpaceLock:
		case ev.Type == driver.Put:
			k[ev.Entry.ID] = keyOf(ev.Entry)
		case ev.Type == driver.Delete:
			delete(k, ev.Entry.ID)
		}
		sink(ev)
	}
}

// evicted returns the entries that a snapshot lacks because their sessions have recently ended, or because the backend has
// lost them. dead lists those that the client may not remove.
func (s *Store) evicted(ctx context.Context, snapshot, dead []Row, known knownEntries) (keys []Key, err error) {
	present := map[string]bool{}
	for _, row := range snapshot {
		present[row.ID] = true
	}
	var missing, undone []Key
	for id, key := range known {
		if !present[id] {
			missing = append(missing, key)
		}
	}
	if err := s.resend(ctx, func(ctx context.Context) (err error) {
		keys, err = s.ops.Evicted(ctx)
		if detector, ok := s.backend.Ops.(RollbackDetector); ok && err == nil {
			undone, err = detector.Undone(ctx, missing)
		}
		return err
	}); err != nil {
		return nil, err
	}
	for _, row := range dead {
		keys = append(keys, row.Key)
	}
	return append(slices.DeleteFunc(keys, func(key Key) bool { return present[key.ID] }), undone...), nil
}
