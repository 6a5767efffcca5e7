package live

import (
	"cmp"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lockctl/lockctl/internal/format/human"
	"github.com/lockctl/lockctl/recipes"
)

// An Order is a sort order for objects. Ties are broken by name and then by backend.
type Order struct {
	Column  string // "name" (or ""), "kind", "backend", "holder", "held" or "queue"
	Reverse bool   // opposite to the column's natural direction
}

var (
	// ByName is the default order.
	ByName = Order{Column: "name"}
	byAge  = Order{Column: "held"}
)

// IsDefault reports whether o is equivalent to [ByName].
func (o Order) IsDefault() bool { return o.Column == "" || o == ByName }

// String returns the order as a URL parameter, such as "held" or "-held".
func (o Order) String() string {
	if o.Reverse {
		return "-" + o.Column
	}
	return o.Column
}

func (o Order) less(a, b *Snapshot) bool { return o.compare(a, b) < 0 }

func (o Order) compare(a, b *Snapshot) int {
	if c := o.compareColumn(a, b); c != 0 { // cmp.Or would always evaluate all three comparisons
		return c
	}
	return cmp.Or(cmp.Compare(a.sortKey.name, b.sortKey.name), cmp.Compare(a.Key, b.Key))
}

func (o Order) compareColumn(a, b *Snapshot) int {
	if o.Reverse {
		a, b = b, a
	}
	x, y := a.sortKey, b.sortKey
	switch o.Column {
	case "backend":
		return cmp.Compare(x.backend, y.backend)
	case "kind":
		return cmp.Compare(strings.ToLower(string(x.kind)), strings.ToLower(string(y.kind)))
	case "holder":
		return cmp.Compare(a.HolderKey(), b.HolderKey())
	case "held":
		return cmp.Compare(x.since, y.since)
	case "queue":
		return cmp.Compare(y.waiting, x.waiting)
	}
	return cmp.Compare(x.name, y.name)
}

// A sortKey holds the values by which listings sort and filter an object. Its strings are in lower case.
type sortKey struct {
	name      string
	words     string        // the search text, unless lazyWords is set
	lazyWords func() string // the search text of an object with many entries
	kind      recipes.Kind
	backend   string
	since     int64
	waiting   int
	holder    atomic.Pointer[string] // computed on first use
	now       func() time.Time       // for computing holder
}

// eagerEntries is the number of entries up to which the search text is computed in advance, which makes filtering
// fast. For larger objects, that would make each new entry expensive.
const eagerEntries = 1000

func newSortKey(s *Snapshot, now func() time.Time) *sortKey {
	o := &s.Object
	k := &sortKey{
		name: strings.ToLower(o.Name[:min(len(o.Name), MaxName)]), kind: o.Kind, backend: strings.ToLower(s.Backend.Name),
		since: 1<<53 - 1, waiting: len(o.Entries) - o.Holding, now: now,
	}
	if at := Since(*o); !at.IsZero() {
		k.since = at.UnixMilli()
	}
	if len(o.Entries) > eagerEntries {
		k.lazyWords = sync.OnceValue(func() string { return k.orName(s.searchText) })
	} else {
		k.words = k.orName(s.searchText)
	}
	return k
}

// orName returns the result of compute, or the object's name if malformed data makes compute panic.
func (k *sortKey) orName(compute func() string) string {
	return Recover(compute, func(string) string { return k.name })
}

// Since returns when a lock was acquired or another object was last written, or the zero time if that is unknown.
func Since(o recipes.Object) time.Time {
	w, _ := recipes.WrittenOf(o.State)
	switch {
	case !IsLock(o.Kind):
		return w.At
	case o.Holding > 0:
		return o.HeldSince
	}
	return time.Time{}
}

// NameKey returns the value by which the object sorts in the name column.
func (s *Snapshot) NameKey() string { return s.sortKey.name }

// SinceKey returns the value by which the object sorts in the age column: [Since] in Unix milliseconds, or JavaScript's
// largest safe integer if that is unknown.
func (s *Snapshot) SinceKey() int64 { return s.sortKey.since }

// HolderKey returns the value by which the object sorts in the holder column: its first holder, or else its summary.
func (s *Snapshot) HolderKey() string {
	k := s.sortKey
	if k.holder.Load() == nil {
		k.holder.CompareAndSwap(nil, new(k.orName(s.holderText)))
	}
	return *k.holder.Load()
}

func (s *Snapshot) holderText() string {
	o := s.Object
	if !IsLock(o.Kind) || o.Holding == 0 {
		return strings.ToLower(short(human.Summary(o, s.sortKey.now())))
	}
	by, foreign := ownerOf(o.Entries[0])
	return strings.ToLower(strings.Join([]string{short(by.Program), short(foreign), short(by.Label), short(by.Host), pid(by)}, " "))
}

// SearchText returns the lowercase text that filters match against.
func (s *Snapshot) SearchText() string {
	if s.sortKey.lazyWords != nil {
		return s.sortKey.lazyWords()
	}
	return s.sortKey.words
}

// searchText contains the hosts, programs and labels of all entries, and further details of the first few.
func (s *Snapshot) searchText() string {
	const maxEntries, maxLength = 50, 4000
	o := s.Object
	words := []string{long(o.Name), long(o.Kind), s.Backend.Name, s.Backend.Engine}
	addOwner := func(by recipes.Owner, foreign []byte) {
		words = append(words, long(by.Program), long(by.Label), long(by.User), long(by.Host)+":"+pid(by), long(foreign))
	}
	for _, e := range o.Entries[:min(maxEntries, len(o.Entries))] {
		addOwner(ownerOf(e))
		words = append(words, long(e.Session), long(e.Part))
	}
	if w, ok := recipes.WrittenOf(o.State); ok {
		addOwner(w.By, nil)
	}
	if queue, ok := o.State.(recipes.QueueState); ok {
		for _, item := range queue.Items[:min(maxEntries, len(queue.Items))] {
			words = append(words, long(item.ID))
		}
		if queue.Pause != nil {
			words = append(words, long(queue.Pause.String()))
		}
	}
	if s.Stale {
		words = append(words, "stale")
	}
	details := human.Clip(strings.Join(words, " "), maxLength)
	if len(o.Entries) <= maxEntries && len(details) < maxLength { // it includes all owners
		return strings.ToLower(details)
	}
	return strings.ToLower(strings.Join(append(ownerNames(o.Entries), details), " "))
}

// ownerNames returns the distinct hosts, programs and labels of the entries.
func ownerNames(entries []recipes.Entry) (names []string) {
	const maxBytes = 64 << 10 // enough for more than 1,000 owners that have nothing in common
	size := 0
	seen := map[string]bool{"": true}
	for _, e := range entries {
		for _, name := range []string{e.Owner.Host, e.Owner.Program, e.Owner.Label} {
			if !seen[name] && size < maxBytes {
				seen[name] = true
				names = append(names, short(name))
				size += len(names[len(names)-1])
			}
		}
	}
	return names
}

// ownerOf returns the owner of an entry, or its raw value if another program created it.
func ownerOf(e recipes.Entry) (owner recipes.Owner, foreign []byte) {
	if e.Kind == "" {
		return owner, e.Value
	}
	return e.Owner, nil
}

func pid(o recipes.Owner) string {
	if o.PID == 0 {
		return ""
	}
	return strconv.Itoa(o.PID)
}

// short and long escape text as pages do, so that users can search for what they see.
func short[T ~string | ~[]byte](raw T) string { return human.Escape(raw, human.Short) }
func long[T ~string | ~[]byte](raw T) string  { return human.Escape(raw, human.Long) }
