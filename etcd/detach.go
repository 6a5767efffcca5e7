package etcd

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/lockctl/lockctl/recipes/driver"
)

// etcd cannot change the TTL of a lease, so Extend moves the entry's key to a new lease. The key keeps its create
// revision, and thereby its position and its fencing token. The key of the original session moves with it: when both are
// deleted together, Follow reports an expiry and not a release.
//
// A new leader restarts every lease with its full TTL, and etcd has no wall clock. Clients then enforce the expiry by their own
// clocks. They never do so within the Raft term that granted the lease, so a wrong clock alone cannot end a hold.

var (
	_ driver.Detacher          = (*store)(nil)
	_ driver.Reaper            = (*store)(nil)
	_ driver.DetachableEnterer = (*session)(nil)
)

// clockTolerance is how far the clock of a client that enforces an expiry may be ahead of the clock that set it.
const clockTolerance = 5 * time.Second

// An expiry is the part of a detached entry's value that this driver adds. It is zero if an older version wrote the value.
type expiry struct {
	Term  uint64 `json:"etcd_term"`  // the Raft term in which the lease's remaining time was right
	Until int64  `json:"etcd_until"` // in Unix milliseconds, by the clock of a client that extended the entry
}

func readExpiry(value []byte) (x expiry) {
	_ = json.Unmarshal(value, &x) // without an expiry, the lease decides
	return x
}

func (x expiry) addTo(value []byte) string {
	return fmt.Sprintf(`{"etcd_term":%d,"etcd_until":%d,%s`, x.Term, x.Until, value[1:])
}

// untilOverdue returns the time until a client may remove the entry, provided that the term has changed.
func (x expiry) untilOverdue() time.Duration {
	if x.Until == 0 {
		return time.Hour
	}
	return time.Until(time.UnixMilli(x.Until).Add(clockTolerance))
}

// Detach implements driver.Detacher. It has nothing to do, because an extended entry has left the session's lease.
func (s *store) Detach(string) {}

// Extend implements driver.Detacher. It compares the entry's version, so it needs no sequence.
func (s *store) Extend(ctx context.Context, e driver.Entry, value []byte, ttl time.Duration, _ uint64) error {
	ctx, cancel := s.attemptContext(ctx)
	defer cancel()
	h := e.Handle.(*handle)
	lease, x, err := s.leaseFor(ctx, e, ttl)
	if err != nil {
		return err
	}
	resp, err := s.api().Txn(ctx).
		If(clientv3.Compare(clientv3.CreateRevision(h.key), "=", h.created), clientv3.Compare(clientv3.ModRevision(h.key), "=", int64(e.Version))).
		Then(clientv3.OpPut(h.key, x.addTo(value), clientv3.WithLease(lease)), clientv3.OpPut(s.sessionKey(e.Session), "", clientv3.WithLease(lease))).
		Else(clientv3.OpGet(h.key)).Commit()
	switch err = s.mapError(err); {
	case errors.Is(err, driver.ErrSessionOver): // the lease has already expired
		return driver.ErrConflict
	case err != nil:
		return err // the new lease may be in use
	}
	current := lease
	if !resp.Succeeded { // the key has the new lease nonetheless if the request was delivered twice
		current, err = clientv3.NoLease, driver.ErrConflict
		if kvs := resp.Responses[0].GetResponseRange().Kvs; len(kvs) > 0 {
			current = clientv3.LeaseID(kvs[0].Lease)
		}
	}
	// The entry is past e.Version now, so no request can attach it to either lease again.
	switch {
	case lease == h.lease:
	case lease != current:
		s.revokeUnused(ctx, lease)
	case isDetached(e):
		s.revokeUnused(ctx, h.lease)
	}
	return err
}

func isDetached(e driver.Entry) bool { return sessionID(e.Handle.(*handle).lease) != e.Session }

// leaseFor returns a lease that lasts for ttl, and at least as long as the entry's own. It grants one only if necessary.
func (s *store) leaseFor(ctx context.Context, e driver.Entry, ttl time.Duration) (clientv3.LeaseID, expiry, error) {
	x, seconds := readExpiry(e.Value), int64((ttl+time.Second-1)/time.Second)
	x.Until = max(x.Until, time.Now().Add(ttl).UnixMilli())
	if isDetached(e) {
		own := e.Handle.(*handle).lease
		switch left, err := s.api().TimeToLive(ctx, own); {
		case err != nil:
			return 0, x, s.mapError(err)
		case left.TTL > left.GrantedTTL: // a leader that has stepped down reports an infinite TTL
			return 0, x, driver.ErrConflict
		case left.TTL < seconds:
		case x.Term == 0: // only the lease shows what an older version has promised
			return own, expiry{left.RaftTerm, time.Now().Add(time.Duration(left.TTL+1) * time.Second).UnixMilli()}, nil
		default:
			return own, x, nil
		}
	}
	granted, err := s.api().Grant(ctx, seconds)
	if err != nil {
		return 0, x, s.mapError(err)
	}
	x.Term = granted.RaftTerm
	return granted.ID, x, nil
}

// Remove implements driver.Detacher. It retries by itself, because after a lost reply the caller would find no entry, and the
// lease would keep the session's key until the hold would have expired.
func (s *store) Remove(ctx context.Context, e driver.Entry) error {
	h, attempts := e.Handle.(*handle), 0
	var resp *clientv3.TxnResponse
	if err := s.retryFrom(ctx, s.requestTimeout, func(ctx context.Context) (err error) {
		attempts++
		resp, err = s.api().Txn(noDeadline{ctx}).If(clientv3.Compare(clientv3.CreateRevision(h.key), "=", h.created)).
			Then(clientv3.OpGet(h.key), clientv3.OpDelete(h.key)).Else(clientv3.OpGet(s.sessionKey(e.Session))).Commit()
		return err
	}); err != nil {
		return err
	}
	if !resp.Succeeded && attempts == 1 {
		return driver.ErrGone
	}
	ctx, cancel := s.attemptContext(ctx)
	defer cancel()
	for _, kv := range resp.Responses[0].GetResponseRange().Kvs { // a renewal may have replaced h.lease
		s.revokeUnused(ctx, clientv3.LeaseID(kv.Lease))
	}
	return nil
}

// Reap implements driver.Reaper.
func (s *store) Reap(ctx context.Context, e driver.Entry) (time.Duration, error) {
	if left := readExpiry(e.Value).untilOverdue(); left > 0 && e.Value != nil {
		return left, nil
	}
	ctx, cancel := s.attemptContext(ctx)
	defer cancel()
	key := s.prefix(e.Queue) + e.ID
	read, err := s.get(ctx, key)
	switch {
	case err != nil:
		return 0, err
	case len(read.Kvs) == 0:
		return 0, driver.ErrGone
	}
	kv := read.Kvs[0]
	switch x := readExpiry(kv.Value); {
	case x.untilOverdue() > 0:
		return x.untilOverdue(), nil
	case x.Term == read.Header.RaftTerm:
		return clockTolerance, nil
	}
	e, _ = s.entry(kv, e.Queue)
	resp, err := s.api().Txn(ctx).If(clientv3.Compare(clientv3.ModRevision(key), "=", kv.ModRevision)).
		Then(clientv3.OpDelete(key), clientv3.OpDelete(s.sessionKey(e.Session))).Commit()
	if err != nil || !resp.Succeeded {
		return 0, s.mapError(err)
	}
	// A waiter cancels ctx as soon as it sees the deletion.
	ctx, cancel = s.attemptContext(context.WithoutCancel(ctx))
	defer cancel()
	s.revokeUnused(ctx, clientv3.LeaseID(kv.Lease))
	return 0, driver.ErrGone
}

// revokeUnused revokes a lease that has no entries. If that fails, the lease expires.
func (s *store) revokeUnused(ctx context.Context, lease clientv3.LeaseID) {
	_, _ = s.api().Revoke(ctx, lease)
}
