package etcd

import (
	"context"
	"errors"
	"math/rand/v2"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"
)

// The rule is that a client leaves a member only for one that completes a linearizable read sooner, despite a later start. A
// member completes that read once it has reached a leader and applied every committed write, so the rule covers any reason why it
// cannot. If all members are slow, none overtakes another, and the client stays.
//
// Renewals are the exception, because a leader that is behind in applying writes renews only the leases of its own clients. They
// take precedence: a client never moves to a member that cannot renew a lease, and leaves one for a member that can.
//
// check_own.go applies the rule to the driver's own connection, and check_shared.go to a caller-supplied client.

// errCheckRejected shows that a member responds, although it did not serve the check.
var errCheckRejected = errors.New("no valid auth token")

// healthCheckKey marks the context of a check.
type healthCheckKey struct{}

func isHealthCheck(ctx context.Context) bool { return ctx.Value(healthCheckKey{}) != nil }

// sendCheck sends a read that needs a leader, and that the client library does not retry. If etcd rejects the auth token,
// a caller-supplied client logs in, provided that it can. Otherwise, sendCheck returns errCheckRejected.
func (s *store) sendCheck(ctx context.Context, conn grpc.ClientConnInterface, method string, read, reply any, opts ...grpc.CallOption) error {
	ctx, cancel := context.WithCancelCause(context.WithValue(clientv3.WithRequireLeader(ctx), healthCheckKey{}, true))
	defer cancel(nil)
	if s.cannotLogIn.Load() {
		opts = append(opts, grpc.OnFinish(func(err error) {
			if err != nil && isStaleToken(err) {
				cancel(errCheckRejected) // the library would try to log in again and again
			}
		}))
	}
	err := conn.Invoke(ctx, method, read, reply, opts...)
	if errors.Is(context.Cause(ctx), errCheckRejected) {
		return errCheckRejected
	}
	return err
}

// checkRead sends a linearizable read, and returns the member's raft term, or 0 if that is unknown.
func (s *store) checkRead(ctx context.Context, conn grpc.ClientConnInterface, opts ...grpc.CallOption) (uint64, error) {
	read := localRead(s.root + "/")
	read.Serializable = false
	var resp pb.RangeResponse
	err := s.sendCheck(ctx, conn, pb.KV_Range_FullMethodName, read, &resp, append(opts, grpc.WaitForReady(true))...)
	return resp.Header.GetRaftTerm(), checkError(err)
}

// checkRenewal renews the lease that marks the cluster, which has no effect. The reply also counts if the lease does not exist.
func (s *store) checkRenewal(ctx context.Context, conn grpc.ClientConnInterface, opts ...grpc.CallOption) error {
	if s.proxied.Load() { // the proxy does not forward renewals
		return nil
	}
	ctx, cancel := context.WithCancel(withoutLogin(clientv3.WithRequireLeader(ctx)))
	defer cancel()
	stream, err := pb.NewLeaseClient(conn).LeaseKeepAlive(ctx, append(opts, grpc.WaitForReady(true))...)
	if err == nil {
		_, err = exchange(stream, []clientv3.LeaseID{markLease})
	}
	return checkError(err)
}

// checkError returns nil for a denial, because a member catches up before it checks permissions.
func checkError(err error) error {
	if err == nil || errors.Is(err, errCheckRejected) || isDenied(serverError(err)) {
		return nil
	}
	return serverError(err)
}

// observeCheck handles a read that was sent at start and has completed, and aborts the stalled requests of earlier terms. A member
// reports a new term only once it has applied all writes that survived the election.
func (h *healthChecker) observeCheck(start time.Time, term uint64) {
	h.confirm(start)
	h.slow.recordResponse(start)
	if term != 0 {
		h.observeTerm(term)
		h.abort(func(r *trackedRequest) bool { return r.term != 0 && r.term < term })
	}
}

// localRead returns a cheap request that a member serves without its peers. The limit keeps a proxy from answering from its cache.
func localRead(key string) *pb.RangeRequest {
	return &pb.RangeRequest{Key: []byte(key), Serializable: true, CountOnly: true, Limit: 1 + rand.Int64N(1<<62)}
}
