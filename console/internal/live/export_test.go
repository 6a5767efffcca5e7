package live

import "slices"

// BeginListing lets tests simulate the start of a new watch.
func (w *Watcher) BeginListing() { w.beginListing() }

// LogSizes returns the sizes of the change log's three collections.
func (m *Model) LogSizes() []int {
	return []int{len(m.log.slots), m.log.order.Len(), m.log.removed.Len()}
}

// Sorted returns the listed objects that match f, without using a listing.
func (m *Model) Sorted(f Filter) (rows []*Snapshot) {
	for _, s := range m.log.slots {
		if s.listed && f.matches(s.snapshot) {
			rows = append(rows, s.snapshot)
		}
	}
	slices.SortFunc(rows, f.order.compare)
	return rows
}
