package job

import (
	"strings"
	"time"
)

// A plan decides a job's next step from only the stored state and the time. It performs no I/O and never blocks.
type plan struct {
	schedule    schedule
	delivery    Delivery
	missed      Missed
	maxMissed   int
	maxAttempts int
	grace       time.Duration
	retryPause  time.Duration
}

// A step is the holder's next action: either wait, or write the state and then possibly run an attempt.
type step struct {
	wait   time.Time // if write is nil, the time to wait for; zero means forever
	write  *record
	events []Event  // emitted after the write
	run    *Attempt // run after the write
}

// maxDue is the maximum number of due ticks that are counted.
const maxDue = 1000

// A situation is what a holder knows besides the record.
type situation struct {
	now            time.Time
	self           Attempt   // identifies the process that would run an attempt
	heldSince      time.Time // when that process acquired the lock
	suspendedUntil time.Time // the last time at which a pause or a freeze is known to have been in effect
}

// step returns the next step.
func (p *plan) step(r record, at situation) step {
	r.Frozen = nil // any write means progress
	switch {
	case r.Current != nil:
		return p.resume(r, at.now, at.self)
	case !p.schedule.equivalent(r.Schedule):
		return p.reschedule(r, at)
	}
	r.Schedule = p.schedule.text // stores this process's spelling with the next write
	if ticks := p.schedule.recent(r.Settled, at.now, maxDue); len(ticks) > 0 {
		return p.due(r, ticks, at)
	}
	return step{wait: p.schedule.next(r.Settled)}
}

// reschedule plans the next step toward replacing the stored schedule. The ticks that it still owed when this process took
// over come first. The new schedule then starts without catching up.
func (p *plan) reschedule(r record, at situation) step {
	if old, err := parseSchedule(r.Schedule); err == nil { // a new job has none
		if ticks := old.recent(r.Settled, earlier(at.heldSince, at.now), maxDue); len(ticks) > 0 {
			return p.due(r, ticks, at)
		}
	}
	r.Schedule, r.Settled = p.schedule.text, later(r.Settled, at.now)
	return step{write: &r}
}

// resume plans the next step for a tick that has started but is unfinished.
func (p *plan) resume(r record, now time.Time, self Attempt) step {
	c := *r.Current
	next := c.Attempt + 1
	self.Interrupted = c.Interrupted
	again := p.canRetry(c) && c.Tick.After(r.Settled) // a tick claimed with AtMostOnce is already settled
	switch {
	case c.Outcome == Running: // its process is gone, because a holder never plans during its own run
		c = c.abandoned()
		r = r.ended(c)
		s := step{events: []Event{{Kind: Ended, Attempt: c, Again: again}}}
		if again {
			return p.claim(s, r, c.Tick, next, c.Missed, now, self)
		}
		r = r.settle(c)
		s.write = &r
		return s
	case !again: // the retry was scheduled under different options
		r = r.settle(c)
		return step{write: &r}
	}
	if due := c.Ended.Add(p.retryPause); !c.Ended.After(now) && due.After(now) {
		return step{wait: due}
	}
	return p.claim(step{}, r, c.Tick, next, c.Missed, now, self)
}

// due plans the next step for the ticks that have come due since r.Settled. There is at least one.
func (p *plan) due(r record, ticks []time.Time, at situation) step {
	last := len(ticks) - 1
	switch {
	case p.missed == RunEach:
		dropped := max(0, len(ticks)-p.maxMissed)
		s := p.skip(&r, ticks[:dropped], at)
		return p.claim(s, r, ticks[dropped], 1, 0, at.now, at.self)
	case p.missed == RunOnce:
		return p.claim(step{}, r, ticks[last], 1, last, at.now, at.self)
	case p.skipsLatest(r, ticks[last], at):
		s := p.skip(&r, ticks, at)
		s.write = &r
		return s
	}
	s := p.skip(&r, ticks[:last], at)
	return p.claim(s, r, ticks[last], 1, 0, at.now, at.self)
}

// skipsLatest reports whether SkipMissed or RunLate skips even the latest due tick.
func (p *plan) skipsLatest(r record, tick time.Time, at situation) bool {
	late := at.now.Sub(tick) > p.grace
	if p.missed == SkipMissed {
		return late || r.Last != nil && !tick.After(r.Last.Ended)
	}
	return r.Last.overran(tick) || late && !tick.After(at.suspendedUntil)
}

// skip settles ticks without running them. It records those that are skipped only for being late.
func (p *plan) skip(r *record, ticks []time.Time, at situation) step {
	if len(ticks) == 0 {
		return step{}
	}
	r.Settled = ticks[len(ticks)-1]
	late := LateTicks{At: at.now}
	for _, tick := range ticks {
		if tick.After(at.suspendedUntil) && !r.Last.overran(tick) {
			late.Latest, late.Count = tick, late.Count+1
		}
	}
	if late.Count > 0 {
		r.Skipped = &late
	}
	return step{events: []Event{{Kind: Skipped, Skipped: len(ticks), Tick: r.Settled}}}
}

// claim extends a step with the start of an attempt.
func (p *plan) claim(s step, r record, tick time.Time, attempt, missed int, now time.Time, self Attempt) step {
	self.Tick, self.Attempt, self.Missed, self.Started = tick, attempt, missed, now
	r.Current = &self
	if p.delivery == AtMostOnce {
		r.Settled = later(r.Settled, tick)
	}
	s.write, s.run = &r, &self
	return s
}

// canRetry reports whether an attempt that did not complete may be retried.
func (p *plan) canRetry(a Attempt) bool {
	return p.delivery == AtLeastOnce && a.Attempt < min(p.maxAttempts+a.Interrupted, attemptsLimit) && a.Manual == nil
}

// end returns the record and the event for an attempt whose work function returned err.
func (p *plan) end(r record, a Attempt, err error, now time.Time) (record, Event) {
	a.Ended, a.Outcome = now, Completed
	if err == nil {
		return r.settle(a), Event{Kind: Ended, Attempt: a}
	}
	a.Outcome, a.Error = Failed, clip(err.Error())
	again := p.canRetry(a)
	event := Event{Kind: Ended, Attempt: a, Again: again, Err: err}
	if !again {
		return r.settle(a), event
	}
	r = r.ended(a)
	r.Current = r.Last
	return r, event
}

// upcoming returns the next tick that is not settled.
func (p *plan) upcoming(r record, now time.Time) time.Time {
	if !p.schedule.equivalent(r.Schedule) {
		return p.schedule.next(now)
	}
	return p.schedule.next(r.Settled)
}

// clip truncates text to maxTextLen bytes and removes invalid UTF-8.
func clip(text string) string {
	return strings.ToValidUTF8(text[:min(len(text), maxTextLen)], "")
}
