package ui

import (
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/lockctl/lockctl/console/internal/history"
	"github.com/lockctl/lockctl/internal/format/human"
	"github.com/lockctl/lockctl/internal/statejson"
	"github.com/lockctl/lockctl/recipes"
)

const (
	maxLanes  = 12  // rows of bars
	maxLabels = 200 // labeled bars

	minBarWidth   = 0.25 // in percent; narrower bars are widened, and merged with their neighbors
	minLabelWidth = 8.0  // in percent; narrower bars have no label
	laneTop       = 40   // the y coordinate of the first lane, below the axis and the action markers
	laneStep      = 20
	barHeight     = 15
)

// A timeline is a chart of an object's history. Horizontal values are percentages, and vertical values are pixels.
type timeline struct {
	Bars      []timeBar
	Gaps      []timeBar // the periods that the console did not observe
	Actions   []timeMark
	Ticks     []timeMark
	At        string // the position of the requested instant, or ""
	Height    int
	Holds     int
	Truncated bool // the period has more holds than are drawn
	Overflows bool // more than maxLanes holds and waits overlap

	period history.Period
	now    time.Time
	lanes  []lane
}

// A timeBar is a part of a hold or a wait, or several parts that are too short to distinguish.
type timeBar struct {
	X, Width string
	Y        int
	Class    string
	Title    string
	Label    string
}

// A timeMark is a tick on the axis, or the marker of an action.
type timeMark struct {
	X      string
	Class  string
	Title  string
	At     time.Time
	Format string // for a tick, the name of a format in history.js
}

// A lane is a row of bars in chronological order.
type lane struct {
	until time.Time // the end of its last hold
	bars  []laneBar
}

type laneBar struct {
	from, to float64
	class    string
	holds    int
	title    string
	label    string
}

// newTimeline returns the chart of a period. holds must be sorted newest first.
func newTimeline(p history.Period, holds []recipes.HoldRecord, acts []recipes.Act, now time.Time) *timeline {
	t := &timeline{period: p, now: now, Truncated: len(holds) > history.MaxTimelineHolds, Ticks: axisTicks(p)}
	holds = holds[:min(len(holds), history.MaxTimelineHolds)]
	t.Holds = len(holds)
	for i := range slices.Backward(holds) {
		t.draw(&holds[i])
	}
	labels := 0
	for i, l := range t.lanes {
		for _, b := range l.bars {
			bar := timeBar{X: percent(b.from), Width: percent(b.to - b.from), Y: laneTop + i*laneStep, Class: b.class, Title: b.title}
			if b.holds > 1 {
				bar.Title = strconv.Itoa(b.holds) + " holds or waits; zoom in to see them separately"
			} else if b.to-b.from >= minLabelWidth && labels < maxLabels {
				labels++
				bar.Label = b.label
			}
			t.Bars = append(t.Bars, bar)
		}
	}
	for _, a := range acts {
		if x := t.position(a.At); x >= 0 && x <= 100 {
			class := "act"
			if a.Do == recipes.ActBreak {
				class = "act broke"
			}
			t.Actions = append(t.Actions, timeMark{X: percent(x), Class: class, Title: human.Escape(formatUTC(a.At)+": "+describeAuditEntry(a).plain(), human.Long)})
		}
	}
	if !p.At.IsZero() {
		t.At = percent(t.position(p.At))
	}
	t.Height = laneTop + max(len(t.lanes), 1)*laneStep
	return t
}

// shade marks the periods that the console did not observe.
func (t *timeline) shade(gaps []history.Period) {
	for _, gap := range gaps {
		from, to := t.position(gap.From), t.position(gap.Until)
		t.Gaps = append(t.Gaps, timeBar{X: percent(from), Width: percent(max(to-from, minBarWidth))})
	}
}

func percent(x float64) string { return decimal(x) + "%" }

// position returns the x coordinate of a time, in percent.
func (t *timeline) position(at time.Time) float64 {
	return 100 * float64(at.Sub(t.period.From)) / float64(t.period.Length())
}

// draw adds a hold and the wait before it to the first lane that has room.
func (t *timeline) draw(h *recipes.HoldRecord) {
	start, end := statejson.Earliest(*h), t.now
	if !h.Ended.IsZero() {
		end = h.Ended.At
	}
	i := slices.IndexFunc(t.lanes, func(l lane) bool { return !l.until.After(start) })
	switch {
	case i >= 0:
	case len(t.lanes) < maxLanes:
		i = len(t.lanes)
		t.lanes = append(t.lanes, lane{})
	default:
		i, t.Overflows = maxLanes-1, true
	}
	l := &t.lanes[i]
	if end.After(l.until) {
		l.until = end
	}
	title, label := holdTooltip(h, t.now), human.Escape(h.Owner.Program+" "+h.Owner.Host, human.Short)
	addBar := func(from, to time.Time, class string) {
		a, b := max(t.position(from), 0), min(t.position(to), 100)
		if b >= a && a <= 100 && b >= 0 && to.After(from) {
			l.add(laneBar{a, b, class, 1, title, label})
		}
	}
	if h.Granted.IsZero() {
		addBar(start, end, "wait")
		return
	}
	// An inexact time lies within an interval that was not observed, which is drawn as "maybe".
	granted, heldUntil := h.Granted.At, end
	if !h.Granted.Exact() && h.Granted.After.After(start) {
		addBar(start, h.Granted.After, "wait")
		addBar(h.Granted.After, granted, "maybe")
	} else {
		addBar(start, granted, "wait")
	}
	if !h.Ended.IsZero() && !h.Ended.Exact() && h.Ended.After.After(granted) {
		heldUntil = h.Ended.After
		addBar(heldUntil, end, "maybe")
	}
	addBar(granted, heldUntil, endClass(h))
}

// endClass returns the CSS class of a hold, depending on whether it is current, ended normally or failed.
func endClass(h *recipes.HoldRecord) string {
	switch h.End {
	case "":
		return "holds"
	case recipes.EndReleased, recipes.EndDone, recipes.EndUnknown:
		return "over"
	}
	return "failed"
}

// add appends a bar, or merges it into a recent bar of the same class if the two would be indistinguishable.
func (l *lane) add(b laneBar) {
	b.to = max(b.to, b.from+minBarWidth)
	for i := len(l.bars) - 1; i >= 0 && i >= len(l.bars)-4; i-- {
		last := &l.bars[i]
		if last.class == b.class && b.from < last.to+minBarWidth/2 && (b.to-b.from <= 2*minBarWidth || last.to-last.from <= 2*minBarWidth || last.holds > 1) {
			last.to, last.holds = max(last.to, b.to), last.holds+1
			return
		}
	}
	l.bars = append(l.bars, b)
}

// holdTooltip describes a hold in one line.
func holdTooltip(h *recipes.HoldRecord, now time.Time) string {
	current := statejson.AsOf(now, *h)
	text := h.Owner.String() + ", " + human.HoldStart(*h, formatUTC)
	if waited := formatSpan(statejson.Waited(current)); waited != "" {
		text += ", waited " + waited
	}
	if held := formatSpan(statejson.Held(current)); held != "" {
		text += ", held " + held
	}
	return human.Escape(text+", "+human.HoldOutcome(*h), human.Long)
}

func formatUTC(t time.Time) string { return human.DateTime(t) + " UTC" }

// axisSteps lists the possible intervals between ticks on the axis.
var axisSteps = []time.Duration{
	time.Second, 5 * time.Second, 15 * time.Second, 30 * time.Second, time.Minute, 2 * time.Minute, 5 * time.Minute, 10 * time.Minute, 15 * time.Minute, 30 * time.Minute,
	time.Hour, 2 * time.Hour, 3 * time.Hour, 6 * time.Hour, 12 * time.Hour, 24 * time.Hour, 2 * 24 * time.Hour, 7 * 24 * time.Hour, 30 * 24 * time.Hour,
	90 * 24 * time.Hour, 365 * 24 * time.Hour,
}

// axisTicks returns up to six ticks, which is as many as fit on a narrow screen.
func axisTicks(p history.Period) []timeMark {
	step := axisSteps[len(axisSteps)-1]
	for _, s := range axisSteps {
		if p.Length() <= 6*s {
			step = s
			break
		}
	}
	format, layout := "time", "15:04"
	switch {
	case step < time.Minute:
		format, layout = "second", time.TimeOnly
	case step >= 24*time.Hour:
		format, layout = "day", "2 Jan"
	}
	var marks []timeMark
	for at := p.From.UTC().Truncate(step).Add(step); at.Before(p.Until) && len(marks) < 12; at = at.Add(step) {
		if x := 100 * float64(at.Sub(p.From)) / float64(p.Length()); x > 2 && x < 96 {
			marks = append(marks, timeMark{X: percent(x), At: at, Format: format, Title: at.Format(layout)})
		}
	}
	return marks
}

// describe returns the timeline's text alternative for screen readers.
func (t *timeline) describe() string {
	return fmt.Sprintf("Timeline of %s and %s. The tables below list the same data.",
		human.Plural(t.Holds, "hold or wait", "holds and waits"), human.Plural(len(t.Actions), "operator action", "operator actions"))
}
