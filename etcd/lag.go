package etcd

import (
	"context"
	"errors"
	"fmt"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"github.com/lockctl/lockctl/internal/concurrency/retry"
	"github.com/lockctl/lockctl/recipes/driver"
)

// A follower whose disk is stuck still forwards renewals and answers progress requests, but its watches deliver nothing. An idle
// client therefore confirms once per renewal interval that its member is current. A watch can also be slow on a healthy member, so
// a holder uses that read to check its entries.

// maxCheckedEntries bounds the cost of that check. Of more entries, each check takes a random sample.
const maxCheckedEntries = 64

var errLagging = &driverError{driver.ErrLagging, errors.New("the etcd member lags behind its cluster (repair it, or list every member in the URL)")}

// confirm records that the member was current at the given time.
func (h *healthChecker) confirm(at time.Time) {
	if age := int64(at.Sub(h.createdAt)); age > h.confirmedAt.Load() {
		h.confirmedAt.Store(age)
	}
}

// unconfirmedFor returns how long the member has not been known to be current, counting from start at the earliest.
func (h *healthChecker) unconfirmedFor(start time.Time) time.Duration {
	return min(time.Since(start), time.Since(h.createdAt)-time.Duration(h.confirmedAt.Load()))
}

// keepConfirming checks the member of a watch until ctx is done, or returns errLagging after half a TTL without a confirmation.
func (h *healthChecker) keepConfirming(ctx context.Context) error {
	start, interval := time.Now(), h.renewalInterval()
	limit := interval + max(interval, h.store.requestTimeout)
	for {
		age := h.unconfirmedFor(start)
		if age >= limit {
			return fmt.Errorf("%w: no quorum read has completed for %v", errLagging, limit)
		}
		if age >= interval {
			h.requestCheck()
		}
		// The extra eighth lets the read of a renewal come first.
		if err := retry.Sleep(ctx, min(max(interval-age, 0)+interval/8, limit-age)); err != nil {
			return err
		}
	}
}

// startChecks sends the read that accompanies a renewal, unless other requests have just confirmed the member. The returned context
// ends when the entries have been checked, or when that has stalled, which must not delay the renewal.
func (s *session) startChecks(ctx context.Context) (context.Context, context.CancelFunc) {
	health, idle := s.store.health, s.own.empty()
	if (idle || s.store.usesAllMembers()) && health.unconfirmedFor(s.start) >= health.renewalInterval()/2 {
		health.requestCheck()
	}
	checking, checked := context.WithTimeout(ctx, health.stallAfter())
	started := !idle && s.running.Go(func() {
		defer checked()
		ctx, cancel := s.store.attemptContext(s.ctx)
		defer cancel()
		if checkError(s.checkEntries(ctx, s.own.sample(min(maxCheckedEntries, max(s.store.txnLimit.get().ops, 1))))) != nil {
			health.requestCheck()
		} else if !s.store.usesAllMembers() {
			health.confirm(time.Now())
		}
	})
	if !started {
		checked()
	}
	return checking, checked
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
	if err == nil {
		s.store.observeRevision(resp.Header.GetRevision()) // Verify watches from there
	}
	switch {
	case err == nil && !resp.Succeeded:
		for _, h := range entries {
			h.verified.Store(false)
		}
	case err != nil && len(entries) > 1 && errors.Is(serverError(err), rpctypes.ErrTooManyOps): // the limit is below the default
		s.store.txnLimit.lower(serverError(err), txnSize{ops: len(entries)})
		return s.checkEntries(ctx, entries[:len(entries)/2])
	}
	return err
}
