package etcd

import (
	"context"
	"errors"
	"io"
	"slices"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"

	"github.com/lockctl/lockctl/internal/concurrency/retry"
)

// A renewer renews a lease over a long-lived stream. Neither of the client library's methods is suitable. KeepAlive
// does not report when a renewal was sent. KeepAliveOnce opens a stream for each call, which with password
// authentication costs a slow hash and a commit.
type renewer struct {
	ctx      context.Context // parent of the stream's context
	sem      chan struct{}   // held during a renewal; guards the fields below
	stream   pb.Lease_LeaseKeepAliveClient
	cancel   context.CancelFunc
	failures int   // renewals that have failed on their stream since the last success
	seen     int64 // the store's latest revision at the last renewal
}

// Renew sends one renewal. A leader that is a second behind in applying writes refuses it. Renew then takes about as long as
// a timeout would, because the quick retries of thousands of sessions would keep that leader from catching up.
func (s *session) Renew(ctx context.Context) error {
	err := s.renewOnce(ctx)
	if deadline, ok := ctx.Deadline(); ok && errors.Is(err, rpctypes.ErrTimeoutWaitAppliedIndex) {
		_ = retry.Sleep(ctx, retry.Jitter(max(0, time.Until(deadline)))) // err is the better explanation
	}
	return err
}

func (s *session) renewOnce(ctx context.Context) error {
	r := &s.renewer
	select {
	case r.sem <- struct{}{}:
		defer func() { <-r.sem }()
	case <-ctx.Done():
		return ctx.Err()
	}
	checking, cancel := s.startChecks(ctx)
	defer cancel()
	tracked, done := s.store.health.track(ctx, true)
	resp, err := r.renew(tracked, s.store, s.startRenewal()...)
	if err != nil && tracked.Err() != nil {
		err = tracked.Err()
	}
	done()
	switch {
	case err != nil:
		return s.store.mapError(err)
	case resp.TTL <= 0:
		return s.store.mapError(rpctypes.ErrLeaseNotFound)
	}
	// Behind a proxy, these are the only signs of a restore. A member may lag, but rarely by a whole renewal interval.
	if r.failures > 0 || resp.Header.GetRevision() < r.seen {
		s.verifySoon()
	}
	r.failures, r.seen = 0, s.store.seen.Load()
	s.store.health.observeTerm(resp.Header.GetRaftTerm())
	<-checking.Done()
	if s.store.health.unconfirmedFor(s.start) > s.ttl {
		return errLagging
	}
	return nil
}

// renew restarts the TTL of each lease. It returns the reply with the lowest TTL, which is 0 if a lease has ended.
func (r *renewer) renew(ctx context.Context, s *store, leases ...clientv3.LeaseID) (*pb.LeaseKeepAliveResponse, error) {
	if !s.proxied.Load() {
		if resp, err := r.renewOnStream(ctx, s, leases); !s.proxied.Load() {
			return resp, err
		}
	}
	return r.renewThroughProxy(ctx, s, leases)
}

// renewOnStream retries on a new stream if the stream has failed since its last use, or if etcd rejects the auth token. Only a
// rejection makes it wait for a login, because older servers accept renewals without a valid token.
func (r *renewer) renewOnStream(ctx context.Context, s *store, leases []clientv3.LeaseID) (*pb.LeaseKeepAliveResponse, error) {
	for parent, refreshed := withoutLogin(r.ctx), false; ; {
		used := r.stream != nil
		if !used {
			if err := r.open(ctx, parent, s); err != nil {
				return nil, err
			}
		}
		resp, err := r.keepAlive(ctx, leases)
		switch {
		case err == nil || ctx.Err() != nil:
			return resp, err
		case isStaleToken(err) && !refreshed:
			parent, refreshed = r.ctx, true
		case !used:
			return nil, err
		}
	}
}

// keepAlive sends the requests and waits for their replies. It discards the stream after a failure, so that a late reply
// cannot be mistaken for the reply to the next request.
func (r *renewer) keepAlive(ctx context.Context, leases []clientv3.LeaseID) (*pb.LeaseKeepAliveResponse, error) {
	stop := context.AfterFunc(ctx, r.cancel)
	resp, err := exchange(r.stream, leases)
	if !stop() || err != nil {
		r.close()
		r.failures++
	}
	return resp, err
}

func (r *renewer) close() {
	if r.stream != nil {
		r.cancel()
		r.stream = nil
	}
}

// open waits for a new stream until ctx is done. The stream lasts as long as parent. A member that the router avoids gets every
// other attempt, because it may be the only one that can renew (see check.go).
func (r *renewer) open(ctx, parent context.Context, s *store) error {
	streamCtx, cancel := context.WithCancel(clientv3.WithRequireLeader(parent))
	defer context.AfterFunc(ctx, cancel)()
	route := routeOption{toAvoided: r.failures > 0 && r.failures%2 == 0}
	stream, err := pb.NewLeaseClient(s.router).LeaseKeepAlive(streamCtx, grpc.WaitForReady(true), route)
	if err != nil {
		cancel()
		return err
	}
	s.detectProxy(streamCtx, cancel)
	r.stream, r.cancel = stream, cancel
	return nil
}

// maxUnanswered is how many renewals are sent before their replies are read. Flow control would block far more.
const maxUnanswered = 1000

func exchange(stream pb.Lease_LeaseKeepAliveClient, leases []clientv3.LeaseID) (lowest *pb.LeaseKeepAliveResponse, _ error) {
	for chunk := range slices.Chunk(leases, maxUnanswered) {
		for _, lease := range chunk {
			if err := stream.Send(&pb.LeaseKeepAliveRequest{ID: int64(lease)}); err != nil && !errors.Is(err, io.EOF) {
				return nil, err
			}
		}
		for range chunk {
			resp, err := stream.Recv() // if Send returned io.EOF, Recv returns the actual error
			if err != nil {
				return nil, err
			}
			if lowest == nil || resp.TTL < lowest.TTL {
				lowest = resp
			}
		}
	}
	return lowest, nil
}
