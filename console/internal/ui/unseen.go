package ui

import (
	"cmp"
	"slices"
	"strings"

	"github.com/lockctl/lockctl/console/internal/live"
	"github.com/lockctl/lockctl/recipes"
)

const maxAlike = 3 // suggestions for an unknown name

// A hint helps a user who has opened the page of an unknown object.
type hint struct {
	Alike []rowModel // objects with similar names
	Last  sentence   // the last holder in the history, or nil
}

// newHint returns the hint for the view's object, or nil if the object is known. lastHold may be nil.
func (r Renderer) newHint(v View, lastHold func() recipes.HoldRecord) (h *hint) {
	var all []*live.Snapshot
	r.Pages.Model.View(func(tx live.Tx) {
		if _, unseen := tx.Unseen(v.Backend, v.Object); unseen {
			h, all = &hint{}, tx.All()
		}
	})
	for _, s := range alike(v.Object.Name, all) {
		h.Alike = append(h.Alike, newGoneRow(r.Site, s))
	}
	if h == nil || lastHold == nil {
		return h
	}
	if last := lastHold(); !last.Granted.IsZero() {
		by := recipes.Entry{Kind: last.Kind, Owner: last.Owner}
		h.Last = sentence{}.say("The last recorded holder was ").owner(by).say(", which acquired it ").ago(last.Granted.At).say(".")
	}
	return h
}

// alike returns the objects whose names are nearly that one, the nearest first.
func alike(name string, all []*live.Snapshot) []*live.Snapshot {
	type match struct {
		*live.Snapshot
		far int
	}
	var found []match
	name = strings.ToLower(name)
	for _, s := range all {
		if far, ok := distance(name, s.NameKey()); ok {
			found = append(found, match{s, far})
		}
	}
	slices.SortFunc(found, func(a, b match) int { return cmp.Or(a.far-b.far, cmp.Compare(a.Key, b.Key)) })
	var nearest []*live.Snapshot
	for _, m := range found[:min(len(found), maxAlike)] {
		nearest = append(nearest, m.Snapshot)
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
