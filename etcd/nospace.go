package etcd

import (
	"context"
	"errors"
	"slices"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/lockctl/lockctl/recipes/driver"
)

// If etcd runs out of space during a transaction, it applies the transaction but still returns an error. This file
// determines the outcome. It uses no transactions, because early 3.4 releases, such as 3.4.16, then reject even those
// that only read or delete.

// readAsElse reads two keys, and returns them as the reply to a transaction whose comparison failed and whose Else
// branch read them. Both reads are linearizable. The second key is read first, so callers can base decisions on it and
// never see an older state of the first key.
func (s *store) readAsElse(ctx context.Context, first, second string) (*clientv3.TxnResponse, error) {
	txn := &clientv3.TxnResponse{Responses: make([]*pb.ResponseOp, 2)}
	for i, key := range slices.Backward([]string{first, second}) {
		resp, err := s.api().Get(ctx, key)
		if err != nil {
			return nil, s.mapError(err)
		}
		txn.Header = resp.Header
		txn.Responses[i] = &pb.ResponseOp{Response: &pb.ResponseOp_ResponseRange{ResponseRange: (*pb.RangeResponse)(resp)}}
	}
	return txn, nil
}

// recheckCommit returns the reply that commitOnce's transaction would get now if it had no operations.
func (s *session) recheckCommit(ctx context.Context, key string, dedup dedupKey) (resp *clientv3.TxnResponse, err error) {
	err = s.store.withRetry(ctx, func(ctx context.Context) error {
		resp, err = s.store.readAsElse(ctx, key, dedup.key)
		return err
	})
	if err != nil {
		return nil, err
	}
	var version int64 // 0 for a key that does not exist
	if kvs := resp.Responses[1].GetResponseRange().Kvs; len(kvs) > 0 {
		version = kvs[0].Version
	}
	resp.Succeeded = version == dedup.version
	return resp, nil
}

// recheckUpdate returns the reply that ifUnchanged would get now if it had no operations.
func (s *session) recheckUpdate(ctx context.Context, own driver.Entry) (*clientv3.TxnResponse, error) {
	h := own.Handle.(*handle)
	resp, err := s.store.readAsElse(ctx, s.key(), h.key)
	if err != nil {
		return nil, err
	}
	s.store.observeRevision(resp.Header.Revision)
	kvs := resp.Responses[1].GetResponseRange().Kvs
	resp.Succeeded = len(kvs) > 0 && kvs[0].CreateRevision == h.created && uint64(kvs[0].ModRevision) == own.Version
	return resp, nil
}

// deleteDespiteNoSpace deletes one of the session's own entries after the transaction that should have deleted it
// returned an out-of-space error.
func (s *session) deleteDespiteNoSpace(ctx context.Context, h *handle) error {
	if err := s.deleteEntry(ctx, h); !errors.Is(err, driver.ErrGone) {
		return err
	}
	return nil // etcd applied the transaction
}

// swapError returns the error for a failed Swap. An out-of-space error becomes ErrRefused only if the key is unchanged.
func (s *store) swapError(ctx context.Context, key string, old driver.Entry, cause error) error {
	if !isAny(cause, rpctypes.ErrNoSpace) {
		return cause
	}
	resp, err := s.api().Get(ctx, key, clientv3.WithKeysOnly())
	var version uint64 // 0 for a key that does not exist
	if err == nil && len(resp.Kvs) > 0 {
		version = uint64(resp.Kvs[0].ModRevision)
	}
	if err != nil || version != old.Version {
		return cause // the outcome is unknown
	}
	return &driverError{driver.ErrRefused, cause}
}
