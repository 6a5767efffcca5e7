package live

import (
	"context"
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
	m.ctx, m.cancel = context.WithCancel(source.ctx)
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
		if !visible {
			if !m.has(s.Key) {
				continue
			}
			o, activity = absent(s.Object), Activity{} // it was visible before
		}
		projected = append(projected, &Snapshot{Key: s.Key, Backend: s.Backend, Object: o, Activity: activity, Stale: s.Stale})
	}
	acts := m.projectActs()

	m.mu.Lock()
	defer m.mu.Unlock()
	m.log.evicted = m.log.evicted || d.Evicted
	for name, byKey := range acts {
		m.backend(name).acts = byKey
	}
	m.copyStatus(d.Backends) // first, because snapshots refer to it
	if d.Full {
		m.bulk(func() { m.replaceAll(projected) })
	} else {
		m.putAll(projected)
	}
	return d.Changed
}

func (m *Mirror) has(key string) (found bool) {
	m.View(func(tx Tx) { found = tx.Get(key) != nil })
	return found
}

// projectActs returns the visible audit entries of each backend whose log has changed. The page of an absent object shows them.
func (m *Mirror) projectActs() map[string]map[string][]recipes.Act {
	changed := map[string]map[string][]recipes.Act{}
	for _, b := range m.backends {
		var source *Backend
		var acts map[string][]recipes.Act
		m.source.View(func(Tx) {
			if from := m.source.backend(b.Name); from.actsVersion != b.actsVersion {
				source, acts, b.actsVersion = from.current(), from.acts, from.actsVersion
			}
		})
		if source == nil {
			continue
		}
		changed[b.Name] = map[string][]recipes.Act{}
		for key, list := range acts {
			o := recipes.Object{Kind: list[0].Kind, Name: list[0].Name}
			if _, activity, visible := m.project(&Snapshot{Key: key, Backend: source, Object: o, Activity: Activity{Acts: list}}); visible {
				changed[b.Name][key] = activity.Acts
			}
		}
	}
	return changed
}

// putAll also stores an object that has come and gone since the last sync, because its page shows its past holds.
func (m *Mirror) putAll(objects []*Snapshot) {
	for _, s := range objects {
		m.put(m.backend(s.Backend.Name), s)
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
