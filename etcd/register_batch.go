package etcd

import (
	"context"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/lockctl/lockctl/internal/batch"
)

var _ batch.Store = (*store)(nil)

// swapOverhead exceeds the size of a swap's comparison, write and read in a transaction, apart from the key and the value.
const swapOverhead = 64

// SwapBatch implements batch.Store. If some registers don't match, the transaction reads their revisions instead, and the next one
// omits them. Nested transactions would avoid that, but servers before 3.5.9 don't check their permissions.
func (s *store) SwapBatch(ctx context.Context, swaps []batch.Swap) ([]bool, error) {
	swaps = batch.Ascending(swaps)
	mismatched := make([]bool, len(swaps))
	for {
		limit := s.txnLimit.get()
		swaps, _ = batch.Fit(swaps[:min(len(swaps), max(limit.ops, 1))], limit.bytes, s.swapSize)
		matched := batch.InOrder(swaps, func(i int) bool { return !mismatched[i] })
		var members []int
		var size txnSize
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
	var key string
	for _, i := range members {
		key = s.prefix(swaps[i].Old.Queue) + registerID
		unchanged = append(unchanged, clientv3.Compare(clientv3.ModRevision(key), "=", int64(swaps[i].Old.Version)))
		puts, reads = append(puts, clientv3.OpPut(key, string(swaps[i].Value))), append(reads, clientv3.OpGet(key, clientv3.WithKeysOnly()))
	}
	ctx, cancel := s.attemptContext(ctx)
	defer cancel()
	resp, err := s.api().Txn(ctx).If(unchanged...).Then(puts...).Else(reads...).Commit()
	if err != nil {
		last := swaps[members[len(members)-1]].Old // the transaction is atomic, and workers remove the last item last
		return nil, s.explainDenied(s.swapError(ctx, key, last, s.mapError(err)), key)
	}
	s.health.observeQuorum(resp.Header)
	s.observeRevision(resp.Header.Revision)
	if resp.Succeeded {
		return nil, nil
	}
	for k, i := range members {
		var version uint64 // 0 for a key that does not exist
		if kvs := resp.Responses[k].GetResponseRange().Kvs; len(kvs) > 0 {
			version = uint64(kvs[0].ModRevision)
		}
		if version != swaps[i].Old.Version {
			failed = append(failed, i)
		}
	}
	if len(failed) == 0 { // the reads contradict the comparisons, which must not count as success
		return nil, batch.ErrDeclined
	}
	return failed, nil
}
