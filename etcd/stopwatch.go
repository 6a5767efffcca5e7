package etcd

import (
	"context"
	"fmt"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/lockctl/lockctl/internal/concurrency/retry"
	"github.com/lockctl/lockctl/recipes/driver"
)

// The only time that etcd reports is the remaining TTL of a lease. The stopwatch is therefore a lease that has no keys and is
// never renewed. All clients of a cluster share it.
//
// Each leader counts down on its own, and a deposed leader can still answer. So the lease is replaced in each Raft term, and
// its granted TTL identifies that term.
const (
	stopwatchLease = 0x6c6f636b63746c // "lockctl"
	stopwatchTTL   = 1_000_000_000    // in seconds, plus the term
)

var _ driver.Stopwatch = (*store)(nil)

// ReadStopwatch implements driver.Stopwatch.
func (s *store) ReadStopwatch(ctx context.Context) (driver.Reading, error) {
	ctx, cancel := s.attemptContext(ctx)
	defer cancel()
	for backoff := (retry.Backoff{Max: readRetryDelay}); ; backoff.Wait(ctx) {
		if reading, ok, err := s.tryReadStopwatch(ctx); ok || err != nil {
			return reading, err
		}
	}
}

// tryReadStopwatch reads the lease between two quorum reads, which show that the term has not changed.
func (s *store) tryReadStopwatch(ctx context.Context) (_ driver.Reading, ok bool, err error) {
	key := s.scopePrefix(driver.Scope{Space: driver.SpaceRetention, Prefix: true})
	before, err := s.get(ctx, key)
	if err != nil {
		return driver.Reading{}, false, err
	}
	lease, err := s.api().TimeToLive(ctx, stopwatchLease)
	if err != nil {
		return driver.Reading{}, false, s.mapError(err)
	}
	after, err := s.get(ctx, key)
	if err != nil || stopwatchEpoch(after.Header) != stopwatchEpoch(before.Header) {
		return driver.Reading{}, false, err
	}
	ttl := stopwatchTTL + int64(before.Header.RaftTerm%stopwatchTTL)
	if lease.GrantedTTL != ttl || lease.TTL > ttl { // a leader that has stepped down reports an infinite TTL
		return driver.Reading{}, false, s.restartStopwatch(ctx, ttl, lease.GrantedTTL > 0)
	}
	return driver.Reading{Epoch: stopwatchEpoch(before.Header), Seconds: ttl - lease.TTL, Version: uint64(before.Header.Revision)}, true, nil
}

func stopwatchEpoch(h *pb.ResponseHeader) string {
	return fmt.Sprintf("%x/%d", h.ClusterId, h.RaftTerm)
}

// restartStopwatch replaces the lease. A concurrent, late or repeated request can only set the stopwatch back.
func (s *store) restartStopwatch(ctx context.Context, ttl int64, exists bool) error {
	if exists {
		if _, err := s.api().Revoke(ctx, stopwatchLease); err != nil && !isAny(err, rpctypes.ErrLeaseNotFound) {
			return s.mapError(err)
		}
	}
	_, err := pb.NewLeaseClient(s.router).LeaseGrant(ctx, &pb.LeaseGrantRequest{ID: stopwatchLease, TTL: ttl})
	if err = clientv3.ContextError(ctx, err); isAny(err, rpctypes.ErrLeaseExist) {
		return nil
	}
	return s.mapError(err)
}
