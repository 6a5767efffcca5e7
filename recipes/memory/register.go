package memory

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/lockctl/lockctl/recipes/driver"
)

// update replaces an entry's value without changing its position.
func (s *Server) update(r *sessionRecord, own driver.Entry, value []byte) (driver.Entry, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.sessions[r.id] == nil {
		return own, driver.ErrSessionOver
	}
	e, ok := own.Handle.(*entry)
	if q := s.queues[e.key]; !ok || q == nil || !slices.Contains(q.entries, e) {
		return own, driver.ErrGone
	}
	s.version++
	s.counts.Commits++
	e.Value, e.Version = slices.Clone(value), s.version
	close(e.done)
	e.done = make(chan struct{})
	s.notify(e, driver.Put)
	return e.Entry, nil
}

// swap creates, replaces or deletes the single entry of a register.
func (s *Server) swap(key queueKey, old driver.Entry, value []byte) (driver.Entry, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	var current *entry
	if q := s.queues[key]; q != nil {
		current = q.entries[0]
	}
	before, _ := old.Handle.(*entry)
	if current != before {
		if current == nil {
			return driver.Entry{Queue: key.queue}, driver.ErrConflict
		}
		return current.Entry, driver.ErrConflict
	}
	s.version++
	s.counts.Commits++
	created := driver.Entry{Queue: key.queue, Revision: s.version, Version: s.version}
	if value != nil { // add before deleting, so that watches never see an empty register
		created.ID = fmt.Sprintf("value-%d", s.version)
		created.Value, created.Created = slices.Clone(value), time.Now()
		e := &entry{key: key, done: make(chan struct{}), Entry: created}
		e.Handle = e
		created = e.Entry
		if s.queues[key] == nil {
			s.queues[key] = &queue{}
		}
		s.queues[key].entries = append(s.queues[key].entries, e)
		s.notify(e, driver.Put)
	}
	if current != nil {
		s.drop(current)
	}
	return created, nil
}

// Update implements driver.Line.
func (s *session) Update(ctx context.Context, own driver.Entry, value []byte) (updated driver.Entry, err error) {
	var result error
	err = s.store.link.call(ctx, func() { updated, result = s.store.server.update(s.record, own, value) })
	if err != nil {
		return own, err
	}
	return updated, result
}

// Swap implements driver.Store.
func (s *store) Swap(ctx context.Context, old driver.Entry, value []byte) (entry driver.Entry, err error) {
	key := queueKey{s.root, old.Queue}
	if old.Queue.Raw != "" {
		key.root = ""
	}
	var result error
	err = s.link.call(ctx, func() { entry, result = s.server.swap(key, old, value) })
	if err != nil {
		return driver.Entry{}, err
	}
	return entry, result
}
