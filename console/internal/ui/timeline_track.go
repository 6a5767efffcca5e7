package ui

import (
	"cmp"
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
	base    string                      // the URL of the object's history
	middles map[*recipes.HoldRecord]int // the y coordinates of the failed holds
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

// holdParts divides a hold into its wait and the rest. An inexact time lies within an interval that was not observed,
// which is drawn as "maybe".
func holdParts(h *recipes.HoldRecord, now time.Time) (wait holdPart, held []holdPart) {
	extent := history.Extent(h, now)
	if h.Granted.IsZero() || h.Withdrew() {
		return holdPart{extent.From, extent.Until, "wait"}, nil
	}
	granted := h.Granted.At
	wait = holdPart{extent.From, granted, "wait"}
	if !h.Granted.Exact() {
		if wait.until = extent.From; h.Granted.After.After(extent.From) {
			wait.until = h.Granted.After
		}
		held = append(held, holdPart{wait.until, granted, "maybe"})
	}
	if h.Ended.Exact() {
		return wait, append(held, holdPart{granted, extent.Until, endClass(h)})
	}
	sure := granted
	if h.Ended.After.After(granted) {
		sure = h.Ended.After
	}
	return wait, append(held, holdPart{granted, sure, endClass(h)}, holdPart{sure, extent.Until, "maybe"})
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

// drawHolds draws each hold in one row with the wait before it. holds must be sorted newest first.
func (t *track) drawHolds(holds []recipes.HoldRecord) {
	var rows []barRow
	for i := range slices.Backward(holds) {
		wait, held := holdParts(&holds[i], t.now)
		rows = t.place(rows, maxBarRows, &holds[i], append([]holdPart{wait}, held...))
	}
	t.layOut(rows, nil)
}

// drawCompact is like drawHolds, but draws waits and a job's scheduler as thin bars below the holds. It omits the waits
// that are not contention.
func (t *track) drawCompact(holds []recipes.HoldRecord, contended bool) {
	var rows, thin []barRow
	var granted []*recipes.HoldRecord
	for i := range slices.Backward(holds) {
		h := &holds[i]
		wait, held := holdParts(h, t.now)
		if len(held) > 0 && isScheduler(h) {
			thin = t.place(thin, maxCompactRows, h, held)
		} else if len(held) > 0 {
			granted = append(granted, h)
		}
		if len(held) == 0 || contended && wait.until.Sub(wait.from) >= record.MinWait {
			thin = t.place(thin, maxCompactRows, h, []holdPart{wait})
		}
	}
	slices.SortStableFunc(granted, func(a, b *recipes.HoldRecord) int { return a.Granted.At.Compare(b.Granted.At) })
	for _, h := range granted {
		_, held := holdParts(h, t.now)
		rows = t.place(rows, maxCompactRows, h, held)
	}
	t.layOut(rows, thin)
}

// place adds consecutive parts of a hold to the first row that has room, or else to the last possible row.
func (t *track) place(rows []barRow, limit int, h *recipes.HoldRecord, parts []holdPart) []barRow {
	start, end := parts[0].from, parts[len(parts)-1].until
	if end.Before(t.period.From) || start.After(t.period.Until) {
		return rows
	}
	i := slices.IndexFunc(rows, func(r barRow) bool { return !r.until.After(start) })
	switch {
	case i >= 0:
	case len(rows) < limit:
		i, rows = len(rows), append(rows, barRow{})
	default:
		i, t.Overflows = limit-1, true
	}
	if record.IsFailure(*h) {
		rows[i].failed = append(rows[i].failed, h)
	}
	if end.After(rows[i].until) {
		rows[i].until = end
	}
	for _, p := range parts {
		empty := !p.until.After(p.from) && (p.class == "maybe" || p.class == "wait" && len(parts) > 1)
		if from, to := t.position(p.from), t.position(p.until); !empty && from <= 100 && to >= 0 {
			rows[i].add(rowBar{max(from, 0), min(to, 100), p.class, 1, h})
		}
	}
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
			if last.to = max(last.to, b.to); last.hold != b.hold {
				last.count++
			}
			return
		}
	}
	r.bars = append(r.bars, b)
}

// layOut converts rows to the track's bars. The thin rows follow the others.
func (t *track) layOut(rows, thin []barRow) {
	y := trackPadding
	t.middles = map[*recipes.HoldRecord]int{}
	for i, row := range slices.Concat(rows, thin) {
		height := barHeight
		if i >= len(rows) {
			height = thinBarHeight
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
	if t.classes[b.class] = true; b.count > 1 {
		bar.Title = strconv.Itoa(b.count) + " holds or waits; select the bar to zoom in"
		if t.base != "" {
			bar.Href = t.base + periodQuery(history.Period{From: t.timeAt(b.from), Until: t.timeAt(b.to)}.Scale(1.1))
		}
		return bar
	}
	bar.Title, bar.Href = holdTooltip(b.hold, t.now), holdURL(t.base, b.hold)
	if b.to-b.from >= minLabelWidth && height == barHeight {
		bar.Label = human.Escape(b.hold.Owner.Program+" "+b.hold.Owner.Host, human.Short)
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
	current := statejson.AsOf(now, *h)
	text := human.HoldStart(*h, formatUTC) + ": " + h.Owner.String()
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
		if m.Inexact = !h.Ended.Exact(); m.Inexact {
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
