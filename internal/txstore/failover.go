package txstore

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"sync"

	"github.com/lockctl/lockctl/recipes/driver"
)

// A waiter draws its fencing token when it joins the queue. A former primary can grant a larger one after the waiter's
// session has expired there, or after an operator has removed its entry. In the first case, a renewal has revealed the
// failover by then. In the second, the read that finds the waiter at the front can be its first request to the new primary.
// Both requests therefore identify the server, and an entry from another server is replaced instead of granted.

// Failovers counts how often the server behind a backend has changed. The zero value is ready to use.
type Failovers struct {
	mu     sync.Mutex
	server string
	seen   map[string]bool
	count  uint64
}

// Observe records the identity of the server that has answered OpenSession or Renew, which is "" if it is unknown.
func (f *Failovers) Observe(server string) { f.observe(server, false) }

// ObserveRead is like Observe, for Locate and for a Read of one lock. It ignores a server that has answered before, so
// that waiters do not keep rejoining if a proxy spreads their requests over several servers.
func (f *Failovers) ObserveRead(server string) { f.observe(server, true) }

func (f *Failovers) observe(server string, onlyNew bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if server == "" || server == f.server || onlyNew && f.seen[server] {
		return
	}
	if f.seen == nil {
		f.seen = map[string]bool{}
	}
	f.server, f.seen[server] = server, true
	f.count++
}

func (f *Failovers) current() uint64 {
	if f == nil {
		return 0
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.count
}

// Server implements detach.Admitter. It returns a hash, because the result is stored in entries.
func (s *Store) Server() string {
	f := s.backend.Failovers
	if f == nil {
		return ""
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.server == "" {
		return ""
	}
	sum := sha256.Sum256([]byte(f.server))
	return hex.EncodeToString(sum[:8])
}

// identifyServer must follow a retry of Enter. The retry can find the entry at the front on a new primary, and its reply does
// not identify the server. Like Enter, it returns ErrDuplicate if the entry has been removed.
func (s *session) identifyServer(ctx context.Context, key Key) error {
	if s.store.backend.Failovers == nil || key.Queue.Space != driver.SpaceLock {
		return nil
	}
	err := s.store.send(ctx, func(ctx context.Context) error {
		_, err := s.store.ops.Locate(ctx, s.id, key)
		return err
	})
	if errors.Is(err, driver.ErrGone) {
		return ErrDuplicate
	}
	return err
}

var _ driver.FailoverDetector = (*session)(nil)

func (s *session) PredatesFailover(own driver.Entry) bool {
	s.roster.mu.Lock()
	defer s.roster.mu.Unlock()
	e := s.roster.entries[own.ID]
	return e != nil && e.failovers != s.store.backend.Failovers.current()
}
