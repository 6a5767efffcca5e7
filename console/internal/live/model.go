// Package live is the console's in-memory model of its backends. It knows nothing about HTTP, HTML or metrics.
//
// A change in a store passes through the package in three steps:
//
//  1. The backend's [Watcher] receives the change from Client.Watch (watcher.go).
//  2. Model.put assigns the next revision, stores an immutable [Snapshot] of the object, and moves the object to the
//     end of the change log. It updates the totals and the sorted listings, and wakes the readers (this file).
//  3. A reader calls [Model.View] to get the snapshots that have changed since its last revision (tx.go), or the rows
//     of its [Window]. Snapshots are immutable, so the reader processes them after the model's lock is released.
//
// The model never waits for a reader and queues nothing for it. A slow reader skips intermediate states.
package live

import (
	"container/list"
	"context"
	"crypto/rand"
	"sync"
	"time"

	"github.com/lockctl/lockctl/recipes"
)

// MaxRemoved is how many removed objects the model retains, unless an eighth of all objects is more. They are retained
// for their activity, and so that readers learn of the removal.
const MaxRemoved = 1000

// A Model holds the objects of a set of backends. A [Watcher] or a [Mirror] writes to it.
type Model struct {
	Epoch string           // identifies the model; revisions are comparable only within an epoch
	Now   func() time.Time // the console's clock
	// Linger is how long a removed object stays in listings, because a busy lock is soon held again.
	Linger time.Duration

	backends []*backend      // fixed, but mu guards their mutable fields
	ctx      context.Context // canceled by Close
	cancel   context.CancelFunc

	mu        sync.Mutex
	revisions Revisions
	changed   chan struct{} // closed and replaced on every change
	log       changeLog
	listings  map[Filter]*listing
	flags     map[string]Flag // by key; see SetFlags
	inBulk    bool            // listings are not maintained; see bulk
}

// Revisions records when parts of a model last changed.
type Revisions struct {
	Revision        uint64 // the latest revision
	StatusRevision  uint64 // the last change to the status of a backend
	ObjectsRevision uint64 // the last change to an object or a listing
}

// A changeLog holds each object once, in the order of its last change.
type changeLog struct {
	slots   map[string]*slot // by key
	order   list.List        // of *slot, most recently changed last
	removed list.List        // of *slot for the objects that no longer exist, oldest first
	floor   uint64           // the oldest revision from which a reader can resume
	evicted bool             // at least one removed object has been dropped
}

// A slot holds the current snapshot of one object.
type slot struct {
	snapshot  *Snapshot
	inOrder   *list.Element
	inRemoved *list.Element // nil while the object exists
	listed    bool          // the object exists or is lingering
	timer     *time.Timer   // see schedule; may be nil
}

// New returns an empty model in which all backends are connecting.
func New(sources []Source, now func() time.Time) *Model {
	m := &Model{
		Epoch: rand.Text(), Now: now, Linger: 5 * time.Second, backends: newBackends(sources, now()),
		changed: make(chan struct{}), log: changeLog{slots: map[string]*slot{}}, listings: map[Filter]*listing{},
	}
	m.ctx, m.cancel = context.WithCancel(context.Background())
	m.acquire(Filter{order: ByName}) // never released, because most pages use it
	m.statusChanged()
	m.log.floor = m.revisions.Revision // so that a reader at revision 0 gets everything
	return m
}

// Context returns a context that is canceled when the model is closed.
func (m *Model) Context() context.Context { return m.ctx }

// Close cancels the model's context and stops its timers. The model remains readable.
func (m *Model) Close() {
	m.cancel()
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, s := range m.log.slots {
		s.stopTimer()
	}
}

// The remaining methods require m.mu.

// put publishes next as the current snapshot of its object. The caller sets Key, Object, Activity and Stale. It may
// also set RowRevision if the change does not affect the object's row.
func (m *Model) put(b *backend, next *Snapshot) {
	m.revisions.ObjectsRevision = m.advance()
	s := m.log.touch(next.Key)
	prev := s.snapshot
	next.init(m, b, prev)
	s.snapshot = next

	if prev != nil {
		b.counts.add(prev.Object, -1)
	}
	b.counts.add(next.Object, +1)
	delete(b.nested, next.Key)
	if len(next.Object.NestedWaits()) > 0 {
		b.nested[next.Key] = next
	}

	gone := next.Object.Gone()
	if !s.listed {
		prev = nil
	}
	s.listed = s.listed || !gone
	if s.listed {
		m.relist(b, prev, next)
	}
	m.schedule(b, s)

	switch {
	case gone && s.inRemoved == nil:
		s.inRemoved = m.log.removed.PushBack(s)
		m.evict()
	case !gone && s.inRemoved != nil:
		m.log.removed.Remove(s.inRemoved)
		s.inRemoved = nil
	}
}

// republish publishes new snapshots of the existing objects with the given keys.
func (m *Model) republish(keys []string) {
	const bulkAbove = 5000
	publish := func() {
		for _, key := range keys {
			if s := m.log.get(key); s != nil && !s.Object.Gone() {
				m.put(m.backend(s.Backend.Name), s.clone())
			}
		}
	}
	if len(keys) > bulkAbove {
		m.bulk(publish)
	} else {
		publish()
	}
}

// remove publishes that the object of a snapshot no longer exists.
func (m *Model) remove(b *backend, s *Snapshot) {
	m.put(b, &Snapshot{Key: s.Key, Object: absent(s.Object), Activity: s.Activity})
}

// absent returns the state of o when it does not exist.
func absent(o recipes.Object) recipes.Object { return recipes.Object{Kind: o.Kind, Name: o.Name} }

// advance starts a new revision, wakes the readers, and returns the revision.
func (m *Model) advance() uint64 {
	m.revisions.Revision++
	close(m.changed)
	m.changed = make(chan struct{})
	return m.revisions.Revision
}

// statusChanged publishes a change to the status of a backend.
func (m *Model) statusChanged() {
	m.revisions.StatusRevision = m.advance()
	for _, l := range m.listings {
		l.wakeAll()
	}
}

// bulk runs a function that changes many objects, and then rebuilds the listings, which is faster than updating them.
func (m *Model) bulk(change func()) {
	m.inBulk = true
	change()
	m.inBulk = false
	m.rebuildListings()
}

// touch moves the slot for key to the end of the log, creating it if necessary.
func (l *changeLog) touch(key string) *slot {
	s := l.slots[key]
	if s == nil {
		s = &slot{}
		s.inOrder, l.slots[key] = l.order.PushBack(s), s
	} else {
		l.order.MoveToBack(s.inOrder)
	}
	return s
}

// get returns the snapshot for key, or nil.
func (l *changeLog) get(key string) *Snapshot {
	if s := l.slots[key]; s != nil {
		return s.snapshot
	}
	return nil
}

// forBackend returns the snapshots of a backend in no particular order.
func (l *changeLog) forBackend(b *backend) (all []*Snapshot) {
	for _, s := range l.slots {
		if s.snapshot.Backend.Name == b.Name {
			all = append(all, s.snapshot)
		}
	}
	return all
}

// evict drops the oldest removed objects beyond the limit. Readers that have not seen those removals can't resume.
func (m *Model) evict() {
	l := &m.log
	for l.removed.Len() > max(MaxRemoved, len(l.slots)/8) {
		s := l.removed.Remove(l.removed.Front()).(*slot)
		l.order.Remove(s.inOrder)
		delete(l.slots, s.snapshot.Key)
		l.evicted, l.floor = true, max(l.floor, s.snapshot.Revision)
		if s.listed {
			s.stopTimer()
			m.unlist(s)
		}
	}
}

// unlist takes a removed object out of the listings.
func (m *Model) unlist(s *slot) {
	s.listed = false
	m.relist(m.backend(s.snapshot.Backend.Name), s.snapshot, nil)
	m.revisions.ObjectsRevision = m.advance()
}

// schedule sets the slot's timer for the next time at which the object looks different without having changed.
func (m *Model) schedule(b *backend, s *slot) {
	s.stopTimer()
	current := s.snapshot
	after := func(d time.Duration, do func()) {
		s.timer = time.AfterFunc(d, func() {
			m.mu.Lock()
			defer m.mu.Unlock()
			if s.snapshot == current && s.listed && m.ctx.Err() == nil {
				do()
			}
		})
	}
	if current.Object.Gone() {
		if s.listed {
			after(m.Linger, func() { m.unlist(s) })
		}
	} else if d, ok := current.refreshAfter(m.Now()); ok {
		after(d, func() { m.refresh(b, current) })
	}
}

// refresh publishes an unchanged object again, so that it is rendered for the current time.
func (m *Model) refresh(b *backend, s *Snapshot) {
	next := s.clone()
	if s.Object.Kind == recipes.KindLimiter { // only its chart has moved
		next.RowRevision = s.RowRevision
	}
	m.put(b, next)
}

func (s *slot) stopTimer() {
	if s.timer != nil {
		s.timer.Stop()
		s.timer = nil
	}
}
