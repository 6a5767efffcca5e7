package console

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"time"

	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/record"
)

const (
	maxAlike     = 3               // names that are offered for one that nothing has
	pastPatience = 2 * time.Second // for the record, on a page that is complete without it
)

// objectPart is the view's object on its own page, or that nothing of its name was seen.
func (h *hub) objectPart(v view) part {
	since, unseen := h.unseen(v)
	if !unseen {
		return h.lookup(v).part(v)
	}
	return newPart(h.revision, "object", unseenDetail(newText(v.object.Name), newKindView(v.object.Kind), since))
}

// unseen reports whether there was nothing of the view's name since a moment, which is zero if the hub has forgotten some
// of what has gone.
func (h *hub) unseen(v view) (since time.Time, ok bool) {
	b := h.backendOf(v.backend.Name)
	if h.slots[v.key()] != nil || b == nil || b.state != stateLive || len(b.acts[v.key()]) > 0 {
		return since, false
	}
	if !h.forgot {
		since = b.since
		if h.began.After(since) {
			since = h.began
		}
	}
	return since, true
}

// A hint is what may help who asks for a name that nothing has.
type hint struct {
	Alike []rowModel // objects with names that are nearly the same
	Last  sentence   // who had it last, as the record knows; nil for nobody
}

// hintFor looks for what may be meant; nil if there is something of the name.
func (c *Console) hintFor(ctx context.Context, who visitor, v view) *hint {
	h := who.hub
	h.mu.Lock()
	_, unseen := h.unseen(v)
	var all []*card
	for _, s := range h.slots {
		if unseen {
			all = append(all, s.card)
		}
	}
	h.mu.Unlock()
	if !unseen {
		return nil
	}
	hint := &hint{}
	for _, c := range alike(v.object.Name, all) {
		hint.Alike = append(hint.Alike, newGoneRow(c))
	}
	if c.opts.Record == nil {
		return hint
	}
	ctx, cancel := context.WithTimeout(ctx, pastPatience)
	defer cancel()
	q := record.Query{Name: v.object.Name, Kinds: []recipes.Kind{v.object.Kind.Family()}, Backend: c.recorded(v.backend.Name), Limit: 1}
	for last, err := range c.historyFor(who).Holds(ctx, q) {
		if err == nil && !last.Granted.IsZero() {
			by := recipes.Entry{Kind: last.Kind, Owner: last.Owner}
			hint.Last = sentence{}.say("The last recorded holder was ").owner(by).say(", which acquired it ").ago(last.Granted.At).say(".")
		}
	}
	return hint
}

// alike returns the objects whose names are nearly that one, the nearest first.
func alike(name string, all []*card) []*card {
	type match struct {
		*card
		far int
	}
	var found []match
	name = strings.ToLower(name)
	for _, c := range all {
		if far, ok := distance(name, c.place.name); ok {
			found = append(found, match{c, far})
		}
	}
	slices.SortFunc(found, func(a, b match) int { return cmp.Or(a.far-b.far, cmp.Compare(a.key, b.key)) })
	var nearest []*card
	for _, m := range found[:min(len(found), maxAlike)] {
		nearest = append(nearest, m.card)
	}
	return nearest
}

// distance is how many letters have to be changed, left out or put in to make one name of another, if those are few; or
// one begins with the other.
func distance(a, b string) (int, bool) {
	most := min(1+min(len(a), len(b))/5, 3)
	if len(a) > len(b) {
		a, b = b, a
	}
	if len(b)-len(a) > most {
		return most + len(b) - len(a), len(a) >= 3 && strings.HasPrefix(b, a)
	}
	row := make([]int, len(b)+1)
	for j := range row {
		row[j] = j
	}
	for i := range len(a) {
		before, nearest := row[0], i+1
		row[0] = i + 1
		for j := range len(b) {
			change := before
			if a[i] != b[j] {
				change++
			}
			before = row[j+1]
			row[j+1] = min(change, before+1, row[j]+1)
			nearest = min(nearest, row[j+1])
		}
		if nearest > most {
			return 0, false
		}
	}
	return row[len(b)], row[len(b)] <= most
}
