package etcd

import (
	"context"
	"errors"
	"math/rand/v2"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/lockctl/lockctl/internal/detach"
	"github.com/lockctl/lockctl/recipes/driver"
)

// CreateEntry implements detach.Creator. The entry's session never exists. Its ID is not that of the entry's lease, so that
// every version of isDetached recognizes the entry.
func (s *store) CreateEntry(ctx context.Context, r detach.Creation) (driver.Entry, error) {
	conditions := s.creationConditions(r)
	if r.Quiet != (driver.Queue{}) && time.Now().After(r.QuietFrom) { // only now, because the conditions have the latest revision
		return driver.Entry{}, detach.ErrLate
	}
	s.clock.prefetch()
	e := driver.Entry{Queue: r.Queue}
	var lease entryLease
	if err := s.retryFrom(ctx, s.attemptTimeout(), func(ctx context.Context) (err error) {
		names := entryNames{lease: clientv3.LeaseID(rand.Int64())} // a new ID for each attempt; see grantFirst
		e.Session, e.ID = sessionID(names.lease), names.id(1)+r.Mark
		lease, err = s.grantFirst(noDeadline{ctx}, e.Session, leaseSeconds(r.TTL))
		return err
	}); err != nil {
		return driver.Entry{}, err
	}
	key := s.prefix(e.Queue) + e.ID
	stored, writes := s.detachOps(ctx, e, r.Value, lease)

	// As in Claim, the conditions are nested, so that a request that fails them uses up the deduplication key too.
	writer := newSession(s, lease.id, r.TTL)
	defer writer.stop()
	resp, err := writer.commitOnce(ctx, key, []clientv3.Op{clientv3.OpTxn(conditions, writes, nil)})
	if err != nil {
		return s.abandonCreation(ctx, e, lease.id, err)
	}
	s.observeRevision(resp.Header.Revision)
	if resp.Responses[0].GetResponseTxn().GetSucceeded() {
		e.Revision, e.Version, e.Value = uint64(resp.Header.Revision), uint64(resp.Header.Revision), []byte(stored)
		e.Handle = &handle{key: key, created: resp.Header.Revision, lease: lease.id}
		return e, nil
	}
	for _, kv := range resp.Responses[0].GetResponseRange().GetKvs() { // an earlier attempt has created the entry
		if e, ok := s.entry(kv, r.Queue); ok {
			return e, nil
		}
	}
	s.revokeUnused(lease.id)
	return driver.Entry{}, driver.ErrOccupied
}

func (s *store) creationConditions(r detach.Creation) []clientv3.Cmp {
	conditions := []clientv3.Cmp{
		// etcd stops at the first false condition, so a tail key saves it from loading a long queue.
		clientv3.Compare(clientv3.CreateRevision(s.tailKey(r.Queue)), "=", 0),
		clientv3.Compare(clientv3.CreateRevision(s.prefix(r.Queue)), "=", 0).WithPrefix(),
	}
	for _, guard := range r.Guards {
		if guard.Queue != (driver.Queue{}) {
			conditions = append(conditions, clientv3.Compare(clientv3.ModRevision(s.prefix(guard.Queue)+registerID), "=", int64(guard.Version)))
		}
	}
	if r.Vacant != (driver.Queue{}) {
		conditions = append(conditions, clientv3.Compare(clientv3.CreateRevision(s.prefix(r.Vacant)), "=", 0).WithPrefix())
	}
	if r.Quiet != (driver.Queue{}) {
		conditions = append(conditions, clientv3.Compare(clientv3.ModRevision(s.prefix(r.Quiet)+registerID), "<", s.seen.Load()+1))
	}
	return conditions
}

// abandonCreation cleans up after commitOnce has failed with cause, and returns the results of CreateEntry.
func (s *store) abandonCreation(ctx context.Context, e driver.Entry, lease clientv3.LeaseID, cause error) (driver.Entry, error) {
	switch {
	case errors.Is(cause, errRestored): // the entry may exist, and must be gone before the caller enters the queue
		if err := s.revoke(ctx, lease); err != nil {
			return e, err
		}
		return driver.Entry{}, driver.ErrOccupied
	case ctx.Err() != nil || errors.Is(cause, driver.ErrClosed):
		s.cleanUp(func(ctx context.Context) { s.preventCreation(ctx, lease) })
		return e, cause
	}
	s.revokeUnused(lease)
	if isAny(cause, driver.ErrSessionOver, rpctypes.ErrPermissionDenied) { // the user may lack permission only for a condition
		return driver.Entry{}, driver.ErrOccupied
	}
	return driver.Entry{}, cause
}

// preventCreation keeps a request that is still in flight from creating an entry. It spares an entry that exists, because a
// client with the same hold ID may already be using it.
func (s *store) preventCreation(ctx context.Context, lease clientv3.LeaseID) {
	dedup := (&dedupKeys{prefix: s.dedupPrefix(sessionID(lease))}).take().key
	resp, err := s.api().Txn(ctx).If(clientv3.Compare(clientv3.Version(dedup), "=", 0)).
		Then(clientv3.OpPut(dedup, "", clientv3.WithLease(lease))).Commit()
	if err == nil && resp.Succeeded {
		_, _ = s.api().Revoke(ctx, lease) // otherwise, it expires
	}
}
