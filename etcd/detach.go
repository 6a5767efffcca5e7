package etcd

import (
	"context"
	"errors"
	"strings"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/lockctl/lockctl/internal/detach"
	"github.com/lockctl/lockctl/recipes/driver"
)

// A detached entry has a lease of its own. etcd cannot change the TTL of a lease, so Extend moves the entry's key to a new
// lease when it needs a longer one. The key keeps its create revision, and thereby its position and its fencing token. The key
// of the original session moves with it: when both are deleted together, Follow reports an expiry and not a release.

var (
	_ driver.Detacher          = (*store)(nil)
	_ driver.Reaper            = (*store)(nil)
	_ detach.Creator           = (*store)(nil)
	_ detach.Finder            = (*store)(nil)
	_ detach.Keeper            = (*store)(nil)
	_ driver.DetachableEnterer = (*session)(nil)
)

func isDetachable(e driver.Entry) bool { return strings.Contains(e.ID, driver.DetachableMark) }
func isDetached(e driver.Entry) bool   { return sessionID(e.Handle.(*handle).lease) != e.Session }

// Detach implements driver.Detacher. It has nothing to do, because an extended entry has left the session's lease.
func (s *store) Detach(string) {}

// FindEntry implements detach.Finder. While it reads, it renews the lease that the entry has if its TTL has never changed.
func (s *store) FindEntry(ctx context.Context, q driver.Queue, id string, ttl time.Duration) (driver.Entry, error) {
	ctx, cancel := s.attemptContext(ctx)
	defer cancel()
	guess, renewed := clientv3.NoLease, make(chan *entryLease, 1)
	if ttl > 0 {
		s.clock.prefetch()
		session, _, _ := strings.Cut(id, "-")
		guess = firstLease(session, leaseSeconds(ttl))
		s.running.Go(func() { // outlives a wrong guess, because canceling it would close the stream
			defer close(renewed)
			ctx, cancel := s.attemptContext(s.ctx)
			defer cancel()
			if lease, err := s.keepAlive(ctx, guess); err == nil {
				renewed <- &lease
			}
		})
	}
	e, _, err := s.getEntry(ctx, q, id)
	if err != nil || e.Handle.(*handle).lease != guess {
		return e, err
	}
	select {
	case lease := <-renewed:
		e.Handle.(*handle).renewed.Store(lease)
	case <-ctx.Done(): // Extend renews the lease itself
	}
	return e, nil
}

// getEntry is a linearizable read of one entry. It also returns the current Raft term.
func (s *store) getEntry(ctx context.Context, q driver.Queue, id string) (_ driver.Entry, term uint64, _ error) {
	resp, err := s.get(ctx, s.prefix(q)+id)
	if err != nil {
		return driver.Entry{}, 0, err
	}
	for _, kv := range resp.Kvs {
		if e, ok := s.entry(kv, q); ok {
			return e, resp.Header.RaftTerm, nil
		}
	}
	return driver.Entry{}, 0, driver.ErrGone
}

// Extend implements driver.Detacher. It compares the entry's version, so it needs no sequence.
func (s *store) Extend(ctx context.Context, e driver.Entry, value []byte, ttl time.Duration, _ uint64) error {
	ctx, cancel := s.attemptContext(ctx)
	defer cancel()
	s.clock.prefetch()
	lease, err := s.leaseFor(ctx, e, leaseSeconds(ttl))
	if err == nil {
		err = s.moveEntry(ctx, e, value, lease)
	}
	if errors.Is(err, rpctypes.ErrNoSpace) {
		err = s.extendDespiteNoSpace(ctx, e, leaseSeconds(ttl), lease.id, err)
	}
	if isAny(err, driver.ErrSessionOver, driver.ErrGone) { // a lease has ended, but the entry may have another by now
		return driver.ErrConflict
	}
	return err
}

// KeepWaiter implements detach.Keeper. It costs no commit.
func (s *store) KeepWaiter(ctx context.Context, e driver.Entry) error {
	ctx, cancel := s.attemptContext(ctx)
	defer cancel()
	_, err := s.keepAlive(ctx, e.Handle.(*handle).lease)
	if errors.Is(err, driver.ErrSessionOver) {
		return driver.ErrGone
	}
	return err
}

// moveEntry writes the entry with the given lease, which may be its current one, and revokes the lease that is left over.
func (s *store) moveEntry(ctx context.Context, e driver.Entry, value []byte, lease entryLease) error {
	h := e.Handle.(*handle)
	_, writes := s.detachOps(ctx, e, value, lease)
	resp, err := s.api().Txn(ctx).
		If(clientv3.Compare(clientv3.CreateRevision(h.key), "=", h.created), clientv3.Compare(clientv3.ModRevision(h.key), "=", int64(e.Version))).
		Then(writes...).Else(clientv3.OpGet(h.key)).Commit()
	if err != nil {
		return s.mapError(err) // the new lease may be in use
	}
	s.observeRevision(resp.Header.Revision)
	current := lease.id
	if !resp.Succeeded { // the key has the new lease nonetheless if the request was delivered twice
		current, err = clientv3.NoLease, driver.ErrConflict
		if kvs := resp.Responses[0].GetResponseRange().Kvs; len(kvs) > 0 {
			current = clientv3.LeaseID(kvs[0].Lease)
		}
	}
	// The entry is past e.Version now, so no request can attach it to either lease again.
	switch {
	case lease.id == h.lease:
	case lease.id != current:
		s.revokeUnused(lease.id)
	case isDetached(e):
		s.revokeUnused(h.lease)
	}
	return err
}

// detachOps returns the value to store for e, and the operations that write the entry and its session's keys.
func (s *store) detachOps(ctx context.Context, e driver.Entry, value []byte, lease entryLease) (stored string, ops []clientv3.Op) {
	var x expiry
	expires := !detach.IsWaiter(value) // KeepWaiter would outdate the expiry
	if expires {
		x = s.expiryOf(ctx, lease, readExpiry(e.Value))
	}
	stored, attach := x.addTo(value), clientv3.WithLease(lease.id)
	ops = []clientv3.Op{clientv3.OpPut(s.prefix(e.Queue)+e.ID, stored, attach), clientv3.OpPut(s.sessionKey(e.Session), "", attach)}
	if expires {
		ops = append(ops, clientv3.OpPut(s.untilKey(e.Session), "", attach))
	}
	return stored, ops
}

// extendDespiteNoSpace extends an entry without a put, which is possible if its lease has a sufficient TTL. The entry keeps its
// value. chosen is the lease that leaseFor returned, if any.
func (s *store) extendDespiteNoSpace(ctx context.Context, e driver.Entry, seconds int64, chosen clientv3.LeaseID, cause error) error {
	own := e.Handle.(*handle).lease
	extended := chosen == own
	if !extended && isDetached(e) {
		left, err := s.timeToLive(ctx, own)
		if extended = err == nil && left.GrantedTTL >= seconds; extended {
			_, err = s.keepAlive(ctx, own)
		}
		if err != nil {
			return err
		}
	}
	if extended { // the stored expiry is now too early
		if _, err := s.api().Delete(ctx, s.untilKey(e.Session)); err != nil {
			return s.mapError(err)
		}
	}
	switch current, _, err := s.getEntry(ctx, e.Queue, e.ID); {
	case err != nil:
		return err
	case current.Version != e.Version: // possibly by this call; see nospace.go
		return driver.ErrConflict
	case !extended:
		return &driverError{driver.ErrRefused, cause}
	}
	return nil
}
