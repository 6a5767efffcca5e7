package record

import (
	"math"
	"slices"

	"github.com/lockctl/lockctl/recipes"
)

const (
	// The limits of Lane.Holds.
	maxLaneHolds, maxLaneFailures, maxLaneHolders = 60, 10, 5
	// defaultLaneLimit is how many objects get their own steps in the first scan, at 5 KB each.
	defaultLaneLimit = 4096
)

// A timelineTally accumulates a Timeline. The order of the holds does not affect the result.
type timelineTally struct {
	start, stop, step, at, now int64
	host                       string

	// There can be millions of objects, so only the first ones get a lane, and the rest share one.
	limit   int
	indexes counter // by object ID: the index in lanes plus 1, or 0
	lanes   []*laneTally
	others  laneTally

	// These rank the objects by ID. They are complete after finish. held is positive for every object.
	failures, waited, held counter
	objects                int
}

// A laneTally accumulates a Lane.
type laneTally struct {
	object int64
	count  int // of holds and waits
	// The starts of up to maxLaneHolds holds and waits, of the latest failures, and of the latest holders at the instant.
	starts, failures, holders []int64
	steps                     [TimelineSteps]stepTally
}

// A stepTally is a Usage with durations in microseconds.
type stepTally struct{ holds, failures, unknown, held, waited int64 }

func (s *stepTally) merge(o stepTally) {
	*s = stepTally{s.holds + o.holds, s.failures + o.failures, s.unknown + o.unknown, sum(s.held, o.held), sum(s.waited, o.waited)}
}

func (s *stepTally) usage() Usage {
	return Usage{Holds: s.holds, Failures: s.failures, Unknown: s.unknown, Held: duration(s.held), Waited: duration(s.waited)}
}

func newTimelineTally(q *TimelineQuery, limit int) *timelineTally {
	t := &timelineTally{start: micros(q.Period.From), stop: micros(q.Period.Until), at: math.MinInt64, now: micros(q.Now), host: q.Host, limit: limit}
	t.step = (t.stop - t.start + TimelineSteps - 1) / TimelineSteps
	if !q.At.IsZero() {
		t.at = micros(q.At)
	}
	return t
}

// An extent is the part of a hold or wait that lies within the period.
type extent struct {
	wait, hold span // either can be empty
	granted    bool // hold is within the period, even if it is empty
	failed     bool // it ended in a failure within the period
	unknown    bool // it ended in an unknown way within the period
	holder     bool // it held, or may have held, at the query's instant
}

// measure sets e, and reports whether the timeline shows the hold or wait.
func (t *timelineTally) measure(s *interval, e *extent) bool {
	granted, ended := s.earliest(s.granted, s.grantedGap), t.now
	if s.ended != null {
		ended = s.earliest(s.ended, s.endedGap)
	}
	if s.end() < t.start || s.since >= t.stop {
		return false
	}
	waitEnd := ended
	if s.granted != null {
		waitEnd, ended = granted, max(ended, granted)
		e.granted, e.hold = granted < t.stop, span{max(granted, t.start), min(ended, t.stop)}
		e.holder = granted <= t.at && t.at < min(s.end(), t.now+1)
	}
	if !s.standby && s.since != unknownTime && waitEnd-s.since >= minWaitMicros {
		e.wait = span{max(s.since, t.start), min(waitEnd, t.stop)}
	}
	if s.ending != endingReleased && s.end() < t.stop {
		end := endingOf(s.ending)
		e.failed, e.unknown = isFailure(end, s.granted != null), e.granted && end == recipes.EndUnknown
	}
	return (e.granted || e.failed || !s.standby) && (s.ended != null || t.now >= t.start)
}

// add tallies a hold or a wait. It always returns true, so that a scan continues.
func (t *timelineTally) add(s *interval) bool {
	var e extent
	if !t.measure(s, &e) {
		return true
	}
	l := t.laneOf(s.object)
	if l == &t.others {
		total := stepTally{held: max(e.hold.stop-e.hold.start, 0), waited: max(e.wait.stop-e.wait.start, 0)}
		if e.failed {
			total.failures = 1
		}
		t.rank(s.object, 1, total)
	}
	l.count++
	if l.count <= maxLaneHolds {
		l.starts = append(l.starts, s.since)
	}
	if e.failed {
		l.steps[(s.end()-t.start)/t.step].failures++
		l.failures = keepLatest(l.failures, maxLaneFailures, s.since)
	}
	if e.unknown {
		l.steps[(s.end()-t.start)/t.step].unknown++
	}
	if e.holder {
		l.holders = keepLatest(l.holders, maxLaneHolders, s.since)
	}
	if e.granted {
		i := (e.hold.start - t.start) / t.step
		for l.steps[i].holds++; e.hold.start < e.hold.stop; i++ {
			l.steps[i].held = sum(l.steps[i].held, t.cut(&e.hold, i))
		}
	}
	if e.wait.start < e.wait.stop {
		for i := (e.wait.start - t.start) / t.step; e.wait.start < e.wait.stop; i++ {
			l.steps[i].waited = sum(l.steps[i].waited, t.cut(&e.wait, i))
		}
	}
	return true
}

// cut removes the part in step i from the start of a span, and returns its length.
func (t *timelineTally) cut(s *span, i int64) int64 {
	from := s.start
	s.start = min(t.start+(i+1)*t.step, s.stop)
	return s.start - from
}

// keepLatest adds times to a sorted list, and drops the earliest ones beyond the limit.
func keepLatest(list []int64, limit int, times ...int64) []int64 {
	list = append(list, times...)
	slices.Sort(list)
	return slices.Delete(list, 0, max(len(list)-limit, 0))
}

func (t *timelineTally) laneOf(object int64) *laneTally {
	switch index := t.indexes.get(object); {
	case index > 0:
		return t.lanes[index-1]
	case len(t.lanes) < t.limit:
		return t.newLane(object)
	}
	return &t.others
}

func (t *timelineTally) newLane(object int64) *laneTally {
	l := &laneTally{object: object}
	t.lanes = append(t.lanes, l)
	t.indexes.add(object, int64(len(t.lanes)))
	return l
}

// rank adds the total of count holds and waits to an object's scores.
func (t *timelineTally) rank(object int64, count int, total stepTally) {
	held := t.held.get(object)
	if held == 0 {
		t.objects++
	}
	t.held.add(object, sum(held, sum(total.held, int64(count)))-held)
	if total.waited > 0 {
		waited := t.waited.get(object)
		t.waited.add(object, sum(waited, total.waited)-waited)
	}
	if total.failures > 0 {
		t.failures.add(object, total.failures)
	}
}

// finish completes the ranking after the first scan, and returns the sum of all objects.
func (t *timelineTally) finish() *laneTally {
	var all laneTally
	all.merge(&t.others)
	for _, l := range t.lanes {
		t.rank(l.object, l.count, l.total())
		all.merge(l)
	}
	return &all
}

// notable returns the objects that deserve a lane. It alternates between waits and holds, so that contended locks do not
// displace all elections and jobs.
func (t *timelineTally) notable(limit int) (objects []int64) {
	ranked, waited := t.failures.top(limit), t.waited.top(limit)
	for i, held := range t.held.top(limit) {
		if i < len(waited) {
			ranked = append(ranked, waited[i])
		}
		ranked = append(ranked, held)
	}
	for _, entry := range ranked {
		if len(objects) < limit && !slices.Contains(objects, entry.key) {
			objects = append(objects, entry.key)
		}
	}
	return objects
}

// admit creates the missing lanes of the chosen objects. It returns the set of those objects, or nil if it is empty.
func (t *timelineTally) admit(chosen map[int64]*Lane) (missing *counter) {
	for object := range chosen {
		if t.indexes.get(object) == 0 {
			t.newLane(object)
			if missing == nil {
				missing = &counter{}
			}
			missing.add(object, 1)
		}
	}
	return missing
}

func (l *laneTally) merge(o *laneTally) {
	l.count += o.count
	if l.count <= maxLaneHolds {
		l.starts = append(l.starts, o.starts...)
	}
	l.failures, l.holders = keepLatest(l.failures, maxLaneFailures, o.failures...), keepLatest(l.holders, maxLaneHolders, o.holders...)
	for i := range l.steps {
		l.steps[i].merge(o.steps[i])
	}
}

func (l *laneTally) total() (total stepTally) {
	for i := range l.steps {
		total.merge(l.steps[i])
	}
	return total
}

func (l *laneTally) usage() (_ Usage, steps [TimelineSteps]Usage) {
	for i := range l.steps {
		steps[i] = l.steps[i].usage()
	}
	total := l.total()
	return total.usage(), steps
}
