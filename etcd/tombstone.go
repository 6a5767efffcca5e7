package etcd

import (
	"math/rand/v2"
	"slices"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/lockctl/lockctl/recipes/driver"
)

// A request that creates a register would also match after the register has been created and deleted, so a delayed one could
// undo the deletion. Each deletion therefore writes a tombstone, and a creation requires that tombstone to be no newer than the
// last revision that its client has seen. Now and then, a deletion instead removes all tombstones of its space, and writes a sweep
// key, which every creation compares in the same way.
//
// The keys are in the register's space, so they need no permission of their own. No escaped name starts with "!".

// sweepOdds is the average number of deletions per sweep. Each sweep can make a creation repeat its commit.
const sweepOdds = 1024

func (s *store) sweepKey(space string) string { return s.root + "/" + space + "/!" }

func (s *store) tombstoneKey(q driver.Queue) string {
	return s.sweepKey(q.Space) + "/" + driver.Escape(q.Name)
}

// tombstoneOps returns the operations that record the deletion of each register, which must be distinct. Sweeps are separate,
// because they need not be conditional, and a transaction must not write a key twice.
func (s *store) tombstoneOps(registers ...driver.Queue) (each [][]clientv3.Op, sweeps []clientv3.Op) {
	var swept []string
	for _, q := range registers {
		if !q.IsDisposable() && rand.IntN(s.sweepOdds) == 0 && !slices.Contains(swept, q.Space) {
			key := s.sweepKey(q.Space)
			swept, sweeps = append(swept, q.Space), append(sweeps, clientv3.OpDelete(key+"/", clientv3.WithPrefix()), clientv3.OpPut(key, ""))
		}
	}
	each = make([][]clientv3.Op, len(registers))
	for i, q := range registers {
		if !q.IsDisposable() && !slices.Contains(swept, q.Space) {
			each[i] = []clientv3.Op{clientv3.OpPut(s.tombstoneKey(q), "")}
		}
	}
	return each, sweeps
}

// recordDeletion is tombstoneOps for one register.
func (s *store) recordDeletion(q driver.Queue) []clientv3.Op {
	each, sweeps := s.tombstoneOps(q)
	return append(each[0], sweeps...)
}

// notDeletedSinceSeen returns conditions that fail if any of the registers, which belong to one space, is deleted from now on.
// They can also fail for another reason, but then succeed once the client has seen a later revision.
func (s *store) notDeletedSinceSeen(registers ...driver.Queue) []clientv3.Cmp {
	return s.notDeletedSince(s.seen.Load(), registers...)
}

func (s *store) notDeletedSince(revision int64, registers ...driver.Queue) []clientv3.Cmp {
	if len(registers) == 0 || registers[0].IsDisposable() {
		return nil
	}
	keys, next := make([]string, len(registers)), revision+1
	for i, q := range registers {
		keys[i] = s.tombstoneKey(q)
	}
	return []clientv3.Cmp{
		clientv3.Compare(clientv3.ModRevision(slices.Min(keys)), "<", next).WithRange(slices.Max(keys) + "\x00"),
		clientv3.Compare(clientv3.ModRevision(s.sweepKey(registers[0].Space)), "<", next),
	}
}

// commitWithConditions sends a creation with the conditions of notDeletedSinceSeen, if it has any, unless the user may not read
// the tombstones or the server allows too few operations.
func commitWithConditions(has bool, commit func(with bool) (*clientv3.TxnResponse, error)) (*clientv3.TxnResponse, error) {
	resp, err := commit(has)
	if has && isAny(err, rpctypes.ErrPermissionDenied, rpctypes.ErrTooManyOps) {
		return commit(false)
	}
	return resp, err
}

// commitWithTombstones sends a deletion with its tombstones, if it has any. If etcd rejects that, it sends the deletion without
// them, because that must work while etcd is full, and for a user who is restricted to some names.
func commitWithTombstones(has bool, commit func(with bool) (*clientv3.TxnResponse, error)) (*clientv3.TxnResponse, error) {
	resp, err := commit(has)
	if !has || !isAny(err, rpctypes.ErrNoSpace, rpctypes.ErrPermissionDenied, rpctypes.ErrTooManyOps) {
		return resp, err
	}
	resp, plainErr := commit(false)
	if plainErr == nil && !resp.Succeeded && isAny(err, rpctypes.ErrNoSpace) { // etcd may have applied the first transaction
		return nil, err
	}
	return resp, plainErr
}

// optional returns list if with is set, and otherwise nil.
func optional[T any](with bool, list []T) []T {
	if with {
		return list
	}
	return nil
}
