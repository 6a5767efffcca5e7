package memory

import (
	"context"
	"time"

	"github.com/lockctl/lockctl/recipes/driver"
)

var _ driver.Detacher = (*store)(nil)

// EnterDetachable implements driver.DetachableEnterer.
func (s *session) EnterDetachable(ctx context.Context, queue driver.Queue, value []byte, mark string) (driver.Entry, *driver.Entry, error) {
	return s.enter(ctx, queue, value, 0, mark)
}

// Detach implements driver.Detacher.
func (s *store) Detach(id string) {
	s.server.mu.Lock()
	defer s.server.mu.Unlock()
	if r := s.server.sessions[id]; r != nil {
		r.detached = true
	}
}

// Extend implements driver.Detacher.
func (s *store) Extend(ctx context.Context, e driver.Entry, value []byte, ttl time.Duration, _ uint64) error {
	var result error
	if err := s.link.call(ctx, func() { result = s.server.extend(e, value, ttl) }); err != nil {
		return err
	}
	return result
}

// Remove implements driver.Detacher.
func (s *store) Remove(ctx context.Context, e driver.Entry) error {
	var result error
	if err := s.link.call(ctx, func() { result = s.server.removeDetached(e) }); err != nil {
		return err
	}
	return result
}

// extend extends the session of an entry, and replaces the entry's value.
func (s *Server) extend(listed driver.Entry, value []byte, ttl time.Duration) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	r, e := s.sessions[listed.Session], listed.Handle.(*entry)
	if r == nil {
		return driver.ErrGone
	}
	if _, exists := r.entries[e]; !exists {
		return driver.ErrGone
	}
	if e.Version != listed.Version {
		return driver.ErrConflict
	}
	if until := time.Now().Add(ttl); until.After(r.extendedTo) {
		r.extendedTo = until
		r.timer.Reset(ttl)
	}
	s.rewrite(e, value)
	return nil
}

func (s *Server) removeDetached(listed driver.Entry) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.remove(listed.Handle.(*entry)) {
		return driver.ErrGone
	}
	s.endLocked(s.sessions[listed.Session])
	return nil
}
