package recipes

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lockctl/lockctl/internal/detach"
	"github.com/lockctl/lockctl/recipes/driver"
	"github.com/lockctl/lockctl/recipes/internal/mirror"
)

// Each call for a detached waiter must find its entry by the ID, and a lock can have thousands. A client therefore mirrors the
// queue and the parked waiters of such a lock. The mirror can lag, so no grant depends on it.

// mirrorLinger is how long a mirror outlives its last call. It covers the pause between two calls, and the expiry of a waiter
// that has left, which some stores leave to their observers.
const mirrorLinger = detach.WaiterTTL + 3*time.Second

// A queuedEntry is a decoded entry of a lock's queue, or the record of a parked waiter. It is immutable.
type queuedEntry struct {
	driver.Entry
	record waitRecord
}

func newQueuedEntry(e driver.Entry) *queuedEntry {
	record, _ := readWaitRecord(e)
	return &queuedEntry{e, record}
}

func newQueuedEntries(entries []driver.Entry) (decoded []*queuedEntry) {
	for _, e := range entries {
		decoded = append(decoded, newQueuedEntry(e))
	}
	return decoded
}

func (e *queuedEntry) isParked() bool { return e.Queue.Space == driver.SpaceWait }
func (e *queuedEntry) isHold() bool   { return !e.record.Expires.IsZero() }

type queuedKeyer struct{}

func (queuedKeyer) Key(e *queuedEntry) (id string, order uint64) {
	return e.ID, queueOrder(e.Revision, e.Plain)
}

type queuedList = mirror.List[*queuedEntry, queuedKeyer]

// A waitView is the state of a lock from the perspective of one ID.
type waitView struct {
	own         []*queuedEntry // the ID's detached hold and waiters, in order: first those in the queue, and then the parked ones
	front       *queuedEntry   // nil if the queue is empty
	firstParked *queuedEntry   // nil if no waiter is parked
	senior      *queuedEntry   // the waiter of another ID that first parked before all others, or nil
	hasWaiters  bool           // the queue has an entry that does not hold the lock
	removed     string         // the entry of a waiter with the ID that has recently ended, or ""
}

func newWaitView(id string, queue, records []*queuedEntry) (v waitView) {
	for _, entries := range [][]*queuedEntry{queue, records} {
		for _, e := range entries {
			if e.record.HoldID == id && (e.record.isWaiter() || e.isHold()) {
				v.own = append(v.own, e)
			} else if e.record.HoldID != id && e.outranks(v.senior) {
				v.senior = e
			}
		}
	}
	if len(queue) > 0 {
		v.front, v.hasWaiters = queue[0], len(queue) > 1 || queue[0].record.isWaiter()
	}
	if i := slices.IndexFunc(records, func(e *queuedEntry) bool { return e.record.Ordered }); i >= 0 {
		v.firstParked = records[i]
	}
	return v
}

// listWaitView is like waitMirror.view, but linearizable.
func (s detachedHolds) listWaitView(ctx context.Context, name, id string) (waitView, error) {
	var lists [2][]*queuedEntry
	for i, scope := range waiterScopes(name) {
		entries, err := s.list(ctx, scope)
		if err != nil {
			return waitView{}, err
		}
		lists[i] = newQueuedEntries(entries)
	}
	return newWaitView(id, lists[0], lists[1]), nil
}

// waitMirrors holds a client's mirrors. It is safe for concurrent use.
type waitMirrors struct {
	mu     sync.Mutex
	byName map[string]*waitMirror
}

// A waitMirror follows one lock. It is safe for concurrent use.
type waitMirror struct {
	name   string
	ready  chan struct{} // closed once both lists are complete, or err is set
	stop   context.CancelFunc
	status *watchStatus // of the wait queue's watch

	confirmedFront atomic.Value // a string with the ID of an entry that the store has reported as first; see detachedHolds.readFront

	// Guarded by waitMirrors.mu.
	users int
	idle  *time.Timer // ends the mirror; nil while it has users

	mu            sync.Mutex
	queue, parked *queuedList // nil until their watch has synced
	err           error       // why a watch has ended
	calls         map[string][]chan struct{}
	removed       map[string]removedWaiter // by hold ID
	pruned        time.Time
	moved         time.Time // when a waiter may last have left the front of either list for the other
}

type removedWaiter struct {
	entry string
	at    time.Time
}

// find returns the mirror of a lock, or nil. It may end at any time.
func (ms *waitMirrors) find(name string) *waitMirror {
	ms.mu.Lock()
	defer ms.mu.Unlock()
	return ms.byName[name]
}

// knows reports whether a mirror has seen a waiter or a hold with the given ID, and it has not ended long ago.
func (ms *waitMirrors) knows(name, id string) bool {
	m := ms.find(name)
	if m == nil {
		return false
	}
	v := m.current(id)
	return len(v.own) > 0 || v.removed != ""
}

// open returns the mirror of a lock. The caller must call release.
func (ms *waitMirrors) open(c *Client, name string) (_ *waitMirror, release func()) {
	ms.mu.Lock()
	defer ms.mu.Unlock()
	m := ms.byName[name]
	if m == nil || m.failure() != nil {
		m = startWaitMirror(c, name)
		if ms.byName == nil {
			ms.byName = map[string]*waitMirror{}
		}
		ms.byName[name] = m
	}
	m.users++
	if m.idle != nil {
		m.idle.Stop()
		m.idle = nil
	}
	return m, func() {
		ms.mu.Lock()
		defer ms.mu.Unlock()
		m.users--
		if m.users == 0 {
			m.idle = time.AfterFunc(mirrorLinger, func() { ms.closeIfIdle(m) })
		}
	}
}

func (ms *waitMirrors) closeIfIdle(m *waitMirror) {
	ms.mu.Lock()
	defer ms.mu.Unlock()
	if m.users > 0 {
		return
	}
	m.stop()
	if ms.byName[m.name] == m {
		delete(ms.byName, m.name)
	}
}

func startWaitMirror(c *Client, name string) *waitMirror {
	ctx, stop := context.WithCancel(c.ctx)
	m := &waitMirror{name: name, ready: make(chan struct{}), stop: stop, calls: map[string][]chan struct{}{}, removed: map[string]removedWaiter{}}
	m.status = c.newWatchStatus(ctx, fmt.Sprintf("lock %q", name))
	if !c.spawn(func() { m.watch(ctx, c, driver.SpaceLock, &m.queue) }) || !c.spawn(func() { m.watch(ctx, c, driver.SpaceWait, &m.parked) }) {
		m.update(func() { m.err = ErrClosed })
	}
	return m
}

// watch maintains *list until ctx is done. During a resync, the old list stays in use.
func (m *waitMirror) watch(ctx context.Context, c *Client, space string, list **queuedList) {
	next := &queuedList{}
	sink := func(ev driver.Event) {
		switch ev.Type {
		case driver.Reset:
			next = &queuedList{}
		case driver.Put:
			m.put(next, newQueuedEntry(ev.Entry))
		case driver.Delete:
			m.remove(next, ev.Entry.ID)
		case driver.Synced:
			m.update(func() { m.replace(list, next) })
		}
	}
	if space == driver.SpaceLock {
		sink = m.status.track(sink)
		defer m.status.stop()
	}
	err := c.reader.Watch(ctx, driver.Scope{Space: space, Name: m.name}, sink)
	m.update(func() { m.err = c.mapError(err) })
}

func (m *waitMirror) put(list *queuedList, e *queuedEntry) {
	m.mu.Lock()
	defer m.mu.Unlock()
	list.Put(e)
	m.wake(e.record.HoldID)
}

func (m *waitMirror) remove(list *queuedList, id string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	i := list.Find(id)
	if i < 0 {
		return
	}
	e := list.Entries()[i]
	list.Remove(id)
	m.noteRemoval(e)
	m.wake(e.record.HoldID)
	if i == 0 && e.record.isWaiter() {
		m.moved = time.Now()
	}
	if i == 0 && list.Len() > 0 {
		m.wake(list.Entries()[0].record.HoldID)
	}
}

// replace makes next the current list. The caller must hold m.mu.
func (m *waitMirror) replace(list **queuedList, next *queuedList) {
	if *list != nil {
		for _, e := range (*list).Entries() {
			if next.Find(e.ID) < 0 {
				m.noteRemoval(e)
			}
		}
	}
	*list, m.moved = next, time.Now()
}

// noteRemoval lets the next call for a waiter find out whether it was evicted. The caller must hold m.mu.
func (m *waitMirror) noteRemoval(e *queuedEntry) {
	now := time.Now()
	if e.record.isWaiter() {
		m.removed[e.record.HoldID] = removedWaiter{e.ID, now}
	}
	if now.Sub(m.pruned) > detach.WaiterTTL {
		m.pruned = now
		maps.DeleteFunc(m.removed, func(_ string, r removedWaiter) bool { return now.Sub(r.at) > detach.WaiterTTL })
	}
}

// update applies a change that can affect every call.
func (m *waitMirror) update(change func()) {
	m.mu.Lock()
	defer m.mu.Unlock()
	isReady := func() bool { return m.err != nil || m.queue != nil && m.parked != nil }
	wasReady := isReady()
	change()
	if !wasReady && isReady() {
		close(m.ready)
	}
	for id := range m.calls {
		m.wake(id)
	}
}

// wake makes the calls with an ID check their view again. The caller must hold m.mu.
func (m *waitMirror) wake(id string) {
	for _, changed := range m.calls[id] {
		select {
		case changed <- struct{}{}:
		default:
		}
	}
}

// subscribe returns a channel that receives a value when the ID's entries change or reach the front.
func (m *waitMirror) subscribe(id string) (changed chan struct{}, unsubscribe func()) {
	changed = make(chan struct{}, 1)
	m.mu.Lock()
	defer m.mu.Unlock()
	m.calls[id] = append(m.calls[id], changed)
	return changed, func() {
		m.mu.Lock()
		defer m.mu.Unlock()
		m.calls[id] = slices.DeleteFunc(m.calls[id], func(c chan struct{}) bool { return c == changed })
		if len(m.calls[id]) == 0 {
			delete(m.calls, id)
		}
	}
}

// isLatest reports whether a subscription is the newest for its ID.
func (m *waitMirror) isLatest(id string, changed chan struct{}) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return slices.Index(m.calls[id], changed) == len(m.calls[id])-1
}

// mayLackAMove reports whether a waiter may be in neither list, because the watches have reported only half of its move.
func (m *waitMirror) mayLackAMove() bool {
	m.mu.Lock()
	moved := m.moved
	m.mu.Unlock()
	return time.Since(moved) < mirrorSettleTime || !m.status.isCurrent()
}

func (m *waitMirror) failure() error {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.err
}

// view is like current, but waits for the first complete state.
func (m *waitMirror) view(ctx context.Context, id string) (waitView, error) {
	select {
	case <-m.ready:
		return m.current(id), m.failure()
	case <-ctx.Done():
		return waitView{}, ctx.Err()
	}
}

func (m *waitMirror) current(id string) (v waitView) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.queue != nil && m.parked != nil {
		v = newWaitView(id, m.queue.Entries(), m.parked.Entries())
	}
	if r, ok := m.removed[id]; ok && time.Since(r.at) <= detach.WaiterTTL {
		v.removed = r.entry
	}
	return v
}

// withID returns the entries of any kind that have an ID, and the number of all entries. That is 0 unless the mirror is current.
func (m *waitMirror) withID(id string) (found []driver.Entry, total int) {
	if m == nil || !m.status.isCurrent() {
		return nil, 0
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.queue == nil || m.parked == nil || m.err != nil {
		return nil, 0
	}
	for _, list := range []*queuedList{m.queue, m.parked} {
		total += list.Len()
		for _, e := range list.Entries() {
			if e.record.HoldID == id {
				found = append(found, e.Entry)
			}
		}
	}
	return found, total
}
