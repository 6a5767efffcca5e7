package live

import (
	"slices"

	"github.com/lockctl/lockctl/recipes"
)

// A Projection returns the part of a snapshot that a [Mirror] may contain, or false to hide the object.
type Projection func(*Snapshot) (recipes.Object, Activity, bool)

// A Mirror maintains a restricted copy of a model. The copy has no subscriptions, and shares the data of its objects
// with the source. It has its own revisions, totals and listings, because those would reveal hidden objects.
type Mirror struct {
	*Model
	source   *Model
	project  Projection
	revision uint64 // of source, at the last sync
	synced   int    // the number of backends that source had synced at that revision
}

// NewMirror returns an empty mirror of the named backends of source.
func NewMirror(source *Model, backends []string, project Projection) *Mirror {
	var sources []Source
	for _, name := range backends {
		sources = append(sources, source.backend(name).Source)
	}
	m := New(sources, source.Now)
	m.Linger = source.Linger
	return &Mirror{Model: m, source: source, project: project}
}

// Sync copies the source's changes, and returns a channel that is closed by its next change. It must not be called
// concurrently.
func (m *Mirror) Sync() (changed <-chan struct{}) {
	d := m.source.Delta(m.revision)
	// A projection may hide an object until its backend is synced, so project all objects again at that point.
	if synced := CountSynced(d.Backends); synced != m.synced {
		m.synced, d = synced, m.source.Delta(0)
	}
	m.revision = d.Revision
	var projected []*Snapshot
	for _, s := range slices.Backward(d.Objects) {
		if m.backend(s.Backend.Name) == nil {
			continue
		}
		o, activity, visible := m.project(s)
		if !visible { // remove it if it was visible before
			o, activity = absent(s.Object), Activity{}
		}
		projected = append(projected, &Snapshot{Key: s.Key, Backend: s.Backend, Object: o, Activity: activity, Stale: s.Stale})
	}

	m.mu.Lock()
	defer m.mu.Unlock()
	m.copyStatus(d.Backends) // first, because snapshots refer to it
	if d.Full {
		m.bulk(func() { m.replaceAll(projected) })
	} else {
		m.putAll(projected)
	}
	return d.Changed
}

func (m *Mirror) putAll(objects []*Snapshot) {
	for _, s := range objects {
		if !s.Object.Gone() || m.log.get(s.Key) != nil {
			m.put(m.backend(s.Backend.Name), s)
		}
	}
}

func (m *Mirror) replaceAll(objects []*Snapshot) {
	start := m.revisions.Revision
	m.putAll(objects)
	for _, slot := range m.log.slots {
		if s := slot.snapshot; s.Revision <= start && !s.Object.Gone() {
			m.remove(m.backend(s.Backend.Name), s)
		}
	}
}

func (m *Mirror) copyStatus(all []Backend) {
	changed := false
	for _, status := range all {
		if b := m.backend(status.Name); b != nil {
			status.Short = b.status.Short // the source's abbreviation depends on hidden backends
			changed = changed || status != *b.current()
			b.status = status
		}
	}
	if changed {
		m.statusChanged()
	}
}
