package problems

import (
	"container/heap"
	"time"

	"github.com/lockctl/lockctl/recipes"
)

const (
	// settle is for how long a problem must not have been seen until it is over, so that what comes and goes is one.
	settle = time.Minute
	// desertedFor is how long an election without any candidate counts: one that somebody has ended for good can look
	// the same.
	desertedFor = 24 * time.Hour
	// maxDeserted bounds how many of these are remembered.
	maxDeserted = 1000
)

// A Source identifies the backend on which a problem occurs.
type Source struct {
	Name   string
	Engine string
}

// A Change reports that a problem has started or was resolved.
type Change struct {
	Problem Problem
	Over    time.Time // when the problem was resolved; zero if it has just started
}

// A Monitor detects problems in objects that change over time. Pass every change to [Monitor.Object], and call
// [Monitor.Advance] at the time that [Monitor.Next] returns.
//
// The cost of a change depends only on the changed object, not on the number of objects. The monitor keeps a
// small amount of state for each existing object. It uses wall-clock time, because it compares timestamps
// that other processes have written. A Monitor is not safe for concurrent use.
type Monitor struct {
	rules    []Rule
	places   map[string]*place
	due      dueHeap
	news     []Change
	found    map[*problem]bool // all that go on, or were seen lately
	revision uint64            // of Problems
	round    int               // of Resync
	deserted int               // elections, see place.deserted
	expected map[string]*place // what is to exist, by the keys of the objects: see Expect
	away     map[string]bool   // the names of the backends that can't be reached

	unobserved map[*place]recipes.Moment // vacancies that began while the monitor was not watching, see Undecided
}

// A place is what is known of one object, or of a backend.
type place struct {
	key    string
	source Source
	object recipes.Object
	round  int // in which it was told of last
	open   map[string]*problem

	stale    bool                // it may have changed since, and is judged again when that is known
	led      bool                // somebody has led it while the monitor looked
	resigned bool                // who has done so last has given up by itself
	token    uint64              // of that one
	vacant   time.Time           // since when nobody leads, or of others, since when there is nothing; zero while there is
	lost     *recipes.HoldRecord // the latest within LostFor
	outage   *outage             // nil if the backend is there, or this is none
	expected recipes.Kind        // which a rule says that is to exist here; "" for nothing
	seen     bool                // it was there

	next  time.Time // when it is to be looked at again
	index int       // in the heap, or -1
}

// An outage is that a backend can't be reached.
type outage struct {
	since   time.Time
	problem string // why
}

// A problem goes on, or was seen lately.
type problem struct {
	Problem
	unseen time.Time // since when it is not seen; zero while it is
}

// NewMonitor returns a Monitor that applies the given rules.
func NewMonitor(rules []Rule) *Monitor {
	return &Monitor{
		rules: rules, places: map[string]*place{}, found: map[*problem]bool{}, expected: map[string]*place{}, away: map[string]bool{},
		unobserved: map[*place]recipes.Moment{},
	}
}

func (m *Monitor) place(source Source, key string) *place {
	key = source.Name + "\x00" + key
	p := m.places[key]
	if p == nil {
		p = &place{key: key, source: source, index: -1}
		m.places[key] = p
	}
	return p
}

// Object informs the monitor of an object's current state, or that the object is gone. If stale is true, the
// state may be out of date, and the object's problems neither start nor resolve until it is reported again.
func (m *Monitor) Object(source Source, o recipes.Object, stale bool, now time.Time) {
	p := m.place(source, o.Key())
	m.note(p, func() {
		unknown := p.stale
		p.object, p.stale, p.round, p.seen = o, stale, m.round, p.seen || !o.Gone()
		switch {
		case stale:
		case o.Kind != recipes.KindElection && !o.Gone():
			p.vacant = time.Time{}
		case led(o):
			if leader := o.Entries[0]; !p.led || leader.Token > p.token { // its end may have been told before
				p.led, p.token, p.resigned = true, leader.Token, false
			}
			p.vacant = time.Time{}
		case p.vacant.IsZero() || unknown && len(p.open) == 0: // somebody may have led in between
			p.vacant = now
		}
	})
	if e := m.expected[o.Key()]; e != nil && e != p && e.object.Gone() && !o.Gone() { // it is to exist on one backend
		m.expected[o.Key()], p.expected, e.expected = p, e.expected, ""
		m.judge(e, now)
	}
	m.judge(p, now)
}

// Expect makes the monitor report a missing election or job whose exact name appears in a rule, even if the
// object has never been observed. Call it once, after reporting all objects of all backends. An object that
// exists on no backend is reported as missing from the backend that home identifies.
func (m *Monitor) Expect(home Source, now time.Time) {
	for _, rule := range m.rules {
		for _, name := range rule.Names {
			if !rule.expects(name) {
				continue
			}
			o := recipes.Object{Kind: recipes.KindElection, Name: name}
			if rule.When == JobLate {
				o.Kind = recipes.KindJob
			}
			p := m.anywhere(o.Key())
			if p == nil {
				p = m.place(home, o.Key())
				p.object, p.vacant = o, now
				m.unobserved[p] = recipes.Moment{At: now}
			}
			p.expected, m.expected[o.Key()] = o.Kind, p
			m.judge(p, now)
		}
	}
}

// anywhere returns the place of an object on the backend that has it, or had it lately; nil if none has.
func (m *Monitor) anywhere(key string) (found *place) {
	for _, p := range m.places {
		if p.object.Name != "" && p.object.Key() == key && (found == nil || !p.object.Gone()) {
			found = p
		}
	}
	return found
}

// Remember informs the monitor of an election's latest term from before the monitor was watching, for example
// from the history. Call it after reporting the existing objects.
func (m *Monitor) Remember(source Source, h recipes.HoldRecord, now time.Time) {
	o := recipes.Object{Kind: h.Kind, Name: h.Name}
	if known := m.places[source.Name+"\x00"+o.Key()]; h.Kind != recipes.KindElection || known != nil && (known.led || !known.object.Gone()) {
		return
	}
	p := m.place(source, o.Key())
	m.note(p, func() {
		p.object, p.led, p.seen, p.token, p.vacant = o, true, true, h.Token, now
		p.resigned = h.End == recipes.EndReleased || h.End == recipes.EndBroken
		if at := h.Ended.At; !at.IsZero() && at.Before(now) {
			p.vacant = at
		}
	})
	switch delete(m.unobserved, p); {
	case h.Ended.IsZero():
		m.unobserved[p] = recipes.Moment{At: p.vacant, After: h.Granted.At}
	case !h.Ended.Exact():
		m.unobserved[p] = recipes.Moment{At: p.vacant, After: h.Ended.After}
	}
	m.judge(p, now)
}

// RememberLoss informs the monitor of a hold that ended before the monitor was watching. It ignores the hold
// unless it was lost because its session ended. Holds can be reported in any order, and more than once.
func (m *Monitor) RememberLoss(source Source, h recipes.HoldRecord, now time.Time) {
	if !Relevant(h) || h.End != recipes.EndSession {
		return
	}
	p := m.place(source, recipes.Object{Kind: h.Kind, Name: h.Name}.Key())
	if p.lost == nil || p.lost.ID != h.ID && h.Ended.At.After(p.lost.Ended.At) {
		p.lost = &h
	}
	m.judge(p, now)
}

// Subject returns the object that a problem is about, as it was last reported to the monitor. It returns the
// zero Object if the monitor does not know the object.
func (m *Monitor) Subject(p Problem) recipes.Object {
	if known := m.places[p.Backend+"\x00"+recipes.Object{Kind: recipes.Kind(p.Kind), Name: p.Name}.Key()]; known != nil {
		return known.object
	}
	return recipes.Object{}
}

// Resync replaces the monitor's set of objects. It calls report, which must pass every existing object to
// [Monitor.Object]. Objects that are not reported are treated as removed.
func (m *Monitor) Resync(now time.Time, report func()) {
	m.round++
	report()
	for _, p := range m.places {
		if p.round != m.round && !p.object.Gone() {
			m.Object(p.source, recipes.Object{Kind: p.object.Kind, Name: p.object.Name}, false, now)
		}
	}
}

// note changes what is known of a place, within the bounds of what is remembered of elections.
func (m *Monitor) note(p *place, change func()) {
	before := p.deserted()
	change()
	switch after := p.deserted(); {
	case before && !after:
		m.deserted--
	case after && !before && m.deserted == maxDeserted:
		p.led = false
	case after && !before:
		m.deserted++
	}
}

// deserted reports whether it is an election that had a leader, and has nobody any more for a reason that is not known.
func (p *place) deserted() bool { return p.led && !p.resigned && p.object.Gone() }

// Backend informs the monitor whether a backend is reachable. For an unreachable backend, away is the start of
// the outage and problem is the reason. For a reachable backend, away is the zero time.
func (m *Monitor) Backend(source Source, away time.Time, problem string, now time.Time) {
	p := m.place(source, "")
	p.outage = nil
	if !away.IsZero() {
		p.outage = &outage{away, problem}
	}
	m.judge(p, now)
	if m.away[source.Name] == !away.IsZero() {
		return
	}
	if delete(m.away, source.Name); !away.IsZero() {
		m.away[source.Name] = true
	}
	for _, e := range m.expected {
		if !e.object.Gone() {
			continue
		}
		if e.stale = len(m.away) > 0; !e.stale && len(e.open) == 0 { // it may have been there in between
			e.vacant = now
		}
		m.judge(e, now)
	}
}

// Relevant reports whether a hold should be passed to [Monitor.Ended]. It returns true for a leader's term that
// has ended, and for a lock that was lost because its session ended.
func Relevant(h recipes.HoldRecord) bool {
	return !h.Granted.IsZero() && !h.Ended.IsZero() &&
		(h.Kind == recipes.KindElection || h.End == recipes.EndSession && h.Kind.Family() == recipes.KindLock)
}

// Ended informs the monitor of how a hold ended. The monitor needs this to detect lost locks, and to recognize
// elections that were ended deliberately.
func (m *Monitor) Ended(source Source, h recipes.HoldRecord, now time.Time) {
	if !Relevant(h) {
		return
	}
	p := m.place(source, recipes.Object{Kind: h.Kind, Name: h.Name}.Key())
	if h.End == recipes.EndSession {
		p.lost = &h
	}
	if h.Kind == recipes.KindElection && h.Token >= p.token {
		m.note(p, func() {
			p.led, p.token, p.resigned = true, h.Token, h.End != recipes.EndSession
			if p.object.Name == "" { // it was quick
				p.object, p.vacant = recipes.Object{Kind: h.Kind, Name: h.Name}, now
			}
		})
	}
	m.judge(p, now)
}

// Next returns the time at which [Monitor.Advance] should next be called, assuming that nothing changes
// before then. If nothing is scheduled, ok is false.
func (m *Monitor) Next() (at time.Time, ok bool) {
	if len(m.due) == 0 {
		return time.Time{}, false
	}
	return m.due[0].next, true
}

// Advance starts and resolves the problems that depend only on the passage of time. It returns all changes
// since the previous call.
func (m *Monitor) Advance(now time.Time) []Change {
	for len(m.due) > 0 && !m.due[0].next.After(now) {
		m.judge(m.due[0], now)
	}
	news := m.news
	m.news = nil
	return news
}

// Problems returns the current problems, ordered as by [Sort].
func (m *Monitor) Problems() []Problem {
	all := []Problem{}
	for open := range m.found {
		if open.unseen.IsZero() {
			all = append(all, open.Problem)
		}
	}
	Sort(all)
	return all
}

// Undecided returns potential problems that [Monitor.Problems] does not list yet. Each is an election or a job
// that went missing before the monitor was watching. It may already have been missing for longer than its
// rule's threshold, but the monitor has not observed it for that long.
func (m *Monitor) Undecided(now time.Time) []Problem {
	var all []Problem
	for p, began := range m.unobserved {
		for _, rule := range m.rules {
			f, ok := p.find(rule)
			if ok && f.since.Equal(began.At) && p.open[rule.ID] == nil && !began.After.Add(f.rule.LongerThan).After(now) {
				all = append(all, f.problem(p.source, now))
			}
		}
	}
	Sort(all)
	return all
}

// Revision returns a number that changes whenever the result of [Monitor.Problems] changes.
func (m *Monitor) Revision() uint64 { return m.revision }

// judge holds a place against all rules, and notes when to do so again.
func (m *Monitor) judge(p *place, now time.Time) {
	now = now.Round(0) // the wall clock alone
	p.next = time.Time{}
	again := func(at time.Time) {
		if at.After(now) && (p.next.IsZero() || at.Before(p.next)) {
			p.next = at
		}
	}
	for _, rule := range m.rules {
		if p.stale {
			break
		}
		f, met := p.find(rule)
		if met {
			again(f.from)
			again(f.until)
			met = !f.from.After(now) && (f.until.IsZero() || f.until.After(now))
		}
		open := p.open[rule.ID]
		switch {
		case met:
			m.see(p, f, now)
		case open == nil:
		case open.unseen.IsZero():
			open.unseen = now
			m.revision++
			again(now.Add(settle))
		case open.unseen.Add(settle).After(now):
			again(open.unseen.Add(settle))
		default:
			delete(p.open, rule.ID)
			delete(m.found, open)
			m.news = append(m.news, Change{open.Problem, open.unseen})
		}
	}
	m.schedule(p, now)
}

// find is whether a place meets a rule, at last from a moment on. What others have stored can't end the monitor.
func (p *place) find(rule Rule) (f finding, ok bool) {
	defer func() {
		if recover() != nil {
			f, ok = finding{}, false
		}
	}()
	switch {
	case rule.When == BackendAway:
		if p.outage == nil {
			return finding{}, false
		}
		return rule.away(p.source.Name, p.outage.since, p.outage.problem)
	case rule.When == Lost:
		return rule.lost(p.lost)
	case p.object.Name == "":
		return finding{}, false
	case p.expected != "" && p.object.Gone() && rule.expects(p.object.Name):
		return rule.missing(recipes.Object{Kind: p.expected, Name: p.object.Name}, p.vacant, p.seen)
	case rule.When != Leaderless:
		return rule.find(p.object)
	case p.vacant.IsZero() || p.object.Gone() && !p.deserted():
		return finding{}, false
	}
	f, ok = rule.vacant(p.object, p.vacant)
	if p.object.Gone() {
		f.until = p.vacant.Add(desertedFor)
	}
	return f, ok
}

// see notes that a problem is there.
func (m *Monitor) see(p *place, f finding, now time.Time) {
	found := f.problem(p.source, now)
	if open := p.open[found.Rule]; open != nil {
		if !open.unseen.IsZero() || !open.Since.Equal(found.Since) || open.Text != found.Text {
			m.revision++
		}
		open.unseen, open.Since, open.Text = time.Time{}, found.Since, found.Text // it can have another holder or waiter now
		return
	}
	m.revision++
	if p.open == nil {
		p.open = map[string]*problem{}
	}
	open := &problem{Problem: found}
	p.open[found.Rule], m.found[open] = open, true
	m.news = append(m.news, Change{Problem: found})
}

// schedule has Advance look at a place again in time, and forgets one of which there is nothing to know.
func (m *Monitor) schedule(p *place, now time.Time) {
	if p.led && p.object.Gone() {
		until := p.vacant.Add(desertedFor)
		if p.resigned { // a picture from before can still come
			until = p.vacant.Add(settle)
		}
		if !until.After(now) {
			m.note(p, func() { p.led = false })
		} else if p.next.IsZero() { // no rule looks at it
			p.next = until
		}
	}
	if began, ok := m.unobserved[p]; ok && (!began.At.Equal(p.vacant) || !p.object.Gone() || !p.deserted() && p.expected == "") {
		delete(m.unobserved, p)
	}
	if p.lost != nil && !p.lost.Ended.At.Add(LostFor).After(now) {
		p.lost = nil
	}
	p.next = p.next.Round(0) // so that all in the heap compare
	switch {
	case p.next.IsZero() && p.index >= 0:
		heap.Remove(&m.due, p.index)
	case p.next.IsZero():
	case p.index >= 0:
		heap.Fix(&m.due, p.index)
	default:
		heap.Push(&m.due, p)
	}
	if p.index < 0 && len(p.open) == 0 && p.object.Gone() && p.outage == nil && p.expected == "" {
		delete(m.places, p.key)
	}
}

// dueHeap has the place in front that is to be looked at first.
type dueHeap []*place

func (h dueHeap) Len() int           { return len(h) }
func (h dueHeap) Less(i, j int) bool { return h[i].next.Before(h[j].next) }
func (h dueHeap) Swap(i, j int) {
	h[i], h[j] = h[j], h[i]
	h[i].index, h[j].index = i, j
}

// Push implements heap.Interface.
func (h *dueHeap) Push(x any) {
	p := x.(*place)
	p.index = len(*h)
	*h = append(*h, p)
}

// Pop implements heap.Interface.
func (h *dueHeap) Pop() any {
	last := len(*h) - 1
	p := (*h)[last]
	(*h)[last] = nil
	*h = (*h)[:last]
	p.index = -1
	return p
}
