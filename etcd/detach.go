package etcd

import (
	"context"
	"errors"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/lockctl/lockctl/recipes/driver"
)

// etcd cannot change the TTL of a lease, so Extend moves the entry's key to a new lease. The key keeps its create
// revision, and thereby its position and its fencing token. The key of the original session moves with it: when both are
// deleted together, Follow reports an expiry and not a release.

var _ driver.Detacher = (*store)(nil)

// Detach implements driver.Detacher. It has nothing to do, because an extended entry has left the session's lease.
func (s *store) Detach(string) {}

// Extend implements driver.Detacher. It compares the entry's version, so it needs no sequence.
func (s *store) Extend(ctx context.Context, e driver.Entry, value []byte, ttl time.Duration, _ uint64) error {
	ctx, cancel := s.attemptContext(ctx)
	defer cancel()
	h := e.Handle.(*handle)
	detached := sessionID(h.lease) != e.Session
	seconds := int64((ttl + time.Second - 1) / time.Second)
	if detached {
		left, err := s.api().TimeToLive(ctx, h.lease)
		if err != nil {
			return s.mapError(err)
		}
		seconds = max(seconds, left.TTL+1) // etcd rounds down
	}
	granted, err := s.api().Grant(ctx, seconds)
	if err != nil {
		return s.mapError(err)
	}
	lease := clientv3.WithLease(granted.ID)
	resp, err := s.api().Txn(ctx).
		If(clientv3.Compare(clientv3.CreateRevision(h.key), "=", h.created), clientv3.Compare(clientv3.ModRevision(h.key), "=", int64(e.Version))).
		Then(clientv3.OpPut(h.key, string(value), lease), clientv3.OpPut(s.sessionKey(e.Session), "", lease)).Commit()
	switch err = s.mapError(err); {
	case errors.Is(err, driver.ErrSessionOver): // the new lease has already expired
		return driver.ErrConflict
	case err != nil:
		return err // the new lease may be in use
	case !resp.Succeeded: // likewise, if the request was delivered twice
		return driver.ErrConflict
	case detached:
		s.revokeUnused(ctx, h.lease)
	}
	return nil
}

// Remove implements driver.Detacher.
func (s *store) Remove(ctx context.Context, e driver.Entry) error {
	ctx, cancel := s.attemptContext(ctx)
	defer cancel()
	h := e.Handle.(*handle)
	resp, err := s.api().Txn(ctx).If(clientv3.Compare(clientv3.CreateRevision(h.key), "=", h.created)).Then(clientv3.OpDelete(h.key)).Commit()
	switch {
	case err != nil:
		return s.mapError(err)
	case !resp.Succeeded:
		return driver.ErrGone
	}
	s.revokeUnused(ctx, h.lease)
	return nil
}

// revokeUnused revokes a lease that has no entries. If that fails, the lease expires.
func (s *store) revokeUnused(ctx context.Context, lease clientv3.LeaseID) {
	_, _ = s.api().Revoke(ctx, lease)
}
