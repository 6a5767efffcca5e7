package etcd

import (
	"context"
	"encoding/json"
	"fmt"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/lockctl/lockctl/recipes/driver"
)

// A new leader restarts every lease with its full TTL, so clients enforce the expiry of detached entries after an election.
// No single wrong clock may end a hold early. The writer therefore computes the expiry from the later of its own clock and a
// member's, and the reaper waits until both its own clock and a member's have passed it. A reaper that has watched
// the entry go unchanged for the lease's whole duration needs no wall clock, so that also works if no member's clock can be read.
//
// The expiry counts only if the session's until key has the same mod revision as the entry. It does not if the writer was an older
// version, or if the lease was renewed without a write. The lease alone then decides.

// clockTolerance is how far the clocks that enforce an expiry may be ahead of the clocks that set it.
const clockTolerance = 5 * time.Second

// An expiry is the part of a detached entry's value that this driver adds. It is zero if an older version wrote the value.
type expiry struct {
	Term  uint64 `json:"etcd_term"`  // the Raft term in which the lease's remaining time was right
	Until int64  `json:"etcd_until"` // in Unix milliseconds; 0 if the writer had no member's clock
	TTL   int64  `json:"etcd_ttl"`   // the lease's remaining time in seconds; 0 if an older version wrote the value
}

func readExpiry(value []byte) (x expiry) {
	_ = json.Unmarshal(value, &x) // without an expiry, the lease decides
	return x
}

func (x expiry) addTo(value []byte) string {
	return fmt.Sprintf(`{"etcd_term":%d,"etcd_until":%d,"etcd_ttl":%d,%s`, x.Term, x.Until, x.TTL, value[1:])
}

// untilOverdue returns the time until a clock that reads now allows the entry to be removed.
func (x expiry) untilOverdue(now time.Time) time.Duration {
	if x.Until == 0 {
		return time.Hour
	}
	return time.UnixMilli(x.Until).Add(clockTolerance).Sub(now)
}

// expiryOf returns the expiry of an entry with the given lease. old is the entry's previous expiry.
func (s *store) expiryOf(ctx context.Context, lease entryLease, old expiry) expiry {
	x := expiry{Term: lease.term, TTL: lease.seconds}
	if member, ok := s.memberTime(ctx); ok {
		x.Until = max(old.Until, max(s.wallClock().UnixMilli(), member.UnixMilli())+lease.seconds*1000)
	}
	return x
}

// A watchedVersion is the latest version of an entry that a reaper has seen.
type watchedVersion struct {
	version uint64
	overdue time.Time // that version's TTL after the reaper first saw it, on the monotonic clock
}

// watch records a version of the handle's entry. It returns nil if that version has no TTL.
func (h *handle) watch(e driver.Entry) *watchedVersion {
	w, ttl := h.watched.Load(), readExpiry(e.Value).TTL
	if ttl <= 0 || ttl > clientv3.MaxLeaseTTL {
		w = nil
	} else if w == nil || w.version != e.Version {
		w = &watchedVersion{e.Version, time.Now().Add(time.Duration(ttl) * time.Second)}
	}
	h.watched.Store(w)
	return w
}

// untilOverdue returns the time until the version has lasted for its whole TTL. w may be nil.
func (w *watchedVersion) untilOverdue() time.Duration {
	if w == nil {
		return time.Hour
	}
	return time.Until(w.overdue)
}

// Reap implements driver.Reaper.
func (s *store) Reap(ctx context.Context, e driver.Entry) (time.Duration, error) {
	watcher, ok := e.Handle.(*handle) // a caller that monitors an entry passes the same one each time
	if !ok {
		watcher = new(handle)
	}
	watched := watcher.watched.Load()
	if watched == nil { // e may be outdated otherwise
		watched = watcher.watch(e)
	}
	if left := min(readExpiry(e.Value).untilOverdue(s.wallClock()), watched.untilOverdue()); left > 0 && e.Value != nil {
		return left, nil
	}
	ctx, cancel := s.attemptContext(ctx)
	defer cancel()
	e, term, err := s.getEntry(ctx, e.Queue, e.ID)
	if err != nil {
		return 0, err
	}
	watched = watcher.watch(e)
	if next, err := s.untilReapable(ctx, e, term, watched.untilOverdue()); next > 0 || err != nil {
		return next, err
	}
	h := e.Handle.(*handle)
	resp, err := s.api().Txn(ctx).
		If(clientv3.Compare(clientv3.ModRevision(h.key), "=", int64(e.Version)), clientv3.Compare(clientv3.ModRevision(s.untilKey(e.Session)), "=", int64(e.Version))).
		Then(clientv3.OpDelete(h.key), clientv3.OpDelete(s.sessionKey(e.Session))).Commit()
	if err != nil || !resp.Succeeded {
		return 0, s.mapError(err)
	}
	s.revokeUnused(h.lease)
	return 0, driver.ErrGone
}

// untilReapable returns how long to wait before the next check of an entry that was read in the given term. The result is
// positive unless the entry may be removed. unrenewed is the time until the caller has watched it for its whole TTL.
func (s *store) untilReapable(ctx context.Context, e driver.Entry, term uint64, unrenewed time.Duration) (time.Duration, error) {
	x := readExpiry(e.Value)
	if left := min(x.untilOverdue(s.wallClock()), unrenewed); left > 0 {
		return left, nil
	}
	if x.Term == term {
		return clockTolerance, nil
	}
	s.clock.prefetch()
	until, err := s.get(ctx, s.untilKey(e.Session))
	if err != nil {
		return 0, err
	}
	if len(until.Kvs) == 0 || uint64(until.Kvs[0].ModRevision) != e.Version {
		return clockTolerance, nil
	}
	if unrenewed <= 0 {
		return 0, nil
	}
	member, ok := s.memberTime(ctx)
	if !ok {
		return min(clockTolerance, unrenewed), nil
	}
	return min(x.untilOverdue(member), unrenewed), nil
}
