package ui

import (
	"net/url"
	"time"

	"github.com/a-h/templ"

	"github.com/lockctl/lockctl/console/internal/history"
	"github.com/lockctl/lockctl/console/internal/live"
	"github.com/lockctl/lockctl/internal/format/human"
	"github.com/lockctl/lockctl/internal/statejson"
	"github.com/lockctl/lockctl/recipes"
)

const (
	// DefaultSpan is the length of the period around an instant, unless the URL specifies one.
	DefaultSpan = "1h"

	shownAuditEntries = 20 // audit entries in the table
	// notObserved explains the shaded parts of a timeline.
	notObserved = "This console process was not observing the backend during this period, so holds may be missing."
)

// HistoryPage holds the content of an object's history page.
type HistoryPage struct {
	history.Object
	Requested history.Period
	Continued bool // it is not the first page
	Coverage  history.Coverage
}

// History returns the history page of the view's object.
func (r Renderer) History(v View, h HistoryPage) templ.Component {
	name, base := newText(v.Object.Name), r.Site.history(v.Backend, v.Object)
	backend, _ := r.Pages.Model.Backend(v.Backend)
	m := historyModel{
		pageModel: r.page("History of " + name.Shown), Name: name, Kind: newKindView(v.Object.Kind), Backend: backend,
		Object: r.Site.Object(v.Backend, v.Object), Period: h.Requested, Continued: h.Continued, coverage: h.Coverage,
		Query: url.Values{"backend": {v.Backend}, "kind": {string(v.Object.Kind)}, "name": {v.Object.Name}},
	}
	for _, hold := range h.Holds {
		m.Holds = append(m.Holds, newHoldView(hold, r.Now))
	}
	for _, a := range h.Acts[:min(len(h.Acts), shownAuditEntries)] {
		m.AuditEntries = append(m.AuditEntries, newAuditEntryView(a))
	}
	if h.Next != "" {
		m.Older = base + periodQuery(h.Requested) + "&cursor=" + h.Next
	}
	if h.Period.IsSet() {
		m.Timeline = newTimeline(h.Period, h.Timeline, h.Acts, r.Now)
		m.Timeline.shade(m.gaps(h.Period))
		m.Permalink, m.PeriodLinks = base+periodQuery(h.Period), periodLinks(base, h.Period, r.Now)
	}
	if h.Instant != nil {
		m.Instant = describeInstant(h.Instant, v.Object.Kind, h.Coverage, r.Now)
	}
	return historyPage(m)
}

// historyModel is the data of an object's history page.
type historyModel struct {
	pageModel
	Name         safeText
	Kind         kindView
	Backend      live.Backend
	Object       string // the URL of the object's page
	Query        url.Values
	Period       history.Period
	Permalink    string // the URL of the displayed period, with absolute times
	PeriodLinks  []periodLink
	Instant      sentence // the object's state at the requested instant
	Timeline     *timeline
	Holds        []holdView
	AuditEntries []auditEntryView
	Older        string // the URL of the next page, or ""
	Continued    bool   // this is not the first page

	coverage history.Coverage
}

// shownPeriod returns the displayed period, which is chosen automatically if the request specifies none.
func (m historyModel) shownPeriod() history.Period {
	if m.Timeline != nil {
		return m.Timeline.period
	}
	return m.Period
}

// A periodLink is a link to another period.
type periodLink struct{ Title, Href string }

// A holdView is a recorded hold or wait, ready for display.
type holdView struct {
	Qualifier    string    // qualifies When, such as "after "
	When         time.Time // zero if unknown
	Owner        ownerView
	Part         safeText
	Waited, Held string
	Token        string
	Outcome      string
}

// An auditEntryView is an audit entry, ready for display.
type auditEntryView struct {
	When    time.Time
	Action  safeText
	By      ownerView
	Details string // what was changed, and why
}

// gaps returns the parts of p, up to the present, that the console did not observe.
func (m historyModel) gaps(p history.Period) []history.Period {
	if p.Until.After(m.Now) {
		p.Until = m.Now
	}
	return m.coverage.Gaps(p)
}

// emptyPeriod explains what it means that the selected period has no holds.
func (m historyModel) emptyPeriod() string {
	const observed = "This console was observing the backend, so there were no holds, unless a retention limit has deleted them."
	switch {
	case m.Period.From.After(m.Now):
		return "The period is in the future."
	case len(m.gaps(m.Period)) > 0:
		return "This console process was not observing the backend during the shaded part of the timeline, so holds may be missing."
	case !m.coverage.Exact:
		return observed + " " + shortHolds
	}
	return observed
}

// periodLinks returns the links that pan and zoom the period. base is the URL of the history page.
func periodLinks(base string, p history.Period, now time.Time) []periodLink {
	to := func(title string, p history.Period) periodLink { return periodLink{title, base + periodQuery(p)} }
	all := []periodLink{to("← Earlier", p.Shift(-0.5))}
	if p.Until.Before(now) {
		all = append(all, to("Later →", p.Shift(0.5)))
	}
	if p.Length() > 10*history.MinPeriod {
		all = append(all, to("Zoom in", p.Scale(1.0/3)))
	}
	return append(all, to("Zoom out", p.Scale(3)), periodLink{"Latest", base})
}

func newHoldView(h recipes.HoldRecord, now time.Time) holdView {
	v := holdView{Owner: newOwnerView(h.Owner), Part: newText(h.Part), Token: statejson.Token(h.Token), Outcome: human.Escape(human.HoldOutcome(h), human.Long)}
	if h.Kind == recipes.KindJob && h.Part != "" { // the part of a job's run is its tick
		v.Part = newText("run for " + h.Part)
	}
	if h.Granted.IsZero() && h.Token != 0 { // a waiter has no token yet, only a lower bound
		v.Token = "≥ " + v.Token
	}
	v.Qualifier = human.HoldStart(h, func(t time.Time) string {
		v.When = t
		return ""
	})
	h = statejson.AsOf(now, h)
	v.Waited, v.Held = formatSpan(statejson.Waited(h)), formatSpan(statejson.Held(h))
	return v
}

func newAuditEntryView(a recipes.Act) auditEntryView {
	details := a.Reason
	if change := human.Change(a); change != "" {
		if a.Do == recipes.ActAcknowledge {
			change = "until " + change
		}
		if details = change; a.Reason != "" {
			details += "; reason: " + a.Reason
		}
	}
	return auditEntryView{When: a.At, Action: newText(string(a.Do)), By: newOwnerView(a.By), Details: human.Escape(details, human.Long)}
}

// formatSpan formats a duration, or its bounds if it is not known exactly.
func formatSpan(s statejson.Span) string {
	switch {
	case !s.Known:
		return ""
	case s.Exact():
		return human.Duration(s.Most)
	case s.Least == 0:
		return "≤ " + human.Duration(s.Most)
	}
	return human.Duration(s.Least) + " – " + human.Duration(s.Most)
}

// periodQuery returns the URL parameters that select p, as absolute times.
func periodQuery(p history.Period) string {
	if !p.IsSet() {
		return ""
	}
	text := func(t time.Time) string { return url.QueryEscape(t.UTC().Format(time.RFC3339Nano)) }
	q := "&since=" + text(p.From) + "&until=" + text(p.Until)
	if !p.At.IsZero() {
		q += "&at=" + text(p.At)
	}
	return q
}

// spanChoices are the lengths that the form offers.
var spanChoices = []struct {
	value, title string
	length       time.Duration
}{
	{"10m", "10 minutes", 10 * time.Minute}, {"1h", "1 hour", time.Hour}, {"6h", "6 hours", 6 * time.Hour}, {"1d", "1 day", 24 * time.Hour},
	{"7d", "7 days", 7 * 24 * time.Hour}, {"30d", "30 days", 30 * 24 * time.Hour},
}

// closestSpan returns the longest choice that fits into p.
func closestSpan(p history.Period) string {
	choice := DefaultSpan
	for _, s := range spanChoices {
		if s.length <= p.Length() {
			choice = s.value
		}
	}
	return choice
}
