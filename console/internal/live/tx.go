package live

import (
	"maps"
	"slices"
	"time"

	"github.com/lockctl/lockctl/recipes"
)

// A Tx reads a model at one revision. It is valid only during the call to [Model.View], but the values that its methods
// return remain valid and never change.
type Tx struct {
	Revisions
	Changed <-chan struct{} // closed by the model's next change

	m *Model
}

// View calls read with the model locked. The function should only collect snapshots, and process them later.
func (m *Model) View(read func(Tx)) {
	m.mu.Lock()
	defer m.mu.Unlock()
	read(Tx{m.revisions, m.changed, m})
}

// Backends returns the status of all backends.
func (tx Tx) Backends() []Backend {
	all := make([]Backend, 0, len(tx.m.backends))
	for _, b := range tx.m.backends {
		all = append(all, *b.current())
	}
	return all
}

// CanResume reports whether [Tx.Since] knows all changes after the revision. It is false for revision 0.
func (tx Tx) CanResume(revision uint64) bool {
	return tx.m.log.floor <= revision && revision <= tx.Revision
}

// Since returns the objects that have changed after the revision, including removed ones, most recent first. Its cost
// is proportional to their number.
func (tx Tx) Since(revision uint64) (changed []*Snapshot) {
	if revision == 0 {
		changed = make([]*Snapshot, 0, len(tx.m.log.slots))
	}
	for e := tx.m.log.order.Back(); e != nil; e = e.Prev() {
		s := e.Value.(*slot).snapshot
		if s.Revision <= revision {
			break
		}
		changed = append(changed, s)
	}
	return changed
}

// All returns all objects, including recently removed ones, in no particular order.
func (tx Tx) All() []*Snapshot {
	all := make([]*Snapshot, 0, len(tx.m.log.slots))
	for _, s := range tx.m.log.slots {
		all = append(all, s.snapshot)
	}
	return all
}

// NestedLocks returns the locks for which the holder of another lock waits, sorted by key. The backend must exist.
func (tx Tx) NestedLocks(backend string) (locks []recipes.Object) {
	nested := tx.m.backend(backend).nested
	for _, key := range slices.Sorted(maps.Keys(nested)) {
		locks = append(locks, nested[key].Object)
	}
	return locks
}

// Get returns the snapshot with the given key, or nil if the object neither exists nor was removed recently.
func (tx Tx) Get(key string) *Snapshot { return tx.m.log.get(key) }

// Object returns the snapshot of the object with the kind and name of o. If the model has none, it returns a snapshot
// of an absent object. The backend must exist.
func (tx Tx) Object(backend string, o recipes.Object) *Snapshot {
	key := Key(backend, o)
	s := tx.Get(key)
	if s == nil {
		b := tx.m.backend(backend)
		s = &Snapshot{Key: key, Object: absent(o), Activity: Activity{Acts: b.acts[key]}, Stale: b.status.State != StateLive}
		s.init(tx.m, b, nil)
	}
	return s
}

// Unseen reports whether a live backend has shown no trace of the object, and since when the model has been watching.
// The time is zero if the object may have been evicted. The backend must exist.
func (tx Tx) Unseen(backend string, o recipes.Object) (since time.Time, unseen bool) {
	b, key := tx.m.backend(backend), Key(backend, o)
	switch {
	case tx.Get(key) != nil || b.status.State != StateLive || len(b.acts[key]) > 0:
		return since, false
	case tx.m.log.evicted:
		return since, true
	}
	return b.status.Since, true
}

// Backends returns the current status of all backends.
func (m *Model) Backends() (all []Backend) {
	m.View(func(tx Tx) { all = tx.Backends() })
	return all
}

// Backend returns the current status of the backend with the given name or former name.
func (m *Model) Backend(name string) (status Backend, ok bool) {
	b := m.backend(m.Canonical(name))
	if b != nil {
		m.View(func(Tx) { status = *b.current() })
	}
	return status, b != nil
}

// Object calls [Tx.Object] at the current revision.
func (m *Model) Object(backend string, o recipes.Object) (s *Snapshot) {
	m.View(func(tx Tx) { s = tx.Object(backend, o) })
	return s
}

// A Delta is what a consumer of the whole model needs to catch up.
type Delta struct {
	Revision uint64
	Full     bool        // Objects is complete, and replaces the consumer's objects
	Objects  []*Snapshot // most recently changed first, including removed objects
	Evicted  bool        // the model has dropped a removed object at some time
	Backends []Backend
	Changed  <-chan struct{} // closed by the model's next change
}

// Delta returns the changes after the revision, or the full state if the model can't resume from it.
func (m *Model) Delta(revision uint64) (d Delta) {
	m.View(func(tx Tx) {
		d = Delta{Revision: tx.Revision, Full: !tx.CanResume(revision), Evicted: m.log.evicted, Backends: tx.Backends(), Changed: tx.Changed}
		if d.Full {
			revision = 0
		}
		d.Objects = tx.Since(revision)
	})
	return d
}

// Stats describes a model's internal state, for tests and debugging.
type Stats struct {
	Listings       int // sorted indexes that are being maintained
	PinnedWindows  int
	AuditedObjects int // objects with recent audit entries
}

// Stats returns the model's current statistics.
func (m *Model) Stats() (stats Stats) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, l := range m.listings {
		stats.Listings++
		for _, w := range l.windows {
			if w.pinned {
				stats.PinnedWindows++
			}
		}
	}
	for _, b := range m.backends {
		stats.AuditedObjects += len(b.acts)
	}
	return stats
}
