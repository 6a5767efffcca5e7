// Package mirror keeps local copies of a store's queues and registers, built from the entries that a listing or a watch
// reports. Its types are not safe for concurrent use.
package mirror

import (
	"cmp"
	"slices"
)

// A Keyer identifies and orders the entries of a List. It is an empty struct, so that it takes no space in each list and
// a public entry type needs no exported method.
type Keyer[T any] interface {
	~struct{}
	Key(entry T) (id string, order uint64)
}

// A List is an ordered list of entries with unique IDs. It is copy-on-write: a slice that Share has returned
// never changes. Appending and removing the first entry need no copy, and any other change copies the list once.
// The zero value is an empty list.
type List[T any, K Keyer[T]] struct {
	entries []T
	shared  bool              // Share has returned entries
	orders  map[string]uint64 // sort order by ID; nil until there are more than indexThreshold entries
}

// indexThreshold is the length above which a List maintains an index. Programs that fail to clean up can
// leave thousands of entries.
const indexThreshold = 32

// Put adds an entry in order, or replaces the one with its ID.
func (l *List[T, K]) Put(entry T) {
	var keyer K
	id, order := keyer.Key(entry)
	if i := l.Find(id); i >= 0 {
		if l.order(l.entries[i]) == order {
			l.unshare()
			l.entries[i] = entry
			return
		}
		l.Remove(id) // another program has reused the ID
	}
	i := len(l.entries)
	for i > 0 && l.order(l.entries[i-1]) > order {
		i--
	}
	if i < len(l.entries) {
		l.unshare()
	}
	l.entries = slices.Insert(l.entries, i, entry)
	switch {
	case l.orders != nil:
		l.orders[id] = order
	case len(l.entries) > indexThreshold:
		l.orders = make(map[string]uint64, 2*indexThreshold)
		for _, e := range l.entries {
			id, order := keyer.Key(e)
			l.orders[id] = order
		}
	}
}

// Find returns the index of an entry, or -1.
func (l *List[T, K]) Find(id string) int {
	from := 0
	if l.orders != nil {
		order, ok := l.orders[id]
		if !ok {
			return -1
		}
		from, _ = slices.BinarySearchFunc(l.entries, order, func(e T, order uint64) int { return cmp.Compare(l.order(e), order) })
	}
	var keyer K
	for i := from; i < len(l.entries); i++ {
		if other, _ := keyer.Key(l.entries[i]); other == id {
			return i
		}
	}
	return -1
}

// Remove removes the entry with the given ID, if there is one.
func (l *List[T, K]) Remove(id string) {
	i := l.Find(id)
	switch {
	case i < 0:
		return
	case len(l.entries) == 1:
		*l = List[T, K]{}
	case i == 0:
		l.entries = l.entries[1:]
	default:
		l.unshare()
		l.entries = slices.Delete(l.entries, i, i+1)
	}
	delete(l.orders, id)
}

func (l *List[T, K]) unshare() {
	if l.shared {
		l.entries, l.shared = slices.Clone(l.entries), false
	}
}

// Share returns the entries. The caller must not modify them.
func (l *List[T, K]) Share() []T {
	l.shared = true
	return l.entries[:len(l.entries):len(l.entries)]
}

// Entries returns the list's own slice, which is valid until the list changes. If the list is never shared, the caller may
// modify the entries, except for their keys.
func (l *List[T, K]) Entries() []T { return l.entries }

// Len returns the number of entries.
func (l *List[T, K]) Len() int { return len(l.entries) }

func (l *List[T, K]) order(entry T) uint64 {
	var keyer K
	_, order := keyer.Key(entry)
	return order
}
