package etcd

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/lockctl/lockctl/internal/concurrency/parallel"
	"github.com/lockctl/lockctl/recipes/driver"
)

// Since 3.4.44, 3.5.30 and 3.6.11, etcd authorizes every key of a lease for each put that names it, unless the user is an
// administrator. All other writes wait meanwhile. So an ordinary user's session spreads its entries over extra leases, which it
// renews together with its own. It ends if it loses any of them.

const (
	maxLeaseEntries  = 64 // has room for the largest batch
	maxLeaseRequests = 16 // how many of a session's leases are revoked or read at once
)

// A sessionLease is a session's own lease, or an extra one.
type sessionLease struct {
	id clientv3.LeaseID
	// key is attached to the lease with its first entry. Its deletion shows that the lease has ended.
	key     string
	hasKey  atomic.Bool
	entries int // guarded by leasePool.mu
}

// put returns the operation that attaches a key to l.
func (l *sessionLease) put(key, value string) clientv3.Op {
	return clientv3.OpPut(key, value, clientv3.WithLease(l.id))
}

// withKey appends the operation that creates l's key, unless that is known to exist.
func (l *sessionLease) withKey(ops ...clientv3.Op) []clientv3.Op {
	if l.hasKey.Load() {
		return ops
	}
	return append(ops, l.put(l.key, ""))
}

// A leasePool assigns a session's entries to leases. It is safe for concurrent use.
type leasePool struct {
	own     sessionLease
	growing chan struct{} // held while a lease is added
	spreads atomic.Bool   // the user is not an administrator

	mu       sync.Mutex
	isAdmin  bool
	extra    []*sessionLease
	byEntry  map[string]*sessionLease // by entry ID; omits the entries that must have the session's own lease
	renewals int                      // the number that have started
}

// assign chooses one lease for the entries with the given IDs. It returns nil if none has room.
func (p *leasePool) assign(ids []string) *sessionLease {
	p.mu.Lock()
	defer p.mu.Unlock()
	// Until the session's key exists, the transaction has to create it, and may have no room for another.
	if p.isAdmin || p.own.entries+len(ids) <= maxLeaseEntries || !p.own.hasKey.Load() {
		return p.assignTo(&p.own, ids)
	}
	for _, l := range slices.Backward(p.extra) {
		if l.entries+len(ids) <= maxLeaseEntries {
			return p.assignTo(l, ids)
		}
	}
	return nil
}

// assignTo requires p.mu.
func (p *leasePool) assignTo(l *sessionLease, ids []string) *sessionLease {
	l.entries += len(ids)
	for _, id := range ids {
		p.byEntry[id] = l
	}
	return l
}

// of returns the lease of an entry.
func (p *leasePool) of(id string) *sessionLease {
	p.mu.Lock()
	defer p.mu.Unlock()
	if l := p.byEntry[id]; l != nil {
		return l
	}
	return &p.own
}

// release makes room for another entry. It is idempotent.
func (p *leasePool) release(id string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if l := p.byEntry[id]; l != nil {
		l.entries--
		delete(p.byEntry, id)
	}
}

// all returns the session's leases, starting with its own.
func (p *leasePool) all() []clientv3.LeaseID {
	p.mu.Lock()
	defer p.mu.Unlock()
	ids := []clientv3.LeaseID{p.own.id}
	for _, l := range p.extra {
		ids = append(ids, l.id)
	}
	return ids
}

// startRenewal returns the leases that a renewal must extend. It first revokes the extra ones that have no entries.
func (s *session) startRenewal() []clientv3.LeaseID {
	p := &s.leases
	p.mu.Lock()
	p.renewals++
	p.extra = slices.DeleteFunc(p.extra, func(l *sessionLease) bool {
		if l.entries == 0 {
			s.store.revokeUnused(l.id)
		}
		return l.entries == 0
	})
	p.mu.Unlock()
	return p.all()
}

// assignLease chooses the lease for new entries, and grants one if necessary. If that fails, it forgets the entries.
func (s *session) assignLease(ctx context.Context, entries ...driver.Entry) (*sessionLease, error) {
	var ids []string
	for _, e := range entries {
		if e.Queue.Raw != "" || isDetachable(e) { // readers identify their session by their lease
			return &s.leases.own, nil
		}
		ids = append(ids, e.ID)
	}
	l, err := s.findRoom(ctx, ids)
	if err != nil {
		for _, e := range entries {
			s.forget(e)
		}
	}
	return l, err
}

func (s *session) findRoom(ctx context.Context, ids []string) (*sessionLease, error) {
	p := &s.leases
	if l := p.assign(ids); l != nil {
		return l, nil
	}
	select {
	case p.growing <- struct{}{}:
		defer func() { <-p.growing }()
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	if l := p.assign(ids); l != nil {
		return l, nil
	}
	if !p.spreads.Load() && s.store.isAdmin(ctx) {
		p.mu.Lock()
		defer p.mu.Unlock()
		p.isAdmin = true
		return p.assignTo(&p.own, ids), nil
	}
	p.spreads.Store(true)
	return s.addLease(ctx, ids)
}

// addLease grants an extra lease for the entries.
func (s *session) addLease(ctx context.Context, ids []string) (*sessionLease, error) {
	p := &s.leases
	p.mu.Lock()
	renewals := p.renewals
	p.mu.Unlock()
	granted, err := s.store.grant(ctx, s.ttl)
	if err != nil {
		return nil, err
	}
	l := &sessionLease{id: granted.ID, key: s.store.extraLeaseKey(s.ID(), granted.ID), entries: maxLeaseEntries} // full until it is ready
	p.mu.Lock()
	p.extra = append(p.extra, l)
	missed := p.renewals != renewals
	p.mu.Unlock()
	if missed { // that renewal may have moved the session's deadline past the lease's expiry
		err = s.store.withRetry(ctx, func(ctx context.Context) error {
			_, err := s.store.keepAlive(ctx, l.id)
			return err
		})
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if err != nil {
		p.extra = slices.DeleteFunc(p.extra, func(other *sessionLease) bool { return other == l })
		return nil, err
	}
	l.entries = 0
	return p.assignTo(l, ids), nil
}

// eachLease calls f concurrently for the given leases, until one call fails.
func eachLease(ctx context.Context, leases []clientv3.LeaseID, f func(context.Context, clientv3.LeaseID) error) error {
	return parallel.For(ctx, len(leases), maxLeaseRequests, func(ctx context.Context, i int) error { return f(ctx, leases[i]) })
}

// isAdmin reports whether etcd accepts a request that needs the root role, as it also does without authentication.
func (s *store) isAdmin(ctx context.Context) bool {
	ctx, cancel := s.attemptContext(ctx)
	defer cancel()
	return s.sendCheck(ctx, s.router, pb.Auth_RoleList_FullMethodName, &pb.AuthRoleListRequest{}, &pb.AuthRoleListResponse{}) == nil
}
