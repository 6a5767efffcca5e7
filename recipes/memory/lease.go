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
	mu     sync.Mutex
	leases map[string]*leasedName
	freed  map[string]map[chan struct{}]struct{} // who waits for releases, by name
}

// leasedName is what the server knows of a name.
type leasedName struct {
	driver.Lease // its ID is "" when it was released
	until        time.Time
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

// leaser implements driver.Leaser and driver.ReleaseWatcher.
type leaser struct {
	server *LeaseServer
	link   *Link
}

func (l *leaser) Engine() string { return "memory" }
func (l *leaser) Close() error   { return nil }

// ask carries out a request on the server, over the link.
func (l *leaser) ask(ctx context.Context, request func(s *LeaseServer, now time.Time) error) error {
	var err error
	if linkErr := l.link.call(ctx, func() {
		l.server.mu.Lock()
		defer l.server.mu.Unlock()
		if l.server.leases == nil {
			l.server.leases = map[string]*leasedName{}
		}
		err = request(l.server, time.Now())
	}); linkErr != nil {
		return linkErr
	}
	return err
}

func (l *leaser) Acquire(ctx context.Context, want driver.Lease, ttl time.Duration) (got driver.Lease, err error) {
	err = l.ask(ctx, func(s *LeaseServer, now time.Time) error {
		t := s.leases[want.Name]
		if t == nil {
			t = &leasedName{}
			s.leases[want.Name] = t
		}
		if t.ID != "" && t.ID != want.ID && t.until.After(now) {
			got = t.Lease
			got.Left = t.until.Sub(now)
			return driver.ErrTaken
		}
		if t.ID != want.ID {
			want.Token, want.Created = t.Token+1, now
			t.Lease = want
		}
		t.until = now.Add(ttl)
		got = t.Lease
		return nil
	})
	return got, err
}

// held returns what is known of the lease if its owner has it.
func (s *LeaseServer) held(lease driver.Lease) (*leasedName, error) {
	t := s.leases[lease.Name]
	if t == nil || lease.ID == "" || t.ID != lease.ID {
		return nil, driver.ErrGone
	}
	return t, nil
}

func (l *leaser) Renew(ctx context.Context, lease driver.Lease, ttl time.Duration) error {
	return l.ask(ctx, func(s *LeaseServer, now time.Time) error {
		t, err := s.held(lease)
		if err != nil || t.Token != lease.Token {
			return driver.ErrGone
		}
		t.until = now.Add(ttl)
		if !driver.Supersedes(t.Value, lease.Value) {
			t.Value = lease.Value
		}
		return nil
	})
}

func (l *leaser) Release(ctx context.Context, lease driver.Lease) error {
	return l.ask(ctx, func(s *LeaseServer, _ time.Time) error {
		t, err := s.held(lease)
		if err == nil {
			t.Lease = driver.Lease{Token: t.Token}
			for c := range s.freed[lease.Name] {
				wake(c)
			}
		}
		return err
	})
}

func wake(c chan struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

func (l *leaser) List(ctx context.Context, scope driver.Scope) (all []driver.Lease, err error) {
	err = l.ask(ctx, func(s *LeaseServer, now time.Time) error {
		for name, t := range s.leases {
			inScope := name == scope.Name || scope.Prefix && strings.HasPrefix(name, scope.Name)
			if !inScope || t.ID == "" || !t.until.After(now) {
				continue
			}
			lease := t.Lease
			lease.Left = t.until.Sub(now)
			all = append(all, lease)
		}
		return nil
	})
	return all, err
}

func (l *leaser) Releases(ctx context.Context, name string) (<-chan struct{}, error) {
	c := make(chan struct{}, 1)
	err := l.ask(ctx, func(s *LeaseServer, _ time.Time) error {
		if s.freed == nil {
			s.freed = map[string]map[chan struct{}]struct{}{}
		}
		if s.freed[name] == nil {
			s.freed[name] = map[chan struct{}]struct{}{}
		}
		s.freed[name][c] = struct{}{}
		return nil
	})
	if err != nil {
		return nil, err
	}
	context.AfterFunc(ctx, func() {
		l.server.mu.Lock()
		defer l.server.mu.Unlock()
		if delete(l.server.freed[name], c); len(l.server.freed[name]) == 0 {
			delete(l.server.freed, name)
		}
		close(c) // nobody sends any more
	})
	return c, nil
}
