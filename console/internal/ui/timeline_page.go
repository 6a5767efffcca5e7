package ui

import (
	"cmp"
	"maps"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/a-h/templ"

	"github.com/lockctl/lockctl/console/internal/history"
	"github.com/lockctl/lockctl/internal/format/human"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/record"
)

const (
	defaultLanes = 30
	maxEvents    = 200 // in the table; also the limit for audit entries
)

// TimelineKinds lists the kinds that have holds.
var TimelineKinds = []recipes.Kind{
	recipes.KindLock, recipes.KindMutex, recipes.KindRWMutex, recipes.KindSemaphore, recipes.KindElection, recipes.KindJob,
	recipes.KindQueue, recipes.KindPartition, recipes.KindOnce,
}

// A TimelineFilter holds the parameters of the timeline page.
type TimelineFilter struct {
	Period                history.Period // not set for the default
	Span                  string         // the length of Period as it was requested, if the period always ends now
	Backend, Prefix, Host string         // "" for all
	Kind                  recipes.Kind
	Table, ShowAll        bool
}

// Lanes returns the maximum number of objects on the page.
func (f TimelineFilter) Lanes() int {
	if f.ShowAll {
		return record.MaxLanes
	}
	return defaultLanes
}

// selection returns the parameters other than the period.
func (f TimelineFilter) selection() url.Values {
	v := url.Values{"backend": {f.Backend}, "prefix": {f.Prefix}, "host": {f.Host}, "kind": {string(f.Kind)}}
	if f.Table {
		v.Set("view", "table")
	}
	if f.ShowAll {
		v.Set("show", "all")
	}
	return v
}

// parameters returns all parameters, with the given names and values replaced.
func (f TimelineFilter) parameters(pairs ...string) url.Values {
	v := f.selection()
	v.Set("span", f.Span)
	if f.Span == "" {
		maps.Copy(v, periodParameters(f.Period))
	}
	for pair := range slices.Chunk(pairs, 2) {
		v.Set(pair[0], pair[1])
	}
	return v
}

func (s Site) timeline(f TimelineFilter, pairs ...string) templ.SafeURL {
	return templ.SafeURL(s.page(string(SectionTimeline), f.parameters(pairs...)))
}

// A TimelineReport is what a user may see of a period. It calls backends by their names in the console.
type TimelineReport struct {
	record.Timeline
	Filter      TimelineFilter
	Period      history.Period
	Backends    []BackendPast
	Unavailable string // why there is no timeline, or ""

	acts     []record.Act // newest first
	moreActs bool
}

// AddAct adds the next older audit entry if it matches the filter, and reports whether there is room for more.
func (r *TimelineReport) AddAct(a record.Act) bool {
	concerns := func(l *record.Lane) bool { return l.Name == a.Name && l.Kind.Family() == a.Kind.Family() }
	if a.Do == recipes.ActFreeze || a.Do == recipes.ActGap || !r.selects(a.Backend, concerns) { // Backends has freezes and coverage
		return true
	}
	r.moreActs = len(r.acts) == maxEvents
	if !r.moreActs {
		r.acts = append(r.acts, a)
	}
	return !r.moreActs
}

// selects reports whether the filters for host and kind select an action or a freeze. Those have no holder and no exact
// kind, so they must concern one of the lanes.
func (r *TimelineReport) selects(backend string, concerns func(*record.Lane) bool) bool {
	for i := range r.Lanes {
		if r.Lanes[i].Backend == backend && concerns(&r.Lanes[i]) {
			return true
		}
	}
	return r.Filter.Host == "" && r.Filter.Kind == ""
}

// freezes returns the freezes of a backend that match the filter.
func (r *TimelineReport) freezes(b BackendPast) []history.Freeze {
	return slices.DeleteFunc(slices.Clone(b.Freezes), func(f history.Freeze) bool {
		named := strings.HasPrefix(f.Target, r.Filter.Prefix) || f.Covers(recipes.KindLock, r.Filter.Prefix)
		ofKind := r.Filter.Host == "" && f.CoversObject(recipes.Object{Kind: cmp.Or(r.Filter.Kind, recipes.KindLock), Name: f.Target})
		return !named || !ofKind && !r.selects(b.Name, func(l *record.Lane) bool { return f.CoversObject(laneObject(l)) })
	})
}

// Start returns the earliest time in the period about which anything is known, or the end of the period.
func (r *TimelineReport) Start() time.Time {
	times := []time.Time{r.Period.Until}
	for _, a := range r.acts {
		times = append(times, a.At)
	}
	for _, b := range r.Backends {
		gaps := b.Coverage.Gaps(r.Period)
		if len(gaps) == 0 || gaps[0].From.After(r.Period.From) || len(b.Coverage.Outages(gaps[0])) > 0 {
			return r.Period.From
		}
		times = append(times, gaps[0].Until)
	}
	start, step := slices.MinFunc(times, time.Time.Compare), r.Period.Length()/record.TimelineSteps
	if i := slices.IndexFunc(r.Steps[:start.Sub(r.Period.From)/step], func(u record.Usage) bool { return u != record.Usage{} }); i >= 0 {
		return r.Period.From.Add(step * time.Duration(i))
	}
	return start
}

func laneObject(l *record.Lane) recipes.Object { return recipes.Object{Kind: l.Kind, Name: l.Name} }

// timelineModel is the data of the timeline page.
type timelineModel struct {
	pageModel
	*TimelineReport
	Picker periodPicker
	Chart  *timeline
	Events []timelineEvent // newest first
}

// Timeline returns the page that shows what happened to all objects during a period.
func (r Renderer) Timeline(report TimelineReport) templ.Component {
	f := report.Filter
	m := timelineModel{pageModel: r.sectionPage(SectionTimeline, f.Backend, f.parameters()), TimelineReport: &report}
	if report.Unavailable == "" {
		report.Lanes = report.deadlockedFirst()
		m.Picker = periodPicker{Site: r.Site, Path: string(SectionTimeline), Keep: f.selection(), Requested: f.Period, Shown: report.Period, Now: r.Now}
		m.Chart, m.Events = m.chart(), m.events()
	}
	return timelinePage(m)
}

func (m timelineModel) chart() *timeline {
	t := newTimeline(m.Site, m.Period, m.Now)
	backends := map[string]BackendPast{}
	for _, b := range m.Backends {
		var acts []recipes.Act
		for _, a := range m.acts {
			if a.Backend == b.Name {
				acts = append(acts, a.Act)
			}
		}
		b.Freezes, b.Deadlocks = m.freezes(b), m.deadlocks(b)
		backends[b.Name] = b
		t.addBackend(b, acts)
	}
	if m.Omitted > 0 {
		t.addTrack("All "+human.Count(len(m.Lanes)+m.Omitted, "object"), "").summarize("", m.Total, m.Steps[:])
	}
	for i := range m.Lanes {
		l := &m.Lanes[i]
		track := t.addObject(backends[l.Backend], laneObject(l))
		if len(m.Backends) > 1 {
			track.Note = l.Backend
		}
		if l.Summarized {
			track.summarize(l.Kind, l.Total, l.Steps[:])
		} else {
			track.drawCompact(l.Holds, l.Total.Waited > 0)
		}
		track.markFailures(l.Holds)
		track.drawDeadlocks(l.Backend, backends[l.Backend].deadlocksOf(laneObject(l)))
	}
	return t
}

// gaps returns the parts of the period that were not recorded. The default period starts with the recording of the first
// backend, which the others follow within moments.
func (m timelineModel) gaps(b BackendPast) []history.Period {
	return slices.DeleteFunc(b.Coverage.Gaps(m.Period.UpTo(m.Now)), func(gap history.Period) bool {
		return !m.Filter.Period.IsSet() && gap.Until.Sub(m.Period.From) < time.Second
	})
}

// summary states how much happened during the period.
func (m timelineModel) summary() string {
	var deadlocks, outages, freezes int
	for _, b := range m.Backends {
		deadlocks += len(m.deadlocks(b))
		outages, freezes = outages+len(b.Coverage.Outages(m.Period)), freezes+len(m.freezes(b))
	}
	var counts []string
	add := func(n int, noun string) {
		if n > 0 {
			counts = append(counts, human.Count(n, noun))
		}
	}
	add(deadlocks, "deadlock")
	add(outages, "outage")
	add(int(m.Total.Failures), "failure")
	add(int(m.Total.Unknown), "unknown outcome")
	add(freezes, "freeze")
	add(len(m.acts), "operator action")
	if m.moreActs {
		counts[len(counts)-1] = "more than " + counts[len(counts)-1]
	}
	if len(m.Lanes) > 0 {
		counts = append(counts, human.Count(int(m.Total.Holds), "hold")+" of "+human.Count(len(m.Lanes)+m.Omitted, "object"))
	}
	text := "Recorded in this period: " + cmp.Or(strings.Join(counts, ", "), "nothing") + "."
	switch {
	case m.Period.From.After(m.Now):
		return "The period is in the future."
	case slices.ContainsFunc(m.Backends, func(b BackendPast) bool { return len(m.gaps(b)) > 0 }):
		return text + " The history of this period is incomplete."
	}
	return text
}

// holdersAt describes who held a lane's object at the requested instant.
func (m timelineModel) holdersAt(l *record.Lane) (s sentence) {
	in := history.InstantOf(m.Period.At, l.Holds)
	b := m.Backends[slices.IndexFunc(m.Backends, func(b BackendPast) bool { return b.Name == l.Backend })]
	switch {
	case in.At.After(m.Now) || !m.Period.Contains(in.At):
	case len(in.Held) > 0:
		s = s.processWithPID(in.Held[0].Owner)
		if slices.ContainsFunc(in.Held, func(h recipes.HoldRecord) bool { return h.Owner != in.Held[0].Owner }) {
			s = s.text(" and others")
		}
		return s
	case len(in.Maybe) > 0:
		return s.text("possibly ").processWithPID(in.Maybe[0].Owner)
	case b.Coverage.Includes(in.At) && m.Filter.Host != "":
		return s.text("none on this host")
	case b.Coverage.Includes(in.At):
		return s.text("none")
	}
	return s.text("unknown")
}
