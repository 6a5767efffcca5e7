package etcd

import (
	"context"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"

	"github.com/lockctl/lockctl/recipes/driver"
)

// An entryLease is a lease for a detached entry.
type entryLease struct {
	id      clientv3.LeaseID
	seconds int64  // how long it lasts from now, rounded up
	term    uint64 // the Raft term in which that was right
}

func leaseSeconds(ttl time.Duration) int64 { return int64((ttl + time.Second - 1) / time.Second) }

// firstLease returns the ID of the first lease of a detached hold. Any client can derive it, and so renew the lease without
// waiting for a read of the entry.
func firstLease(session string, seconds int64) clientv3.LeaseID {
	sum := sha256.Sum256(fmt.Appendf(nil, "%s/%d", session, seconds))
	return clientv3.LeaseID(binary.BigEndian.Uint64(sum[:])>>1 | 1) // positive
}

// grantFirst grants firstLease. It must be called at most once for a session, even if it fails: a late revocation could
// otherwise end the second lease with that ID, and a late grant could bring back one that was revoked.
func (s *store) grantFirst(ctx context.Context, session string, seconds int64) (entryLease, error) {
	id := firstLease(session, seconds)
	resp, err := pb.NewLeaseClient(s.router).LeaseGrant(ctx, &pb.LeaseGrantRequest{ID: int64(id), TTL: seconds}, grpc.WaitForReady(true))
	switch err = s.mapError(clientv3.ContextError(ctx, err)); {
	case errors.Is(err, rpctypes.ErrLeaseExist): // the request was delivered twice
		return s.keepAlive(ctx, id)
	case err != nil:
		s.revokeUnused(id)
		return entryLease{}, err
	}
	return entryLease{id, resp.TTL, resp.Header.GetRaftTerm()}, nil
}

// leaseFor returns a lease that lasts for the given time, and at least as long as the entry's own. It grants one only if
// necessary.
func (s *store) leaseFor(ctx context.Context, e driver.Entry, seconds int64) (entryLease, error) {
	h := e.Handle.(*handle)
	if renewed := h.renewed.Swap(nil); renewed != nil && renewed.seconds >= seconds {
		return *renewed, nil
	}
	if h.owner != nil && h.owner.grantedFirst.CompareAndSwap(false, true) {
		return s.grantFirst(ctx, e.Session, seconds)
	}
	if isDetached(e) {
		switch left, err := s.timeToLive(ctx, h.lease); {
		case err != nil:
			return entryLease{}, err
		case left.GrantedTTL == seconds:
			return s.keepAlive(ctx, h.lease)
		case min(left.TTL, left.GrantedTTL) >= seconds: // a new leader adds to the TTL, but a keepalive takes that back
			return entryLease{h.lease, min(left.TTL+1, left.GrantedTTL), left.RaftTerm}, nil
		}
	}
	granted, err := s.api().Grant(ctx, seconds)
	if err != nil {
		return entryLease{}, s.mapError(err)
	}
	return entryLease{granted.ID, granted.TTL, granted.RaftTerm}, nil
}

// timeToLive reads a lease's remaining time, in whole seconds. For a lease that has ended, GrantedTTL is 0.
func (s *store) timeToLive(ctx context.Context, lease clientv3.LeaseID) (*clientv3.LeaseTimeToLiveResponse, error) {
	left, err := s.api().TimeToLive(ctx, lease)
	if err == nil && left.TTL > clientv3.MaxLeaseTTL { // a leader that has stepped down reports an infinite TTL
		return nil, driver.ErrConflict
	}
	return left, s.mapError(err)
}

// maxIdleRenewers is how many keepalive streams a store keeps open for detached entries.
const maxIdleRenewers = 8

// keepAlive restarts a lease's TTL. It returns driver.ErrSessionOver if the lease has ended.
func (s *store) keepAlive(ctx context.Context, lease clientv3.LeaseID) (entryLease, error) {
	var r *renewer
	select {
	case r = <-s.renewers:
	default:
		r = &renewer{ctx: s.ctx}
	}
	resp, err := r.renew(ctx, s, lease)
	if err != nil { // r has closed its stream
		return entryLease{}, s.mapError(clientv3.ContextError(ctx, err))
	}
	r.failures = 0
	select {
	case s.renewers <- r:
	default:
		r.cancel()
	}
	if resp.TTL <= 0 {
		return entryLease{}, s.mapError(rpctypes.ErrLeaseNotFound)
	}
	return entryLease{lease, resp.TTL, resp.Header.GetRaftTerm()}, nil
}

// revokeUnused revokes a lease that has no entries, in the background. If that fails, the lease expires.
func (s *store) revokeUnused(lease clientv3.LeaseID) {
	s.cleanUp(func(ctx context.Context) { _, _ = s.api().Revoke(ctx, lease) })
}
