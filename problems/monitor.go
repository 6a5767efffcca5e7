package problems

import (
	"container/heap"
	"time"
	"unique"

	"github.com/lockctl/lockctl/recipes"
)

const (
	// resolveDelay is how long a condition must stay clear before its problem is resolved, so that a flapping condition
	// counts as one problem.
	resolveDelay = time.Minute
	// abandonedFor is how long an election without candidates is reported. The limit exists because such an election
	// cannot be distinguished from one that was retired on purpose.
	abandonedFor = 24 * time.Hour
	// maxAbandoned limits the number of abandoned elections that a monitor remembers.
	maxAbandoned = 1000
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
	// CausePending is set for a lock that has just been lost, because further losses may reveal its [Cause].
	CausePending bool
}

// A Monitor detects problems in objects that change over time. Pass every change to [Monitor.Object], and call
// [Monitor.Advance] at the time that [Monitor.Next] returns.
//
// The cost of a change depends only on the changed object, not on the number of objects. Deadlock
// detection depends on the number of locks with nested waits, and finding causes on the number of problems.
// The monitor keeps a small amount of state for each existing object. It uses wall-clock time, because it
// compares timestamps that other processes have written. A Monitor is not safe for concurrent use.
type Monitor struct {
	rules       []Rule
	states      map[string]*objectState
	due         dueHeap
	changes     []Change
	tracked     map[*trackedProblem]bool // all active and resolving problems
	revision    uint64                   // see Revision
	round       int                      // number of calls to Resync
	abandoned   int                      // number of abandoned elections; see objectState.abandoned
	expected    map[string]*objectState  // objects that must exist, by object key; see Expect
	unreachable map[string]bool          // names of the unreachable backends

	unobserved map[*objectState]recipes.Moment // vacancies whose start was not observed; see Undecided
	waits      map[string]*nestedWaits         // by backend name

	causes      map[string]*causeState // by backend name
	causesStale bool                   // see assignCauses
}

// An objectState is the monitor's state for one object, or for a backend.
type objectState struct {
	key    string
	source unique.Handle[Source] // interned, because there can be many objects
	object recipes.Object
	round  int                        // the Resync round in which the object was last reported
	open   map[string]*trackedProblem // by rule ID

	stale       bool         // object may be out of date, so evaluation is suspended
	seen        bool         // the object has existed
	hadLeader   bool         // the election is known to have had a leader
	resigned    bool         // the last leader's term was ended deliberately
	token       uint64       // the last leader's fencing token
	vacantSince time.Time    // when the election lost its leader, or another object disappeared; else zero
	lost        *loss        // the most recent loss within LostFor; see recordLoss
	cycle       *cycle       // nil unless the lock is part of a deadlock
	handoff     *handoff     // nil unless the lock's new holder has not started
	outage      *outage      // nil unless this is an unreachable backend
	malformed   string       // set only for a backend; see Monitor.Freezes
	expected    recipes.Kind // the kind of object that a rule expects here, or ""

	next  time.Time // when the next evaluation is due
	index int       // position in Monitor.due, or -1
}

// An outage is a period in which a backend is unreachable.
type outage struct {
	since  time.Time
	reason string
}

// A trackedProblem is a problem that is active, or has cleared less than resolveDelay ago.
type trackedProblem struct {
	Problem
	clearedAt time.Time // when the condition cleared; zero while it is active
	loss      *loss     // nil unless the condition is Lost
}

// NewMonitor returns a Monitor that applies the given rules.
func NewMonitor(rules []Rule) *Monitor {
	return &Monitor{
		rules: rules, states: map[string]*objectState{}, tracked: map[*trackedProblem]bool{},
		expected: map[string]*objectState{}, unreachable: map[string]bool{}, unobserved: map[*objectState]recipes.Moment{},
		waits: map[string]*nestedWaits{}, causes: map[string]*causeState{},
	}
}

func (m *Monitor) stateFor(source Source, key string) *objectState {
	key = source.Name + "\x00" + key
	s := m.states[key]
	if s == nil {
		s = &objectState{key: key, source: unique.Make(source), index: -1}
		m.states[key] = s
	}
	return s
}

// Object informs the monitor of an object's current state, or that the object is gone. If stale is true, the
// state may be out of date, and the object's problems neither start nor resolve until it is reported again.
func (m *Monitor) Object(source Source, o recipes.Object, stale bool, now time.Time) {
	s := m.stateFor(source, o.Key())
	m.update(s, func() {
		wasStale := s.stale
		s.object, s.stale, s.round, s.seen = o, stale, m.round, s.seen || !o.Gone()
		s.trackHandoff(wasStale, now)
		switch {
		case stale:
		case o.Kind != recipes.KindElection && !o.Gone():
			s.vacantSince = time.Time{}
		case hasLeader(o):
			if leader := o.Entries[0]; !s.hadLeader || leader.Token > s.token { // Ended may have come first
				s.hadLeader, s.token, s.resigned = true, leader.Token, false
			}
			s.vacantSince = time.Time{}
		case s.vacantSince.IsZero() || wasStale && len(s.open) == 0: // a leader may have come and gone
			s.vacantSince = now
		}
	})
	m.trackWaits(s, now)
	if e := m.expected[o.Key()]; e != nil && e != s && e.object.Gone() && !o.Gone() { // one backend is enough
		m.expected[o.Key()], s.expected, e.expected = s, e.expected, ""
		m.evaluate(e, now)
	}
	m.evaluate(s, now)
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
			s := m.findOnAnyBackend(o.Key())
			if s == nil {
				s = m.stateFor(home, o.Key())
				s.object, s.vacantSince = o, now
				m.unobserved[s] = recipes.Moment{At: now}
			}
			s.expected, m.expected[o.Key()] = o.Kind, s
			m.evaluate(s, now)
		}
	}
}

// findOnAnyBackend returns an object's state on a backend where it exists or recently existed, or nil if there is none.
func (m *Monitor) findOnAnyBackend(key string) (found *objectState) {
	for _, s := range m.states {
		if s.object.Name != "" && s.object.Key() == key && (found == nil || !s.object.Gone()) {
			found = s
		}
	}
	return found
}

// Remember informs the monitor of an election's latest term from before the monitor was watching, for example
// from the history. Call it after reporting the existing objects.
func (m *Monitor) Remember(source Source, h recipes.HoldRecord, now time.Time) {
	o := recipes.Object{Kind: h.Kind, Name: h.Name}
	if known := m.states[source.Name+"\x00"+o.Key()]; h.Kind != recipes.KindElection || known != nil && (known.hadLeader || !known.object.Gone()) {
		return
	}
	s := m.stateFor(source, o.Key())
	m.update(s, func() {
		s.object, s.hadLeader, s.seen, s.token, s.vacantSince = o, true, true, h.Token, now
		s.resigned = h.End == recipes.EndReleased || h.End == recipes.EndBroken
		if at := h.Ended.At; !at.IsZero() && at.Before(now) {
			s.vacantSince = at
		}
	})
	delete(m.unobserved, s)
	switch {
	case h.Ended.IsZero():
		m.unobserved[s] = recipes.Moment{At: s.vacantSince, After: h.Granted.At}
	case !h.Ended.Exact():
		m.unobserved[s] = recipes.Moment{At: s.vacantSince, After: h.Ended.After}
	}
	m.evaluate(s, now)
}

// RememberLoss informs the monitor of a hold that ended before the monitor was watching. It ignores the hold
// unless it was lost because its session ended. Holds can be reported in any order, and more than once.
func (m *Monitor) RememberLoss(source Source, h recipes.HoldRecord, now time.Time) {
	if !Relevant(h) || h.End != recipes.EndSession {
		return
	}
	s := m.stateFor(source, recipes.Object{Kind: h.Kind, Name: h.Name}.Key())
	m.recordLoss(s, h, now)
	m.evaluate(s, now)
}

// Subject returns the object that a problem is about, as it was last reported to the monitor. It returns the
// zero Object if the monitor does not know the object.
func (m *Monitor) Subject(p Problem) recipes.Object {
	if known := m.stateOf(p); known != nil {
		return known.object
	}
	return recipes.Object{}
}

// stateOf returns the state of a problem's object, or nil.
func (m *Monitor) stateOf(p Problem) *objectState {
	return m.states[p.Backend+"\x00"+recipes.Object{Kind: recipes.Kind(p.Kind), Name: p.Name}.Key()]
}

// Resync replaces the monitor's set of objects. It calls report, which must pass every existing object to
// [Monitor.Object]. Objects that are not reported are treated as removed.
func (m *Monitor) Resync(now time.Time, report func()) {
	m.round++
	report()
	for _, s := range m.states {
		if s.round != m.round && !s.object.Gone() {
			m.Object(s.source.Value(), recipes.Object{Kind: s.object.Kind, Name: s.object.Name}, false, now)
		}
	}
}

// update calls change to modify s, and maintains the count of abandoned elections. At maxAbandoned, it forgets that a
// newly abandoned election had a leader.
func (m *Monitor) update(s *objectState, change func()) {
	before := s.abandoned()
	change()
	switch after := s.abandoned(); {
	case before && !after:
		m.abandoned--
	case after && !before && m.abandoned == maxAbandoned:
		s.hadLeader = false
	case after && !before:
		m.abandoned++
	}
}

// abandoned reports whether s is an election that had a leader and has no candidates left, although the leader is not
// known to have resigned.
func (s *objectState) abandoned() bool { return s.hadLeader && !s.resigned && s.object.Gone() }

// Backend informs the monitor whether a backend is reachable. For an unreachable backend, away is the start of
// the outage and problem is the reason. For a reachable backend, away is the zero time. A backend that is
// still connecting has no reason, and is not a [Cause].
func (m *Monitor) Backend(source Source, away time.Time, problem string, now time.Time) {
	s := m.stateFor(source, "")
	if away.IsZero() || problem != "" {
		m.trackOutage(source, away, now)
	}
	s.outage = nil
	if !away.IsZero() {
		s.outage = &outage{away, problem}
	}
	m.evaluate(s, now)
	if m.unreachable[source.Name] == !away.IsZero() {
		return
	}
	delete(m.unreachable, source.Name)
	if !away.IsZero() {
		m.unreachable[source.Name] = true
	}
	for _, e := range m.expected {
		if !e.object.Gone() {
			continue
		}
		e.stale = len(m.unreachable) > 0
		if !e.stale && len(e.open) == 0 { // may have existed during the outage
			e.vacantSince = now
		}
		m.evaluate(e, now)
	}
}

// Relevant reports whether a hold should be passed to [Monitor.Ended]. It returns true for a leader's term that
// has ended, and for a lock that was lost because its session ended.
func Relevant(h recipes.HoldRecord) bool {
	return !h.Granted.IsZero() && !h.Ended.IsZero() && !h.Withdrew() &&
		(h.Kind == recipes.KindElection || h.End == recipes.EndSession && h.Kind.Family() == recipes.KindLock)
}

// Ended informs the monitor of how a hold ended. The monitor needs this to detect lost locks, and to recognize
// elections that were ended deliberately.
func (m *Monitor) Ended(source Source, h recipes.HoldRecord, now time.Time) {
	if !Relevant(h) {
		return
	}
	s := m.stateFor(source, recipes.Object{Kind: h.Kind, Name: h.Name}.Key())
	m.recordLoss(s, h, now)
	if h.Kind == recipes.KindElection && h.Token >= s.token {
		m.update(s, func() {
			s.hadLeader, s.token, s.resigned = true, h.Token, h.End != recipes.EndSession
			if s.object.Name == "" { // the term ended before the election was observed
				s.object, s.vacantSince = recipes.Object{Kind: h.Kind, Name: h.Name}, now
			}
		})
	}
	m.evaluate(s, now)
}

// Next returns the time at which [Monitor.Advance] should next be called, assuming that nothing changes
// before then. If nothing is scheduled, ok is false.
func (m *Monitor) Next() (at time.Time, ok bool) {
	if len(m.due) > 0 {
		at = m.due[0].next
	}
	for _, w := range m.waits {
		if isEarlier(w.due, at) {
			at = w.due
		}
	}
	return at, !at.IsZero()
}

// Advance starts and resolves the problems that depend only on the passage of time. It returns all changes
// since the previous call.
func (m *Monitor) Advance(now time.Time) []Change {
	m.detectDeadlocks(now)
	for len(m.due) > 0 && !m.due[0].next.After(now) {
		m.evaluate(m.due[0], now)
	}
	m.assignCauses()
	changes := m.changes
	for i, c := range changes {
		if s := m.stateOf(c.Problem); s != nil && c.Over.IsZero() && s.open[c.Problem.Rule] != nil {
			changes[i].Problem.Cause = s.open[c.Problem.Rule].Cause
		}
	}
	m.changes = nil
	return changes
}

// Problems returns the current problems, ordered as by [Sort].
func (m *Monitor) Problems() []Problem {
	m.assignCauses()
	all := []Problem{}
	for open := range m.tracked {
		if open.clearedAt.IsZero() {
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
	for s, began := range m.unobserved {
		for _, rule := range m.rules {
			f, ok := s.find(rule)
			if ok && f.since.Equal(began.At) && s.open[rule.ID] == nil && !began.After.Add(f.rule.LongerThan).After(now) {
				all = append(all, f.problem(s.source.Value(), now))
			}
		}
	}
	Sort(all)
	return all
}

// Revision returns a number that changes whenever the result of [Monitor.Problems] changes.
func (m *Monitor) Revision() uint64 {
	m.assignCauses()
	return m.revision
}

// evaluate applies all rules to s and schedules its next evaluation.
func (m *Monitor) evaluate(s *objectState, now time.Time) {
	now = now.Round(0) // strip the monotonic reading
	s.next = time.Time{}
	recheckAt := func(at time.Time) {
		if at.After(now) && (s.next.IsZero() || at.Before(s.next)) {
			s.next = at
		}
	}
	for _, rule := range m.rules {
		if s.stale {
			break
		}
		f, met := s.find(rule)
		if met {
			recheckAt(f.from)
			recheckAt(f.until)
			met = f.activeAt(now)
		}
		open := s.open[rule.ID]
		switch {
		case met:
			m.raise(s, f, now)
		case open == nil:
		case open.clearedAt.IsZero():
			open.clearedAt = now
			m.revision++
			recheckAt(now.Add(resolveDelay))
		case open.clearedAt.Add(resolveDelay).After(now):
			recheckAt(open.clearedAt.Add(resolveDelay))
		default:
			delete(s.open, rule.ID)
			delete(m.tracked, open)
			m.changes = append(m.changes, Change{Problem: open.Problem, Over: open.clearedAt})
		}
	}
	m.schedule(s, now)
}

// find evaluates one rule. It recovers from panics, so that malformed data from another program cannot crash the
// monitor.
func (s *objectState) find(rule Rule) (f finding, ok bool) {
	defer func() {
		if recover() != nil {
			f, ok = finding{}, false
		}
	}()
	switch {
	case rule.When == BackendAway:
		if s.outage == nil {
			return finding{}, false
		}
		return rule.findUnreachable(s.source.Value().Name, s.outage.since, s.outage.reason)
	case rule.When == MalformedFreeze:
		return rule.findMalformedFreeze(s.source.Value().Name, s.malformed)
	case rule.When == Lost:
		return rule.findLost(s.lost)
	case s.object.Name == "":
		return finding{}, false
	case rule.When == Deadlock:
		return rule.findDeadlock(s.object, s.cycle)
	case rule.When == NotStarted:
		if s.handoff == nil {
			return finding{}, false
		}
		return rule.findNotStarted(s.object, s.handoff.since)
	case s.expected != "" && s.object.Gone() && rule.expects(s.object.Name):
		return rule.findMissing(recipes.Object{Kind: s.expected, Name: s.object.Name}, s.vacantSince, s.seen)
	case rule.When != Leaderless:
		return rule.find(s.object)
	case s.vacantSince.IsZero() || s.object.Gone() && !s.abandoned():
		return finding{}, false
	}
	f, ok = rule.findLeaderless(s.object, s.vacantSince)
	if s.object.Gone() {
		f.until = s.vacantSince.Add(abandonedFor)
	}
	return f, ok
}

// raise starts a problem for a finding, or updates the existing one.
func (m *Monitor) raise(s *objectState, f finding, now time.Time) {
	found := f.problem(s.source.Value(), now)
	m.causesStale = m.causesStale || f.loss != nil
	if open := s.open[found.Rule]; open != nil {
		if !open.clearedAt.IsZero() || !open.Since.Equal(found.Since) || open.Text != found.Text {
			m.revision++
		}
		open.clearedAt, open.Since, open.Text, open.loss = time.Time{}, found.Since, found.Text, f.loss // may be a new holder or waiter
		return
	}
	m.revision++
	if s.open == nil {
		s.open = map[string]*trackedProblem{}
	}
	open := &trackedProblem{Problem: found, loss: f.loss}
	s.open[found.Rule], m.tracked[open] = open, true
	m.changes = append(m.changes, Change{Problem: found, CausePending: f.loss != nil})
}

// schedule updates the position of s in the due heap. It drops expired state, and forgets s if nothing is left.
func (m *Monitor) schedule(s *objectState, now time.Time) {
	if s.hadLeader && s.object.Gone() {
		until := s.vacantSince.Add(abandonedFor)
		if s.resigned { // wait only for an older snapshot that may still arrive
			until = s.vacantSince.Add(resolveDelay)
		}
		if !until.After(now) {
			m.update(s, func() { s.hadLeader = false })
		} else if s.next.IsZero() { // no rule has scheduled an evaluation
			s.next = until
		}
	}
	if began, ok := m.unobserved[s]; ok && (!began.At.Equal(s.vacantSince) || !s.object.Gone() || !s.abandoned() && s.expected == "") {
		delete(m.unobserved, s)
	}
	if s.lost != nil && !s.lost.Ended.At.Add(LostFor).After(now) {
		s.lost = nil
	}
	s.next = s.next.Round(0) // all times in the heap must use the wall clock
	switch {
	case s.next.IsZero() && s.index >= 0:
		heap.Remove(&m.due, s.index)
	case s.next.IsZero():
	case s.index >= 0:
		heap.Fix(&m.due, s.index)
	default:
		heap.Push(&m.due, s)
	}
	if s.index < 0 && len(s.open) == 0 && s.object.Gone() && s.outage == nil && s.expected == "" {
		delete(m.states, s.key)
	}
}

// A dueHeap is a min-heap of object states, ordered by the time of their next evaluation.
type dueHeap []*objectState

func (h dueHeap) Len() int           { return len(h) }
func (h dueHeap) Less(i, j int) bool { return h[i].next.Before(h[j].next) }
func (h dueHeap) Swap(i, j int) {
	h[i], h[j] = h[j], h[i]
	h[i].index, h[j].index = i, j
}

// Push implements heap.Interface.
func (h *dueHeap) Push(x any) {
	s := x.(*objectState)
	s.index = len(*h)
	*h = append(*h, s)
}

// Pop implements heap.Interface.
func (h *dueHeap) Pop() any {
	last := len(*h) - 1
	s := (*h)[last]
	(*h)[last] = nil
	*h = (*h)[:last]
	s.index = -1
	return s
}
