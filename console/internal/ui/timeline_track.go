package ui

import (
	"cmp"
	"math"
	"slices"
	"strconv"
	"time"

	"github.com/lockctl/lockctl/console/internal/history"
	"github.com/lockctl/lockctl/internal/format/human"
	"github.com/lockctl/lockctl/internal/statejson"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/record"
)

const (
	maxBarRows     = 12 // on an object's history page
	maxCompactRows = 4  // of holds, and of waits, in the timeline of all objects

	minBarWidth   = 0.25 // in percent; narrower bars are widened, and merged with their neighbors
	minLabelWidth = 8.0  // in percent; narrower bars have no label

	trackPadding  = 5
	barHeight     = 16
	thinBarHeight = 5
	barSpacing    = 2
)

// A track is one lane of a timeline: a backend, a freeze or an object.
type track struct {
	Label   safeText
	Icon    string
	Note    string
	Href    string // the object's history for the period
	Height  int
	Shades  []timeBar // periods that fill the whole height
	Bars    []timeBar
	Summary *usageChart // replaces Bars if there are too many holds
	Marks   []timeMark

	*timeline
	base       string                      // the URL of the object's history
	middles    map[*recipes.HoldRecord]int // the y coordinates of the failed holds
	unobserved []unobservedBand
}

// A timeBar is a period, a part of a hold or a wait, or several of these that are too short to distinguish.
type timeBar struct {
	X, Width           string
	Y, Height          int
	Class              string
	Title, Label, Href string
	Selected           bool
}

// A barRow is a row of bars in chronological order.
type barRow struct {
	until  time.Time // the end of its last hold
	bars   []rowBar
	failed []*recipes.HoldRecord
}

type rowBar struct {
	from, to float64
	class    string
	count    int
	hold     *recipes.HoldRecord // the first one
}

// A holdPart is a phase of a hold, with its CSS class.
type holdPart struct {
	from, until time.Time
	class       string
}

// holdParts divides a hold into its wait, the part in which it is known to have held the lock, and the intervals in which it
// started or ended without being observed. held has no class if there is no such part.
func holdParts(h *recipes.HoldRecord, now time.Time) (wait, held holdPart, unobserved []holdPart) {
	extent := history.Extent(h, now)
	if !record.Acquired(*h) {
		return holdPart{extent.From, extent.Until, "wait"}, holdPart{}, nil
	}
	wait, held = holdPart{extent.From, h.Granted.At, "wait"}, holdPart{h.Granted.At, extent.Until, endClass(h)}
	if !h.Granted.Exact() {
		wait.until = extent.From
		if h.Granted.After.After(extent.From) {
			wait.until = h.Granted.After
		}
		unobserved = append(unobserved, holdPart{wait.until, held.from, "maybe"})
	}
	if !h.Ended.Exact() {
		held.until = held.from
		if h.Ended.After.After(held.from) {
			held.until = h.Ended.After
		}
		unobserved = append(unobserved, holdPart{held.until, extent.Until, "maybe"})
	}
	if !h.Granted.Exact() && !h.Ended.Exact() && !held.until.After(held.from) {
		held = holdPart{}
	}
	return wait, held, unobserved
}

// endClass returns the CSS class of a hold, depending on whether and how it has ended.
func endClass(h *recipes.HoldRecord) string {
	if isScheduler(h) {
		return "scheduler"
	}
	switch h.End {
	case "":
		return "holds"
	case recipes.EndUnknown:
		return "unknown"
	case recipes.EndReleased, recipes.EndDone:
		return "over"
	}
	return "failed"
}

// isScheduler reports whether a hold is that of a job's lock, which a process also holds between runs.
func isScheduler(h *recipes.HoldRecord) bool { return h.Kind == recipes.KindJob && h.Part == "" }

// isExclusive reports whether a hold excludes all other holds of its object.
func isExclusive(h *recipes.HoldRecord) bool {
	return h.Kind.Family() == recipes.KindLock && h.Part == "" && !h.Shared && h.Permits == 0
}

// A trackLayout determines how a track draws the bars below its holds.
type trackLayout struct {
	maxRows     int // of holds, and of the bars below them
	lowerHeight int
	// minWait is the shortest wait before a hold that gets a bar.
	minWait time.Duration
}

// drawHolds draws the track of an object's history page. holds must be sorted newest first.
func (t *track) drawHolds(holds []recipes.HoldRecord) {
	t.draw(holds, trackLayout{maxBarRows, barHeight, record.MinWait})
}

// drawCompact is like drawHolds, but draws the lower rows as thin bars. It omits the waits that are not contention.
func (t *track) drawCompact(holds []recipes.HoldRecord, contended bool) {
	l := trackLayout{maxCompactRows, thinBarHeight, record.MinWait}
	if !contended {
		l.minWait = math.MaxInt64
	}
	t.draw(holds, l)
}

// draw puts holds in the upper rows, and waits and a job's scheduler below them. Two bars in the upper rows overlap
// in time only if both holds are known to have existed at once.
func (t *track) draw(holds []recipes.HoldRecord, l trackLayout) {
	type placement struct {
		hold *recipes.HoldRecord
		holdPart
	}
	var upper, lower []barRow
	var known []placement
	for i := range slices.Backward(holds) {
		h := &holds[i]
		wait, held, unobserved := holdParts(h, t.now)
		if !record.Acquired(*h) || wait.until.Sub(wait.from) >= l.minWait {
			lower = t.place(lower, l.maxRows, h, wait)
		}
		switch {
		case held.class == "scheduler":
			lower = t.place(lower, l.maxRows, h, held)
		case held.class != "":
			known = append(known, placement{h, held})
		}
		if !isScheduler(h) { // the upper rows of a job show only its runs
			t.addUnobserved(h, unobserved)
		}
	}
	slices.SortStableFunc(known, func(a, b placement) int { return a.from.Compare(b.from) })
	for _, p := range known {
		upper = t.place(upper, l.maxRows, p.hold, p.holdPart)
	}
	t.layOut(upper, lower, l.lowerHeight)
}

// place adds a part of a hold to the first row that has room, or else to the last possible row.
func (t *track) place(rows []barRow, limit int, h *recipes.HoldRecord, p holdPart) []barRow {
	if p.until.Before(t.period.From) || p.from.After(t.period.Until) {
		return rows
	}
	// An exclusive hold can seem to overlap its predecessor, if their times come from the clocks of two consoles.
	exclusive := p.class != "wait" && p.class != "scheduler" && isExclusive(h)
	i := slices.IndexFunc(rows, func(r barRow) bool { return exclusive || !r.until.After(p.from) })
	switch {
	case i >= 0:
	case len(rows) < limit:
		i, rows = len(rows), append(rows, barRow{})
	default:
		i, t.Overflows = limit-1, true
	}
	if record.IsFailure(*h) && (p.class != "wait" || !record.Acquired(*h)) {
		rows[i].failed = append(rows[i].failed, h)
	}
	if p.until.After(rows[i].until) {
		rows[i].until = p.until
	}
	rows[i].add(rowBar{max(t.position(p.from), 0), min(t.position(p.until), 100), p.class, 1, h})
	return rows
}

// add appends a bar, or merges it into a recent bar of the same class if the two would be indistinguishable.
func (r *barRow) add(b rowBar) {
	short := b.to-b.from <= 2*minBarWidth
	b.from = min(b.from, 100-minBarWidth)
	b.to = max(b.to, b.from+minBarWidth)
	for i := len(r.bars) - 1; short && i >= 0 && i >= len(r.bars)-4; i-- {
		last := &r.bars[i]
		if last.class == b.class && b.from < last.to+minBarWidth/2 && b.from >= last.from && (last.to-last.from <= 2*minBarWidth || last.count > 1) {
			last.to = max(last.to, b.to)
			if last.hold != b.hold {
				last.count++
			}
			return
		}
	}
	r.bars = append(r.bars, b)
}

// layOut converts rows to the track's bars.
func (t *track) layOut(upper, lower []barRow, lowerHeight int) {
	if len(t.unobserved) > 0 && len(upper) == 0 {
		upper = []barRow{{}}
	}
	t.drawUnobserved(len(upper)*(barHeight+barSpacing) - barSpacing)
	y := trackPadding
	t.middles = map[*recipes.HoldRecord]int{}
	for i, row := range slices.Concat(upper, lower) {
		height := barHeight
		if i >= len(upper) {
			height = lowerHeight
		}
		for _, b := range row.bars {
			t.Bars = append(t.Bars, t.newBar(b, y, height))
		}
		for _, h := range row.failed {
			t.middles[h] = cmp.Or(t.middles[h], y+height/2)
		}
		y += height + barSpacing
	}
	t.Height = max(t.Height, y-barSpacing+trackPadding)
}

func (t *track) newBar(b rowBar, y, height int) timeBar {
	bar := timeBar{X: percent(b.from), Width: percent(b.to - b.from), Y: y, Height: height, Class: b.class}
	t.classes[b.class] = true
	if b.count > 1 {
		bar.Title = strconv.Itoa(b.count) + " holds or waits; select the bar to zoom in"
		if t.base != "" {
			bar.Href = t.base + periodQuery(history.Period{From: t.timeAt(b.from), Until: t.timeAt(b.to)}.Scale(1.1))
		}
		return bar
	}
	bar.Title, bar.Href = holdTooltip(b.hold, t.now), holdURL(t.base, b.hold)
	if b.to-b.from >= minLabelWidth && height >= barHeight {
		bar.Label = human.Escape(b.hold.Owner.Program+" "+b.hold.Owner.Host, human.Short)
		if b.class == "wait" {
			bar.Label = "waiting: " + bar.Label
		}
	}
	return bar
}

// holdURL returns the URL of a hold's record. base is the URL of its object's history.
func holdURL(base string, h *recipes.HoldRecord) string {
	if base == "" {
		return ""
	}
	return base + "&hold=" + history.KeyOf(h).String()
}

// holdTooltip describes a hold in one line. It starts with the time, which timeline.js converts.
func holdTooltip(h *recipes.HoldRecord, now time.Time) string {
	current := statejson.AsOf(now, asWait(*h))
	text := human.HoldStart(current, formatUTC) + ": " + h.Owner.String()
	if waited := formatSpan(statejson.Waited(current)); waited != "" {
		text += ", waited " + waited
	}
	if held := formatSpan(statejson.Held(current)); held != "" {
		text += ", held " + held
	}
	return human.Escape(text+", "+human.HoldOutcome(*h), human.Long)
}

// endedIn reports whether the end of a hold was noticed within a period.
func endedIn(h *recipes.HoldRecord, p history.Period) bool {
	return !h.Ended.At.Before(p.From) && h.Ended.At.Before(p.Until)
}

func failedIn(h *recipes.HoldRecord, p history.Period) bool {
	return record.IsFailure(*h) && endedIn(h, p)
}

// markFailures marks the ends of the holds that were lost or broken, or that failed.
func (t *track) markFailures(holds []recipes.HoldRecord) {
	for i := range holds {
		h := &holds[i]
		if !failedIn(h, t.period) {
			continue
		}
		m := timeMark{At: h.Ended.At, Y: t.middles[h], Class: failureClass(h), Title: holdTooltip(h, t.now), Href: holdURL(t.base, h)}
		m.Inexact = !h.Ended.Exact()
		if m.Inexact {
			m.Title += "; this may have happened up to " + human.Duration(h.Ended.At.Sub(h.Ended.After)) + " before the marker"
		}
		t.mark(m)
	}
}

func failureClass(h *recipes.HoldRecord) string {
	if h.End == recipes.EndBroken {
		return "broke"
	}
	return "lost"
}

// mark adds a marker, unless an earlier one would hide it. Calls must be roughly in order of time.
func (t *track) mark(m timeMark) {
	m.X, m.Y = percent(t.position(m.At)), cmp.Or(m.Y, trackPadding+barHeight/2)
	hides := func(o timeMark) bool {
		return o.Class == m.Class && o.Y == m.Y && o.At.Sub(m.At).Abs() < t.period.Length()/400
	}
	if t.period.Contains(m.At) && !slices.ContainsFunc(t.Marks[max(len(t.Marks)-maxBarRows, 0):], hides) {
		t.Marks, t.classes[m.Class] = append(t.Marks, m), true
	}
}
