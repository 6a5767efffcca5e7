package recipes

import (
	"bytes"
	"context"
	"crypto/sha256"
	"fmt"
	"strings"
	"time"

	"github.com/lockctl/lockctl/internal/concurrency/retry"
	"github.com/lockctl/lockctl/internal/text/strictjson"
	"github.com/lockctl/lockctl/recipes/driver"
	"github.com/lockctl/lockctl/recipes/internal/throttle"
)

// A leaseStore is a storeReader that presents each lease as a queue with one entry.
type leaseStore struct {
	leaser   *leaseDriver
	requests *throttle.Scheduler
	interval time.Duration // polling interval
	timeout  time.Duration // per request
}

// newLeaseStore returns a store whose timeout the caller must set.
func newLeaseStore(leaser driver.Leaser, o LeaseOptions) *leaseStore {
	drv := resolveLeaser(leaser, o.Client.Trace)
	return &leaseStore{leaser: drv, requests: throttle.NewScheduler(drv.poolSize), interval: o.Poll}
}

func (s *leaseStore) Engine() string { return s.leaser.Engine() }

func (s *leaseStore) Close() error { return s.leaser.Close() }

func (s *leaseStore) List(ctx context.Context, scope driver.Scope) ([]driver.Entry, error) {
	if scope.Space != "" && scope.Space != driver.SpaceLock {
		return nil, nil
	}
	class := throttle.Normal
	if scope.Prefix {
		class = throttle.Bulk
	}
	var leases []driver.Lease
	err := s.requests.Do(ctx, class, func() (err error) {
		leases, err = s.leaser.List(ctx, scope)
		return err
	})
	if err != nil {
		return nil, err
	}
	entries := make([]driver.Entry, len(leases))
	for i, l := range leases {
		entries[i] = entryOfLease(l)
	}
	return entries, nil
}

// maxLeaseValue exceeds the size of any lease value that this package writes.
const maxLeaseValue = 2 * maxPublished

// entryOfLease converts a lease to an entry. It sanitizes the fields, because another program may have written
// them.
func entryOfLease(l driver.Lease) driver.Entry {
	id := sanitizeID(l.ID, maxText)
	e := driver.Entry{
		Queue: driver.Queue{Space: driver.SpaceLock, Name: sanitizeID(l.Name, driver.MaxName)}, ID: id, Session: id,
		Token: l.Token, Value: l.Value, Created: strictjson.RepairTime(l.Created),
	}
	if len(e.Value) > maxLeaseValue {
		e.Value = e.Value[:maxLeaseValue]
	}
	return withOriginalID(e)
}

// sanitizeID returns text unchanged if it is printable and at most limit bytes long. Otherwise it returns a
// sanitized prefix followed by a hash of the whole text, so that distinct IDs remain distinct.
func sanitizeID(text string, limit int) string {
	if textProblem(text, limit) == "" {
		return text
	}
	const prefixLen = 40
	sum := sha256.Sum256([]byte(text))
	return fmt.Sprintf("%s…%x", sanitize(text[:min(len(text), prefixLen)]), sum[:8])
}

// leaseOf is the inverse of entryOfLease. If sanitizeID may have changed the ID, it looks up the original in the
// store.
func (s *leaseStore) leaseOf(ctx context.Context, name, id string, token uint64) (driver.Lease, error) {
	lease := driver.Lease{Name: name, ID: id, Token: token}
	if !strings.Contains(id, "…") {
		return lease, nil
	}
	err := s.requests.Do(ctx, throttle.Normal, func() error {
		leases, err := s.leaser.List(ctx, driver.Scope{Name: name})
		for _, l := range leases {
			if sanitizeID(l.ID, maxText) == id {
				lease.ID = l.ID
			}
		}
		return err
	})
	return lease, err
}

// Watch polls the store.
func (s *leaseStore) Watch(ctx context.Context, scope driver.Scope, sink func(driver.Event)) error {
	return s.poll(ctx, scope, sink, func() {})
}

// Follow is like Watch, but reports Reached after each poll. It marks every change as late, because the change
// happened at some point since the previous poll. It does not support positions.
func (s *leaseStore) Follow(ctx context.Context, scope driver.Scope, _ driver.Position, sink func(driver.Event)) error {
	return s.poll(ctx, scope, func(ev driver.Event) {
		ev.Late = true
		sink(ev)
	}, func() { sink(driver.Event{Type: driver.Reached}) })
}

// poll lists the leases periodically and reports the changes to sink. It calls polled after each successful
// listing.
func (s *leaseStore) poll(ctx context.Context, scope driver.Scope, sink func(driver.Event), polled func()) error {
	var known leaseSet // nil if the sink needs a snapshot
	for {
		attempt, cancel := context.WithTimeout(ctx, max(s.interval, s.timeout))
		entries, err := s.List(attempt, scope)
		cancel()
		switch {
		case ctx.Err() != nil:
			return ctx.Err()
		case err != nil && isPermanent(err):
			return err
		case err != nil:
			known = nil
			sink(driver.Event{Type: driver.Lost, Err: err})
		case known == nil:
			sink(driver.Event{Type: driver.Reset})
			known = reportLeaseChanges(sink, nil, entries, time.Time{})
			sink(driver.Event{Type: driver.Synced})
			polled()
		default:
			known = reportLeaseChanges(sink, known, entries, time.Time{})
			polled()
		}
		retry.Sleep(ctx, s.interval)
		if ctx.Err() != nil {
			return ctx.Err()
		}
	}
}

// A leaseSet holds the lease of each lock in a listing.
type leaseSet = map[driver.Queue]driver.Entry

// reportLeaseChanges reports the differences between known and leases to sink, and returns the new state, which is not
// nil. after is the After time of the events.
func reportLeaseChanges(sink func(driver.Event), known leaseSet, leases []driver.Entry, after time.Time) leaseSet {
	current := make(leaseSet, len(leases))
	for _, lease := range leases {
		current[lease.Queue] = lease
	}
	for q, before := range known {
		if lease, ok := current[q]; !ok || lease.ID != before.ID {
			sink(driver.Event{Type: driver.Delete, Entry: before, After: after})
		}
	}
	for _, lease := range leases {
		if before, ok := known[lease.Queue]; !ok || before.ID != lease.ID || !bytes.Equal(before.Value, lease.Value) {
			sink(driver.Event{Type: driver.Put, Entry: lease, After: after})
		}
	}
	return current
}
