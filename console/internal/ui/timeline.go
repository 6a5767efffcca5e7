package ui

import (
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/lockctl/lockctl/console/internal/history"
	"github.com/lockctl/lockctl/internal/human"
	"github.com/lockctl/lockctl/internal/statejson"
	"github.com/lockctl/lockctl/recipes"
)

const (
	maxLanes  = 12  // rows of bars
	maxLabels = 200 // bars with a name on them

	pixel     = 0.25 // of the width, in percent: nothing is narrower, and what would be is joined
	labelled  = 8.0  // from what width on a bar has a name on it
	laneTop   = 40   // of the first row, below the scale and the marks of acts
	laneStep  = 20
	barHeight = 15
)

// A timeline pictures a period of an object's past. Places are in percent of its width, heights in pixels.
type timeline struct {
	Bars   []timeBar
	Gaps   []timeBar // the periods that the console did not observe
	Acts   []timeMark
	Scale  []timeMark
	At     string // where the moment is that was asked about, "" for none
	Height int
	Holds  int
	Cut    bool // there are more holds in the period than are drawn
	Packed bool // more were there at a time than there are rows

	period history.Period
	now    time.Time
	lanes  []lane
}

// A timeBar is a part of a hold or of a wait, or several that are too short to be told apart.
type timeBar struct {
	X, Width string
	Y        int
	Class    string
	Title    string
	Label    string
}

// A timeMark is a moment.
type timeMark struct {
	X     string
	Class string
	Title string
	At    time.Time
	Form  string // of the scale: how the moment is written
}

// A lane is a row of bars, in order.
type lane struct {
	until time.Time // its last hold was there
	bars  []laneBar
}

type laneBar struct {
	from, to float64
	class    string
	holds    int
	title    string
	label    string
}

// newTimeline draws holds, of which the latest comes first.
func newTimeline(p history.Period, holds []recipes.HoldRecord, acts []recipes.Act, now time.Time) *timeline {
	t := &timeline{period: p, now: now, Cut: len(holds) > history.MaxTimelineHolds, Scale: scale(p)}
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
			} else if b.to-b.from >= labelled && labels < maxLabels {
				labels++
				bar.Label = b.label
			}
			t.Bars = append(t.Bars, bar)
		}
	}
	for _, a := range acts {
		if x := t.place(a.At); x >= 0 && x <= 100 {
			class := "act"
			if a.Do == recipes.ActBreak {
				class = "act broke"
			}
			t.Acts = append(t.Acts, timeMark{X: percent(x), Class: class, Title: human.Escape(clock(a.At)+": "+actSentence(a).plain(), human.Long)})
		}
	}
	if !p.At.IsZero() {
		t.At = percent(t.place(p.At))
	}
	t.Height = laneTop + max(len(t.lanes), 1)*laneStep
	return t
}

// shade marks the periods that the console did not observe.
func (t *timeline) shade(gaps []history.Period) {
	for _, gap := range gaps {
		from, to := t.place(gap.From), t.place(gap.Until)
		t.Gaps = append(t.Gaps, timeBar{X: percent(from), Width: percent(max(to-from, pixel))})
	}
}

func percent(x float64) string { return decimal(x) + "%" }

// place is where a moment is.
func (t *timeline) place(at time.Time) float64 {
	return 100 * float64(at.Sub(t.period.From)) / float64(t.period.Length())
}

// draw puts a hold and the wait before it into the first row that has room.
func (t *timeline) draw(h *recipes.HoldRecord) {
	begun, over := statejson.Begun(*h), t.now
	if !h.Ended.IsZero() {
		over = h.Ended.At
	}
	i := slices.IndexFunc(t.lanes, func(l lane) bool { return !l.until.After(begun) })
	switch {
	case i >= 0:
	case len(t.lanes) < maxLanes:
		i = len(t.lanes)
		t.lanes = append(t.lanes, lane{})
	default:
		i, t.Packed = maxLanes-1, true
	}
	l := &t.lanes[i]
	if over.After(l.until) {
		l.until = over
	}
	title, label := pastTitle(h, t.now), human.Escape(h.Owner.Program+" "+h.Owner.Host, human.Short)
	part := func(from, to time.Time, class string) {
		a, b := max(t.place(from), 0), min(t.place(to), 100)
		if b >= a && a <= 100 && b >= 0 && to.After(from) {
			l.add(laneBar{a, b, class, 1, title, label})
		}
	}
	if h.Granted.IsZero() {
		part(begun, over, "wait")
		return
	}
	// What has no exact time has happened within a while, in which nobody watched.
	granted, left := h.Granted.At, over
	if !h.Granted.Exact() && h.Granted.After.After(begun) {
		part(begun, h.Granted.After, "wait")
		part(h.Granted.After, granted, "maybe")
	} else {
		part(begun, granted, "wait")
	}
	if !h.Ended.IsZero() && !h.Ended.Exact() && h.Ended.After.After(granted) {
		left = h.Ended.After
		part(left, over, "maybe")
	}
	part(granted, left, endClass(h))
}

// endClass tells ends that were no releases from others.
func endClass(h *recipes.HoldRecord) string {
	switch h.End {
	case "":
		return "holds"
	case recipes.EndReleased, recipes.EndDone, recipes.EndUnknown:
		return "over"
	}
	return "failed"
}

// add puts a bar behind the others, or joins it to the last of its class if the two can't be told apart.
func (l *lane) add(b laneBar) {
	b.to = max(b.to, b.from+pixel)
	for i := len(l.bars) - 1; i >= 0 && i >= len(l.bars)-4; i-- {
		last := &l.bars[i]
		if last.class == b.class && b.from < last.to+pixel/2 && (b.to-b.from <= 2*pixel || last.to-last.from <= 2*pixel || last.holds > 1) {
			last.to, last.holds = max(last.to, b.to), last.holds+1
			return
		}
	}
	l.bars = append(l.bars, b)
}

// pastTitle is a hold in a line, for its bar.
func pastTitle(h *recipes.HoldRecord, now time.Time) string {
	lasting := statejson.AsOf(now, *h)
	text := h.Owner.String() + ", " + statejson.When(*h, clock)
	if waited := spans(statejson.Waited(lasting)); waited != "" {
		text += ", waited " + waited
	}
	if held := spans(statejson.Held(lasting)); held != "" {
		text += ", held " + held
	}
	return human.Escape(text+", "+statejson.Ending(*h), human.Long)
}

func clock(t time.Time) string { return human.DateTime(t) + " UTC" }

// scaleSteps are the distances that the marks of a scale can have.
var scaleSteps = []time.Duration{
	time.Second, 5 * time.Second, 15 * time.Second, 30 * time.Second, time.Minute, 2 * time.Minute, 5 * time.Minute, 10 * time.Minute, 15 * time.Minute, 30 * time.Minute,
	time.Hour, 2 * time.Hour, 3 * time.Hour, 6 * time.Hour, 12 * time.Hour, 24 * time.Hour, 2 * 24 * time.Hour, 7 * 24 * time.Hour, 30 * 24 * time.Hour,
	90 * 24 * time.Hour, 365 * 24 * time.Hour,
}

// scale has up to six marks, which a narrow screen has room for.
func scale(p history.Period) []timeMark {
	step := scaleSteps[len(scaleSteps)-1]
	for _, s := range scaleSteps {
		if p.Length() <= 6*s {
			step = s
			break
		}
	}
	form, layout := "time", "15:04"
	switch {
	case step < time.Minute:
		form, layout = "second", time.TimeOnly
	case step >= 24*time.Hour:
		form, layout = "day", "2 Jan"
	}
	var marks []timeMark
	for at := p.From.UTC().Truncate(step).Add(step); at.Before(p.Until) && len(marks) < 12; at = at.Add(step) {
		if x := 100 * float64(at.Sub(p.From)) / float64(p.Length()); x > 2 && x < 96 {
			marks = append(marks, timeMark{X: percent(x), At: at, Form: form, Title: at.Format(layout)})
		}
	}
	return marks
}

// describe says to those who don't see it what the timeline has.
func (t *timeline) describe() string {
	return fmt.Sprintf("Timeline of %s and %s. The tables below list the same data.",
		human.Plural(t.Holds, "hold or wait", "holds and waits"), human.Plural(len(t.Acts), "operator action", "operator actions"))
}
