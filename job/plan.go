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

// step returns the next step. self identifies the process that would run an attempt.
func (p *plan) step(r record, now time.Time, self Attempt) step {
	r.Frozen = nil // any write means progress
	switch {
	case r.Current != nil:
		return p.resume(r, now, self)
	case !p.schedule.equivalent(r.Schedule):
		// The new schedule starts now. Neither its past ticks nor the old schedule's ticks are run.
		r.Schedule, r.Settled = p.schedule.text, later(r.Settled, now)
		return step{write: &r}
	}
	r.Schedule = p.schedule.text // stores this process's spelling with the next write
	return p.due(r, now, self)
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

// due plans the next step for the ticks that have come due since r.Settled.
func (p *plan) due(r record, now time.Time, self Attempt) step {
	ticks := p.schedule.recent(r.Settled, now, maxDue)
	if len(ticks) == 0 {
		return step{wait: p.schedule.next(r.Settled)}
	}
	last := len(ticks) - 1
	switch p.missed {
	case RunEach:
		dropped := max(0, len(ticks)-p.maxMissed)
		s := p.skip(&r, ticks[:dropped])
		return p.claim(s, r, ticks[dropped], 1, 0, now, self)
	case RunOnce:
		return p.claim(step{}, r, ticks[last], 1, last, now, self)
	}
	overran := r.Last != nil && !ticks[last].After(r.Last.Ended) // the tick came due during the previous run
	if overran || now.Sub(ticks[last]) > p.grace {
		s := p.skip(&r, ticks)
		s.write = &r
		return s
	}
	s := p.skip(&r, ticks[:last])
	return p.claim(s, r, ticks[last], 1, 0, now, self)
}

// skip settles ticks without running them.
func (p *plan) skip(r *record, ticks []time.Time) step {
	if len(ticks) == 0 {
		return step{}
	}
	r.Settled = ticks[len(ticks)-1]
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
