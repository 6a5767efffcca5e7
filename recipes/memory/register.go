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
	s.rewrite(e, value)
	return e.Entry, nil
}

// rewrite replaces an entry's value in its own commit. The caller must hold s.mu.
func (s *Server) rewrite(e *entry, value []byte) {
	s.version++
	s.counts.Commits++
	e.Value, e.Version = slices.Clone(value), s.version
	close(e.done)
	e.done = make(chan struct{})
	s.notify(e, driver.Put)
}

// swap creates, replaces or deletes the single entry of a register.
func (s *Server) swap(key queueKey, old driver.Entry, value []byte) (driver.Entry, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	current := s.register(key)
	before, _ := old.Handle.(*entry)
	if current != before {
		if current == nil {
			return driver.Entry{Queue: key.queue}, driver.ErrConflict
		}
		return current.Entry, driver.ErrConflict
	}
	s.version++
	s.counts.Commits++
	return s.replace(key, current, value), nil
}

// register returns the entry of a register, or nil. The caller must hold s.mu.
func (s *Server) register(key queueKey) *entry {
	if q := s.queues[key]; q != nil {
		return q.entries[0]
	}
	return nil
}

// replace replaces a register's entry, which may be nil, as part of the current commit. The caller must hold s.mu.
func (s *Server) replace(key queueKey, current *entry, value []byte) driver.Entry {
	created := driver.Entry{Queue: key.queue, Revision: s.version, Version: s.version}
	if value != nil { // add before deleting, so that watches never see an empty register
		created = s.add(key, driver.Entry{ID: fmt.Sprintf("value-%d", s.version), Value: value})
	}
	if current != nil {
		s.drop(current)
	}
	return created
}

// add appends an entry with the given ID, session and value to a queue, as part of the current commit. The caller must
// hold s.mu.
func (s *Server) add(key queueKey, fields driver.Entry) driver.Entry {
	e := &entry{key: key, done: make(chan struct{}), Entry: driver.Entry{
		Queue: key.queue, ID: fields.ID, Revision: s.version, Version: s.version, Session: fields.Session,
		Value: slices.Clone(fields.Value), Created: time.Now(),
	}}
	e.Handle = e
	if s.queues[key] == nil {
		s.queues[key] = &queue{}
	}
	s.queues[key].entries = append(s.queues[key].entries, e)
	if r := s.sessions[e.Session]; r != nil {
		r.entries[e] = struct{}{}
	}
	s.notify(e, driver.Put)
	return e.Entry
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
