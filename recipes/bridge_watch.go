package recipes

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/lockctl/lockctl/internal/concurrency/retry"
	"github.com/lockctl/lockctl/internal/watchloop"
	"github.com/lockctl/lockctl/recipes/driver"
)

func (b *bridge) Watch(ctx context.Context, scope driver.Scope, sink func(driver.Event)) error {
	return b.merge(ctx, scope, sink, b.storeReader.Watch)
}

// A journalBridge is a bridge to a store that implements driver.Journal.
type journalBridge struct {
	*bridge
	journal driver.Journal
}

func (b journalBridge) Follow(ctx context.Context, scope driver.Scope, from driver.Position, sink func(driver.Event)) error {
	return b.merge(ctx, scope, sink, func(ctx context.Context, scope driver.Scope, sink func(driver.Event)) error {
		return b.journal.Follow(ctx, scope, from, sink)
	})
}

// merge runs watch, and adds the plain leases to its events. It starts over whenever it cannot read them.
func (b *bridge) merge(ctx context.Context, scope driver.Scope, sink func(driver.Event), watch watchloop.WatchFunc) error {
	if !includesLocks(scope) {
		return watch(ctx, scope, sink)
	}
	return watchloop.Run(ctx, retry.Backoff{}, isPermanent, sink, func() error {
		m := &mergedWatch{bridge: b, scope: scope, sink: sink, joinedAt: map[driver.Queue]time.Time{}}
		return m.run(ctx, watch)
	})
}

// A mergedWatch is one attempt of bridge.merge.
type mergedWatch struct {
	bridge *bridge
	scope  driver.Scope
	sink   func(driver.Event)

	ctx  context.Context
	fail context.CancelCauseFunc

	mu       sync.Mutex                 // serializes the calls of sink
	known    leaseSet                   // the reported plain leases; nil unless the store's watch is synced
	polledAt time.Time                  // when known was read
	joinedAt map[driver.Queue]time.Time // when a member of a joint lease was last reported, since polledAt
}

// run returns when ctx is done, the store's watch fails, or the plain leases cannot be read.
func (m *mergedWatch) run(ctx context.Context, watch watchloop.WatchFunc) error {
	m.ctx, m.fail = context.WithCancelCause(ctx)
	var poller sync.WaitGroup
	poller.Go(func() {
		for retry.Sleep(m.ctx, m.bridge.leases.interval) == nil {
			m.poll()
		}
	})
	m.fail(watch(m.ctx, m.scope, m.handleEvent))
	poller.Wait()
	return context.Cause(m.ctx)
}

// handleEvent forwards an event from the store's watch.
func (m *mergedWatch) handleEvent(ev driver.Event) {
	if ev.Type == driver.Synced {
		m.handleSynced(ev)
		return
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	switch ev.Type {
	case driver.Reset, driver.Lost:
		m.known = nil
	case driver.Put:
		// A member of the joint lease proves that the plain lease has ended, and its hold may be over by the next poll.
		if ev.Entry.Queue.Space != driver.SpaceLock || ev.Entry.Pending || m.known == nil {
			break
		}
		m.joinedAt[ev.Entry.Queue] = time.Now()
		if lease, ok := m.known[ev.Entry.Queue]; ok {
			delete(m.known, lease.Queue)
			m.sink(driver.Event{Type: driver.Delete, Entry: lease, At: ev.At, After: m.polledAt})
		}
	}
	if m.ctx.Err() == nil {
		m.sink(ev)
	}
}

// handleSynced reports the plain leases, and then forwards the event.
func (m *mergedWatch) handleSynced(ev driver.Event) {
	leases, start, ok := m.list() // without m.mu, because poll does nothing until m.known is set
	if !ok {
		return
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.known = leaseSet{}
	m.report(leases, start)
	if m.ctx.Err() == nil {
		m.sink(ev)
	}
}

// list reads the plain leases, and returns the time at which it started. If that fails, it ends the attempt.
func (m *mergedWatch) list() (leases []driver.Entry, start time.Time, ok bool) {
	start = time.Now()
	ctx, cancel := context.WithTimeout(m.ctx, max(m.bridge.leases.interval, m.bridge.leases.timeout))
	defer cancel()
	leases, err := m.bridge.plainLeases(ctx, m.scope)
	if err != nil {
		m.fail(err)
	}
	return leases, start, err == nil
}

func (m *mergedWatch) poll() {
	m.mu.Lock()
	synced := m.known != nil
	m.mu.Unlock()
	if !synced {
		return
	}
	leases, start, ok := m.list()
	m.mu.Lock()
	defer m.mu.Unlock()
	if ok && m.known != nil && start.After(m.polledAt) {
		m.report(leases, start)
	}
}

// report sends the differences between m.known and leases to the sink. The caller must hold m.mu.
func (m *mergedWatch) report(leases []driver.Entry, start time.Time) {
	leases = slices.DeleteFunc(leases, func(lease driver.Entry) bool { return m.joinedAt[lease.Queue].After(start) }) // outdated
	clear(m.joinedAt)
	m.known = reportLeaseChanges(m.sink, m.known, leases, m.polledAt)
	m.polledAt = start
}
