package ui

import (
	"maps"
	"slices"
	"strconv"

	"github.com/a-h/templ"

	"github.com/lockctl/lockctl/console/internal/live"
	"github.com/lockctl/lockctl/recipes"
)

// kindView holds the name and the icon of a kind.
type kindView struct {
	Name safeText
	Icon string // the ID of a symbol in kindIcons
}

// knownKinds lists the kinds that have their own icon.
var knownKinds = recipes.Kinds()

func newKindView(kind recipes.Kind) kindView {
	v := kindView{Name: newText(string(kind)), Icon: "kind-lock"}
	if slices.Contains(knownKinds, kind) {
		v.Icon = "kind-" + string(kind)
	}
	return v
}

// kindsModel holds the links that filter the list by kind. Links that don't fit in the row go into an overflow menu.
type kindsModel struct{ Row, Overflow []kindLink }

// overflowCount returns the number of objects in the overflow menu.
func (m kindsModel) overflowCount() (n int) {
	for _, link := range m.Overflow {
		n += link.Count
	}
	return n
}

// maxChips is the number of links that fit in the row beside the overflow menu.
const maxChips = 9

// A kindLink leads to the list of one kind, or of all.
type kindLink struct {
	Kind    string // "" for all
	Name    string
	Icon    string // "" for all
	Count   int
	Href    templ.SafeURL
	Current bool
}

// newKindsModel returns a link to all objects, a link to all locks if there are several kinds of them, and a link for
// each kind that exists or is selected. Kinds are sorted by the order of magnitude of their counts, so that the links
// don't move when a few objects are added or removed. The selected kind is never in the overflow menu.
func newKindsModel(s Site, count live.Counts, query ListQuery) kindsModel {
	link := func(kind recipes.Kind, name, iconID string, n int) kindLink {
		return kindLink{
			Kind: string(kind), Name: name, Icon: iconID, Count: n, Current: query.Kind == kind,
			Href: templ.SafeURL(s.query(query.withKind(kind))),
		}
	}
	row := []kindLink{link("", "All", "", count.Objects)}
	locks, kinds := 0, 0
	for kind, n := range count.Kinds {
		if live.IsLock(kind) {
			locks, kinds = locks+n, kinds+1
		}
	}
	if locks > 0 && (kinds > 1 || count.Kinds[recipes.KindLock] > 0) || query.Kind == recipes.KindLock {
		row = append(row, link(recipes.KindLock, "all locks", "kind-lock", locks))
	}
	var rest []kindLink
	for _, kind := range kindOrder(count.Kinds) {
		if n := count.Kinds[kind]; kind != recipes.KindLock && (n > 0 || kind == query.Kind) {
			view := newKindView(kind)
			rest = append(rest, link(kind, view.Name.Shown, view.Icon, n))
		}
	}
	slices.SortStableFunc(rest, func(a, b kindLink) int { return len(strconv.Itoa(b.Count)) - len(strconv.Itoa(a.Count)) })
	room := maxChips - len(row)
	if len(rest) <= room+1 { // a menu takes as much room as a link
		return kindsModel{Row: append(row, rest...)}
	}
	if at := slices.IndexFunc(rest, func(l kindLink) bool { return l.Current }); at >= room {
		chosen := rest[at]
		rest = slices.Insert(slices.Delete(rest, at, at+1), room-1, chosen)
	}
	return kindsModel{Row: append(row, rest[:room]...), Overflow: rest[room:]}
}

// kindOrder returns the known kinds, followed by the unknown kinds that are present.
func kindOrder(present map[recipes.Kind]int) []recipes.Kind {
	kinds := recipes.Kinds()
	for _, kind := range slices.Sorted(maps.Keys(present)) {
		if !slices.Contains(kinds, kind) {
			kinds = append(kinds, kind)
		}
	}
	return kinds
}

// A meter shows a fraction as a row of filled and empty marks, or as a bar if Total exceeds maxMarks.
type meter struct {
	Value, Total int
}

const maxMarks = 12

// filled returns Value clamped to [0, Total]. A semaphore can exceed its limit after the limit is lowered.
func (m meter) filled() int { return min(max(m.Value, 0), m.Total) }

func (m meter) marks() []bool {
	if m.Total > maxMarks || m.Total < 1 {
		return nil
	}
	marks := make([]bool, m.Total)
	for i := range m.filled() {
		marks[i] = true
	}
	return marks
}

// A barSegment is a part of a stacked bar that is 100 units wide.
type barSegment struct {
	Class    string
	X, Width string
	Title    string
}

// barSegments divides a bar in proportion to the positive amounts. classes holds the CSS class for each amount.
func barSegments(classes []string, amounts []int) []barSegment {
	total := 0.0
	for _, n := range amounts {
		total += float64(max(n, 0))
	}
	var all []barSegment
	x := 0.0
	for i, n := range amounts {
		if n <= 0 {
			continue
		}
		width := 100 * float64(n) / total
		all = append(all, barSegment{classes[i], decimal(x), decimal(width), classes[i]})
		x += width
	}
	return all
}
