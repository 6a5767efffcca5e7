package etcd

import (
	"context"
	"errors"
	"io"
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
	ctx    context.Context // parent of the stream's context
	sem    chan struct{}   // held during a renewal; guards the fields below
	stream pb.Lease_LeaseKeepAliveClient
	cancel context.CancelFunc
	failed bool  // a stream or a lag check has failed since the last renewal
	seen   int64 // the store's latest revision at the last renewal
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
	s.store.health.checkIdleWatches()
	ctx, done := s.store.health.trackRenewal(ctx)
	defer done()
	if !r.failed {
		s.store.health.renewing.Add(1)
		defer s.store.health.renewing.Add(-1)
	}
	lagCheck := s.startLagCheck(ctx)
	resp, err := r.renew(ctx, s.store, s.lease)
	switch {
	case err == nil && resp.TTL <= 0:
		err = rpctypes.ErrLeaseNotFound
	case err == nil:
		// Behind a proxy, these are the only signs of a restore. A member may lag, but rarely by a whole renewal
		// interval.
		if r.failed || resp.Header.GetRevision() < r.seen {
			s.verifySoon()
		}
		r.failed, r.seen = false, s.store.seen.Load()
		s.store.health.observeTerm(resp.Header.GetRaftTerm())
		err = s.awaitLagCheck(ctx, lagCheck)
		r.failed = err != nil
	case err != nil && ctx.Err() != nil:
		err = ctx.Err()
	}
	return s.store.mapError(err)
}

// renew restarts a lease's TTL.
func (r *renewer) renew(ctx context.Context, s *store, lease clientv3.LeaseID) (*pb.LeaseKeepAliveResponse, error) {
	if !s.proxied.Load() {
		if resp, err := r.renewOnStream(ctx, s, lease); !s.proxied.Load() {
			return resp, err
		}
	}
	return r.renewThroughProxy(ctx, s, lease)
}

// renewOnStream retries on a new stream if the stream has failed since its last use, or if etcd rejects the auth token. Only a
// rejection makes it wait for a login, because older servers accept renewals without a valid token.
func (r *renewer) renewOnStream(ctx context.Context, s *store, lease clientv3.LeaseID) (*pb.LeaseKeepAliveResponse, error) {
	for parent, refreshed := withoutLogin(r.ctx), false; ; {
		used := r.stream != nil
		if !used {
			if err := r.open(ctx, parent, s); err != nil {
				return nil, err
			}
		}
		resp, err := r.keepAlive(ctx, lease)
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

// keepAlive sends one request and waits for the reply. It discards the stream after a failure, so that a late reply
// cannot be mistaken for the reply to the next request.
func (r *renewer) keepAlive(ctx context.Context, lease clientv3.LeaseID) (*pb.LeaseKeepAliveResponse, error) {
	stop := context.AfterFunc(ctx, r.cancel)
	resp, err := r.exchange(&pb.LeaseKeepAliveRequest{ID: int64(lease)})
	if !stop() || err != nil {
		r.close()
		r.failed = true
	}
	return resp, err
}

func (r *renewer) close() {
	if r.stream != nil {
		r.cancel()
		r.stream = nil
	}
}

// open waits for a new stream until ctx is done. The stream lasts as long as parent.
func (r *renewer) open(ctx, parent context.Context, s *store) error {
	streamCtx, cancel := context.WithCancel(clientv3.WithRequireLeader(parent))
	defer context.AfterFunc(ctx, cancel)()
	stream, err := pb.NewLeaseClient(s.router).LeaseKeepAlive(streamCtx, grpc.WaitForReady(true))
	if err != nil {
		cancel()
		return err
	}
	s.router.onSilence(stream, cancel)
	s.detectProxy(streamCtx, cancel)
	r.stream, r.cancel = stream, cancel
	return nil
}

func (r *renewer) exchange(req *pb.LeaseKeepAliveRequest) (*pb.LeaseKeepAliveResponse, error) {
	if err := r.stream.Send(req); err != nil && !errors.Is(err, io.EOF) {
		return nil, err
	}
	return r.stream.Recv() // if Send returned io.EOF, Recv returns the actual error
}
