package hookstore

import (
	"context"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/batch"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/driver"
	"github.com/lockctl/lockctl/recipes/memory"
)

// A Store is a [driver.Store] with all capabilities of the in-memory store. Its sessions also implement [driver.Advancer],
// as those of etcd and ZooKeeper do. Set its fields before it is used. Its methods are safe for concurrent use.
type Store struct {
	// SharesSession is the result of DetachesEntries. Call Open after changing it.
	SharesSession bool
	// Prompt, RenewalInterval and PredatesFailover are the results of the sessions' optional methods.
	Prompt           bool
	RenewalInterval  time.Duration
	PredatesFailover func(own driver.Entry) bool
	// Records makes new sessions implement [batch.Recorder].
	Records bool
	// Done replaces the sessions' method. By default, a session learns of its end only from a request.
	Done func() <-chan struct{}
	// Filter reports whether a watch of the given space receives an event. By default, it receives all.
	Filter func(space string, ev driver.Event) bool

	Hooks
	memoryStore
	sessions []string // guarded by Hooks.mu
	extended sync.Map // the IDs of the entries that were passed to Extend
}

type memoryStore interface {
	driver.Store
	driver.Detacher
	driver.BatchDeleter
	driver.Counter
	driver.AdaptiveStore
	batch.Store
}

// New returns a store for one client of server.
func New(t testing.TB, server *memory.Server, opts *memory.Options) *Store {
	store, err := memory.NewStore(server, opts)
	require.NoError(t, err)
	return &Store{memoryStore: store.(memoryStore)}
}

// Open returns a client of s. A cleanup removes the hooks and closes the client.
func (s *Store) Open(t testing.TB, opts *recipes.ClientOptions) *recipes.Client {
	c, err := recipes.NewClient(s, opts)
	require.NoError(t, err)
	t.Cleanup(func() {
		s.Intercept(nil)
		_ = c.Close()
	})
	return c
}

// Sessions returns the IDs of all sessions that the store has opened.
func (s *Store) Sessions() []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Clone(s.sessions)
}

// Connect implements [driver.Store].
func (s *Store) Connect(ctx context.Context) (driver.Session, error) {
	ttl, _ := s.TTLRange()
	return s.ConnectFor(ctx, ttl)
}

// ConnectFor implements [driver.AdaptiveStore]. Hooks see it as Connect.
func (s *Store) ConnectFor(ctx context.Context, ttl time.Duration) (driver.Session, error) {
	var opened driver.Session
	if err := s.do(ctx, "Connect", "", func() (err error) {
		opened, err = s.memoryStore.ConnectFor(ctx, ttl)
		return err
	}); err != nil {
		if opened != nil {
			_ = opened.Close(context.WithoutCancel(ctx)) // stops its goroutine
		}
		return nil, err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.sessions = append(s.sessions, opened.ID())
	if s.Records {
		return recorderSession{session{opened.(memorySession), s}}, nil
	}
	return session{opened.(memorySession), s}, nil
}

// List implements [driver.Store].
func (s *Store) List(ctx context.Context, scope driver.Scope) ([]driver.Entry, error) {
	return call(ctx, &s.Hooks, "List", scope.Space, func() ([]driver.Entry, error) { return s.memoryStore.List(ctx, scope) })
}

// Watch implements [driver.Store]. For its hook, apply returns when the watch ends.
func (s *Store) Watch(ctx context.Context, scope driver.Scope, sink func(driver.Event)) error {
	return s.do(ctx, "Watch", scope.Space, func() error {
		return s.memoryStore.Watch(ctx, scope, func(ev driver.Event) {
			if s.Filter == nil || s.Filter(scope.Space, ev) {
				sink(ev)
			}
		})
	})
}

// Swap implements [driver.Store].
func (s *Store) Swap(ctx context.Context, old driver.Entry, value []byte) (driver.Entry, error) {
	return call(ctx, &s.Hooks, "Swap", old.Queue.Space, func() (driver.Entry, error) { return s.memoryStore.Swap(ctx, old, value) })
}

// DeleteBatch implements [driver.BatchDeleter].
func (s *Store) DeleteBatch(ctx context.Context, old []driver.Entry) ([]bool, error) {
	deleted, err := call(ctx, &s.Hooks, "DeleteBatch", old[0].Queue.Space, func() ([]bool, error) { return s.memoryStore.DeleteBatch(ctx, old) })
	if err != nil {
		deleted = make([]bool, len(old))
	}
	return deleted, err
}

// SwapBatch implements [batch.Store].
func (s *Store) SwapBatch(ctx context.Context, swaps []batch.Swap) ([]bool, error) {
	applied, err := call(ctx, &s.Hooks, "SwapBatch", driver.SpaceItem, func() ([]bool, error) { return s.memoryStore.SwapBatch(ctx, swaps) })
	if err != nil {
		applied = make([]bool, len(batch.Ascending(swaps)))
	}
	return applied, err
}

// Count implements [driver.Counter].
func (s *Store) Count(ctx context.Context, scope driver.Scope, limit int) (int, error) {
	return call(ctx, &s.Hooks, "Count", scope.Space, func() (int, error) { return s.memoryStore.Count(ctx, scope, limit) })
}

// Extend implements [driver.Detacher].
func (s *Store) Extend(ctx context.Context, e driver.Entry, value []byte, ttl time.Duration, sequence uint64) error {
	return s.do(ctx, "Extend", e.Queue.Space, func() error {
		s.extended.Store(e.ID, true)
		return s.memoryStore.Extend(ctx, e, value, ttl, sequence)
	})
}

// Remove implements [driver.Detacher].
func (s *Store) Remove(ctx context.Context, e driver.Entry) error {
	return s.do(ctx, "Remove", e.Queue.Space, func() error { return s.memoryStore.Remove(ctx, e) })
}

// DetachesEntries implements [driver.EntryDetacher].
func (s *Store) DetachesEntries() bool { return s.SharesSession }
