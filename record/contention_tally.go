package record

import (
	"cmp"
	"math"
	"time"

	"github.com/lockctl/lockctl/recipes"
)

const (
	minWaitMicros = int64(MinWait / time.Microsecond)
	// maxStepSamples replaces maxSamples for contention, which has too many histograms to sort that many samples in each.
	maxStepSamples = 1024
)

// A contentionTally accumulates a Contention. The order of the holds does not matter.
type contentionTally struct {
	first, start, stop int64 // the previous period is from first to start, and the period from start to stop
	step, now          int64

	steps       []activityTally
	previous    activityTally
	earliestEnd int64

	// There can be millions of objects, most of which never had a wait.
	holds   counter // by object ID
	indexes counter // by object ID: the index in waiting plus 1, or 0
	waiting []objectWaits
}

type activityTally struct {
	holds, gaveUp, lost, unknown, waited int64
	waits, held                          histogram
}

// objectWaits accumulates the waits for one object. Its durations are in microseconds.
type objectWaits struct {
	object, waits, gaveUp, waited, longest, previous int64
}

func newContentionTally(q *ContentionQuery) *contentionTally {
	t := &contentionTally{
		start: micros(q.Since), step: q.Step.Microseconds(), now: micros(cmp.Or(q.Now, time.Now())),
		steps: make([]activityTally, q.Steps), previous: newActivityTally(), earliestEnd: math.MaxInt64,
	}
	for i := range t.steps {
		t.steps[i] = newActivityTally()
	}
	t.first, t.stop = t.start, t.start+t.step*int64(q.Steps)
	if q.Compare {
		t.first -= t.stop - t.start
	}
	return t
}

func newActivityTally() activityTally {
	return activityTally{waits: histogram{limit: maxStepSamples}, held: histogram{limit: maxStepSamples}}
}

// earliest returns the earliest time at which an event can have happened, or unknownTime if it has not happened.
func (s *interval) earliest(offset, gap int64) int64 {
	switch {
	case offset == null:
		return unknownTime
	case gap == null:
		return s.since + offset
	}
	return s.since + offset - gap
}

// at returns the tally for a time, or nil if the time is outside the periods.
func (t *contentionTally) at(when int64) *activityTally {
	switch {
	case when < t.first || when >= t.stop || when == unknownTime:
		return nil
	case when < t.start:
		return &t.previous
	}
	return &t.steps[(when-t.start)/t.step]
}

// add tallies a hold or a wait. It always returns true, so that a scan continues.
func (t *contentionTally) add(s *interval) bool {
	t.earliestEnd = min(t.earliestEnd, s.end())
	granted, ended := s.earliest(s.granted, s.grantedGap), s.earliest(s.ended, s.endedGap)
	if granted == unknownTime {
		t.addUngranted(s, ended)
		return true
	}
	t.addWait(s, granted)
	if a := t.at(granted); a != nil {
		a.holds++
		if granted >= t.start {
			t.holds.add(s.object, 1)
		}
		if s.grantedGap == null && s.since != unknownTime {
			a.waits.add(s.granted)
		}
	}
	if a := t.at(ended); a != nil {
		if end := endingOf(s.ending); end == recipes.EndBroken || end == recipes.EndSession {
			a.lost++
		} else if end == recipes.EndUnknown {
			a.unknown++
		}
		if s.grantedGap == null && s.endedGap == null {
			a.held.add(ended - granted)
		}
	}
	return true
}

// addUngranted tallies a wait that has not resulted in a hold.
func (t *contentionTally) addUngranted(s *interval, ended int64) {
	if ended == unknownTime {
		t.addWait(s, t.now)
		return
	}
	t.addWait(s, ended)
	switch a := t.at(ended); {
	case a == nil:
	case endingOf(s.ending) == recipes.EndUnknown: // the waiter may have held briefly
		a.unknown++
	default:
		a.gaveUp++
		if ended >= t.start {
			t.waitsFor(s.object).gaveUp++
		}
	}
}

// addWait divides a wait that lasted until end among the steps and periods that it overlaps.
func (t *contentionTally) addWait(s *interval, end int64) {
	from, until := max(s.since, t.first), min(end, t.stop)
	if end-s.since < minWaitMicros || s.since == unknownTime || from >= until {
		return
	}
	o := t.waitsFor(s.object)
	if from < t.start {
		part := min(until, t.start) - from
		t.previous.waited, o.previous, from = sum(t.previous.waited, part), sum(o.previous, part), t.start
	}
	if from >= until {
		return
	}
	o.waits, o.waited, o.longest = o.waits+1, sum(o.waited, until-from), max(o.longest, until-s.since)
	for i := (from - t.start) / t.step; from < until; i++ {
		next := min(t.start+(i+1)*t.step, until)
		t.steps[i].waited, from = sum(t.steps[i].waited, next-from), next
	}
}

// sum adds two numbers that are not negative, without overflowing.
func sum(a, b int64) int64 { return a + min(b, math.MaxInt64-a) }

// waitsFor returns an object's entry in t.waiting. The pointer is valid until the next call.
func (t *contentionTally) waitsFor(object int64) *objectWaits {
	index := t.indexes.get(object)
	if index == 0 {
		t.waiting = append(t.waiting, objectWaits{object: object})
		index = int64(len(t.waiting))
		t.indexes.add(object, index)
	}
	return &t.waiting[index-1]
}

// contention returns the result, without Locks.
func (t *contentionTally) contention() Contention {
	c, total := Contention{Previous: t.previous.activity()}, newActivityTally()
	for i := range t.steps {
		a := &t.steps[i]
		c.Steps = append(c.Steps, a.activity())
		total.holds, total.gaveUp, total.lost = total.holds+a.holds, total.gaveUp+a.gaveUp, total.lost+a.lost
		total.unknown, total.waited = total.unknown+a.unknown, sum(total.waited, a.waited)
		total.waits.merge(&a.waits)
		total.held.merge(&a.held)
	}
	c.Total = total.activity()
	for i := range t.waiting {
		if t.waiting[i].waits > 0 {
			c.Contended++
		}
	}
	if t.earliestEnd < t.stop {
		c.Recorded = timeOf(max(t.earliestEnd, t.first))
	}
	return c
}

func (a *activityTally) activity() Activity {
	return Activity{
		Holds: a.holds, GaveUp: a.gaveUp, Lost: a.lost, Unknown: a.unknown, Waited: duration(a.waited), Waits: a.waits.times(), Held: a.held.times(),
	}
}
