package etcd

import (
	"context"
	"errors"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/lockctl/lockctl/internal/concurrency/retry"
	"github.com/lockctl/lockctl/recipes"
)

// "etcd grpc-proxy" differs from a member in two ways:
//
//   - It ignores a watch's progress requests, and early 3.4 releases even crash. So a watch sends watchProbe instead,
//     until a member has answered it.
//   - It does not forward renewals. While a keepalive stream is open, it renews the lease on its own schedule, and answers
//     a request with the next reply that it receives. That can take a third of the TTL, and the reply can be to a renewal
//     that preceded the request. So each renewal gets a new stream, and is confirmed.

// watchProbe returns a request that any server rejects with one response, because its range is empty. The proxy first
// contacts a member, and its response has no revision.
func (s *store) watchProbe() *pb.WatchRequest {
	key := []byte(s.root + "/")
	return createRequest(&pb.WatchCreateRequest{Key: key, RangeEnd: key})
}

// probeError returns the reason why the proxy could not serve watchProbe, such as a stale auth token, or nil. No user
// needs permission for an empty range.
func probeError(resp *pb.WatchResponse) error {
	if err := watchError(resp); resp.CancelReason != "" && !errors.Is(err, rpctypes.ErrPermissionDenied) {
		return err
	}
	return nil
}

// checkProxy sets s.proxied if the server is the proxy, which lists itself as a member without an ID and never refuses that
// request. It returns s.proxied.
func (s *store) checkProxy(ctx context.Context) bool {
	var list pb.MemberListResponse
	err := s.sendCheck(ctx, s.router, pb.Cluster_MemberList_FullMethodName, &pb.MemberListRequest{}, &list)
	if err == nil && len(list.Members) > 0 && list.Members[0].ID == 0 {
		s.proxied.Store(true)
	}
	return s.proxied.Load()
}

// The proxy renews leases without the client's auth token, and keeps watches on a token that has expired.
var errProxyWithPassword = &recipes.InvalidError{Field: "backend URL", Problem: "leads to etcd's gRPC proxy, which does not support password " +
	"authentication, so holders could lose their locks and waiters could miss their turn: connect to the members, or through a TCP load balancer"}

// detectProxy calls checkProxy in the background for a new keepalive stream, and closes the stream if it leads to the proxy.
func (s *store) detectProxy(ctx context.Context, closeStream func()) {
	if s.proxied.Load() {
		return
	}
	s.running.Go(func() {
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()
		defer context.AfterFunc(s.ctx, cancel)()
		if s.checkProxy(ctx) {
			closeStream()
		}
	})
}

// renewThroughProxy renews leases on a stream of their own. The proxy acts on a new stream within half a second, unless it
// has not finished closing the previous one.
func (r *renewer) renewThroughProxy(ctx context.Context, s *store, leases []clientv3.LeaseID) (*pb.LeaseKeepAliveResponse, error) {
	r.close()
	for start, limit := time.Now(), time.Second; ; limit *= 2 {
		attempt, cancel := context.WithTimeout(ctx, limit)
		resp, err := r.renewOnStream(attempt, s, leases)
		timedOut := attempt.Err() != nil && ctx.Err() == nil
		cancel()
		r.close()
		switch {
		case err == nil && resp.TTL > 0:
			return resp, eachLease(ctx, leases, func(ctx context.Context, lease clientv3.LeaseID) error { return s.confirmRenewal(ctx, lease, start) })
		case err == nil || !timedOut:
			return resp, err
		}
		_ = retry.Sleep(ctx, limit/10) // the next attempt checks the context
	}
}

// minProxyTTL is the TTL whose safety margin covers the inaccuracy of confirmRenewal.
const minProxyTTL = 8 * time.Second

var errStaleRenewal = errors.New("etcd's gRPC proxy answered with the result of an earlier renewal")

// confirmRenewal checks that the lease was renewed after sent. etcd rounds the remaining time down, so the renewal can be
// up to a second older.
func (s *store) confirmRenewal(ctx context.Context, lease clientv3.LeaseID, sent time.Time) error {
	elapsed := time.Since(sent)
	left, err := s.timeToLive(ctx, lease)
	switch {
	case err != nil:
		return err
	case left.GrantedTTL == 0 || time.Duration(left.GrantedTTL-left.TTL-1)*time.Second > elapsed:
		return errStaleRenewal
	}
	return nil
}
