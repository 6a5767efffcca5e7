package txstore

import (
	"context"
	"strings"
	"sync"
	"time"

	"github.com/lockctl/lockctl/internal/concurrency/retry"
	"github.com/lockctl/lockctl/recipes/driver"
)

// A failover can undo acknowledged writes while a session survives. An entry that the session has removed can then come
// back and block its queue for good, and one that it relies on can vanish. Each renewal therefore lists the session's
// entries, and the session compares them with its roster.

// A roster lists the entries that a session has or may have. The zero value is ready to use.
type roster struct {
	mu       sync.Mutex
	entries  map[string]*rostered // by ID
	renewals uint64               // the number of renewals that have started
	strays   map[string]bool      // the IDs that the last renewal listed, but the roster did not
}

type rostered struct {
	queue     driver.Queue
	confirmed bool   // Enter has succeeded, and no removal is in progress
	since     uint64 // roster.renewals when confirmed was last set
	failovers uint64 // the count of Failovers before the entry was requested
	missed    bool   // a renewal did not list the entry
}

// set adds or updates an entry. Only a confirmed entry is expected to exist.
func (r *roster) set(q driver.Queue, id string, failovers uint64, confirmed bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.entries == nil {
		r.entries = map[string]*rostered{}
	}
	r.entries[id] = &rostered{queue: q, confirmed: confirmed, since: r.renewals, failovers: failovers}
}

// leaving records that an entry's removal has started, if it is one of the session's.
func (r *roster) leaving(id string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if e := r.entries[id]; e != nil {
		e.confirmed = false
	}
}

func (r *roster) forget(id string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.entries, id)
}

// startRenewal returns the number to pass to compare.
func (r *roster) startRenewal() uint64 {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.renewals++
	return r.renewals
}

// compare returns the confirmed entries that a renewal did not list, and the entries that it should not have listed. An
// entry is deferred instead of missing if a notice in the inbox may still explain its removal.
func (r *roster) compare(number uint64, renewal Renewal) (missing, deferred []driver.Entry, strays []Key) {
	r.mu.Lock()
	defer r.mu.Unlock()
	listed, suspects := make(map[string]bool, len(renewal.Entries)), map[string]bool{}
	for _, key := range renewal.Entries {
		listed[key.ID] = true
		request, _, _ := strings.Cut(key.ID, ".")                                                          // an unanswered Take stands for all of its claims
		if r.entries[key.ID] == nil && r.entries[request] == nil && key.Queue.Space != driver.SpaceInbox { // see removeDelivered
			// An entry that was removed during the request is listed once.
			suspects[key.ID] = true
			if r.strays[key.ID] {
				strays = append(strays, key)
			}
		}
	}
	r.strays = suspects
	for id, e := range r.entries {
		if e.confirmed && e.since < number && !listed[id] {
			if e.missed || !renewal.Inbox {
				missing = append(missing, driver.Entry{Queue: e.queue, ID: id})
			} else {
				deferred = append(deferred, driver.Entry{Queue: e.queue, ID: id})
			}
			e.missed = true
		}
	}
	return missing, deferred, strays
}

// reconcile acts on the differences between a renewal and the roster. The next renewal repeats whatever fails.
//
// The next renewal also reports the deferred entries, but it may never succeed. They are therefore reported at the latest at
// oldExpiry, when the session would have expired without this renewal. That is within one TTL of their removal.
func (s *session) reconcile(number uint64, renewal Renewal, oldExpiry time.Time) {
	missing, deferred, strays := s.roster.compare(number, renewal)
	for _, e := range missing {
		s.members.reportMissing(e)
	}
	if len(deferred) > 0 {
		s.store.tasks.Go(func() {
			if retry.Sleep(s.store.tasks.Context(), time.Until(oldExpiry)) == nil {
				for _, e := range deferred {
					s.members.reportMissing(e)
				}
			}
		})
	}
	if len(strays) > 0 && s.removingStrays.CompareAndSwap(false, true) {
		s.store.tasks.Go(func() {
			defer s.removingStrays.Store(false)
			for _, key := range strays {
				if s.store.send(s.store.tasks.Context(), func(ctx context.Context) error { return s.store.ops.Leave(ctx, s.id, key) }) != nil {
					return
				}
			}
		})
	}
}
