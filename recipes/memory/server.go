package memory

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/lockctl/lockctl/recipes/driver"
)

// A Server is an in-memory coordination store. Create one with [NewServer]; the zero value is not usable. A
// Server is safe for concurrent use.
type Server struct {
	mu       sync.Mutex
	version  uint64
	sessions map[string]*sessionRecord
	queues   map[queueKey]*queue
	watches  map[*watch]struct{}
	restart  chan struct{} // closed by Restart, then replaced
	counts   Counts
}

// A queueKey identifies a queue. root is empty for a queue with a raw path.
type queueKey struct {
	root  string
	queue driver.Queue
}

type queue struct {
	entries []*entry      // in order of revision
	removed chan struct{} // closed when an entry is removed; nil if no survey is watching
}

type entry struct {
	driver.Entry
	key  queueKey
	tag  uint32
	done chan struct{} // closed when the entry is removed or updated, then replaced
}

// A sessionRecord is the server's state for one session.
type sessionRecord struct {
	id      string
	ttl     time.Duration
	timer   *time.Timer
	ended   chan struct{} // closed when the session ends
	entries map[*entry]struct{}

	detached   bool      // see driver.Detacher
	extendedTo time.Time // zero unless the session's entry was extended
}

// watch is a subscription to the changes in a scope.
type watch struct {
	root    string
	scope   driver.Scope
	wake    chan struct{}
	pending []driver.Event
}

// Counts holds the number of operations that a [Server] has performed.
type Counts struct {
	Commits  int // writes
	Reads    int // reads of lists and wait queue positions
	Watches  int // watches started
	Renewals int // session renewals
	Events   int // notifications sent
}

// NewServer returns an empty server.
func NewServer() *Server {
	return &Server{
		sessions: map[string]*sessionRecord{},
		queues:   map[queueKey]*queue{},
		watches:  map[*watch]struct{}{},
		restart:  make(chan struct{}),
	}
}

// Expire ends a session as if its TTL had passed.
func (s *Server) Expire(sessionID string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if r := s.sessions[sessionID]; r != nil {
		s.endLocked(r)
	}
}

// Restart simulates a server restart by aborting all blocking requests. Sessions and entries are preserved.
func (s *Server) Restart() {
	s.mu.Lock()
	defer s.mu.Unlock()
	close(s.restart)
	s.restart = make(chan struct{})
}

// Remove deletes the first entry in the wait queue of the named lock.
func (s *Server) Remove(root, name string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	q := s.queues[queueKey{root, driver.Queue{Space: driver.SpaceLock, Name: name}}]
	if q != nil && len(q.entries) > 0 {
		s.remove(q.entries[0])
	}
}

// Counts returns the number of operations that the server has performed so far.
func (s *Server) Counts() Counts {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.counts
}

// Left describes the entries that remain under root. If root is "", it describes all entries and all open
// sessions.
func (s *Server) Left(root string) []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	var left []string
	for key, q := range s.queues {
		for _, e := range q.entries {
			if root == "" || key.root == root {
				left = append(left, fmt.Sprintf("%s %s %s", key.root, key.queue.Name, e.ID))
			}
		}
	}
	if root == "" {
		left = slices.AppendSeq(left, maps.Keys(s.sessions))
	}
	slices.Sort(left)
	return left
}

// connect creates a session.
func (s *Server) connect(ttl time.Duration) *sessionRecord {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.version++
	s.counts.Commits++
	r := &sessionRecord{
		id: fmt.Sprintf("%x", s.version), ttl: ttl, ended: make(chan struct{}),
		entries: map[*entry]struct{}{},
	}
	r.timer = time.AfterFunc(ttl, func() { s.Expire(r.id) })
	s.sessions[r.id] = r
	return r
}

func (s *Server) endSession(r *sessionRecord) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !r.detached {
		s.endLocked(r)
	}
}

// endLocked removes a session and its entries in one commit. The caller must hold s.mu.
func (s *Server) endLocked(r *sessionRecord) {
	if s.sessions[r.id] == nil {
		return
	}
	delete(s.sessions, r.id)
	r.timer.Stop()
	s.version++
	s.counts.Commits++
	for e := range r.entries {
		s.drop(e)
	}
	close(r.ended)
}

// renew restarts the session's TTL.
func (s *Server) renew(r *sessionRecord) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.counts.Renewals++
	if s.sessions[r.id] == nil {
		return driver.ErrSessionOver
	}
	r.timer.Reset(max(r.ttl, time.Until(r.extendedTo)))
	return nil
}

// enter appends an entry to a queue, unless an entry with that ID exists. It returns the entry and its predecessor.
func (s *Server) enter(r *sessionRecord, key queueKey, id string, value []byte, tag uint32) (driver.Entry, *driver.Entry, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.sessions[r.id] == nil {
		return driver.Entry{}, nil, driver.ErrSessionOver
	}
	q := s.queues[key]
	if q == nil {
		q = &queue{}
		s.queues[key] = q
	}
	i := slices.IndexFunc(q.entries, func(e *entry) bool { return e.ID == id })
	if i < 0 {
		s.version++
		s.counts.Commits++
		e := &entry{key: key, tag: tag, done: make(chan struct{}), Entry: driver.Entry{
			Queue: key.queue, ID: id, Revision: s.version, Version: s.version, Session: r.id,
			Value: slices.Clone(value), Created: time.Now(),
		}}
		e.Handle = e
		i = len(q.entries)
		q.entries = append(q.entries, e)
		r.entries[e] = struct{}{}
		s.notify(e, driver.Put)
	}
	own := q.entries[i].Entry
	own.Alone = len(q.entries) == 1
	if i == 0 {
		return own, nil, nil
	}
	ahead := q.entries[i-1].Entry
	return own, &ahead, nil
}

// ahead returns the predecessor of own, or nil if own is first in its queue.
func (s *Server) ahead(r *sessionRecord, own driver.Entry) (*driver.Entry, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.counts.Reads++
	if s.sessions[r.id] == nil {
		return nil, driver.ErrSessionOver
	}
	e := own.Handle.(*entry)
	q := s.queues[e.key]
	if q == nil {
		return nil, driver.ErrGone
	}
	i := slices.Index(q.entries, e)
	switch {
	case i < 0:
		return nil, driver.ErrGone
	case i == 0:
		return nil, nil
	}
	ahead := q.entries[i-1].Entry
	return &ahead, nil
}

// leave removes an entry.
func (s *Server) leave(r *sessionRecord, own driver.Entry) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	e, ok := own.Handle.(*entry)
	switch {
	case ok && s.remove(e):
		return nil
	case s.sessions[r.id] == nil: // ErrGone would make the expiry look like a break
		return driver.ErrSessionOver
	}
	return driver.ErrGone
}

// remove deletes an entry in its own commit, and reports whether it existed. The caller must hold s.mu.
func (s *Server) remove(e *entry) bool {
	if !s.drop(e) {
		return false
	}
	s.version++
	s.counts.Commits++
	return true
}

// drop is like remove, but does not count a commit.
func (s *Server) drop(e *entry) bool {
	q := s.queues[e.key]
	if q == nil {
		return false
	}
	i := slices.Index(q.entries, e)
	if i < 0 {
		return false
	}
	q.entries = slices.Delete(q.entries, i, i+1)
	if q.removed != nil {
		close(q.removed)
		q.removed = nil
	}
	if len(q.entries) == 0 {
		delete(s.queues, e.key)
	}
	if r := s.sessions[e.Session]; r != nil {
		delete(r.entries, e)
	}
	close(e.done)
	s.notify(e, driver.Delete)
	return true
}

// list returns the entries in scope.
func (s *Server) list(root string, scope driver.Scope) []driver.Entry {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.counts.Reads++
	return s.entries(root, scope)
}

func (s *Server) entries(root string, scope driver.Scope) []driver.Entry {
	queues := s.queues
	if !scope.Prefix && scope.Raw == "" { // don't scan all queues for one
		key := queueKey{root, driver.Queue{Space: scope.Space, Name: scope.Name}}
		queues = nil
		if s.queues[key] != nil {
			queues = map[queueKey]*queue{key: s.queues[key]}
		}
	}
	var entries []driver.Entry
	for key, q := range queues {
		if (key.queue.Raw == "" && key.root != root) || !scope.Has(key.queue) {
			continue
		}
		for i, e := range q.entries {
			if i > 0 && scope.First {
				break
			}
			entry := e.Entry
			if scope.IDsOnly && !scope.Prefix {
				entry.Value = nil
			}
			entries = append(entries, entry)
		}
	}
	return entries
}

// subscribe creates a watch whose first events are a snapshot of the scope.
func (s *Server) subscribe(root string, scope driver.Scope) *watch {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.counts.Watches++
	w := &watch{root: root, scope: scope, wake: make(chan struct{}, 1)}
	w.pending = append(w.pending, driver.Event{Type: driver.Reset})
	for _, e := range s.entries(root, scope) {
		w.pending = append(w.pending, driver.Event{Type: driver.Put, Entry: e})
	}
	w.pending = append(w.pending, driver.Event{Type: driver.Synced})
	w.wake <- struct{}{}
	s.watches[w] = struct{}{}
	return w
}

func (s *Server) unsubscribe(w *watch) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.watches, w)
}

// takeEvents returns and clears a watch's pending events.
func (s *Server) takeEvents(w *watch) []driver.Event {
	s.mu.Lock()
	defer s.mu.Unlock()
	events := w.pending
	w.pending = nil
	return events
}

// notify queues an event for each watch whose scope includes e. The caller must hold s.mu.
func (s *Server) notify(e *entry, typ driver.EventType) {
	for w := range s.watches {
		if (e.key.queue.Raw == "" && e.key.root != w.root) || !w.scope.Has(e.key.queue) {
			continue
		}
		s.counts.Events++
		w.pending = append(w.pending, driver.Event{Type: typ, Entry: e.Entry})
		select {
		case w.wake <- struct{}{}:
		default:
		}
	}
}

// await waits until the entry is removed or updated.
func (s *Server) await(ctx context.Context, other driver.Entry) error {
	s.mu.Lock()
	s.counts.Watches++
	restart := s.restart
	e := other.Handle.(*entry)
	done, same := e.done, e.Version == other.Version
	s.mu.Unlock()
	if !same {
		return nil
	}
	return s.awaitEvent(ctx, done, restart)
}

// awaitEvent waits until done is closed, and counts that as a notification.
func (s *Server) awaitEvent(ctx context.Context, done, restart <-chan struct{}) error {
	select {
	case <-done:
		s.mu.Lock()
		s.counts.Events++
		s.mu.Unlock()
		return nil
	case <-restart:
		return errCut
	case <-ctx.Done():
		return ctx.Err()
	}
}
