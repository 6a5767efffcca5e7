package recipes

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/lockctl/lockctl/internal/retry"
	"github.com/lockctl/lockctl/internal/strictjson"
	"github.com/lockctl/lockctl/recipes/driver"
)

// A leaseSession is a lease as the session of one hold.
type leaseSession struct {
	core *leaseCore

	// What was asked for before without a reply, and until when that request may arrive:
	// after the release it would take the lease again.
	late      driver.Lease
	lateUntil time.Time

	renewing chan struct{} // has a value while a request renews the lease

	mu       sync.Mutex
	lease    driver.Lease
	revision uint64 // of lease.Value
	leaving  bool   // it is being released, so that it is not to be renewed
	left     bool   // it was released, or is gone
}

func (s *leaseSession) ID() string            { return s.lease.ID }
func (s *leaseSession) TTL() time.Duration    { return s.core.ttl }
func (s *leaseSession) Done() <-chan struct{} { return nil } // only renewals tell
func (s *leaseSession) Prompt() bool          { return s.core.prompt }

func (s *leaseSession) present() driver.Lease {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.lease
}

// errLeaving is why a lease is not renewed that is being released: what the store says
// of it then proves nothing.
var errLeaving = errors.New("the release was not confirmed")

func (s *leaseSession) Renew(ctx context.Context) error {
	if s.isLeaving() {
		return errLeaving
	}
	err := s.renew(ctx, s.present)
	if s.isLeaving() {
		return errLeaving
	}
	return err
}

// renew renews the lease as it then is. Calls take turns, so that the store receives values in order,
// except for requests that were abandoned.
func (s *leaseSession) renew(ctx context.Context, lease func() driver.Lease) error {
	ctx, cancel := context.WithTimeout(ctx, s.core.ttl/renewPart)
	defer cancel()
	select {
	case s.renewing <- struct{}{}:
		defer func() { <-s.renewing }()
	case <-ctx.Done():
		return ctx.Err()
	}
	return s.core.leaser.Renew(ctx, lease(), s.core.ttl)
}

func (s *leaseSession) isLeaving() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.leaving
}

// Update renews the lease with another value, a note. It adds a revision, by which the store recognizes
// the value of an abandoned request as older.
func (s *leaseSession) Update(ctx context.Context, own driver.Entry, value []byte) (driver.Entry, error) {
	own.Value = value
	own.Version++
	return own, s.renew(ctx, func() driver.Lease {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.revision++
		s.lease.Value = fmt.Appendf(nil, `%s%012d",%s`, driver.RevisionPrefix, s.revision, value[1:]) // also for later renewals
		return s.lease
	})
}

// released reports whether nothing is left to do.
func (s *leaseSession) released() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.left
}

func (s *leaseSession) Leave(ctx context.Context, _ driver.Entry) error {
	s.mu.Lock()
	s.leaving = true
	s.mu.Unlock()
	err := s.core.leaser.Release(ctx, s.present())
	if err == nil || errors.Is(err, driver.ErrGone) {
		s.mu.Lock()
		first := !s.left
		s.left = true
		s.mu.Unlock()
		if first && time.Now().Before(s.lateUntil) {
			s.core.client.start(func() { s.core.takeBack(s.late) })
		}
		s.core.free(s.lease.Name)
	}
	return err
}

// Close releases the lease if that was not done.
func (s *leaseSession) Close(ctx context.Context) error {
	if s.released() {
		return nil
	}
	if err := s.Leave(ctx, driver.Entry{}); !errors.Is(err, driver.ErrGone) {
		return err
	}
	return nil
}

// A leaseStore shows leases as the entries of queues, for reading.
type leaseStore struct {
	leaser  driver.Leaser
	pause   time.Duration // between requests
	timeout time.Duration // of each request
}

func (s *leaseStore) Engine() string { return s.leaser.Engine() }

func (s *leaseStore) Close() error { return s.leaser.Close() }

func (s *leaseStore) List(ctx context.Context, scope driver.Scope) ([]driver.Entry, error) {
	if scope.Space != "" && scope.Space != driver.SpaceLock {
		return nil, nil
	}
	leases, err := s.leaser.List(ctx, scope)
	if err != nil {
		return nil, err
	}
	entries := make([]driver.Entry, len(leases))
	for i, l := range leases {
		entries[i] = entryOfLease(l)
	}
	return entries, nil
}

// longestNote is more than any value of a lease that this package stores.
const longestNote = 2 * maxPublished

// entryOfLease shows a lease, in which another program can have written anything.
func entryOfLease(l driver.Lease) driver.Entry {
	id := nameable(l.ID, maxText)
	e := driver.Entry{
		Queue: driver.Queue{Space: driver.SpaceLock, Name: nameable(l.Name, driver.MaxName)}, ID: id, Session: id,
		Token: l.Token, Value: l.Value, Created: strictjson.Time(l.Created),
	}
	if len(e.Value) > longestNote {
		e.Value = e.Value[:longestNote]
	}
	return e
}

// nameable is a text that names something, or where that is too long or not readable, what is readable of its
// beginning with a hash of all.
func nameable(text string, limit int) string {
	if textProblem(text, limit) == "" {
		return text
	}
	const beginning = 40
	sum := sha256.Sum256([]byte(text))
	return fmt.Sprintf("%s…%x", readable(text[:min(len(text), beginning)]), sum[:8])
}

// leaseOf is the lease that an entry shows.
func (c *leaseCore) leaseOf(ctx context.Context, name string, entry Entry) (driver.Lease, error) {
	lease := driver.Lease{Name: name, ID: entry.ID, Token: entry.Token}
	if !strings.Contains(entry.ID, "…") {
		return lease, nil
	}
	there, err := c.leaser.List(ctx, driver.Scope{Name: name})
	for _, l := range there {
		if nameable(l.ID, maxText) == entry.ID {
			lease.ID = l.ID
		}
	}
	return lease, err
}

// Watch asks again and again.
func (s *leaseStore) Watch(ctx context.Context, scope driver.Scope, sink func(driver.Event)) error {
	return s.poll(ctx, scope, sink, func() {})
}

// Follow is Watch, and says when it has looked: what it tells of has happened since it looked before. It keeps no
// positions.
func (s *leaseStore) Follow(ctx context.Context, scope driver.Scope, _ driver.Position, sink func(driver.Event)) error {
	return s.poll(ctx, scope, func(ev driver.Event) {
		ev.Late = true
		sink(ev)
	}, func() { sink(driver.Event{Type: driver.Reached}) })
}

// poll tells what is new each time that it has asked, and calls looked then.
func (s *leaseStore) poll(ctx context.Context, scope driver.Scope, sink func(driver.Event), looked func()) error {
	var known map[string]driver.Entry // by name; nil before the first list
	lost := false
	for {
		attempt, cancel := context.WithTimeout(ctx, max(s.pause, s.timeout))
		entries, err := s.List(attempt, scope)
		cancel()
		switch {
		case ctx.Err() != nil:
			return ctx.Err()
		case err != nil && permanent(err):
			return err
		case err != nil:
			lost = true
			sink(driver.Event{Type: driver.Lost, Err: err})
		default:
			known = tell(sink, known, entries, lost)
			lost = false
			looked()
		}
		retry.Sleep(ctx, s.pause)
		if ctx.Err() != nil {
			return ctx.Err()
		}
	}
}

// tell reports what is new in a list, and returns what is known then.
func tell(sink func(driver.Event), known map[string]driver.Entry, entries []driver.Entry, anew bool) map[string]driver.Entry {
	anew = anew || known == nil
	if anew {
		known = nil
		sink(driver.Event{Type: driver.Reset})
	}
	now := make(map[string]driver.Entry, len(entries))
	for _, e := range entries {
		now[e.Queue.Name] = e
		before, ok := known[e.Queue.Name]
		if ok && before.ID != e.ID {
			sink(driver.Event{Type: driver.Delete, Entry: before})
		}
		if !ok || before.ID != e.ID || !bytes.Equal(before.Value, e.Value) {
			sink(driver.Event{Type: driver.Put, Entry: e})
		}
	}
	for name, e := range known {
		if _, ok := now[name]; !ok {
			sink(driver.Event{Type: driver.Delete, Entry: e})
		}
	}
	if anew {
		sink(driver.Event{Type: driver.Synced})
	}
	return now
}
