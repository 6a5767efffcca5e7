package recipes

import (
	"cmp"
	"slices"
)

// A sortedList is an ordered list of entries with unique IDs. It is copy-on-write: a slice that share has returned
// never changes. Appending and removing the first entry need no copy, and any other change copies the list once.
type sortedList[T interface {
	sortKey() (id string, order uint64)
}] struct {
	entries []T
	shared  bool              // share has returned entries
	orders  map[string]uint64 // sort order by ID; nil until there are more than indexThreshold entries
}

// indexThreshold is the length above which a sortedList maintains an index. Programs that fail to clean up can
// leave thousands of entries.
const indexThreshold = 32

// put adds an entry in order, or replaces the one with its ID.
func (s *sortedList[T]) put(entry T) {
	id, order := entry.sortKey()
	if i := s.find(id); i >= 0 {
		if orderOf(s.entries[i]) == order {
			s.unshare()
			s.entries[i] = entry
			return
		}
		s.remove(id) // another program has reused the ID
	}
	i := len(s.entries)
	for i > 0 && orderOf(s.entries[i-1]) > order {
		i--
	}
	if i < len(s.entries) {
		s.unshare()
	}
	s.entries = slices.Insert(s.entries, i, entry)
	switch {
	case s.orders != nil:
		s.orders[id] = order
	case len(s.entries) > indexThreshold:
		s.orders = make(map[string]uint64, 2*indexThreshold)
		for _, e := range s.entries {
			id, order := e.sortKey()
			s.orders[id] = order
		}
	}
}

// find returns the index of an entry, or -1.
func (s *sortedList[T]) find(id string) int {
	from := 0
	if s.orders != nil {
		order, ok := s.orders[id]
		if !ok {
			return -1
		}
		from, _ = slices.BinarySearchFunc(s.entries, order, func(e T, order uint64) int { return cmp.Compare(orderOf(e), order) })
	}
	for i := from; i < len(s.entries); i++ {
		if other, _ := s.entries[i].sortKey(); other == id {
			return i
		}
	}
	return -1
}

func (s *sortedList[T]) remove(id string) {
	i := s.find(id)
	switch {
	case i < 0:
		return
	case len(s.entries) == 1:
		*s = sortedList[T]{}
	case i == 0:
		s.entries = s.entries[1:]
	default:
		s.unshare()
		s.entries = slices.Delete(s.entries, i, i+1)
	}
	delete(s.orders, id)
}

func (s *sortedList[T]) unshare() {
	if s.shared {
		s.entries, s.shared = slices.Clone(s.entries), false
	}
}

// share returns the entries. The caller must not modify them.
func (s *sortedList[T]) share() []T {
	s.shared = true
	return s.entries[:len(s.entries):len(s.entries)]
}

func orderOf[T interface {
	sortKey() (id string, order uint64)
}](entry T) uint64 {
	_, order := entry.sortKey()
	return order
}
