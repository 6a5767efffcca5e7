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

// summarize draws the steps of an object that has too many holds for bars.
func (t *track) summarize(kind recipes.Kind, total record.Usage, steps []record.Usage) {
	held := func(u record.Usage) float64 {
		if kind == recipes.KindJob { // the time includes its scheduler, which would hide missed runs
			return float64(u.Holds)
		}
		return float64(u.Held) + float64(u.Holds) // a hold can have no length
	}
	columns := func(height float64, value func(record.Usage) float64) string {
		var path strings.Builder
		peak := value(slices.MaxFunc(steps, func(a, b record.Usage) int { return cmp.Compare(value(a), value(b)) }))
		for i, step := range steps {
			if v := value(step); v > 0 {
				fmt.Fprintf(&path, "M%d.5 %dv%.0f", i, usageBaseline, height*max(v/peak, 0.12))
			}
		}
		return path.String()
	}
	t.Summary = &usageChart{
		Title:    describeUsage(total),
		Held:     columns(-usageAbove, held),
		Waited:   columns(usageBelow, func(u record.Usage) float64 { return float64(u.Waited) }),
		Failures: columns(-usageAbove/3, func(u record.Usage) float64 { return float64(min(u.Failures, 1)) }),
	}
	t.Height, t.Summarized = usageBaseline+usageBelow+barSpacing, true
	t.classes["over"], t.classes["wait"], t.classes["failed"] = true, true, t.classes["failed"] || total.Failures > 0
}

func describeUsage(u record.Usage) string {
	return fmt.Sprintf("%s, %s; held for %s and waited for %s in total",
		human.Count(int(u.Holds), "hold"), human.Count(int(u.Failures), "failure"), formatWait(u.Held), formatWait(u.Waited))
}
