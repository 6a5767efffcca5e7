package ui

import (
	"cmp"
	"slices"
	"time"

	"github.com/lockctl/lockctl/console/internal/history"
	"github.com/lockctl/lockctl/internal/format/human"
	"github.com/lockctl/lockctl/internal/statejson"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/record"
)

// A timelineEvent is a row of the table that lists what a timeline marks.
type timelineEvent struct {
	At        time.Time
	Qualifier string // qualifies At, such as "after "
	Class     string // as in the legend
	Title     string
	Href      string // the URL of the event's record, or ""
	Backend   string
	Object    safeText
	Details   sentence
}

// events returns the period's events, newest first.
func (m timelineModel) events() (all []timelineEvent) {
	broken := map[[3]string]bool{} // their audit entries would repeat them
	for i := range m.Lanes {
		l := &m.Lanes[i]
		for j := range l.Holds {
			h := &l.Holds[j]
			for _, e := range holdEvents(h, m.Period) {
				e.Backend, e.Object, e.Href = l.Backend, newText(l.Name), holdURL(m.Site.historyOf(l.Backend, laneObject(l)), h)
				all = append(all, e)
				if e.Class == "broke" && h.By != (recipes.Owner{}) {
					broken[[3]string{l.Backend, l.Name, h.ID}] = true
				}
			}
		}
	}
	for _, a := range m.acts {
		details := describeAction(a.Act).reason(a.Reason)
		if a.Do == recipes.ActUnfreeze { // a name can have several freezes
			details = append(details.text("; it "), describeChange(a.Act)...)
		}
		if a.Do != recipes.ActBreak || !broken[[3]string{a.Backend, a.Name, a.Part}] {
			all = append(all, timelineEvent{
				At: a.At, Class: actionClass(a.Act), Title: "Operator action", Href: m.Site.auditEntry(a.Backend, a.Name, a.At),
				Backend: a.Backend, Object: newText(a.Name), Details: details,
			})
		}
	}
	for _, b := range m.Backends {
		all = append(all, m.backendEvents(b)...)
	}
	slices.SortStableFunc(all, func(a, b timelineEvent) int { return b.At.Compare(a.At) })
	return all
}

// holdEvents returns the start of a leadership term and the failure of a hold, if they are within the period.
func holdEvents(h *recipes.HoldRecord, p history.Period) (events []timelineEvent) {
	if h.Kind == recipes.KindElection && record.Acquired(*h) && p.Contains(h.Granted.At) {
		e := timelineEvent{At: h.Granted.At, Class: "over", Title: "Leader elected", Details: sentence{}.processWithPID(h.Owner)}
		if !h.Granted.Exact() {
			e.Qualifier = "by "
		}
		// A candidate that yields to one with a higher priority holds the lock briefly, without ever leading.
		if held := statejson.Held(*h); h.End == recipes.EndReleased && held.Known && held.Most < time.Second {
			e.Title, e.Details = "Handover", e.Details.text(" yielded or resigned after %s", formatSpan(held))
		}
		events = append(events, e)
	}
	interrupted := h.Kind == recipes.KindJob && !isScheduler(h) && h.End == recipes.EndUnknown && endedIn(h, p)
	unconfirmed := h.End == recipes.EndSession && h.Reason == recipes.ReasonUnconfirmed && endedIn(h, p) // it may have held the lock briefly
	if !failedIn(h, p) && !interrupted && !unconfirmed {
		return events
	}
	e := timelineEvent{At: h.Ended.At, Class: failureClass(h), Title: failureTitle(h), Details: sentence{}.processWithPID(h.Owner)}
	if !h.Ended.Exact() {
		e.Qualifier = "by "
	}
	if held := formatSpan(statejson.Held(asWait(*h))); held != "" {
		e.Details = e.Details.text(", after %s", held)
	}
	switch {
	case interrupted:
		e.Class, e.Title, e.Details = "unknown", "Run interrupted", e.Details.text(": no outcome was recorded")
	case unconfirmed:
		e.Class, e.Title, e.Details = "wait", "Session ended", e.Details.text(": probably while waiting")
	case h.End == recipes.EndBroken && h.By != (recipes.Owner{}):
		e.Details = e.Details.text(": broken by ").person(h.By).reason(h.Reason)
	case h.End == recipes.EndDead:
		e.Details = e.Details.text(": item ").quote(h.Part)
	case h.End == recipes.EndFailed && h.Reason != "":
		e.Details = e.Details.text(": ").quote(h.Reason)
	default:
		e.Details = e.Details.text(": ").quote(human.HoldOutcome(*h))
	}
	return append(events, e)
}

// processWithPID is like process, but distinguishes the processes of one host.
func (s sentence) processWithPID(o recipes.Owner) sentence {
	s = s.process(newOwnerView(o))
	if o.PID != 0 {
		return s.text(", PID %d", o.PID)
	}
	return s
}

func failureTitle(h *recipes.HoldRecord) string {
	switch {
	case h.End == recipes.EndBroken && h.Granted.IsZero() && h.ID != h.Session: // see human.HoldOutcome
		return "Waiter removed"
	case h.End == recipes.EndBroken:
		return "Lock broken"
	case h.End == recipes.EndFailed && h.Kind == recipes.KindElection:
		return "Leader unhealthy"
	case h.End == recipes.EndFailed:
		return "Run failed"
	case h.End == recipes.EndDead:
		return "Dead letter"
	case isScheduler(h):
		return "Scheduler lost"
	case h.Kind == recipes.KindElection:
		return "Leader lost"
	}
	return "Hold lost"
}

func (m timelineModel) backendEvents(b BackendPast) (all []timelineEvent) {
	add := func(p history.Period, class, title, text string) {
		details := sentence{}.text("%s for %s", text, human.Duration(p.Length()))
		if p.Until.Before(m.Now) {
			details = details.text(", until ").on(p.Until)
		} else {
			details = details.text(" so far")
		}
		all = append(all, timelineEvent{At: p.From, Class: class, Title: title, Backend: b.Name, Details: details})
	}
	for _, p := range b.Coverage.Outages(m.Period) {
		add(p, "outage", "Outage", "The console could not reach the backend")
	}
	for _, p := range m.gaps(b) {
		add(p, "gap", "Not recorded", "Within this period, holds may be missing")
	}
	for _, d := range m.deadlocks(b) {
		all = append(all, m.Site.deadlockEvent(b.Name, d))
	}
	for _, f := range m.freezes(b) {
		all = append(all, timelineEvent{
			At: f.At, Class: "freeze", Title: "Freeze", Href: m.Site.auditEntry(b.Name, f.Target, cmp.Or(f.At, f.Ended)),
			Backend: b.Name, Object: newText(f.Target), Details: describePastFreeze(f),
		})
	}
	return all
}

func describePastFreeze(f history.Freeze) sentence {
	switch s := (sentence{}).suspension("Frozen", f.By, time.Time{}, f.Reason); {
	case f.At.IsZero():
		return sentence{}.text("The start is not in the history; ended at ").on(f.Ended)
	case f.EndUnknown:
		return s.text("; the end was not recorded")
	case f.Ended.IsZero():
		return s.text("; still active")
	default:
		return s.text("; ended at ").on(f.Ended)
	}
}

// omitsEvents reports whether the table lacks some of the period's events.
func (m timelineModel) omitsEvents() bool {
	missing := m.Total.Failures
	for i := range m.Lanes {
		l := &m.Lanes[i]
		for j := range l.Holds {
			if failedIn(&l.Holds[j], m.Period) {
				missing--
			}
		}
	}
	busyElection := func(l record.Lane) bool { return l.Summarized && l.Kind == recipes.KindElection }
	return missing > 0 || m.moreActs || len(m.Events) > maxEvents || m.Omitted > 0 || slices.ContainsFunc(m.Lanes, busyElection)
}
