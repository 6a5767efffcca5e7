package console

import (
	"context"
	"net/http"
	"net/url"
	"time"

	"github.com/labstack/echo/v4"

	"github.com/lockctl/lockctl/internal/statejson"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/record"
)

const (
	shownHolds = 100 // on a page
	shownActs  = 20
)

// historyModel is the page of an object's past.
type historyModel struct {
	pageModel
	Name    text
	Kind    kindView
	Backend backendView
	Object  string // the address of the object's page
	Query   url.Values
	Period  period
	Itself  string // the address that shows the period again
	Moves   []move
	Recall  sentence // what was at the moment that was asked about
	Line    *timeline
	Holds   []pastHold
	Acts    []pastAct
	Older   string // the address of the next page, "" if there is none
	Later   bool   // it is such a page

	seen coverage
	now  time.Time
}

// shown is the period that the page shows, whether it was asked for or not.
func (m historyModel) shown() period {
	if m.Line != nil {
		return m.Line.period
	}
	return m.Period
}

// A move is a link to another period.
type move struct{ Title, Href string }

// A pastHold is a hold or a wait of the record, for people.
type pastHold struct {
	About        string    // what is before When, such as "after "
	When         time.Time // zero if that is not known
	Owner        ownerView
	Part         text
	Waited, Held string
	Token        string
	End          string
}

// A pastAct is what somebody has done by hand.
type pastAct struct {
	When time.Time
	Do   text
	By   ownerView
	Note string // what was changed, and why
}

// historyPage is the handler of what the record has of an object.
func (c *Console) historyPage(ec echo.Context) error {
	if c.opts.Record == nil {
		return errNoRecord
	}
	v, err := c.objectView(ec)
	if err != nil {
		return err
	}
	from, err := readCursor(ec.QueryParam("cursor"))
	if err != nil {
		return badParameter("cursor", ec.QueryParam("cursor"), "expected a cursor from a previous response")
	}
	now := c.hub.now()
	name := newText(v.object.Name)
	m := historyModel{
		pageModel: c.page(ec, "History of "+name.Shown), Name: name, Kind: newKindView(v.object.Kind), Backend: v.backend,
		Object: c.hub.site.object(v.backend.Name, v.object), Later: from.Read > 0, seen: c.coverage(v.backend.Name, now), now: now,
		Query: url.Values{"backend": {v.backend.Name}, "kind": {string(v.object.Kind)}, "name": {v.object.Name}},
	}
	if m.Period, err = readPeriod(ec.QueryParam, now); err != nil {
		return err
	}
	q := record.Query{
		Name: v.object.Name, Kinds: []recipes.Kind{v.object.Kind.Family()}, Backend: c.recorded(v.backend.Name),
		Since: m.Period.From, Until: m.Period.Until,
	}
	ctx, cancel := context.WithTimeout(ec.Request().Context(), recordPatience)
	defer cancel()
	if err := m.read(ctx, c.historyFor(c.visitor(ec)), q, from, now); err != nil {
		return unreadable(err)
	}
	address := c.hub.site.history(v.backend.Name, v.object)
	if m.Older != "" {
		m.Older = address + m.Period.query() + "&cursor=" + m.Older
	}
	if m.Line != nil {
		m.Itself, m.Moves = address+m.Line.period.query(), moves(address, m.Line.period, now)
	}
	return answer(ec, http.StatusOK, historyPage(m))
}

// read reads a page of holds; and in front of all pages, what people have done and what the timeline shows.
func (m *historyModel) read(ctx context.Context, s record.Source, q record.Query, from cursor, now time.Time) error {
	var shown []recipes.HoldRecord
	holds, next, err := pastHolds(ctx, s, q, from, shownHolds, func(h record.Hold) pastHold {
		shown = append(shown, h.HoldRecord)
		return newPastHold(h.HoldRecord, now)
	})
	if err != nil {
		return err
	}
	if m.Holds, m.Older = *holds, next; m.Later {
		return nil
	}
	p := m.Period
	if !p.chosen() {
		p = latest(shown, now)
	}
	q.Since, q.Until = p.From, p.Until
	if m.Period.chosen() && next != "" {
		q.Limit, shown = maxDrawn+1, nil
		for h, err := range s.Holds(ctx, q) {
			if err != nil {
				return err
			}
			shown = append(shown, h.HoldRecord)
		}
	}
	var acts []recipes.Act
	q.Limit = maxDeeds
	for a, err := range s.Acts(ctx, q) {
		if err != nil {
			return err
		}
		if acts = append(acts, a.Act); len(acts) <= shownActs {
			m.Acts = append(m.Acts, newPastAct(a.Act))
		}
	}
	if p.chosen() {
		m.Line = newTimeline(p, shown, acts, now)
		m.Line.shade(m.gaps(p))
	}
	if p.At.IsZero() {
		return nil
	}
	in, err := readInstant(ctx, s, q, p.At)
	m.Recall = in.describe(q.Kinds[0], m.seen, now)
	return err
}

// gaps returns the parts of p, up to the present, that the console did not observe.
func (m historyModel) gaps(p period) []period {
	if p.Until.After(m.now) {
		p.Until = m.now
	}
	return m.seen.gaps(p)
}

// emptyPeriod explains what it means that the selected period has no holds.
func (m historyModel) emptyPeriod() string {
	const observed = "This console was observing the backend, so there were no holds, unless a retention limit has deleted them."
	switch {
	case m.Period.From.After(m.now):
		return "The period is in the future."
	case len(m.gaps(m.Period)) > 0:
		return "This console process was not observing the backend during the shaded part of the timeline, so holds may be missing."
	case !m.seen.exact:
		return observed + " " + shortHolds
	}
	return observed
}

// latest is the period of the latest holds.
func latest(holds []recipes.HoldRecord, now time.Time) period {
	if len(holds) == 0 {
		return period{}
	}
	first := now
	for _, h := range holds {
		if begun := statejson.Begun(h); begun.Before(first) {
			first = begun
		}
	}
	length := max(now.Sub(first), time.Minute)
	return period{From: now.Add(-length - length/50), Until: now}
}

// moves are the ways from a period to others.
func moves(address string, p period, now time.Time) []move {
	to := func(title string, p period) move { return move{title, address + p.query()} }
	all := []move{to("← Earlier", p.shifted(-0.5))}
	if p.Until.Before(now) {
		all = append(all, to("Later →", p.shifted(0.5)))
	}
	if p.length() > 10*leastPeriod {
		all = append(all, to("Zoom in", p.scaled(1.0/3)))
	}
	return append(all, to("Zoom out", p.scaled(3)), move{"Latest", address})
}

func newPastHold(h recipes.HoldRecord, now time.Time) pastHold {
	p := pastHold{Owner: ownerText(h.Owner), Part: newText(h.Part), Token: statejson.Token(h.Token), End: escape(statejson.Ending(h), maxTitle)}
	if h.Kind == recipes.KindJob && h.Part != "" { // a run, whose part is its tick
		p.Part = newText("run for " + h.Part)
	}
	if h.Granted.IsZero() && h.Token != 0 { // a waiter has no token yet, only a lower bound
		p.Token = "≥ " + p.Token
	}
	p.About = statejson.When(h, func(t time.Time) string {
		p.When = t
		return ""
	})
	h = statejson.AsOf(now, h)
	p.Waited, p.Held = spans(statejson.Waited(h)), spans(statejson.Held(h))
	return p
}

func newPastAct(a recipes.Act) pastAct {
	note := a.Reason
	if change := statejson.Change(a); change != "" {
		if a.Do == recipes.ActAcknowledge {
			change = "until " + change
		}
		if note = change; a.Reason != "" {
			note += "; reason: " + a.Reason
		}
	}
	return pastAct{When: a.At, Do: newText(string(a.Do)), By: ownerText(a.By), Note: escape(note, maxTitle)}
}

// calendar is a moment in UTC for people who look back.
func calendar(t time.Time) string {
	if t.IsZero() {
		return "unknown"
	}
	return t.UTC().Format(time.DateTime)
}

// spans is how long something has lasted, for people: with its bounds if that is not known exactly.
func spans(s statejson.Span) string {
	switch {
	case !s.Known:
		return ""
	case s.Exact():
		return span(s.Most)
	case s.Least == 0:
		return "≤ " + span(s.Most)
	}
	return span(s.Least) + " – " + span(s.Most)
}
