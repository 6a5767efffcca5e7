package ui

import (
	"cmp"
	"slices"
	"strings"

	"github.com/lockctl/lockctl/console/internal/live"
	"github.com/lockctl/lockctl/recipes"
)

const maxSuggestions = 3 // suggestions for an unknown name

// A hint helps a user who has opened the page of an unknown object.
type hint struct {
	Similar    []rowModel // objects with similar names
	LastHolder sentence   // the last holder in the history, or nil
}

// newHint returns the hint for the view's object, or nil if the object is known.
func (r Renderer) newHint(v View) (h *hint) {
	var all []*live.Snapshot
	r.Pages.Model.View(func(tx live.Tx) {
		limiter, _ := v.idleKey(tx)
		if _, unseen := tx.Unseen(v.Backend, v.Object); unseen && limiter == nil {
			h, all = &hint{}, tx.All()
		}
	})
	for _, s := range similarObjects(v.Object.Name, all) {
		h.Similar = append(h.Similar, newGoneRow(r.Site, s))
	}
	if h == nil || v.Object.Kind == recipes.KindElection { // the part "past" names the last leader
		return h
	}
	holds, _ := v.Viewer.history() // the hint is optional
	if last := lastGranted(holds); !last.Granted.IsZero() {
		h.LastHolder = describeLastHolder(last)
	}
	return h
}

// similarObjects returns up to maxSuggestions objects whose names resemble name, closest first.
func similarObjects(name string, all []*live.Snapshot) []*live.Snapshot {
	type match struct {
		*live.Snapshot
		distance int
	}
	var found []match
	name = strings.ToLower(name)
	for _, s := range all {
		if distance, ok := nameDistance(name, s.NameKey()); ok {
			found = append(found, match{s, distance})
		}
	}
	slices.SortFunc(found, func(a, b match) int { return cmp.Or(a.distance-b.distance, cmp.Compare(a.Key, b.Key)) })
	var nearest []*live.Snapshot
	for _, m := range found[:min(len(found), maxSuggestions)] {
		nearest = append(nearest, m.Snapshot)
	}
	return nearest
}

// nameDistance returns the Levenshtein distance between two names, and reports whether they are similar: the distance
// is small for their length, or one is a prefix of the other. A match by prefix alone ranks behind the others.
func nameDistance(a, b string) (int, bool) {
	limit := min(1+min(len(a), len(b))/5, 3)
	if len(a) > len(b) {
		a, b = b, a
	}
	if len(b)-len(a) > limit {
		return limit + len(b) - len(a), len(a) >= 3 && strings.HasPrefix(b, a)
	}
	row := make([]int, len(b)+1)
	for j := range row {
		row[j] = j
	}
	for i := range len(a) {
		diagonal, rowMin := row[0], i+1
		row[0] = i + 1
		for j := range len(b) {
			substitution := diagonal
			if a[i] != b[j] {
				substitution++
			}
			diagonal = row[j+1]
			row[j+1] = min(substitution, diagonal+1, row[j]+1)
			rowMin = min(rowMin, row[j+1])
		}
		if rowMin > limit {
			return 0, false
		}
	}
	return row[len(b)], row[len(b)] <= limit
}
