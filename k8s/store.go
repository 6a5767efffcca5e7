package k8s

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"sync"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/lockctl/lockctl/internal/kubeapi"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/driver"
)

// A store implements driver.Leaser.
type store struct {
	api      *kubeapi.Client
	path     string // of the namespace's Leases
	seen     sightings
	attempts attempts
	watches  sync.WaitGroup
	granted  sync.Map // the UID of the Lease of each hold, by the hold's ID
}

var (
	_ driver.Leaser         = (*store)(nil)
	_ driver.ReleaseWatcher = (*store)(nil)
)

func newStore(api *kubeapi.Client, namespace string) *store {
	return &store{
		api: api, path: "/apis/" + apiVersion + "/namespaces/" + namespace + "/leases",
		seen: sightings{all: map[string]sighting{}}, attempts: attempts{lines: map[string]*line{}},
	}
}

func (s *store) Engine() string { return "kubernetes" }

func (s *store) Close() error {
	s.watches.Wait() // their contexts have ended with the client
	s.api.Disconnect()
	return nil
}

// Acquire implements driver.Leaser.
func (s *store) Acquire(ctx context.Context, want driver.Lease, ttl time.Duration) (driver.Lease, error) {
	return s.attempts.share(ctx, want, func() (driver.Lease, error) { return s.acquire(ctx, want, ttl) })
}

func (s *store) acquire(ctx context.Context, want driver.Lease, ttl time.Duration) (driver.Lease, error) {
	defer s.reconnectIfLate(ctx)
	if guess := s.seen.of(want.Name); guess.left() <= 0 {
		// Who may not create Leases may still have the right to one that exists.
		if got, err := s.take(ctx, guess.lease, want, ttl); !errors.Is(err, kubeapi.ErrConflict) && !errors.Is(err, driver.ErrDenied) {
			return got, err
		}
	}
	for {
		now, err := s.get(ctx, want.Name)
		if err != nil {
			return want, err
		}
		if left := now.left(); left > 0 && now.id() != want.ID {
			return now.toDriver(want.Name, left), driver.ErrTaken
		}
		if got, err := s.take(ctx, now.lease, want, ttl); !errors.Is(err, kubeapi.ErrConflict) {
			return got, err
		}
	}
}

// take gives a Lease to the hold, unless it has changed.
func (s *store) take(ctx context.Context, l lease, want driver.Lease, ttl time.Duration) (driver.Lease, error) {
	got, err := s.put(ctx, l.heldBy(want, ttl, time.Now()))
	switch {
	case errors.Is(err, kubeapi.ErrNotFound): // the namespace
		return want, fmt.Errorf("%w: %w", recipes.ErrInvalid, err)
	case err != nil:
		return want, err
	case got.id() != want.ID || got.token() == 0:
		return want, &recipes.InvalidError{Field: "cluster", Problem: "drops Lease annotations, or has resource versions that cannot be used as fencing tokens"}
	}
	s.granted.Store(want.ID, got.UID)
	return got.toDriver(want.Name, ttl), nil
}

// Renew implements driver.Leaser. Creation is the only write without a precondition, so a late one can
// bring back a Lease that was deleted. That Lease has the hold's ID, but a new UID.
func (s *store) Renew(ctx context.Context, hold driver.Lease, ttl time.Duration) error {
	defer s.reconnectIfLate(ctx)
	return s.whileHeld(ctx, hold, func(l lease) error {
		if uid, _ := s.granted.Load(hold.ID); uid != l.UID {
			return driver.ErrGone
		}
		_, err := s.put(ctx, l.heldBy(hold, ttl, time.Now()))
		return err
	})
}

// Release implements driver.Leaser. It deletes the Lease if it can: locks with ever new names would
// fill the cluster's etcd.
func (s *store) Release(ctx context.Context, hold driver.Lease) error {
	err := s.whileHeld(ctx, hold, func(l lease) error {
		if l.disposable() {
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

// whileHeld calls write with the Lease as it was last seen, and then as it is, until that meets no
// other change or the hold is gone.
func (s *store) whileHeld(ctx context.Context, hold driver.Lease, write func(lease) error) (err error) {
	for now, read := s.seen.of(hold.Name), false; ; read = true {
		if now.id() == hold.ID {
			if err := write(now.lease); !errors.Is(err, kubeapi.ErrConflict) && !errors.Is(err, kubeapi.ErrNotFound) {
				return err
			}
		} else if read {
			return driver.ErrGone
		}
		if now, err = s.get(ctx, hold.Name); err != nil {
			return err
		}
	}
}

// List implements driver.Leaser.
func (s *store) List(ctx context.Context, scope driver.Scope) (holds []driver.Lease, err error) {
	add := func(name string, seen sighting) {
		if left := seen.left(); left > 0 {
			holds = append(holds, seen.toDriver(name, left))
		}
	}
	if !scope.Prefix {
		now, err := s.get(ctx, scope.Name)
		add(scope.Name, now)
		return holds, err
	}
	for next := ""; ; {
		var page struct {
			Metadata metav1.ListMeta
			Items    []lease
		}
		if err := s.api.Do(ctx, http.MethodGet, s.path+"?limit=500&continue="+url.QueryEscape(next), nil, &page); err != nil {
			return nil, err
		}
		for _, l := range page.Items {
			if name := l.lockName(); strings.HasPrefix(name, scope.Name) {
				add(name, s.seen.note(l))
			}
		}
		if next = page.Metadata.Continue; next == "" {
			return holds, nil
		}
	}
}

// get reads the Lease of a lock, linearizably.
func (s *store) get(ctx context.Context, name string) (sighting, error) {
	var l lease
	switch err := s.api.Do(ctx, http.MethodGet, s.path+"/"+LeaseName(name), nil, &l); {
	case errors.Is(err, kubeapi.ErrNotFound):
		l = absent(name)
	case err != nil:
		return sighting{}, err
	}
	return s.seen.note(l), nil
}

// put creates a Lease, or replaces the version that it was made from. Its UID keeps the server from
// creating one anew that was deleted.
func (s *store) put(ctx context.Context, l lease) (written lease, err error) {
	method, path := http.MethodPost, s.path
	if l.exists() {
		method, path = http.MethodPut, s.path+"/"+l.Name
	}
	l.APIVersion, l.Kind = apiVersion, "Lease"
	if err = s.api.Do(ctx, method, path, l, &written); err == nil {
		s.seen.note(written)
	}
	return written, err
}

// delete removes that version of a Lease.
func (s *store) delete(ctx context.Context, l lease) error {
	only := metav1.DeleteOptions{Preconditions: &metav1.Preconditions{UID: &l.UID, ResourceVersion: &l.ResourceVersion}}
	err := s.api.Do(ctx, http.MethodDelete, s.path+"/"+l.Name, only, nil)
	if err == nil {
		s.seen.note(l.released())
	}
	return err
}

// reconnectIfLate gives up the connection after a request that ran out of time. All requests share
// it, and client-go takes 45 s to find that it is dead, while another API server could renew the lock.
func (s *store) reconnectIfLate(ctx context.Context) {
	if errors.Is(ctx.Err(), context.DeadlineExceeded) {
		s.api.Disconnect()
	}
}
