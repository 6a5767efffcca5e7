package live

import (
	"slices"
	"time"
)

// A Resolution is a period that a [Trend] covers.
type Resolution int

// The resolutions of a trend.
const (
	TenMinutes Resolution = iota
	Hour
	Day
	resolutions
)

// Step returns the length of one [Interval].
func (r Resolution) Step() time.Duration {
	return [resolutions]time.Duration{10 * time.Second, time.Minute, 30 * time.Minute}[r]
}

// steps returns the number of intervals in the period.
func (r Resolution) steps() int64 { return [resolutions]int64{60, 60, 48}[r] }

// Period returns the length of the period.
func (r Resolution) Period() time.Duration { return r.Step() * time.Duration(r.steps()) }

// slot numbers the interval that contains t.
func (r Resolution) slot(t time.Time) int64 { return t.Unix() / int64(r.Step().Seconds()) }

const (
	// minObserved is the shortest observation from which a rate is computed, because clients report in batches.
	minObserved = 5 * time.Second
	// recentSteps is the number of intervals of TenMinutes, including the current one, that Trend.Recent covers.
	recentSteps = 7
)

// Depth is the number of items in a queue.
type Depth struct{ Pending, Dead int32 }

func (d Depth) max(o Depth) Depth { return Depth{max(d.Pending, o.Pending), max(d.Dead, o.Dead)} }

// Outcomes counts a queue's completed and failed attempts, or a limiter's admitted and denied tokens.
type Outcomes struct{ Succeeded, Failed int64 }

func (o Outcomes) plus(p Outcomes) Outcomes {
	return Outcomes{o.Succeeded + p.Succeeded, o.Failed + p.Failed}
}

// A Trend records a queue or a limiter over the last day, in at most 7 KB. All snapshots of the object share one Trend,
// which grows in place, so that a change copies nothing. It is safe for concurrent use.
type Trend struct {
	recorder *trendRecorder // its mutex guards the other fields
	since    time.Time
	changed  time.Time
	gone     bool
	keyed    bool
	buckets  [resolutions][]bucket // oldest first; an interval without changes has no bucket
}

type bucket struct {
	slot       int64
	peak, last Depth
	outcomes   Outcomes
}

// update applies a change to the current bucket of each resolution.
func (t *Trend) update(now time.Time, change func(*bucket)) {
	t.changed = now
	for r := range resolutions {
		all, slot := t.buckets[r], r.slot(now)
		if n := len(all); n == 0 {
			all = append(all, bucket{slot: slot})
		} else if last := all[n-1]; last.slot < slot { // if the clock was set back, the last bucket stays current
			for len(all) > 1 && all[1].slot <= slot-r.steps()+1 { // one older bucket has the depth at the period's start
				all = slices.Delete(all, 0, 1)
			}
			all = append(all, bucket{slot: slot, peak: last.last, last: last.last})
		}
		change(&all[len(all)-1])
		t.buckets[r] = all
	}
}

func (t *Trend) setDepth(now time.Time, d Depth) {
	t.update(now, func(b *bucket) { b.peak, b.last = b.peak.max(d), d })
}

func (t *Trend) count(now time.Time, o Outcomes) {
	t.update(now, func(b *bucket) { b.outcomes = b.outcomes.plus(o) })
}

// An Interval is one step of a [Trend].
type Interval struct {
	Start    time.Time
	Observed time.Duration // for how much of the interval the console was watching; if 0, the other fields are unknown
	Peak     Depth
	Outcomes
}

// Rates returns the outcomes per second of observed time. ok is false if too little of the interval was observed.
func (i Interval) Rates() (succeeded, failed float64, ok bool) {
	if i.Observed < minObserved {
		return 0, 0, false
	}
	return float64(i.Succeeded) / i.Observed.Seconds(), float64(i.Failed) / i.Observed.Seconds(), true
}

// Intervals returns the intervals of the period that ends now, oldest first.
func (t *Trend) Intervals(r Resolution, now time.Time) []Interval { return t.last(r, r.steps(), now) }

// Recent returns the outcomes of about the last minute.
func (t *Trend) Recent(now time.Time) (sum Interval) {
	for _, i := range t.last(TenMinutes, recentSteps, now) {
		sum.Observed, sum.Outcomes = sum.Observed+i.Observed, sum.plus(i.Outcomes)
	}
	return sum
}

func (t *Trend) last(r Resolution, n int64, now time.Time) []Interval {
	t.recorder.mu.Lock()
	defer t.recorder.mu.Unlock()
	intervals, rest, depth := make([]Interval, 0, n), t.buckets[r], Depth{}
	for slot := r.slot(now) - n + 1; slot <= r.slot(now); slot++ {
		for ; len(rest) > 0 && rest[0].slot < slot; rest = rest[1:] {
			depth = rest[0].last
		}
		i := Interval{Start: time.Unix(slot*int64(r.Step().Seconds()), 0), Peak: depth}
		if len(rest) > 0 && rest[0].slot == slot {
			i.Peak, i.Outcomes = rest[0].peak, rest[0].outcomes
		}
		i.Observed = t.recorder.observed(later(i.Start, t.since), earlier(i.Start.Add(r.Step()), now))
		intervals = append(intervals, i)
	}
	return intervals
}

// Since returns when the console began to record the object.
func (t *Trend) Since() time.Time { return t.since }

// Changed returns when the console last saw the object change.
func (t *Trend) Changed() time.Time {
	t.recorder.mu.Lock()
	defer t.recorder.mu.Unlock()
	return t.changed
}

// Keyed reports whether a limiter's outcomes include those of its keys.
func (t *Trend) Keyed() bool {
	t.recorder.mu.Lock()
	defer t.recorder.mu.Unlock()
	return t.keyed
}

// Estimated reports whether a queue's completions are inferred from its items, because the backend does not report how
// claims end. Failed attempts are then unknown.
func (t *Trend) Estimated() bool {
	t.recorder.mu.Lock()
	defer t.recorder.mu.Unlock()
	return !t.recorder.reported
}

// refreshAfter returns when the object's charts and rates should be rendered again.
func (t *Trend) refreshAfter(now time.Time) time.Duration {
	t.recorder.mu.Lock()
	defer t.recorder.mu.Unlock()
	if now.Sub(t.changed) <= recentSteps*TenMinutes.Step() {
		return TenMinutes.Step()
	}
	return Hour.Step()
}

func later(a, b time.Time) time.Time {
	if a.After(b) {
		return a
	}
	return b
}

func earlier(a, b time.Time) time.Time {
	if a.Before(b) {
		return a
	}
	return b
}
