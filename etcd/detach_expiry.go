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
// member's, and the reaper waits until both its own clock and a member's have passed it.
//
// The expiry counts only if the session's until key has the same mod revision as the entry. It does not if the writer had no
// member's clock or was an older version, or if the lease was renewed without a write. The lease alone then decides.

// clockTolerance is how far the clocks that enforce an expiry may be ahead of the clocks that set it.
const clockTolerance = 5 * time.Second

// An expiry is the part of a detached entry's value that this driver adds. It is zero if an older version wrote the value.
type expiry struct {
	Term  uint64 `json:"etcd_term"`  // the Raft term in which the lease's remaining time was right
	Until int64  `json:"etcd_until"` // in Unix milliseconds
}

func readExpiry(value []byte) (x expiry) {
	_ = json.Unmarshal(value, &x) // without an expiry, the lease decides
	return x
}

func (x expiry) addTo(value []byte) string {
	return fmt.Sprintf(`{"etcd_term":%d,"etcd_until":%d,%s`, x.Term, x.Until, value[1:])
}

// untilOverdue returns the time until a clock that reads now allows the entry to be removed.
func (x expiry) untilOverdue(now time.Time) time.Duration {
	if x.Until == 0 {
		return time.Hour
	}
	return time.UnixMilli(x.Until).Add(clockTolerance).Sub(now)
}

// expiryOf returns when a lease ends, and reports whether a member's clock has confirmed that.
func (s *store) expiryOf(ctx context.Context, lease entryLease) (_ expiry, witnessed bool) {
	member, witnessed := s.clock.now(ctx)
	return expiry{lease.term, max(s.wallClock().UnixMilli(), member.UnixMilli()) + lease.seconds*1000}, witnessed
}

// Reap implements driver.Reaper.
func (s *store) Reap(ctx context.Context, e driver.Entry) (time.Duration, error) {
	if left := readExpiry(e.Value).untilOverdue(s.wallClock()); left > 0 && e.Value != nil {
		return left, nil
	}
	ctx, cancel := s.attemptContext(ctx)
	defer cancel()
	e, term, err := s.getEntry(ctx, e.Queue, e.ID)
	if err != nil {
		return 0, err
	}
	if next, err := s.untilReapable(ctx, e, term); next > 0 || err != nil {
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
// positive unless the entry may be removed.
func (s *store) untilReapable(ctx context.Context, e driver.Entry, term uint64) (time.Duration, error) {
	x := readExpiry(e.Value)
	if left := x.untilOverdue(s.wallClock()); left > 0 {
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
	member, ok := s.clock.now(ctx)
	if !ok || len(until.Kvs) == 0 || uint64(until.Kvs[0].ModRevision) != e.Version {
		return clockTolerance, nil
	}
	return x.untilOverdue(member), nil
}
