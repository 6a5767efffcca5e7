package console

import (
	"runtime"
	"slices"
	"sort"
	"strings"

	"github.com/tidwall/btree"

	"github.com/lockctl/lockctl/recipes"
)

// A listing is the objects that a filter has, in an order. The hub keeps it up to date as long as somebody
// uses it; whoever has the same filter and order shares it. The hub's mutex guards it.
type listing struct {
	filter
	cards *btree.BTreeG[*card]
	gone  int // objects in it that have gone, see linger
	users int
	panes []*pane // those of the users that are told of changes
}

// A filter says which objects a listing has, and in which order.
type filter struct {
	words   string // which an object must all have, in lower case
	kind    recipes.Kind
	cluster string // the name of a backend, "" for all
	order   order
}

func newFilter(q listQuery) filter {
	f := filter{words: strings.Join(strings.Fields(strings.ToLower(q.text)), " "), kind: q.kind, cluster: q.cluster, order: q.order}
	if f.order.isDefault() {
		f.order = byName
	}
	return f
}

// all reports whether every object matches.
func (f filter) all() bool { return f.words == "" && f.kind == "" && f.cluster == "" }

// narrows reports whether all that the filter lets through is let through by another one too, in the same order.
func (f filter) narrows(other filter) bool {
	for word := range strings.FieldsSeq(other.words) {
		if !strings.Contains(f.words, word) {
			return false
		}
	}
	return f.order == other.order && (other.kind == "" || other.kind == f.kind) && (other.cluster == "" || other.cluster == f.cluster)
}

// matches reports whether an object is of the kind and the cluster, "" being all, and has all words.
func (f filter) matches(c *card) bool {
	if f.kind != "" && !ofKind(c.place.kind, f.kind) || f.cluster != "" && f.cluster != c.backend.Name {
		return false
	}
	for word, rest := "", f.words; rest != ""; {
		if word, rest, _ = strings.Cut(rest, " "); !strings.Contains(c.place.search(), word) {
			return false
		}
	}
	return true
}

func sortedBy(o order) *btree.BTreeG[*card] {
	return btree.NewBTreeGOptions(o.before, btree.Options{NoLocks: true}) // the hub's mutex guards it
}

// use returns the listing of a filter, which is kept up to date until it has been released.
func (h *hub) use(f filter) *listing {
	l := h.listings[f]
	if l == nil {
		l = &listing{filter: f}
		h.listings[f] = l
		h.load(l)
	}
	l.users++
	return l
}

// load fills a listing. What is sorted already need not be sorted again.
func (h *hub) load(l *listing) {
	var cards []*card
	switch unsorted := (filter{order: byName}); {
	case l.filter == unsorted:
		for _, s := range h.slots {
			if s.shown {
				cards = append(cards, s.card)
			}
		}
		slices.SortFunc(cards, byName.compare)
	case l.all():
		cards = h.use(unsorted).cards.Items()
		h.release(h.listings[unsorted])
		slices.SortStableFunc(cards, l.order.byColumn)
	default:
		all := h.use(filter{order: l.order})
		cards = h.closest(l.filter, all).cards.Items()
		h.release(all)
	}
	l.cards, l.gone = sortedBy(l.order), 0
	for some := range slices.Chunk(cards, prefetched) {
		prefetch(some)
		for _, c := range some {
			l.add(c)
		}
	}
	for _, p := range l.panes {
		p.wake()
	}
}

// add appends an object, if the filter has it.
func (l *listing) add(c *card) {
	if !l.matches(c) {
		return
	}
	l.cards.Load(c)
	if c.object.Gone() {
		l.gone++
	}
}

// prefetched is how many cards fit into a processor's nearest cache.
const prefetched = 64

// prefetch reads what add will look at. Cards lie all over the memory, and in such short loops the processor waits for
// many of them at once: that makes a filter three times as fast, see BenchmarkFilter.
func prefetch(cards []*card) {
	read := 0
	for _, c := range cards {
		read += len(c.object.Entries) + len(c.place.words)
	}
	for _, c := range cards {
		if p := c.place; p.name != "" && p.words != "" {
			read += int(p.name[0] + p.words[0] + p.words[len(p.words)-1])
		}
	}
	runtime.KeepAlive(read) // or the compiler would leave it all out
}

// closest returns the shortest listing that has all that a filter lets through: while somebody types, that of the word
// before its last letter.
func (h *hub) closest(f filter, all *listing) *listing {
	found := all
	for _, l := range h.listings {
		if l.cards != nil && l.cards.Len() < found.cards.Len() && f.narrows(l.filter) {
			found = l
		}
	}
	return found
}

func (h *hub) release(l *listing) {
	if l.users--; l.users == 0 {
		delete(h.listings, l.filter)
	}
}

// relist has all listings show an object as it is now. Either card is nil if there is none.
func (h *hub) relist(before, now *card) {
	if h.busy {
		return
	}
	for _, l := range h.listings {
		l.replace(before, now)
	}
	if before != nil && passing(before.object) {
		h.backendOf(before.backend.Name).longest.Delete(before)
	}
	if now != nil && passing(now.object) {
		h.backendOf(now.backend.Name).longest.Set(now)
	}
}

// relistAll is relist for all objects, which takes less than one after the other.
func (h *hub) relistAll() {
	stages := [3][]*listing{}
	for f, l := range h.listings {
		switch {
		case f == filter{order: byName}:
			stages[0] = append(stages[0], l)
		case f.all():
			stages[1] = append(stages[1], l)
		default:
			stages[2] = append(stages[2], l)
		}
	}
	sorted := slices.Concat(stages[:]...) // each is made from those before
	for _, l := range sorted {
		l.cards = nil
	}
	for _, l := range sorted {
		h.load(l)
	}
	for _, b := range h.backends {
		b.longest.Clear()
	}
	for _, s := range h.slots {
		if passing(s.card.object) {
			h.backendOf(s.card.backend.Name).longest.Set(s.card)
		}
	}
}

// replace has the listing show an object as it is now. An object that stays in its place is looked for once.
func (l *listing) replace(before, now *card) {
	was, is := before != nil && l.matches(before), now != nil && l.matches(now)
	if was && before.object.Gone() {
		l.gone--
	}
	left := was && (!is || l.order.before(before, now) || l.order.before(now, before))
	if left {
		l.cards.Delete(before)
	}
	if is {
		l.cards.Set(now)
	}
	if is && now.object.Gone() {
		l.gone++
	}
	for _, p := range l.panes {
		if len(p.woken) == 0 && (p.still || left && p.spans(before) || is && p.spans(now)) {
			p.wake()
		}
	}
}

// found is how many objects there are that the filter has.
func (l *listing) found() int { return l.cards.Len() - l.gone }

// rank is how many cards stand before one, which may have left.
func (l *listing) rank(c *card) int {
	return sort.Search(l.cards.Len(), func(i int) bool {
		at, _ := l.cards.GetAt(i)
		return !l.order.before(at, c)
	})
}

// cut returns up to n cards from the i-th on.
func (l *listing) cut(i, n int) []*card {
	first, ok := l.cards.GetAt(i)
	if !ok || n <= 0 {
		return nil
	}
	cards := make([]*card, 0, min(n, l.cards.Len()-i))
	l.cards.Ascend(first, func(c *card) bool {
		cards = append(cards, c)
		return len(cards) < n
	})
	return cards
}

// find returns up to n objects that a filter has, how many it has, and the revision at which that is so.
func (h *hub) find(f filter, n int) (cards []*card, found int, revision uint64) {
	h.mu.Lock()
	defer h.mu.Unlock()
	l := h.use(f)
	defer h.release(l)
	cards = make([]*card, 0, min(n, l.found()))
	l.cards.Scan(func(c *card) bool {
		if !c.object.Gone() {
			cards = append(cards, c)
		}
		return len(cards) < n
	})
	return cards, l.found(), h.revision
}
