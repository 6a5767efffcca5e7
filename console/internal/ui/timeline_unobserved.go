package ui

import (
	"cmp"
	"slices"

	"github.com/lockctl/lockctl/internal/format/human"
	"github.com/lockctl/lockctl/recipes"
)

// An unobservedBand is an interval within which holds started or ended at unknown times. Those holds usually followed
// each other, so they share one bar: a bar for each would show them as simultaneous.
type unobservedBand struct {
	from, to float64
	holds    []*recipes.HoldRecord
}

// addUnobserved notes the intervals in which a hold started or ended.
func (t *track) addUnobserved(h *recipes.HoldRecord, parts []holdPart) {
	for _, p := range parts {
		if from, to := t.position(p.from), t.position(p.until); p.until.After(p.from) && from <= 100 && to >= 0 {
			from = min(max(from, 0), 100-minBarWidth)
			t.unobserved = append(t.unobserved, unobservedBand{from, max(min(to, 100), from+minBarWidth), []*recipes.HoldRecord{h}})
		}
	}
}

// drawUnobserved merges the overlapping intervals, and draws each result across all rows of holds.
func (t *track) drawUnobserved(height int) {
	slices.SortStableFunc(t.unobserved, func(a, b unobservedBand) int { return cmp.Compare(a.from, b.from) })
	var bands []unobservedBand
	for _, b := range t.unobserved {
		if last := len(bands) - 1; last >= 0 && b.from <= bands[last].to {
			bands[last].to, bands[last].holds = max(bands[last].to, b.to), append(bands[last].holds, b.holds...)
		} else {
			bands = append(bands, b)
		}
	}
	for _, b := range bands {
		distinct := map[*recipes.HoldRecord]bool{}
		for _, h := range b.holds {
			distinct[h] = true
		}
		bar := t.newBar(rowBar{b.from, b.to, "maybe", len(distinct), b.holds[0]}, trackPadding, height)
		if len(distinct) > 1 {
			bar.Title = human.Count(len(distinct), "hold") + " started or ended within this period, at unknown times; select the bar to list them"
			if b.to-b.from >= minLabelWidth {
				bar.Label = "holder unknown"
			}
		} else if bar.Label != "" {
			bar.Label = "possibly " + bar.Label
		}
		t.Bars = append(t.Bars, bar)
	}
}

// missesShortEvents reports whether a backend's history can lack holds from periods that were recorded.
func (b BackendPast) missesShortEvents() bool {
	// Until a backend has responded, only its engine is known.
	return !b.Coverage.Exact && (b.Engine == "zookeeper" || b.Coverage.Observed)
}
