package live

import (
	"runtime"
	"slices"
	"sort"
	"strings"

	"github.com/tidwall/btree"

	"github.com/lockctl/lockctl/recipes"
)

// A Filter selects and sorts objects. Equivalent filters are equal. Create one with [NewFilter].
type Filter struct {
	Kind    recipes.Kind // a comma-separated list, or "" for all kinds; KindLock selects all kinds of lock
	Backend string       // "" for all backends
	words   string       // in lower case, separated by single spaces
	terms   terms
	order   Order
}

// NewFilter returns a filter for the objects that match search text; see [ParseSearch].
func NewFilter(text string, kind recipes.Kind, backend string, order Order) Filter {
	if order.IsDefault() {
		order = ByName
	}
	search := ParseSearch(text)
	return Filter{kind, backend, strings.Join(search.Words, " "), joinTerms(search.Terms), order}
}

func (f Filter) matchesAll() bool {
	return f.words == "" && f.terms == "" && f.Kind == "" && f.Backend == ""
}

// narrows reports whether f selects a subset of what other selects, in the same order.
func (f Filter) narrows(other Filter) bool {
	for word := range strings.FieldsSeq(other.words) {
		if !strings.Contains(f.words, word) {
			return false
		}
	}
	return f.order == other.order && (other.terms == "" || other.terms == f.terms) &&
		(other.Kind == "" || other.Kind == f.Kind) && (other.Backend == "" || other.Backend == f.Backend)
}

func (f Filter) matchesKind(kind recipes.Kind) bool {
	for wanted := range strings.SplitSeq(string(f.Kind), ",") {
		if recipes.Kind(wanted) == kind || recipes.Kind(wanted) == recipes.KindLock && IsLock(kind) {
			return true
		}
	}
	return false
}

func (f Filter) matches(s *Snapshot) bool {
	if f.Kind != "" && !f.matchesKind(s.sortKey.kind) {
		return false
	}
	if f.Backend != "" && f.Backend != s.Backend.Name {
		return false
	}
	for word, rest := "", f.words; rest != ""; {
		if word, rest, _ = strings.Cut(rest, " "); !strings.Contains(s.SearchText(), word) {
			return false
		}
	}
	return f.terms == "" || f.terms.match(s.Object)
}

// Find returns up to limit existing objects that match the filter, and the total number of matches.
func (tx Tx) Find(f Filter, limit int) (objects []*Snapshot, found int) {
	l := tx.m.acquire(f)
	defer tx.m.release(l)
	objects = make([]*Snapshot, 0, min(limit, l.found()))
	l.rows.Scan(func(s *Snapshot) bool {
		if !s.Object.Gone() {
			objects = append(objects, s)
		}
		return len(objects) < limit
	})
	return objects, l.found()
}

// A listing is a sorted index of the objects that match a filter. All readers with the same filter share one listing,
// which the model updates incrementally while it is in use. The model's mutex guards it.
type listing struct {
	Filter
	rows      *btree.BTreeG[*Snapshot]
	lingering int // rows of removed objects; see Model.Linger
	refs      int
	windows   []*Window
}

func newTree(o Order) *btree.BTreeG[*Snapshot] {
	return btree.NewBTreeGOptions(o.less, btree.Options{NoLocks: true})
}

// acquire returns the listing for a filter, which stays up to date until it is released.
func (m *Model) acquire(f Filter) *listing {
	l := m.listings[f]
	if l == nil {
		l = &listing{Filter: f}
		m.listings[f] = l
		m.load(l)
	}
	l.refs++
	return l
}

func (m *Model) release(l *listing) {
	l.refs--
	if l.refs == 0 {
		delete(m.listings, l.Filter)
	}
}

// load fills a listing. To avoid sorting, it starts from a more general listing if there is one.
func (m *Model) load(l *listing) {
	var rows []*Snapshot
	switch root := (Filter{order: ByName}); {
	case l.Filter == root:
		for _, s := range m.log.slots {
			if s.listed {
				rows = append(rows, s.snapshot)
			}
		}
		slices.SortFunc(rows, ByName.compare)
	case l.matchesAll():
		rows = m.listings[root].rows.Items()
		slices.SortStableFunc(rows, l.order.compareColumn)
	default:
		all := m.acquire(Filter{order: l.order})
		rows = m.smallestSuperset(l.Filter, all).rows.Items()
		m.release(all)
	}
	l.rows, l.lingering = newTree(l.order), 0
	for chunk := range slices.Chunk(rows, prefetchSize) {
		prefetch(chunk)
		for _, s := range chunk {
			if l.matches(s) {
				l.rows.Load(s)
				if s.Object.Gone() {
					l.lingering++
				}
			}
		}
	}
	l.wakeAll()
}

// prefetchSize is how many snapshots fit into an L1 cache.
const prefetchSize = 64

// prefetch loads the data that a filter reads into the CPU cache. Snapshots are scattered across the heap, and these
// short loops overlap the cache misses, which makes filtering three times as fast. See BenchmarkFilter.
func prefetch(rows []*Snapshot) {
	read := 0
	for _, s := range rows {
		read += len(s.Object.Entries) + len(s.sortKey.words)
	}
	for _, s := range rows {
		if k := s.sortKey; k.name != "" && k.words != "" {
			read += int(k.name[0] + k.words[0] + k.words[len(k.words)-1])
		}
	}
	runtime.KeepAlive(read) // keeps the compiler from removing the loops
}

// smallestSuperset returns the shortest listing that contains all matches of f. While a user types, that is the listing
// for the previous keystroke.
func (m *Model) smallestSuperset(f Filter, all *listing) *listing {
	best := all
	for _, l := range m.listings {
		if l.rows != nil && l.rows.Len() < best.rows.Len() && f.narrows(l.Filter) {
			best = l
		}
	}
	return best
}

// relist replaces prev with next in all sorted indexes. Either may be nil.
func (m *Model) relist(b *backend, prev, next *Snapshot) {
	if m.inBulk {
		return
	}
	for _, l := range m.listings {
		l.replace(prev, next)
	}
	if prev != nil && isTransientHold(prev.Object) {
		b.longest.Delete(prev)
	}
	if next != nil && isTransientHold(next.Object) {
		b.longest.Set(next)
	}
}

// rebuildListings rebuilds all sorted indexes.
func (m *Model) rebuildListings() {
	var stages [3][]*listing // each stage is loaded from the earlier ones
	for f, l := range m.listings {
		l.rows = nil
		switch {
		case f == Filter{order: ByName}:
			stages[0] = append(stages[0], l)
		case f.matchesAll():
			stages[1] = append(stages[1], l)
		default:
			stages[2] = append(stages[2], l)
		}
	}
	for _, l := range slices.Concat(stages[:]...) {
		m.load(l)
	}
	for _, b := range m.backends {
		b.longest.Clear()
	}
	for _, s := range m.log.slots {
		if isTransientHold(s.snapshot.Object) {
			m.backend(s.snapshot.Backend.Name).longest.Set(s.snapshot)
		}
	}
}

// replace replaces prev with next and wakes the affected windows. A row that keeps its position costs one lookup.
func (l *listing) replace(prev, next *Snapshot) {
	was, is := prev != nil && l.matches(prev), next != nil && l.matches(next)
	if was && prev.Object.Gone() {
		l.lingering--
	}
	moved := was && (!is || l.order.compare(prev, next) != 0)
	if moved {
		l.rows.Delete(prev)
	}
	if is {
		l.rows.Set(next)
	}
	if is && next.Object.Gone() {
		l.lingering++
	}
	for _, w := range l.windows {
		if len(w.changed) == 0 && (w.pinned || moved && w.covers(prev) || is && w.covers(next)) {
			w.wake()
		}
	}
}

func (l *listing) wakeAll() {
	for _, w := range l.windows {
		w.wake()
	}
}

// found returns the number of existing objects in the listing.
func (l *listing) found() int { return l.rows.Len() - l.lingering }

// rank returns the number of rows that sort before s, which need not be in the listing.
func (l *listing) rank(s *Snapshot) int {
	return sort.Search(l.rows.Len(), func(i int) bool {
		row, _ := l.rows.GetAt(i)
		return !l.order.less(row, s)
	})
}

// slice returns up to n rows, starting at index i.
func (l *listing) slice(i, n int) []*Snapshot {
	first, ok := l.rows.GetAt(i)
	if !ok || n <= 0 {
		return nil
	}
	rows := make([]*Snapshot, 0, min(n, l.rows.Len()-i))
	l.rows.Ascend(first, func(s *Snapshot) bool {
		rows = append(rows, s)
		return len(rows) < n
	})
	return rows
}
