package ui

import (
	"cmp"
	"net/url"
	"time"

	"github.com/lockctl/lockctl/console/internal/history"
	"github.com/lockctl/lockctl/console/internal/live"
	"github.com/lockctl/lockctl/internal/format/human"
	"github.com/lockctl/lockctl/recipes"
)

// maxFreezeTracks limits the tracks for the freezes of a backend. The last one is shared by all remaining freezes.
const maxFreezeTracks = 6

// A BackendPast holds what happened to a whole backend during a period.
type BackendPast struct {
	live.Backend
	Coverage  history.Coverage
	Freezes   []history.Freeze   // oldest first
	Deadlocks []history.Deadlock // oldest first
}

// A timeline is a chart with a track for each backend, frozen name and object. Horizontal values are percentages, and
// vertical values are pixels.
type timeline struct {
	Tracks     []*track
	Axis       timeAxis
	At         string // the position of the requested instant, or ""
	Overflows  bool   // a track has too few rows for its overlapping bars
	Summarized bool   // a track has columns instead of bars

	site    Site
	period  history.Period
	now     time.Time
	classes map[string]bool // that the legend must explain
}

// A timeMark is the marker of an event.
type timeMark struct {
	X, Class    string
	Title, Href string
	Y           int
	At          time.Time
	Inexact     bool // the event may have happened before At
}

var timelineLegend = []struct{ class, text string }{
	{"over", "hold, term or run"}, {"holds", "in progress"}, {"maybe", "exact time unknown"}, {"wait", "wait"}, {"failed", "unsuccessful"},
	{"deadlock", "deadlock"}, {"lost", "loss or failure"}, {"broke", "break"}, {"act", "operator action"}, {"freeze", "freeze"}, {"outage", "outage"},
	{"unknown", "outcome unknown"}, {"scheduler", "job scheduler"}, {"gap", "not recorded"}, {"omitted", "too many holds to draw; zoom in"}, {"future", "future"},
}

func newTimeline(site Site, p history.Period, now time.Time) *timeline {
	t := &timeline{site: site, period: p, now: now, Axis: timeAxis{p.From, p.Length()}, classes: map[string]bool{}}
	if !p.At.IsZero() && p.Contains(p.At) {
		t.At = percent(t.position(p.At))
	}
	return t
}

func (t *timeline) addTrack(label, note string) *track {
	added := &track{timeline: t, Label: newText(label), Note: note, Height: barHeight + 2*trackPadding}
	added.shade("future", "This time is in the future.", history.Period{From: t.now, Until: t.period.Until})
	t.Tracks = append(t.Tracks, added)
	return added
}

// addBackend adds a track with a backend's outages, operator actions and deadlocks, and tracks for its freezes.
func (t *timeline) addBackend(b BackendPast, acts []recipes.Act) {
	backend := t.addTrack(b.Name, "backend")
	backend.shadeCoverage(b.Coverage)
	for _, a := range acts {
		title := formatUTC(a.At) + ": " + newText(a.Name).Shown + ": " + describeAction(a).reason(a.Reason).plain()
		backend.mark(timeMark{At: a.At, Class: actionClass(a), Title: title, Href: t.site.auditEntry(b.Name, a.Name, a.At)})
	}
	backend.drawDeadlocks(b.Name, b.Deadlocks)
	type identity struct{ target, reason string } // freezes with the same identity never overlap
	tracks := map[identity]*track{}
	for _, f := range b.Freezes {
		id := identity{f.Target, f.Reason}
		if tracks[id] == nil && len(tracks) >= maxFreezeTracks-1 {
			id = identity{target: "Others"}
		}
		if tracks[id] == nil {
			tracks[id] = t.addTrack(id.target, "freeze")
		}
		tracks[id].drawFreeze(f, t.site.auditEntry(b.Name, f.Target, cmp.Or(f.At, f.Ended)))
	}
}

func actionClass(a recipes.Act) string {
	if a.Do == recipes.ActBreak {
		return "broke"
	}
	return "act"
}

// addObject adds a track for an object's holds.
func (t *timeline) addObject(b BackendPast, o recipes.Object) *track {
	added := t.addTrack(o.Name, "")
	added.Icon, added.base = newKindView(o.Kind).Icon, t.site.historyOf(b.Name, o)
	if added.base != "" {
		added.Href = added.base + periodQuery(t.period)
	}
	var frozen []history.Period
	for _, f := range b.Freezes {
		if f.CoversObject(o) && !f.EndUnknown && !f.At.IsZero() {
			frozen = append(frozen, f.Period(t.now))
		}
	}
	added.shade("frozen", "A freeze covered this name.", frozen...)
	added.shadeCoverage(b.Coverage)
	return added
}

func (t *track) drawFreeze(f history.Freeze, href string) {
	p := f.Period(t.now)
	from, to := max(t.position(p.From), 0), min(t.position(p.Until), 100)
	text := sentence{}.quote(f.Target).suspension(" frozen", f.By, time.Time{}, f.Reason).plain()
	bar := timeBar{X: percent(from), Width: percent(max(to-from, minBarWidth)), Y: trackPadding, Height: barHeight, Class: "freeze", Href: href}
	if f.EndUnknown {
		bar.Class, text = "maybe", text+"; the end was not recorded"
	}
	bar.Title = formatUTC(f.At) + ": " + text
	if f.At.IsZero() {
		text = newText(f.Target).Shown + " frozen; the start is not in the history"
		bar.Class, bar.Title = "maybe", text
	}
	if to-from >= minLabelWidth {
		bar.Label = text
	}
	t.Bars, t.classes[bar.Class] = append(t.Bars, bar), true
}

func (t *track) shadeCoverage(c history.Coverage) {
	t.shade("gap", "This period was not recorded, or has been deleted, so holds may be missing.", c.Gaps(t.period.UpTo(t.now))...)
	t.shade("outage", "The console could not reach the backend.", c.Outages(t.period)...)
}

// shade fills periods, which must be sorted by their start. It joins those that would touch.
func (t *track) shade(class, title string, periods ...history.Period) {
	var spans [][2]float64
	for _, p := range periods {
		from := min(max(t.position(p.From), 0), 100-minBarWidth)
		to := min(max(t.position(p.Until), from+minBarWidth), 100)
		switch last := len(spans) - 1; {
		case !p.Overlaps(t.period):
		case last >= 0 && from <= spans[last][1]:
			spans[last][1] = max(spans[last][1], to)
		default:
			spans = append(spans, [2]float64{from, to})
		}
	}
	for _, s := range spans {
		t.Shades, t.classes[class] = append(t.Shades, timeBar{X: percent(s[0]), Width: percent(s[1] - s[0]), Class: class, Title: title}), true
	}
}

// historyOf returns the URL of an object's history, or "" if its name is too long for a URL.
func (s Site) historyOf(backend string, o recipes.Object) string {
	if s.Object(backend, o) == "" {
		return ""
	}
	return s.history(backend, o)
}

// auditEntry returns the URL of the audit log for a name, in the seconds around a time.
func (s Site) auditEntry(backend, name string, at time.Time) string {
	around := periodParameters(history.Around(at.Round(time.Second), 2*time.Second, time.Time{}))
	return s.page(string(SectionAudit), url.Values{"backend": {backend}, "name": {name}, "since": around["since"], "until": around["until"]})
}

func percent(x float64) string { return decimal(x) + "%" }

// position returns the x coordinate of a time, in percent.
func (t *timeline) position(at time.Time) float64 {
	return 100 * float64(at.Sub(t.period.From)) / float64(t.period.Length())
}

// timeAt is the inverse of position.
func (t *timeline) timeAt(x float64) time.Time {
	return t.period.From.Add(time.Duration(x / 100 * float64(t.period.Length())))
}

func formatUTC(t time.Time) string { return human.DateTime(t) + " UTC" }
