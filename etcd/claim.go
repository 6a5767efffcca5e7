package etcd

import (
	"context"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/lockctl/lockctl/recipes/driver"
)

var _ driver.Claimer = (*session)(nil)

// Peek implements driver.Claimer.
func (s *session) Peek(ctx context.Context, seen driver.Entry) (driver.Entry, error) {
	resp, err := s.store.read(ctx, int64(seen.Revision), s.store.prefix(seen.Queue)+registerID)
	if err != nil {
		return driver.Entry{}, err
	}
	for _, kv := range resp.Kvs {
		if entry, ok := s.store.entry(kv, seen.Queue); ok && entry.Revision == seen.Revision {
			return entry, nil
		}
	}
	return driver.Entry{}, driver.ErrConflict
}

// Claim implements driver.Claimer. Its conditions are nested in commitOnce's transaction, which uses up the
// deduplication key even if they fail. A late copy of a request that found the queue occupied could otherwise succeed
// later, and leave a claim that no worker knows of.
func (s *session) Claim(ctx context.Context, q driver.Queue, claim []byte, old driver.Entry, value []byte) (own, written driver.Entry, err error) {
	if err := s.store.checkOpen(); err != nil {
		return own, written, err
	}
	prefix, register := s.store.prefix(q), s.store.prefix(old.Queue)+registerID
	id, _ := s.names.next(prefix)
	own, h := s.newEntry(q, prefix, id, claim)
	lease, err := s.assignLease(ctx, own)
	if err != nil {
		return driver.Entry{}, written, err
	}
	writes := lease.withKey(lease.put(h.key, string(claim)), clientv3.OpPut(register, string(value)))
	conditions := []clientv3.Cmp{
		clientv3.Compare(clientv3.ModRevision(register), "=", int64(old.Version)),
		clientv3.Compare(clientv3.CreateRevision(prefix), "=", 0).WithPrefix(),
	}
	txn := clientv3.OpTxn(conditions, writes, []clientv3.Op{clientv3.OpGet(register, clientv3.WithKeysOnly())})
	resp, err := s.commitOnce(ctx, h.key, []clientv3.Op{txn})
	if err != nil {
		s.forgetFailed(ctx, own)
		return driver.Entry{}, written, err
	}
	s.store.observeRevision(resp.Header.Revision)
	revision, err := claimRevision(resp, old)
	if err != nil {
		s.forget(own)
		return driver.Entry{}, written, err
	}
	own.Alone = true
	s.recordCreated(&own, revision, revision)
	return own, driver.Entry{
		Queue: old.Queue, ID: registerID, Revision: uint64(revision), Version: uint64(revision), Value: value,
		Handle: &handle{key: register, created: revision},
	}, nil
}

// claimRevision returns the revision at which Claim's transaction wrote both keys, or the reason that it did not.
func claimRevision(resp *clientv3.TxnResponse, old driver.Entry) (int64, error) {
	if !resp.Succeeded { // an earlier attempt was applied, and the claim's key shows its outcome
		if kvs := resp.Responses[0].GetResponseRange().Kvs; len(kvs) > 0 {
			return kvs[0].CreateRevision, nil
		}
		return 0, driver.ErrOccupied // the caller finds out if the register has changed too
	}
	nested := resp.Responses[0].GetResponseTxn()
	if nested.Succeeded {
		return resp.Header.Revision, nil
	}
	if kvs := nested.Responses[0].GetResponseRange().Kvs; len(kvs) > 0 && uint64(kvs[0].ModRevision) == old.Version {
		return 0, driver.ErrOccupied
	}
	return 0, driver.ErrConflict
}

// Complete implements driver.Claimer. Revisions and the session's keys are never reused, so a late copy of the request
// has no effect.
func (s *session) Complete(ctx context.Context, own, old driver.Entry) error {
	register := s.store.prefix(old.Queue) + registerID
	ctx, cancel := s.store.attemptContext(ctx)
	defer cancel()
	ops := []clientv3.Op{clientv3.OpDelete(register), clientv3.OpDelete(own.Handle.(*handle).key)}
	resp, err := commitWithTombstones(true, func(with bool) (*clientv3.TxnResponse, error) {
		return s.store.api().Txn(ctx).If(clientv3.Compare(clientv3.ModRevision(register), "=", int64(old.Version))).
			Then(append(ops, optional(with, s.store.recordDeletion(old.Queue))...)...).Commit()
	})
	if err != nil {
		return s.store.mapError(err)
	}
	s.store.observeRevision(resp.Header.Revision)
	if !resp.Succeeded {
		return driver.ErrConflict
	}
	s.forget(own)
	return nil
}
