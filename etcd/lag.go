package etcd

import (
	"context"
	"errors"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
)

// A follower whose disk is stuck still forwards renewals, but its watches deliver nothing, so a holder would miss the
// deletion of its entry. While a session watches its own entries, each renewal therefore includes a linearizable read,
// which a member serves only after it has caught up. A watch can also be slow on a healthy member, so the read checks
// that those entries exist.

// maxCheckedEntries bounds the cost of a lag check. Of more entries, each check takes a random sample.
const maxCheckedEntries = 64

var errLagging = errors.New("the member renews the lease but does not apply writes, possibly because its disk is stuck")

// startLagCheck sends the read. The returned channel is closed unless the read times out. It is nil if the session
// watches none of its entries.
func (s *session) startLagCheck(ctx context.Context) <-chan struct{} {
	if s.own.empty() {
		return nil
	}
	passed := make(chan struct{})
	s.running.Go(func() {
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()
		defer context.AfterFunc(s.ctx, cancel)()
		err := s.checkEntries(noDeadline{ctx}, s.own.sample(maxCheckedEntries))
		// etcd catches up before it checks the auth token, so a rejection will do. Other errors are no sign of lag.
		if err == nil || ctx.Err() == nil && !errors.Is(serverError(err), rpctypes.ErrTimeout) {
			close(passed)
		}
	})
	return passed
}

// checkEntries sends a linearizable read. If any of the entries is gone, all of them must be verified again.
func (s *session) checkEntries(ctx context.Context, entries []*handle) error {
	// etcd serves a transaction from local state unless it contains a linearizable read.
	read := &pb.RangeRequest{Key: []byte(s.key()), CountOnly: true}
	txn := &pb.TxnRequest{Success: []*pb.RequestOp{{Request: &pb.RequestOp_RequestRange{RequestRange: read}}}}
	for _, h := range entries {
		txn.Compare = append(txn.Compare, &pb.Compare{
			Key: []byte(h.key), Target: pb.Compare_CREATE, Result: pb.Compare_EQUAL,
			TargetUnion: &pb.Compare_CreateRevision{CreateRevision: h.created},
		})
	}
	var resp pb.TxnResponse
	err := s.store.sendCheck(ctx, s.store.router, pb.KV_Txn_FullMethodName, txn, &resp)
	switch {
	case err == nil && !resp.Succeeded:
		for _, h := range entries {
			h.verified.Store(false)
		}
	case err != nil && len(entries) > 1 && errors.Is(serverError(err), rpctypes.ErrTooManyOps): // the limit is below the default
		return s.checkEntries(ctx, entries[:len(entries)/2])
	}
	return err
}

// awaitLagCheck returns errLagging if the member has not caught up by the time that ctx is done.
func (s *session) awaitLagCheck(ctx context.Context, passed <-chan struct{}) error {
	if passed == nil {
		return nil
	}
	brief := s.store.health.stallAfter() / 2
	for slow := time.After(brief); ; {
		select {
		case <-passed:
			return nil
		case <-ctx.Done():
			return errLagging
		case <-slow:
			// If local reads fail too, the cause is the network, an election or a login, none of which should end a hold.
			if _, err := s.store.health.check(brief, localRead(s.store.root+"/")); err != nil && !errors.Is(err, errCheckRejected) {
				return nil
			}
		}
	}
}
