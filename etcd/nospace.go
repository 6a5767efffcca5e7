package etcd

import (
	"context"
	"errors"
	"slices"
	"strings"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/lockctl/lockctl/recipes/driver"
)

// If etcd runs out of space during a transaction, it applies the transaction but still returns an error. This file
// determines the outcome, and frees locks while etcd is full. It avoids transactions, because early 3.4 releases, such as 3.4.16, then reject even those
// that only read or delete.

// asRefusal adds driver.ErrRefused to an out-of-space error. The caller must know that the request has had no effect.
func asRefusal(err error) error {
	if errors.Is(err, rpctypes.ErrNoSpace) {
		return &driverError{driver.ErrRefused, err}
	}
	return err
}

// hasUniqueKey reports whether lockctl has created e, and will thus never reuse its key. Other programs name their keys
// after the lease alone.
func hasUniqueKey(e driver.Entry) bool { return e.Queue.Raw == "" && strings.Contains(e.ID, "-") }

// Evict implements driver.Evicter.
func (s *store) Evict(ctx context.Context, e driver.Entry) error {
	h := e.Handle.(*handle)
	ctx, cancel := s.attemptContext(ctx)
	defer cancel()
	var err error
	if hasUniqueKey(e) {
		_, err = s.api().Delete(ctx, h.key)
	} else {
		_, err = s.api().Txn(ctx).If(clientv3.Compare(clientv3.CreateRevision(h.key), "=", h.created)).Then(clientv3.OpDelete(h.key)).Commit()
	}
	return s.mapError(err)
}

// readAsElse reads two keys, and returns them as the reply to a transaction whose comparison failed and whose Else
// branch read them. Both reads are linearizable. The second key is read first, so callers can base decisions on it and
// never see an older state of the first key.
func (s *store) readAsElse(ctx context.Context, first, second string) (*clientv3.TxnResponse, error) {
	txn, err := s.readEach(ctx, clientv3.OpGet(first), clientv3.OpGet(second))
	return txn, s.mapError(err)
}

// readEach sends the reads of a transaction one at a time, from last to first.
func (s *store) readEach(ctx context.Context, reads ...clientv3.Op) (*clientv3.TxnResponse, error) {
	txn := &clientv3.TxnResponse{Responses: make([]*pb.ResponseOp, len(reads))}
	for i, read := range slices.Backward(reads) {
		attempt, cancel := s.attemptContext(ctx)
		resp, err := s.api().Do(attempt, read)
		cancel()
		if err != nil {
			return nil, err
		}
		txn.Header = resp.Get().Header
		txn.Responses[i] = &pb.ResponseOp{Response: &pb.ResponseOp_ResponseRange{ResponseRange: (*pb.RangeResponse)(resp.Get())}}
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

// deleteDespiteNoSpace deletes an entry with a unique key after the transaction that should have deleted it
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
	if err != nil || modRevision(resp.Kvs) != old.Version {
		return cause // the outcome is unknown
	}
	return &driverError{driver.ErrRefused, cause}
}
