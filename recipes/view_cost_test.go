package recipes_test

import (
	"context"
	"fmt"
	"iter"
	"runtime"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/driver"
)

// A largeStore is a store with very many locks, held by a few processes. Like a real driver, it allocates new
// strings for every entry that it reports.
type largeStore struct {
	scriptedStore
	locks, waiters int
	mode           string
	live           chan driver.Event
}

func (s *largeStore) Watch(ctx context.Context, _ driver.Scope, sink func(driver.Event)) error {
	return s.Follow(ctx, driver.Scope{}, driver.Position{}, sink)
}

func (s *largeStore) Follow(ctx context.Context, _ driver.Scope, _ driver.Position, sink func(driver.Event)) error {
	sink(driver.Event{Type: driver.Reset})
	for i := range s.locks {
		sink(s.entry(i, 0))
	}
	for i := range s.waiters {
		sink(s.entry(0, i+1))
	}
	sink(driver.Event{Type: driver.Synced})
	sink(driver.Event{Type: driver.Reached})
	for {
		select {
		case ev := <-s.live:
			sink(ev)
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// entry returns the Put event for the nth entry of a lock.
func (s *largeStore) entry(lock, n int) driver.Event {
	process, revision := lock%16, uint64(lock+n*s.locks+1)
	key := fmt.Sprintf("/lockctl/lock/accounts%%2F%08d/694d9a8e3c1b%04x-%x", lock, process, revision)
	return driver.Event{Type: driver.Put, Entry: driver.Entry{
		Queue: driver.Queue{Space: driver.SpaceLock, Name: fmt.Sprintf("accounts/%08d", lock)},
		ID:    key[len(key)-len(fmt.Sprintf("694d9a8e3c1b%04x-%x", process, revision)):], Revision: revision, Version: revision,
		Session: fmt.Sprintf("694d9a8e3c1b%04x", process), Handle: &[]string{key},
		Value: fmt.Appendf(nil, `{"kind":"mutex","mode":%q,"program":"payments","host":"node-%d.example.org","pid":%d,"user":"service",`+
			`"since":"2026-03-01T12:00:00.123456789Z"}`, s.mode, process, 1000+process),
	}}
}

// watch starts Client.Watch and consumes the initial state. next blocks until the next object changes.
func (s *largeStore) watch(t testing.TB) (next func()) {
	client := newClient(t, s)
	changes, stop := iter.Pull2(client.Watch(context.Background(), recipes.Filter{}))
	t.Cleanup(func() { stop(); client.Close() })
	next = func() {
		change, err, _ := changes()
		require.NoError(t, err)
		if change.Kind != recipes.ObjectChanged {
			next()
		}
	}
	for change, err, _ := changes(); change.Kind != recipes.WatchSynced; change, err, _ = changes() {
		require.NoError(t, err)
	}
	return next
}

// follow is like watch, but uses Client.Follow.
func (s *largeStore) follow(t testing.TB) (next func()) {
	client := newClient(t, s)
	events, stop := iter.Pull2(client.Follow(context.Background(), recipes.Position{}))
	t.Cleanup(func() { stop(); client.Close() })
	next = func() {
		ev, err, _ := events()
		require.NoError(t, err)
		if ev.Type != recipes.EventHold {
			next()
		}
	}
	for ev, err, _ := events(); ev.Type != recipes.EventReached; ev, err, _ = events() {
		require.NoError(t, err)
	}
	return next
}

func heapAlloc() uint64 {
	var m runtime.MemStats
	runtime.GC()
	runtime.GC() // interned values are freed only by the second cycle
	runtime.ReadMemStats(&m)
	return m.HeapAlloc
}

// TestWatchMemoryPerLock limits the number of bytes that a client retains for each watched lock.
func TestWatchMemoryPerLock(t *testing.T) { // not parallel, because it measures the whole heap
	const locks = 20_000
	for name, test := range map[string]struct {
		watch func(*largeStore, testing.TB) func()
		most  uint64
	}{"Watch": {(*largeStore).watch, 700}, "Follow": {(*largeStore).follow, 420}} {
		t.Run(name, func(t *testing.T) {
			before := heapAlloc()
			c := &largeStore{locks: locks, live: make(chan driver.Event)}
			next := test.watch(c, t)
			c.live <- c.entry(0, 1) // frees the batch that held the initial state
			next()
			each := (heapAlloc() - before) / locks
			runtime.KeepAlive(next)
			require.LessOrEqual(t, each, test.most)
		})
	}
}

// BenchmarkWatch and BenchmarkFollow measure one acquisition and release among very many entries.
func BenchmarkWatch(b *testing.B)  { benchmarkWatching(b, (*largeStore).watch) }
func BenchmarkFollow(b *testing.B) { benchmarkWatching(b, (*largeStore).follow) }

func benchmarkWatching(b *testing.B, watch func(*largeStore, testing.TB) func()) {
	for name, c := range map[string]*largeStore{
		"locks=50000": {locks: 50_000}, "waiters=100000": {locks: 1, waiters: 100_000}, "readers=100000": {locks: 1, waiters: 100_000, mode: "shared"},
	} {
		b.Run(name, func(b *testing.B) {
			c.live = make(chan driver.Event)
			next := watch(c, b)
			b.ReportAllocs()
			i := c.waiters
			for b.Loop() {
				i++
				ev := c.entry(c.locks/2, i)
				c.live <- ev
				next()
				c.live <- deleteEvent(ev)
				next()
			}
		})
	}
}
