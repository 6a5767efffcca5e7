package live

import "slices"

// A Range selects the rows of a [Window].
type Range struct {
	Filter       Filter
	First, Count int
	// Pinned keeps the current rows in their current order, because the user may be about to click one.
	Pinned bool
}

// A Viewport is the content of a [Window] at one revision.
type Viewport struct {
	Rows     []*Snapshot
	First    int  // the index of the first row in the list
	Length   int  // the number of rows in the list, including lingering ones
	Found    int  // the number of existing objects that match the filter
	Total    int  // the number of objects on the filter's backends
	Unsorted bool // Rows would be different if the window were not pinned
}

// A Window is the part of a sorted list that one browser displays. Only changes to that part wake it. A window that is
// scrolled down stays anchored to its first row when rows are added or removed above it.
//
// Its methods must not be called concurrently.
type Window struct {
	model   *Model
	changed chan struct{}
	want    Range
	jumped  bool      // the next read starts at want.First, regardless of the anchor and of pinned rows
	anchor  *Snapshot // the first row; nil at either end of the list

	// The model's mutex guards the result of the last read, which determines the changes that wake the window.
	list           *listing
	rows           []*Snapshot
	atStart, atEnd bool
	pinned         bool
}

// NewWindow returns an empty window. The caller must close it.
func (m *Model) NewWindow() *Window {
	return &Window{model: m, changed: make(chan struct{}, 1), jumped: true}
}

// SetRange selects the rows for the next read. Unless the user has scrolled or the filter has changed, the window keeps
// its anchor and its pinned rows.
func (w *Window) SetRange(r Range, scrolled bool) {
	w.jumped = w.jumped || scrolled || r.Filter != w.want.Filter
	w.want = r
}

// Filter returns the filter of the window's range.
func (w *Window) Filter() Filter { return w.want.Filter }

// Changed returns a channel that receives a value when the window's rows or a backend's status may have changed since
// the last read.
func (w *Window) Changed() <-chan struct{} { return w.changed }

// Close releases the window's listing.
func (w *Window) Close() { w.model.View(func(Tx) { w.detach() }) }

// Read returns the current content of a window.
func (tx Tx) Read(w *Window) Viewport {
	select {
	case <-w.changed:
	default:
	}
	want := &w.want
	if w.list == nil || w.list.Filter != want.Filter {
		l := tx.m.acquire(want.Filter) // before detach, so that the new listing can be derived from the old one
		w.detach()
		w.list, l.windows = l, append(l.windows, w)
	}
	if w.anchor != nil && !w.jumped {
		want.First = w.list.rank(w.anchor)
	}
	v := Viewport{Length: w.list.rows.Len(), Found: w.list.found()}
	for _, b := range tx.m.selected(want.Filter.Backend) {
		v.Total += b.counts.Objects
	}
	last := max(0, v.Length-want.Count)
	v.First = min(want.First, last)
	v.Rows = w.list.slice(v.First, want.Count)
	w.atStart, w.atEnd, w.anchor = v.First == 0, want.First >= last, nil
	if !w.atStart && !w.atEnd && len(v.Rows) > 0 {
		w.anchor = v.Rows[0]
	}
	if sorted := v.Rows; want.Pinned && !w.jumped {
		v.Rows = w.pinnedRows(sorted)
		v.Unsorted = !SameKeys(v.Rows, sorted)
	}
	w.rows, w.pinned, w.jumped = v.Rows, want.Pinned, false
	return v
}

// pinnedRows returns the current snapshots of the window's rows, and fills any remaining space from sorted.
func (w *Window) pinnedRows(sorted []*Snapshot) []*Snapshot {
	rows := make([]*Snapshot, 0, len(sorted))
	present := make(map[string]bool, len(w.rows))
	for _, s := range w.rows {
		if current := w.model.log.get(s.Key); current != nil {
			s = current
		}
		rows, present[s.Key] = append(rows, s), true
	}
	for _, s := range sorted {
		if !present[s.Key] && len(rows) < w.want.Count {
			rows = append(rows, s)
		}
	}
	return rows
}

func (w *Window) detach() {
	if w.list != nil {
		w.list.windows = slices.DeleteFunc(w.list.windows, func(other *Window) bool { return other == w })
		w.model.release(w.list)
	}
}

func (w *Window) wake() {
	select {
	case w.changed <- struct{}{}:
	default:
	}
}

// covers reports whether s sorts into the window.
func (w *Window) covers(s *Snapshot) bool {
	less := w.list.order.less
	return len(w.rows) == 0 || (w.atStart || !less(s, w.rows[0])) && (w.atEnd || !less(w.rows[len(w.rows)-1], s))
}

// SameKeys reports whether a and b list the same objects in the same order.
func SameKeys(a, b []*Snapshot) bool {
	return slices.EqualFunc(a, b, func(x, y *Snapshot) bool { return x == y || x.Key == y.Key })
}
