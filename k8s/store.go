package k8s

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/lockctl/lockctl/internal/connect/kubeapi"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/driver"
)

// A store implements driver.Leaser.
type store struct {
	api      *kubeapi.Client
	path     string // URL path of the namespace's Leases
	seen     observations
	acquires acquireGroup
	watches  sync.WaitGroup
	granted  sync.Map // *grant by hold ID
}

// A grant is what the store remembers about one of its own holds.
type grant struct {
	uid     types.UID
	renewed atomic.Pointer[time.Time] // when the last successful acquisition or renewal started
}

var (
	_ driver.Leaser         = (*store)(nil)
	_ driver.ReleaseWatcher = (*store)(nil)
	_ driver.Pruner         = (*store)(nil)
)

func newStore(api *kubeapi.Client, namespace string) *store {
	return &store{
		api: api, path: "/apis/" + apiVersion + "/namespaces/" + namespace + "/leases",
		seen: observations{byName: map[string]observation{}}, acquires: acquireGroup{queues: map[string]*acquireQueue{}},
	}
}

func (s *store) Engine() string { return "kubernetes" }

func (s *store) Close() error {
	s.watches.Wait() // the client has already canceled their contexts
	s.api.Disconnect()
	return nil
}

// Acquire implements driver.Leaser.
func (s *store) Acquire(ctx context.Context, want driver.Lease, ttl time.Duration) (driver.Lease, error) {
	start := time.Now()
	got, err := s.acquires.do(ctx, want, func() (driver.Lease, error) { return s.acquire(ctx, want, ttl) })
	if g := s.grantOf(want); err == nil && g != nil {
		g.renewed.Store(&start)
	}
	return got, err
}

func (s *store) acquire(ctx context.Context, want driver.Lease, ttl time.Duration) (driver.Lease, error) {
	defer s.reconnectIfSilent(ctx, ttl)
	if cached := s.seen.get(want.Name); cached.left() <= 0 {
		// A user who may not create Leases may still be allowed to update an existing one.
		if got, err := s.take(ctx, cached.lease, want, ttl); !errors.Is(err, kubeapi.ErrConflict) && !errors.Is(err, driver.ErrDenied) {
			return got, err
		}
	}
	for {
		current, err := s.get(ctx, want.Name)
		if err != nil {
			return want, err
		}
		if left := current.left(); left > 0 && current.id() != want.ID {
			return current.toDriver(want.Name, left), driver.ErrTaken
		}
		if got, err := s.take(ctx, current.lease, want, ttl); !errors.Is(err, kubeapi.ErrConflict) {
			return got, err
		}
	}
}

// take writes l with want as its holder. It fails if l has changed since it was read.
func (s *store) take(ctx context.Context, l lease, want driver.Lease, ttl time.Duration) (driver.Lease, error) {
	got, err := s.put(ctx, l.heldBy(want, ttl, time.Now()))
	switch {
	case errors.Is(err, kubeapi.ErrNotFound): // the namespace does not exist
		return want, fmt.Errorf("%w: %w", recipes.ErrInvalid, err)
	case err != nil:
		return want, err
	case got.id() != want.ID || got.token() == 0:
		return want, &recipes.InvalidError{Field: "cluster", Problem: "drops Lease annotations, or has resource versions that cannot be used as fencing tokens"}
	}
	s.granted.Store(want.ID, &grant{uid: got.UID})
	return got.toDriver(want.Name, ttl), nil
}

// grantOf returns nil if this store did not acquire the hold, or has released it.
func (s *store) grantOf(hold driver.Lease) *grant {
	found, _ := s.granted.Load(hold.ID)
	g, _ := found.(*grant)
	return g
}

// VariableTTL implements driver.VariableTTL. Every update requires the resource version that it has read.
func (s *store) VariableTTL() bool { return true }

// Renew implements driver.Leaser. Creation is the only write without a precondition, so a late one can
// bring back a Lease that was deleted. That Lease has the hold's ID, but a new UID.
func (s *store) Renew(ctx context.Context, hold driver.Lease, ttl time.Duration) error {
	defer s.reconnectOnTimeout(ctx, time.Now(), ttl)
	start, g := time.Now(), s.grantOf(hold)
	if g == nil {
		return driver.ErrGone
	}
	// The holder's deadline is ⅞ of the TTL, but holders stop their work earlier: the CLI terminates its command at ⅝.
	// Ignoring Retry-After from half of the TTL leaves time for a few more attempts.
	ctx = kubeapi.WithDue(ctx, cmp.Or(g.renewed.Load(), &time.Time{}).Add(ttl/2))
	err := s.whileHeld(ctx, hold, func(l lease) error {
		if g.uid != l.UID {
			return driver.ErrGone
		}
		_, err := s.put(ctx, l.heldBy(hold, ttl, time.Now()))
		return err
	})
	if err == nil {
		g.renewed.Store(&start)
	}
	return err
}

// Release implements driver.Leaser. It deletes the Lease if it can, because locks with unique names would otherwise
// fill the cluster's etcd.
func (s *store) Release(ctx context.Context, hold driver.Lease) error {
	// Without a token, this is usually the cleanup after a failed acquisition, which expiry makes optional. It must
	// neither add to the load of a throttling server nor delay Close.
	if hold.Token == 0 {
		if err := s.api.Throttled(); err != nil {
			return err
		}
		ctx = kubeapi.WithDue(ctx, time.Now())
	}
	err := s.whileHeld(ctx, hold, func(l lease) error {
		if l.deletable() {
			if err := s.delete(ctx, l); !errors.Is(err, driver.ErrDenied) {
				return err
			}
		}
		_, err := s.put(ctx, l.released())
		return err
	})
	if err == nil || errors.Is(err, driver.ErrGone) {
		s.granted.Delete(hold.ID)
	}
	return err
}

// Reassign implements driver.Leaser. Like a renewal, the write makes contenders wait for another TTL.
func (s *store) Reassign(ctx context.Context, hold driver.Lease, id string) error {
	return s.whileHeld(ctx, hold, func(l lease) error {
		_, err := s.put(ctx, l.reassigned(id))
		return err
	})
}

// whileHeld calls write with the cached Lease. After a conflict it rereads the Lease and retries, until the write goes
// through or the hold is gone.
func (s *store) whileHeld(ctx context.Context, hold driver.Lease, write func(lease) error) (err error) {
	for current, read := s.seen.get(hold.Name), false; ; read = true {
		if current.id() == hold.ID {
			if err := write(current.lease); !errors.Is(err, kubeapi.ErrConflict) && !errors.Is(err, kubeapi.ErrNotFound) {
				return err
			}
		} else if read {
			return driver.ErrGone
		}
		if current, err = s.get(ctx, hold.Name); err != nil {
			return err
		}
	}
}

// List implements driver.Leaser.
func (s *store) List(ctx context.Context, scope driver.Scope) (holds []driver.Lease, err error) {
	add := func(name string, seen observation) {
		if left := seen.left(); left > 0 {
			holds = append(holds, seen.toDriver(name, left))
		}
	}
	if !scope.Prefix {
		current, err := s.get(ctx, scope.Name)
		add(scope.Name, current)
		return holds, err
	}
	for next := ""; ; {
		var leases []lease
		if leases, next, err = s.page(ctx, next, listPageSize); err != nil {
			return nil, err
		}
		for _, l := range leases {
			if name := l.lockName(); strings.HasPrefix(name, scope.Name) {
				add(name, s.seen.observe(l))
			}
		}
		if next == "" {
			return holds, nil
		}
	}
}

const listPageSize = 500

// page reads up to limit of the namespace's Leases. It returns the cursor of the next page, or "" after the last one.
func (s *store) page(ctx context.Context, cursor string, limit int) (leases []lease, next string, err error) {
	var page struct {
		Metadata metav1.ListMeta
		Items    []lease
	}
	err = s.api.Do(ctx, http.MethodGet, fmt.Sprintf("%s?limit=%d&continue=%s", s.path, limit, url.QueryEscape(cursor)), nil, &page)
	return page.Items, page.Metadata.Continue, err
}

// get reads a lock's Lease linearizably.
func (s *store) get(ctx context.Context, name string) (observation, error) {
	var l lease
	switch err := s.api.Do(ctx, http.MethodGet, s.path+"/"+LeaseName(name), nil, &l); {
	case errors.Is(err, kubeapi.ErrNotFound):
		l = newLease(name)
	case err != nil:
		return observation{}, err
	}
	return s.seen.observe(l), nil
}

// put creates l, or replaces the version that l was derived from. The UID in l prevents the server from recreating a
// Lease that was deleted.
func (s *store) put(ctx context.Context, l lease) (written lease, err error) {
	method, path := http.MethodPost, s.path
	if l.exists() {
		method, path = http.MethodPut, s.path+"/"+l.Name
	}
	l.APIVersion, l.Kind = apiVersion, "Lease"
	if err = s.api.Do(ctx, method, path, l, &written); err == nil {
		s.seen.observe(written)
	}
	return written, err
}

// delete deletes the Lease if it is still at l's version.
func (s *store) delete(ctx context.Context, l lease) error {
	opts := metav1.DeleteOptions{Preconditions: &metav1.Preconditions{UID: &l.UID, ResourceVersion: &l.ResourceVersion}}
	err := s.api.Do(ctx, http.MethodDelete, s.path+"/"+l.Name, opts, nil)
	if err == nil {
		s.seen.observe(l.released())
	}
	return err
}

// deadAfter returns how long a connection must go without a response to count as dead. It is just below the default
// timeout of a request. A caller's shorter deadline says nothing about the connection.
func deadAfter(ttl time.Duration) time.Duration { return min(ttl/5, 4*time.Second) }

// reconnectOnTimeout drops the connection after a renewal timed out. All requests share that connection, and client-go
// takes 45 s to detect that it is dead, during which another API server could have renewed the lock.
func (s *store) reconnectOnTimeout(ctx context.Context, start time.Time, ttl time.Duration) {
	if errors.Is(ctx.Err(), context.DeadlineExceeded) && time.Since(start) >= deadAfter(ttl) {
		s.api.Disconnect()
	}
}

// reconnectIfSilent drops the connection after an acquire request timed out, unless other requests get responses. Many
// waiters can time out on a busy server, and dropping the connection each time would abort every renewal.
func (s *store) reconnectIfSilent(ctx context.Context, ttl time.Duration) {
	if errors.Is(ctx.Err(), context.DeadlineExceeded) {
		s.api.DisconnectIfSilent(deadAfter(ttl))
	}
}
