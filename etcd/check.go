package etcd

import (
	"context"
	"errors"
	"math/rand/v2"
	"sync"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/peer"
)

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

// check sends one read, and passes the member's raft term to observeCheck. It returns that term, or 0 with an error.
func (h *healthChecker) check(timeout time.Duration, read *pb.RangeRequest, opts ...grpc.CallOption) (uint64, error) {
	ctx, cancel := context.WithTimeout(h.ctx, timeout)
	defer cancel()
	var resp pb.RangeResponse
	err := h.store.sendCheck(ctx, h.store.client.ActiveConnection(), pb.KV_Range_FullMethodName, read, &resp, append(opts, grpc.WaitForReady(true))...)
	if err != nil {
		return 0, serverError(err)
	}
	h.observeCheck(resp.Header.GetRaftTerm())
	return resp.Header.GetRaftTerm(), nil
}

// observeCheck handles a successful check, and aborts the stalled requests of earlier terms. A member reports a new term only
// once it has applied all writes that survived the election.
func (h *healthChecker) observeCheck(term uint64) {
	h.slow.recordResponse()
	h.observeTerm(term)
	h.abort(func(r *trackedRequest) bool { return r.term != 0 && r.term < term })
}

// localRead returns a cheap request that a member serves without its peers. The limit keeps a proxy from answering from its cache.
func localRead(key string) *pb.RangeRequest {
	return &pb.RangeRequest{Key: []byte(key), Serializable: true, CountOnly: true, Limit: 1 + rand.Int64N(1<<62)}
}

// classifyMembers sends one check per member, relying on round-robin balancing. A member counts as silent only if another
// one responds promptly, which rules out a slow network.
func (h *healthChecker) classifyMembers(round *checkRound) {
	var mu sync.Mutex
	var checks sync.WaitGroup
	start, limit := time.Now(), 2*h.stallAfter()
	if !h.store.usesAllMembers() { // a late reply still shows that the only member is slow, and not silent
		limit = h.store.attemptTimeout()
	}
	for range h.store.client.Endpoints() {
		checks.Go(func() {
			var member peer.Peer
			read := localRead(h.store.root + "/")
			read.Serializable = !h.store.usesAllMembers() // a learner or a lagging member is as bad as a silent one
			term, err := h.check(limit, read, grpc.Peer(&member))
			mu.Lock()
			defer mu.Unlock()
			round.term = max(round.term, term)
			switch {
			case grpcCode(err) == codes.DeadlineExceeded, isLearner(err):
				round.silent = append(round.silent, memberAddress(&member))
			case (err == nil || errors.Is(err, errCheckRejected)) && time.Since(start) < h.stallAfter():
				round.responsive = append(round.responsive, memberAddress(&member))
			}
		})
	}
	checks.Wait()
	if len(round.responsive) == 0 {
		round.silent = nil
	}
}
