package etcd

import (
	"context"
	"errors"
	"slices"
	"strings"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/lockctl/lockctl/recipes/driver"
)

// A removal deletes the entry's key before it revokes the lease, so that Follow reports a release and not an expiry.

// Remove implements driver.Detacher.
func (s *store) Remove(ctx context.Context, e driver.Entry) error {
	h := e.Handle.(*handle)
	err := s.removeIf(ctx, e, clientv3.Compare(clientv3.CreateRevision(h.key), "=", h.created))
	if !errors.Is(err, rpctypes.ErrNoSpace) || !isDetachable(e) {
		return err
	}
	// The server rejects all transactions; see nospace.go. The key of a detachable entry is never reused.
	return s.retryFrom(ctx, s.attemptTimeout(), func(ctx context.Context) error {
		resp, err := s.api().Delete(ctx, h.key, clientv3.WithPrevKV())
		if err == nil && len(resp.PrevKvs) > 0 {
			s.revokeUnused(clientv3.LeaseID(resp.PrevKvs[0].Lease))
		}
		return err
	})
}

// RemoveIdle implements detach.Finder.
func (s *store) RemoveIdle(ctx context.Context, e driver.Entry) error {
	if !isEntryID(e.ID, e.Queue) || !isDetachable(e) {
		return driver.ErrConflict
	}
	e.Session, _, _ = strings.Cut(e.ID, "-")
	key, inbox := s.prefix(e.Queue)+e.ID, s.prefix(driver.Queue{Space: driver.SpaceInbox, Name: e.Session})
	conditions := []clientv3.Cmp{
		clientv3.Compare(clientv3.CreateRevision(key), ">", 0),
		clientv3.Compare(clientv3.CreateRevision(inbox), "=", 0).WithPrefix(),
	}
	if e.Revision != 0 {
		conditions = append(conditions, clientv3.Compare(clientv3.CreateRevision(key), "=", int64(e.Revision)))
	}
	if e.Version != 0 {
		conditions = append(conditions, clientv3.Compare(clientv3.ModRevision(key), "=", int64(e.Version)))
	}
	err := s.removeIf(ctx, e, conditions...)
	if errors.Is(err, rpctypes.ErrNoSpace) { // only Remove can do without a transaction
		return driver.ErrConflict
	}
	return err
}

// removeIf removes an entry if the conditions hold, one of which must be that it exists. It retries by itself, because after a
// lost reply the caller would find no entry, and could not report the release.
func (s *store) removeIf(ctx context.Context, e driver.Entry, conditions ...clientv3.Cmp) error {
	key, attempts := s.prefix(e.Queue)+e.ID, 0
	var resp *clientv3.TxnResponse
	if err := s.retryFrom(ctx, s.attemptTimeout(), func(ctx context.Context) (err error) {
		attempts++
		resp, err = s.api().Txn(noDeadline{ctx}).If(conditions...).
			Then(clientv3.OpGet(key), clientv3.OpDelete(key)).Else(clientv3.OpGet(key), clientv3.OpGet(s.sessionKey(e.Session))).Commit()
		return err
	}); err != nil {
		return err
	}
	s.observeRevision(resp.Header.Revision)
	switch kvs := resp.Responses[0].GetResponseRange().Kvs; {
	case resp.Succeeded:
		s.revokeUnused(clientv3.LeaseID(kvs[0].Lease)) // a renewal may have replaced the lease that the caller knows
		return nil
	case len(kvs) > 0 && e.Revision != 0 && uint64(kvs[0].CreateRevision) != e.Revision:
		return driver.ErrGone
	case len(kvs) > 0:
		return driver.ErrConflict
	}
	for _, kv := range resp.Responses[1].GetResponseRange().Kvs {
		s.revokeIfUnused(clientv3.LeaseID(kv.Lease), e.Session)
	}
	if attempts == 1 {
		return driver.ErrGone
	}
	return nil
}

// revokeIfUnused revokes the lease of a detached session that has no entry. The session's ID can come from a mistaken hold
// key, so a missing entry does not prove that the lease is unused.
func (s *store) revokeIfUnused(lease clientv3.LeaseID, session string) {
	if sessionID(lease) == session {
		return
	}
	s.cleanUp(func(ctx context.Context) {
		resp, err := s.api().TimeToLive(ctx, lease, clientv3.WithAttachedKeys())
		isEntry := func(key []byte) bool { return !strings.HasPrefix(string(key), s.sessionKey("")) }
		if err == nil && len(resp.Keys) > 0 && !slices.ContainsFunc(resp.Keys, isEntry) { // a lagging member has no keys yet
			_, _ = s.api().Revoke(ctx, lease) // otherwise, it expires
		}
	})
}
