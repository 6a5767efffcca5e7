package memory

import (
	"context"
	"strings"
	"sync"
	"time"

	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/driver"
)

// A LeaseServer is an in-memory lease store for testing code that is built on [recipes.LeaseClient]. The zero
// value is an empty store that is ready to use. A LeaseServer is safe for concurrent use.
type LeaseServer struct {
	mu          sync.Mutex
	leases      map[string]*leaseRecord
	subscribers map[string]map[chan struct{}]struct{} // subscribers to releases, by lock name
	prunedToken uint64                                // the greatest fencing token of a pruned record
}

// A leaseRecord is the state of one lock. It outlives a release, to keep the last fencing token.
type leaseRecord struct {
	driver.Lease // ID is "" after a release
	expires      time.Time
}

// LeaseOptions configures a client of a [LeaseServer]. A nil *LeaseOptions selects the defaults.
type LeaseOptions struct {
	// Link is the connection to the server. Defaults to a link that never fails.
	Link *Link
	// Lease holds the options that are common to all lease stores.
	Lease recipes.LeaseOptions
}

// OpenLeases returns a client of the server. A nil opts selects the defaults. It returns [recipes.ErrInvalid]
// if an option is out of range.
func OpenLeases(server *LeaseServer, opts *LeaseOptions) (*recipes.LeaseClient, error) {
	var o LeaseOptions
	if opts != nil {
		o = *opts
	}
	if server == nil {
		return nil, &recipes.InvalidError{Field: "server", Problem: "is nil"}
	}
	if o.Link == nil {
		o.Link = &Link{}
	}
	return recipes.NewLeaseClient(&leaser{server, o.Link}, &o.Lease)
}

// leaser implements driver.Leaser, driver.ReleaseWatcher, driver.Pooled and driver.Pruner.
type leaser struct {
	server *LeaseServer
	link   *Link
}

func (l *leaser) Engine() string { return "memory" }
func (l *leaser) Close() error   { return nil }
func (l *leaser) PoolSize() int  { return 0 }

// VariableTTL implements driver.VariableTTL.
func (l *leaser) VariableTTL() bool { return true }

// DetachesLeases implements driver.LeaseDetacher.
func (l *leaser) DetachesLeases() bool { return true }

// call sends a request over the link, and runs it with the server's mutex held.
func (l *leaser) call(ctx context.Context, request func(s *LeaseServer, now time.Time) error) error {
	var err error
	if linkErr := l.link.call(ctx, func() {
		l.server.mu.Lock()
		defer l.server.mu.Unlock()
		if l.server.leases == nil {
			l.server.leases = map[string]*leaseRecord{}
		}
		err = request(l.server, time.Now())
	}); linkErr != nil {
		return linkErr
	}
	return err
}

func (l *leaser) Acquire(ctx context.Context, want driver.Lease, ttl time.Duration) (got driver.Lease, err error) {
	err = l.call(ctx, func(s *LeaseServer, now time.Time) error {
		r := s.leases[want.Name]
		if r == nil {
			r = &leaseRecord{Lease: driver.Lease{Token: s.prunedToken}}
			s.leases[want.Name] = r
		}
		if r.ID != "" && r.ID != want.ID && r.expires.After(now) {
			got = r.Lease
			got.Left = r.expires.Sub(now)
			return driver.ErrTaken
		}
		if r.ID != want.ID {
			want.Token, want.Created = r.Token+1, now
			r.Lease, r.expires = want, now
		}
		r.extend(now.Add(ttl))
		got = r.Lease
		return nil
	})
	return got, err
}

// extend makes the lease last until at least the given time.
func (r *leaseRecord) extend(until time.Time) {
	if until.After(r.expires) {
		r.expires = until
	}
}

// held returns the record of a lease, or driver.ErrGone if it was released or taken over.
func (s *LeaseServer) held(lease driver.Lease) (*leaseRecord, error) {
	r := s.leases[lease.Name]
	if r == nil || lease.ID == "" || r.ID != lease.ID {
		return nil, driver.ErrGone
	}
	return r, nil
}

func (l *leaser) Renew(ctx context.Context, lease driver.Lease, ttl time.Duration) error {
	return l.call(ctx, func(s *LeaseServer, now time.Time) error {
		r, err := s.held(lease)
		if err != nil || r.Token != lease.Token {
			return driver.ErrGone
		}
		r.extend(now.Add(ttl))
		if !driver.Supersedes(r.Value, lease.Value) {
			r.Value = lease.Value
		}
		return nil
	})
}

func (l *leaser) Release(ctx context.Context, lease driver.Lease) error {
	return l.call(ctx, func(s *LeaseServer, now time.Time) error {
		r, err := s.held(lease)
		if err == nil {
			r.Lease, r.expires = driver.Lease{Token: r.Token}, now
			for c := range s.subscribers[lease.Name] {
				wake(c)
			}
		}
		return err
	})
}

func (l *leaser) Reassign(ctx context.Context, lease driver.Lease, id string) error {
	return l.call(ctx, func(s *LeaseServer, _ time.Time) error {
		r, err := s.held(lease)
		if err != nil || r.Token != lease.Token {
			return driver.ErrGone
		}
		r.ID = id
		return nil
	})
}

func (l *leaser) Prune(ctx context.Context, request driver.PruneRequest) (driver.Pruned, error) {
	removed := 0
	err := l.call(ctx, func(s *LeaseServer, now time.Time) error {
		for name, r := range s.leases {
			if now.Sub(r.expires) >= request.Unused {
				s.prunedToken = max(s.prunedToken, r.Token)
				delete(s.leases, name)
				removed++
			}
		}
		return nil
	})
	if err != nil {
		return driver.Pruned{}, err
	}
	return driver.Pruned{Removed: removed}, nil
}

func wake(c chan struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

func (l *leaser) List(ctx context.Context, scope driver.Scope) (all []driver.Lease, err error) {
	err = l.call(ctx, func(s *LeaseServer, now time.Time) error {
		for name, r := range s.leases {
			inScope := name == scope.Name || scope.Prefix && strings.HasPrefix(name, scope.Name)
			if !inScope || r.ID == "" || !r.expires.After(now) {
				continue
			}
			lease := r.Lease
			lease.Left = r.expires.Sub(now)
			all = append(all, lease)
		}
		return nil
	})
	return all, err
}

func (l *leaser) Releases(ctx context.Context, name string) (<-chan struct{}, error) {
	c := make(chan struct{}, 1)
	err := l.call(ctx, func(s *LeaseServer, _ time.Time) error {
		if s.subscribers == nil {
			s.subscribers = map[string]map[chan struct{}]struct{}{}
		}
		if s.subscribers[name] == nil {
			s.subscribers[name] = map[chan struct{}]struct{}{}
		}
		s.subscribers[name][c] = struct{}{}
		return nil
	})
	if err != nil {
		return nil, err
	}
	context.AfterFunc(ctx, func() {
		l.server.mu.Lock()
		defer l.server.mu.Unlock()
		delete(l.server.subscribers[name], c)
		if len(l.server.subscribers[name]) == 0 {
			delete(l.server.subscribers, name)
		}
		close(c) // safe, because Release can no longer find c
	})
	return c, nil
}
