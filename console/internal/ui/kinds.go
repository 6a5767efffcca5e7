package ui

import (
	"maps"
	"slices"
	"strconv"

	"github.com/a-h/templ"

	"github.com/lockctl/lockctl/console/internal/live"
	"github.com/lockctl/lockctl/recipes"
)

// kindView is a kind as it is shown: by a word and by a shape.
type kindView struct {
	Word  safeText
	Shape string // the ID of the shape, see kindShapes
}

// knownKinds have shapes of their own.
var knownKinds = recipes.Kinds()

func newKindView(kind recipes.Kind) kindView {
	v := kindView{Word: newText(string(kind)), Shape: "kind-lock"}
	if slices.Contains(knownKinds, kind) {
		v.Shape = "kind-" + string(kind)
	}
	return v
}

// kindsModel is the links that filter the list by kind: those that stand in a row, and the rest, which are in a menu.
type kindsModel struct{ Row, Rest []kindLink }

// maxChips is how many links stand in a row, which has room for that many beside the menu.
const maxChips = 9

// A kindLink leads to the list of one kind, or of all.
type kindLink struct {
	Kind    string // "" for all
	Name    string // for people
	Shape   string // "" for all
	Count   int
	Href    templ.SafeURL
	Current bool
}

// newKindsModel has a link for all objects, one for all locks if these are of several
// kinds, and one for each kind that there is, or that is wanted. Kinds of which there are ten times as many come first, and
// the wanted one is never in the menu: so links stay where they are while a few objects come and go.
func newKindsModel(s Site, count live.Counts, query ListQuery) kindsModel {
	link := func(kind recipes.Kind, name, shape string, n int) kindLink {
		return kindLink{
			Kind: string(kind), Name: name, Shape: shape, Count: n, Current: query.Kind == kind,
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
		row = append(row, link(recipes.KindLock, "locks", "kind-lock", locks))
	}
	var rest []kindLink
	for _, kind := range kindOrder(count.Kinds) {
		if n := count.Kinds[kind]; kind != recipes.KindLock && (n > 0 || kind == query.Kind) {
			view := newKindView(kind)
			rest = append(rest, link(kind, view.Word.Shown, view.Shape, n))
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
	return kindsModel{Row: append(row, rest[:room]...), Rest: rest[room:]}
}

// current is the value of aria-current.
func current(is bool) string {
	if is {
		return "true"
	}
	return "false"
}

// kindOrder is the order in which kinds are shown: first those that are known.
func kindOrder(present map[recipes.Kind]int) []recipes.Kind {
	kinds := recipes.Kinds()
	for _, kind := range slices.Sorted(maps.Keys(present)) {
		if !slices.Contains(kinds, kind) {
			kinds = append(kinds, kind)
		}
	}
	return kinds
}

// A meter pictures how much of a whole there is: as marks of which some are filled, or
// as a bar if they are many.
type meter struct {
	Full, Whole int
}

// maxMarks is how many marks a meter has at the most.
const maxMarks = 12

// filled is how much is shown as full, whatever is said: of a semaphore more permits can be held than there
// are, when their number was lowered.
func (m meter) filled() int { return min(max(m.Full, 0), m.Whole) }

func (m meter) marks() []bool {
	if m.Whole > maxMarks || m.Whole < 1 {
		return nil
	}
	marks := make([]bool, m.Whole)
	for i := range m.filled() {
		marks[i] = true
	}
	return marks
}

// A barSegment is a part of a bar of 100 units.
type barSegment struct {
	Class    string
	X, Width string
	Title    string
}

// barSegments divides a bar among amounts, each of which is seen if it is above zero.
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
