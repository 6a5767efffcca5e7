package etcd

import (
	"context"
	"errors"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/lockctl/lockctl/internal/batch"
	"github.com/lockctl/lockctl/recipes/driver"
)

// A batch does the work of several calls of Enter or Leave in one transaction.

var _ batch.Session = (*session)(nil)

const (
	// enterBatchOps is the number of operations that EnterBatch needs besides two for each entry. etcd counts all operations of
	// the transaction, plus those of its longest nested transaction.
	enterBatchOps = 4
	// opOverhead exceeds what the encoding adds to the keys and the value of an operation.
	opOverhead = 32
)

// Batches implements batch.Session. A batch doesn't maintain the tail key, on which a contended queue depends.
func (s *session) Batches(q driver.Queue) bool { return !s.isContended(s.store.prefix(q)) }

// CountEmpty implements batch.Session.
func (s *session) CountEmpty(ctx context.Context, queues []driver.Queue) (n int, err error) {
	for n < len(queues) {
		limit := s.store.txnLimit.get()
		members, bytes := batch.Fit(queues[n:min(n+max(limit.ops/2, 1), len(queues))], limit.bytes, s.readSize)
		var reads []clientv3.Op
		for _, q := range members {
			prefix := s.store.prefix(q)
			reads = append(reads, s.names.readOps(prefix, s.names.first(prefix))...)
		}
		resp, err := s.txn(ctx, reads)
		if len(members) > 1 && s.store.txnLimit.lower(err, txnSize{len(reads), bytes}) {
			continue
		}
		if err != nil {
			return n, err
		}
		for i := range members {
			if len(resp.Responses[2*i].GetResponseRange().Kvs)+len(resp.Responses[2*i+1].GetResponseRange().Kvs) > 0 {
				return n, nil
			}
			n++
		}
	}
	return n, nil
}

// readSize returns an upper bound for the bytes of the operations that read q.
func (s *session) readSize(q driver.Queue) int { return 4 * (len(s.store.prefix(q)) + opOverhead) }

// txn sends an unconditional transaction once.
func (s *session) txn(ctx context.Context, ops []clientv3.Op) (*clientv3.TxnResponse, error) {
	if err := s.store.checkOpen(); err != nil {
		return nil, err
	}
	ctx, cancel := s.store.attemptContext(ctx)
	defer cancel()
	resp, err := s.store.api().Txn(ctx).Then(ops...).Commit()
	if err != nil {
		return nil, s.store.mapError(err)
	}
	s.store.observeRevision(resp.Header.Revision)
	return resp, nil
}

// EnterBatch implements batch.Session. Each entry reads its queue as Enter does in formShort.
func (s *session) EnterBatch(ctx context.Context, entries []driver.Entry) ([]batch.Entered, error) {
	for {
		limit := s.store.txnLimit.get()
		members, bytes := batch.Fit(entries[:min(len(entries), max((limit.ops-enterBatchOps)/2, 1))], limit.bytes,
			func(e driver.Entry) int { return s.readSize(e.Queue)*3/2 + len(e.Value) })
		if len(members) == 1 {
			return []batch.Entered{batch.Failed(batch.ErrDeclined)}, nil
		}
		outcomes, err := s.enterTogether(ctx, members)
		switch {
		case s.store.txnLimit.lower(err, txnSize{2*len(members) + enterBatchOps, bytes}):
		case isAny(err, driver.ErrDenied, driver.ErrRefused): // Enter finds out which members are affected
			return nil, batch.ErrDeclined
		default:
			return outcomes, err
		}
	}
}

// enterTogether creates entries in one transaction.
func (s *session) enterTogether(ctx context.Context, members []driver.Entry) ([]batch.Entered, error) {
	if err := s.store.checkOpen(); err != nil {
		return nil, err
	}
	entries := make([]driver.Entry, len(members))
	var fronts, backs []clientv3.Op
	for i, m := range members {
		prefix := s.store.prefix(m.Queue)
		id, first := s.names.next(prefix)
		own, _ := s.newEntry(m.Queue, prefix, id, m.Value)
		reads := s.names.readOps(prefix, first)
		entries[i], fronts, backs = own, append(fronts, reads[0]), append(backs, reads[1])
	}
	lease, err := s.assignLease(ctx, entries...)
	if err != nil {
		return nil, err
	}
	ops := []clientv3.Op{clientv3.OpTxn(nil, fronts, nil), clientv3.OpTxn(nil, backs, nil)}
	for _, own := range entries {
		ops = append(ops, lease.put(own.Handle.(*handle).key, string(own.Value)))
	}
	resp, err := s.commitOnce(ctx, entries[0].Handle.(*handle).key, lease.withKey(ops...))
	if err != nil {
		s.forgetFailed(ctx, entries...)
		return nil, err
	}
	s.store.observeRevision(resp.Header.Revision)
	outcomes := make([]batch.Entered, len(entries))
	for i, own := range entries {
		revision, view := readMember(resp, i)
		s.recordCreated(&own, revision, revision)
		outcomes[i] = func(ctx context.Context) (driver.Entry, *driver.Entry, error) {
			own, ahead, err := s.locate(ctx, own, view)
			s.forgetIfGone(own, err)
			return own, ahead, err
		}
	}
	return outcomes, nil
}

// readMember returns the revision of a batch, and what it has read of a member's queue. If an earlier attempt was applied, the
// deduplication key has the revision, and nothing was read.
func readMember(resp *clientv3.TxnResponse, i int) (revision int64, view queueView) {
	if !resp.Succeeded {
		return resp.Responses[1].GetResponseRange().Kvs[0].ModRevision, view
	}
	front, back := resp.Responses[0].GetResponseTxn().Responses[i], resp.Responses[1].GetResponseTxn().Responses[i]
	return resp.Header.Revision, readQueueView(formShort, []*pb.ResponseOp{front, back})
}

// LeaveBatch implements batch.Session.
func (s *session) LeaveBatch(ctx context.Context, own []driver.Entry) ([]error, error) {
	for {
		limit := s.store.txnLimit.get()
		members, bytes := batch.Fit(own[:min(len(own), max(limit.ops-1, 1))], limit.bytes,
			func(e driver.Entry) int { return len(e.Handle.(*handle).key) + opOverhead })
		if len(members) == 1 {
			return []error{batch.ErrDeclined}, nil
		}
		outcomes, err := s.leaveTogether(ctx, members)
		switch {
		case s.store.txnLimit.lower(err, txnSize{len(members) + 1, bytes}):
		case errors.Is(err, rpctypes.ErrPermissionDenied):
			return nil, batch.ErrDeclined
		default:
			return outcomes, err
		}
	}
}

// leaveTogether deletes entries in one transaction. It declines those that must also delete the tail key.
func (s *session) leaveTogether(ctx context.Context, members []driver.Entry) ([]error, error) {
	outcomes := make([]error, len(members))
	ops := []clientv3.Op{clientv3.OpGet(s.key(), clientv3.WithKeysOnly())}
	for i, own := range members {
		if h := own.Handle.(*handle); h.dropsTail() {
			outcomes[i] = batch.ErrDeclined
		} else {
			ops = append(ops, clientv3.OpDelete(h.key))
		}
	}
	resp, err := s.txn(ctx, ops)
	if err != nil {
		return nil, err
	}
	deletions := resp.Responses[1:]
	for i, own := range members {
		if outcomes[i] != nil {
			continue
		}
		if deletions[0].GetResponseDeleteRange().Deleted == 0 {
			outcomes[i] = s.goneError(resp.Responses[0].GetResponseRange().Kvs)
		}
		deletions = deletions[1:]
		s.forget(own)
	}
	return outcomes, nil
}
