package etcd

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/lockctl/lockctl/internal/batch"
	"github.com/lockctl/lockctl/internal/concurrency/retry"
	"github.com/lockctl/lockctl/recipes/driver"
)

// registerID is the last element of a register's key. The key has no lease.
const registerID = "value"

// maxCreationAttempts limits the attempts of a creation that only tombstones refuse. A limit in time would turn one slow attempt,
// which fenceCreation has fenced, into a false conflict.
const maxCreationAttempts = 32

// Swap compares the key's mod revision, which is unique to each value of the register. On a mismatch, the same
// transaction reads the current value.
func (s *store) Swap(ctx context.Context, old driver.Entry, value []byte) (entry driver.Entry, err error) {
	for attempt := 1; ; attempt++ {
		err = s.untilProposed(ctx, func() error {
			entry, err = s.swapOnce(ctx, old, value)
			return err
		})
		outdated := errors.Is(err, driver.ErrConflict) && old.Version == 0 && entry.ID == "" // only a tombstone has failed to match
		if !outdated || attempt == maxCreationAttempts {
			return entry, err
		}
	}
}

// untilProposed resends a write while the member has no leader or is a learner. The member returns those errors before it
// proposes the write, so the rejected copy can never be applied. Each copy is a separate attempt, which the end of the election
// does not abort.
func (s *store) untilProposed(ctx context.Context, write func() error) error {
	backoff := retry.Backoff{Max: readRetryDelay}
	for start := time.Now(); ; {
		err := write()
		if !isUnproposed(err) || time.Since(start) > s.requestTimeout || retry.Sleep(ctx, backoff.Next()) != nil {
			return err
		}
	}
}

func isUnproposed(err error) bool { return errors.Is(err, rpctypes.ErrNoLeader) || isLearner(err) }

func (s *store) swapOnce(ctx context.Context, old driver.Entry, value []byte) (driver.Entry, error) {
	key := s.prefix(old.Queue) + registerID
	op, unchanged := clientv3.OpPut(key, string(value)), clientv3.Compare(clientv3.ModRevision(key), "=", int64(old.Version))
	var conditions []clientv3.Cmp
	var tombstones []clientv3.Op
	commit := commitWithConditions
	if value == nil {
		op, tombstones, commit = clientv3.OpDelete(key), s.recordDeletion(old.Queue), commitWithTombstones
	} else if old.Version == 0 {
		conditions = s.notDeletedSinceSeen(old.Queue)
	}
	resp, err := s.commitSwap(ctx, old, value, func(ctx context.Context) (_ *clientv3.TxnResponse, guarded bool, _ error) {
		resp, err := commit(len(conditions)+len(tombstones) > 0, func(with bool) (*clientv3.TxnResponse, error) {
			guarded = with || len(conditions) == 0
			return s.api().Txn(ctx).If(append(optional(with, conditions), unchanged)...).
				Then(append([]clientv3.Op{op}, optional(with, tombstones)...)...).Else(clientv3.OpGet(key)).Commit()
		})
		return resp, guarded, err
	})
	if err != nil {
		return driver.Entry{}, err
	}
	if !resp.Succeeded {
		current := driver.Entry{Queue: old.Queue}
		for _, kv := range resp.Responses[0].GetResponseRange().Kvs {
			if e, ok := s.entry(kv, old.Queue); ok {
				current = e
			}
		}
		return current, driver.ErrConflict
	}
	revision := uint64(resp.Header.Revision)
	return driver.Entry{
		Queue: old.Queue, ID: registerID, Revision: revision, Version: revision, Value: value,
		Handle: &handle{key: key, created: resp.Header.Revision},
	}, nil
}

// deleteBatchOps is the number of operations that DeleteBatch needs besides one for each register: those of a nested transaction
// and of a sweep.
const deleteBatchOps = 4

// DeleteBatch implements driver.BatchDeleter with one nested transaction per register.
func (s *store) DeleteBatch(ctx context.Context, old []driver.Entry) ([]bool, error) {
	limit := s.txnLimit.get()
	fitting, bytes := batch.Fit(old[:min(len(old), max(limit.ops-deleteBatchOps, 1))], limit.bytes,
		func(e driver.Entry) int { return s.swapSize(batch.Swap{Old: e}) })
	if len(fitting) < len(old) {
		return inChunks(ctx, old, len(fitting), s.DeleteBatch)
	}
	registers := make([]driver.Queue, len(old))
	for i, e := range old {
		registers[i] = e.Queue
	}
	tombstones, sweeps := s.tombstoneOps(registers...)
	attempt, cancel := s.attemptContext(ctx)
	defer cancel()
	deleted := make([]bool, len(old))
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
		resp, previous = s.api().Txn(attempt).Then(append(ops, optional(with, sweeps)...)...).Commit()
		return resp, previous
	})
	switch {
	case len(old) > 1 && s.txnLimit.lower(err, txnSize{len(old) + deleteBatchOps, bytes}):
		return s.DeleteBatch(ctx, old)
	case isOversized(err): // Swap needs no nested transaction
		return deleted, fmt.Errorf("%w: %w", driver.ErrRefused, err)
	case err != nil:
		return deleted, s.mapError(err)
	}
	s.observeRevision(resp.Header.Revision)
	for i, r := range resp.Responses[:len(old)] {
		deleted[i] = r.GetResponseTxn().GetSucceeded()
	}
	return deleted, nil
}
