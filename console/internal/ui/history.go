package ui

import (
	"cmp"
	"fmt"
	"net/url"
	"slices"
	"time"

	"github.com/a-h/templ"

	"github.com/lockctl/lockctl/console/internal/history"
	"github.com/lockctl/lockctl/internal/format/human"
	"github.com/lockctl/lockctl/internal/statejson"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/record"
)

const shownAuditEntries = 20 // audit entries in the table

// HistoryPage holds the content of an object's history page.
type HistoryPage struct {
	history.Object
	Requested history.Period
	Continued bool                // it is not the first page
	Selected  *recipes.HoldRecord // the hold whose record is shown, or nil
	Backend   BackendPast
}

// History returns the history page of the view's object.
func (r Renderer) History(v View, h HistoryPage) templ.Component {
	name, base := newText(v.Object.Name), r.Site.history(v.Backend, v.Object)
	m := historyModel{
		pageModel: r.page("History of " + name.Shown), Name: name, Kind: newKindView(v.Object.Kind), Backend: h.Backend,
		Object: r.Site.Object(v.Backend, v.Object), Period: h.Requested, Continued: h.Continued, Selected: h.Selected,
		Picker: periodPicker{
			Site: r.Site, Path: "/history", Requested: h.Requested, Shown: cmp.Or(h.Period, h.Requested), Now: r.Now,
			Keep: url.Values{"backend": {v.Backend}, "kind": {string(v.Object.Kind)}, "name": {v.Object.Name}},
		},
	}
	for _, hold := range h.Holds {
		row := newHoldView(hold, r.Now)
		row.Href = holdURL(base, &hold)
		m.Holds = append(m.Holds, row)
	}
	for _, a := range h.Acts[:min(len(h.Acts), shownAuditEntries)] {
		m.AuditEntries = append(m.AuditEntries, newAuditEntryView(a))
	}
	if h.Next != "" {
		m.Older = base + periodQuery(h.Requested) + "&cursor=" + h.Next
	}
	if h.Period.IsSet() {
		m.Timeline = r.objectTimeline(v.Object, h)
	}
	if h.Instant != nil {
		m.Instant = describeInstant(h.Instant, v.Object.Kind, h.Backend.Coverage, r.Now)
	}
	return historyPage(m)
}

func (r Renderer) objectTimeline(o recipes.Object, h HistoryPage) *timeline {
	t, holds := newTimeline(r.Site, h.Period, r.Now), h.Timeline
	if len(holds) > 0 && o.Kind == recipes.KindLock {
		o.Kind = holds[0].Kind // a freeze of a prefix does not cover an election
	}
	h.Backend.Freezes = slices.DeleteFunc(h.Backend.Freezes, func(f history.Freeze) bool { return !f.CoversObject(o) })
	deadlocks := h.Backend.deadlocksOf(o)
	h.Backend.Deadlocks = nil // the object's track has them
	t.addBackend(h.Backend, h.Acts)
	track := t.addObject(h.Backend, o)
	track.Href = ""
	if len(holds) > history.MaxTimelineHolds {
		holds = holds[:history.MaxTimelineHolds]
		track.shade("omitted", fmt.Sprintf("Only the latest %d holds are drawn.", len(holds)), h.Period.UpTo(statejson.Earliest(holds[len(holds)-1])))
	}
	track.drawHolds(holds)
	track.markFailures(holds)
	track.drawDeadlocks(h.Backend.Name, deadlocks)
	if h.Selected != nil {
		selected := holdURL(track.base, h.Selected)
		for i := range track.Bars {
			track.Bars[i].Selected = track.Bars[i].Href == selected
		}
	}
	return t
}

// historyModel is the data of an object's history page.
type historyModel struct {
	pageModel
	Name         safeText
	Kind         kindView
	Backend      BackendPast
	Object       string // the URL of the object's page
	Period       history.Period
	Picker       periodPicker
	Instant      sentence // the object's state at the requested instant
	Selected     *recipes.HoldRecord
	Timeline     *timeline
	Holds        []holdView
	AuditEntries []auditEntryView
	Older        string // the URL of the next page, or ""
	Continued    bool   // this is not the first page
}

// describeMoment returns a time, or its bounds if it is not known exactly.
func describeMoment(m recipes.Moment) (s sentence) {
	switch {
	case m.IsZero():
		return s.text("–")
	case m.Exact():
		return s.on(m.At)
	case m.After.Unix() <= 0: // there is no lower bound
		return s.text("no later than ").on(m.At)
	}
	return s.text("between ").on(m.After).text(" and ").on(m.At)
}

// A holdView is a recorded hold or wait, ready for display.
type holdView struct {
	Qualifier    string    // qualifies When, such as "after "
	When         time.Time // zero if unknown
	Owner        ownerView
	Part         safeText
	Waited, Held string
	Token        string
	Outcome      string
	Href         string // the URL of its record, or ""
}

// An auditEntryView is an audit entry, ready for display.
type auditEntryView struct {
	When    time.Time
	Action  safeText
	By      ownerView
	Details sentence // what was changed, and why
}

// emptyPeriod explains what it means that the selected period has no holds.
func (m historyModel) emptyPeriod() string {
	const observed = "A console was recording the backend, so there were no holds, unless a retention limit has deleted them."
	switch {
	case m.Period.From.After(m.Now):
		return "The period is in the future."
	case len(m.Backend.Coverage.Gaps(m.Period.UpTo(m.Now))) > 0:
		return "The hatched part of the timeline was not recorded, or has been deleted, so holds may be missing."
	case !m.Backend.Coverage.Exact:
		return observed + " " + shortHolds
	}
	return observed
}

// asWait removes the grant from the record of a waiter that only reached the front of the wait queue.
func asWait(h recipes.HoldRecord) recipes.HoldRecord {
	if !record.Acquired(h) {
		h.Granted = recipes.Moment{}
	}
	return h
}

func newHoldView(h recipes.HoldRecord, now time.Time) holdView {
	v := holdView{Owner: newOwnerView(h.Owner), Part: newText(h.Part), Token: statejson.Token(h.Token), Outcome: human.Escape(human.HoldOutcome(h), human.Long)}
	if h.Kind == recipes.KindJob && h.Part != "" { // the part of a job's run is its tick
		v.Part = newText("run for " + h.Part)
	} else if isScheduler(&h) {
		v.Part = newText("scheduler")
	}
	if h = asWait(h); h.Granted.IsZero() && h.Token != 0 { // a waiter has no token yet, only a lower bound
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
	change, reason := human.Escape(human.Change(a), human.Long), human.Escape(a.Reason, human.Long)
	var details sentence
	switch a.Do {
	case recipes.ActAcknowledge:
		details = details.withTimes("until "+change, sentence.on)
	case recipes.ActFreeze, recipes.ActUnfreeze, recipes.ActPause, recipes.ActResume:
		details = details.withTimes(change, sentence.on)
	default: // values and labels must appear unchanged
		details = details.escaped(change)
	}
	if details != nil && reason != "" {
		details = details.text("; reason: ")
	}
	return auditEntryView{When: a.At, Action: newText(string(a.Do)), By: newOwnerView(a.By), Details: details.escaped(reason)}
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

// partTitle names HoldRecord.Part for a kind.
func partTitle(kind recipes.Kind) string {
	return cmp.Or(map[recipes.Kind]string{recipes.KindJob: "Scheduled time", recipes.KindQueue: "Item", recipes.KindPartition: "Shard"}[kind], "Key")
}
