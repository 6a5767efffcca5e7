package ui

import (
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/lockctl/lockctl/console/internal/history"
	"github.com/lockctl/lockctl/internal/format/human"
	"github.com/lockctl/lockctl/record"
)

// A chart is readable with this many steps.
const minContentionSteps, maxContentionSteps = 20, 100

// A ContentionPeriod is the period of a contention report, in steps.
type ContentionPeriod struct {
	Step  time.Duration
	Steps int

	value, label string         // in URLs and on its button
	name         string         // in sentences
	custom       history.Period // not set for a preset, which ends with the current minute
}

var (
	// DayPeriod is the default period, and the period of the overview.
	DayPeriod = ContentionPeriod{Step: 30 * time.Minute, Steps: 48, value: "24h", label: "24 h", name: "24 hours"}
	// ContentionPeriods lists the presets, shortest first.
	ContentionPeriods = []ContentionPeriod{
		{Step: time.Minute, Steps: 60, value: "1h", label: "1 h", name: "hour"},
		DayPeriod,
		{Step: 3 * time.Hour, Steps: 56, value: "7d", label: "7 d", name: "7 days"},
		{Step: 12 * time.Hour, Steps: 60, value: "30d", label: "30 d", name: "30 days"},
	}
)

// CustomPeriod divides a period into steps, which have a round length if possible.
func CustomPeriod(p history.Period) ContentionPeriod {
	step := roundStep(p.Length())
	if p.Length()%step != 0 {
		step = (p.Length() / 50).Truncate(time.Millisecond) // exact for whole seconds; scripts have no finer unit
	}
	return ContentionPeriod{Step: step, Steps: int(p.Length() / step), name: "period", custom: p}
}

// roundStep returns the shortest round step that divides a length into few enough steps.
func roundStep(length time.Duration) time.Duration {
	return time.Duration(roundSeconds(max(length.Seconds()/maxContentionSteps, 1))) * time.Second
}

// Length returns the duration of the period.
func (p ContentionPeriod) Length() time.Duration { return p.Step * time.Duration(p.Steps) }

// Range returns the start and the end of the period.
func (p ContentionPeriod) Range(now time.Time) history.Period {
	if p.custom.IsSet() {
		return p.custom
	}
	end := now.Truncate(time.Minute).Add(time.Minute)
	return history.Period{From: end.Add(-p.Length()), Until: end}
}

// phrase names the period in a sentence.
func (p ContentionPeriod) phrase() string {
	if p.custom.IsSet() {
		return "the selected period"
	}
	return "the last " + p.name
}

// parameters returns the URL parameters for the period. A preset uses the given name.
func (p ContentionPeriod) parameters(name string) url.Values {
	if p.custom.IsSet() {
		return periodParameters(p.custom)
	}
	return url.Values{name: {p.value}}
}

// stepName returns a length as it follows "per", such as "minute" or "3 hours".
func stepName(step time.Duration) string {
	for _, unit := range []struct {
		length time.Duration
		name   string
	}{{24 * time.Hour, "day"}, {time.Hour, "hour"}, {time.Minute, "minute"}, {time.Second, "second"}} {
		if step%unit.length == 0 {
			return strings.TrimPrefix(human.Count(int(step/unit.length), unit.name), "1 ")
		}
	}
	return human.Duration(step)
}

// A Trend holds the steps that the charts of a contention report show.
type Trend struct {
	Start time.Time
	Step  time.Duration
	Steps []record.Activity
}

// Fit removes the idle steps before the history starts, at recorded, or before any activity if that is zero. If too few
// steps would remain, it instead returns true and a finer trend for the caller to fill.
func (t Trend) Fit(recorded, now time.Time) (fitted Trend, refine bool) {
	first := slices.IndexFunc(t.Steps, func(a record.Activity) bool { return !isIdle(a) })
	if !recorded.IsZero() {
		first = min(first, int(recorded.Sub(t.Start)/t.Step))
	}
	if first <= 0 {
		return t, false
	}
	from := func(i int) Trend { return Trend{t.Start.Add(time.Duration(i) * t.Step), t.Step, t.Steps[i:]} }
	length := now.Sub(from(first).Start)
	if step := roundStep(length); len(t.Steps)-first < minContentionSteps && step < t.Step {
		n := max(int(length/step)+2, minContentionSteps)
		return Trend{now.Truncate(step).Add(time.Duration(1-n) * step), step, make([]record.Activity, n)}, true
	}
	return from(max(min(first, len(t.Steps)-minContentionSteps), 0)), false
}

// IsCustom reports whether the user has selected the start and the end.
func (p ContentionPeriod) IsCustom() bool { return p.custom.IsSet() }
