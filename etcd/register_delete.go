package etcd

import (
	"context"
	"fmt"
	"slices"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/lockctl/lockctl/internal/batch"
	"github.com/lockctl/lockctl/recipes/driver"
)

// deleteBatchOps is the number of operations that DeleteBatch needs besides one for each register: those of a nested transaction
// and of a sweep.
const deleteBatchOps = 4

// DeleteBatch implements driver.BatchDeleter.
func (s *store) DeleteBatch(ctx context.Context, old []driver.Entry) ([]bool, error) {
	deleted := make([]bool, len(old))
	for done := 0; done < len(old); {
		limit := s.txnLimit.get()
		members, bytes := batch.Fit(old[done:min(done+max(limit.ops-deleteBatchOps, 1), len(old))], limit.bytes,
			func(e driver.Entry) int { return s.swapSize(batch.Swap{Old: e}) })
		err := s.deleteTogether(ctx, members, deleted[done:])
		switch {
		case len(members) > 1 && s.txnLimit.lower(err, txnSize{len(members) + deleteBatchOps, bytes}):
		case isOversized(err): // Swap needs no nested transaction
			return deleted, fmt.Errorf("%w: %w", driver.ErrRefused, err)
		case err != nil:
			return deleted, err
		default:
			done += len(members)
		}
	}
	return deleted, nil
}

// deleteTogether sends one nested transaction per register, and stores their outcomes in deleted.
func (s *store) deleteTogether(ctx context.Context, old []driver.Entry, deleted []bool) error {
	registers := make([]driver.Queue, len(old))
	for i, e := range old {
		registers[i] = e.Queue
	}
	tombstones, sweeps := s.tombstoneOps(registers...)
	ctx, cancel := s.attemptContext(ctx)
	defer cancel()
	guarded := slices.ContainsFunc(registers, func(q driver.Queue) bool { return !q.IsDisposable() })
	var previous error
	resp, err := commitWithTombstones(guarded, func(with bool) (resp *clientv3.TxnResponse, _ error) {
		if isOversized(previous) { // a smaller request can keep its tombstones
			return nil, previous
		}
		ops := make([]clientv3.Op, len(old))
		for i, e := range old {
			key := s.prefix(e.Queue) + registerID
			unchanged := clientv3.Compare(clientv3.ModRevision(key), "=", int64(e.Version))
			writes := append([]clientv3.Op{clientv3.OpDelete(key)}, optional(with, tombstones[i])...)
			ops[i] = clientv3.OpTxn([]clientv3.Cmp{unchanged}, writes, nil)
		}
		resp, previous = s.api().Txn(ctx).Then(append(ops, optional(with, sweeps)...)...).Commit()
		return resp, previous
	})
	if err != nil {
		return s.mapError(err)
	}
	s.observeRevision(resp.Header.Revision)
	for i, r := range resp.Responses[:len(old)] {
		deleted[i] = r.GetResponseTxn().GetSucceeded()
	}
	return nil
}
