package etcd

import (
	"context"
	"errors"
	"slices"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/lockctl/lockctl/internal/batch"
	"github.com/lockctl/lockctl/recipes/driver"
)

var _ batch.Store = (*store)(nil)

// swapOverhead exceeds the size of a swap's comparison, write and read in a transaction, apart from the key and the value.
const swapOverhead = 64

// tombstoneConditions is the number of comparisons that notDeletedSinceSeen returns.
const tombstoneConditions = 2

// errOutdated means that only the conditions of notDeletedSinceSeen have failed.
var errOutdated = errors.New("a register was deleted recently")

// SwapBatch implements batch.Store. If some registers don't match, the transaction reads their revisions instead, and the next one
// omits them.
func (s *store) SwapBatch(ctx context.Context, swaps []batch.Swap) ([]bool, error) {
	swaps = batch.Ascending(swaps)
	mismatched := make([]bool, len(swaps))
	for outdated := false; ; {
		limit := s.txnLimit.get()
		swaps, _ = batch.Fit(swaps[:min(len(swaps), max(limit.ops-tombstoneConditions, 1))], limit.bytes, s.swapSize)
		matched := batch.InOrder(swaps, func(i int) bool { return !mismatched[i] })
		var members []int
		size := txnSize{ops: tombstoneConditions}
		for i, ok := range matched {
			if ok {
				members, size = append(members, i), txnSize{size.ops + 1, size.bytes + s.swapSize(swaps[i])}
			}
		}
		if len(members) == 0 {
			return matched, nil
		}
		var failed []int
		err := s.untilProposed(ctx, func() (err error) {
			failed, err = s.swapAll(ctx, swaps, members)
			return err
		})
		switch {
		case isOversized(err) && len(members) == 1:
			return nil, batch.ErrDeclined
		case s.txnLimit.lower(err, size):
		case errors.Is(err, errOutdated) && len(members) == 1:
			return nil, batch.ErrDeclined
		case errors.Is(err, errOutdated):
			if outdated { // the range of tombstones may include items that workers keep finishing
				swaps = swaps[:len(swaps)/2]
			}
			outdated = true
		case len(failed) == 0:
			return matched, err
		}
		for _, i := range failed {
			mismatched[i] = true
		}
	}
}

func (s *store) swapSize(swap batch.Swap) int {
	return 3*(len(s.prefix(swap.Old.Queue))+len(registerID)) + len(swap.Value) + swapOverhead
}

// swapAll applies the swaps at the given positions in one transaction, or else returns those that don't match.
func (s *store) swapAll(ctx context.Context, swaps []batch.Swap, members []int) (failed []int, err error) {
	var unchanged []clientv3.Cmp
	var puts, reads []clientv3.Op
	var created []driver.Queue
	for _, i := range members {
		key := s.prefix(swaps[i].Old.Queue) + registerID
		unchanged = append(unchanged, clientv3.Compare(clientv3.ModRevision(key), "=", int64(swaps[i].Old.Version)))
		puts, reads = append(puts, clientv3.OpPut(key, string(swaps[i].Value))), append(reads, clientv3.OpGet(key, clientv3.WithKeysOnly()))
		if !swaps[i].Replaces() {
			created = append(created, swaps[i].Old.Queue)
		}
	}
	guards := s.notDeletedSinceSeen(created...)
	last := swaps[members[len(members)-1]] // the transaction is atomic, so any member shows its outcome
	resp, err := s.commitSwap(ctx, last.Old, last.Value, func(ctx context.Context) (*clientv3.TxnResponse, bool, error) {
		commit := func(conditions []clientv3.Cmp) (*clientv3.TxnResponse, error) {
			return s.api().Txn(ctx).If(conditions...).Then(puts...).Else(reads...).Commit()
		}
		resp, err := commit(slices.Concat(guards, unchanged))
		if len(created) > 0 && errors.Is(err, rpctypes.ErrPermissionDenied) { // see commitWithTombstones
			resp, err = commit(unchanged)
			return resp, false, err
		}
		return resp, true, err
	})
	if err != nil {
		return nil, err
	}
	if resp.Succeeded {
		return nil, nil
	}
	for k, i := range members {
		if modRevision(resp.Responses[k].GetResponseRange().Kvs) != swaps[i].Old.Version {
			failed = append(failed, i)
		}
	}
	if len(failed) == 0 {
		return nil, errOutdated
	}
	return failed, nil
}
