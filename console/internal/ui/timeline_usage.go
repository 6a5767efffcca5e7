package ui

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/lockctl/lockctl/internal/format/human"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/record"
)

// A usageChart shows holds, waits and failures as a column for each step of a timeline.
type usageChart struct {
	Title                  string
	Held, Waited, Failures string // SVG paths
}

// The vertical layout of a usageChart, in pixels. Holds rise from the baseline, and waits hang below it.
const usageBaseline, usageAbove, usageBelow = 22, 18, 8

const usageHeight = usageBaseline + usageBelow + barSpacing

// summarize draws the steps of an object that has too many holds for bars.
func (t *track) summarize(kind recipes.Kind, total record.Usage, steps []record.Usage) {
	held := func(u record.Usage) float64 {
		if kind == recipes.KindJob { // the time includes its scheduler, which would hide missed runs
			return float64(u.Holds)
		}
		return float64(u.Held) + float64(u.Holds) // a hold can have no length
	}
	waited := func(u record.Usage) float64 { return float64(u.Waited) }
	peak := func(value func(record.Usage) float64) float64 {
		return max(value(slices.MaxFunc(steps, func(a, b record.Usage) int { return cmp.Compare(value(a), value(b)) })), 1)
	}
	peakHeld := peak(held)
	failed := func(u record.Usage) float64 { // its share of the column, but always visible
		if u.Failures == 0 {
			return 0
		}
		return max(held(u)*float64(u.Failures)/float64(max(u.Holds, u.Failures)), peakHeld/4)
	}
	columns := func(height, peak float64, value func(record.Usage) float64) string {
		var path strings.Builder
		for i, step := range steps {
			if v := value(step); v > 0 {
				fmt.Fprintf(&path, "M%d.5 %dv%.0f", i, usageBaseline, height*max(v/peak, 0.12))
			}
		}
		return path.String()
	}
	t.Summary = &usageChart{
		Title:    describeUsage(total),
		Held:     columns(-usageAbove, peakHeld, held),
		Waited:   columns(usageBelow, peak(waited), waited),
		Failures: columns(-usageAbove, peakHeld, failed),
	}
	t.Height, t.Summarized = usageHeight, true
	t.classes["over"], t.classes["wait"], t.classes["failed"] = true, true, t.classes["failed"] || total.Failures > 0
}

func describeUsage(u record.Usage) string {
	return fmt.Sprintf("%s, %s; held for %s and waited for %s in total",
		human.Count(int(u.Holds), "hold"), human.Count(int(u.Failures), "failure"), formatWait(u.Held), formatWait(u.Waited))
}
