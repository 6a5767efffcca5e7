package ratelimit

import (
	"math/rand/v2"
	"time"
)

// This file connects a bucket to the record's arithmetic: it builds a take from the bucket's state, and applies the
// resulting grant to the bucket.

// An attempt is a take applied to a copy of the record.
type attempt struct {
	take   take
	calls  []*call // that it decides
	moment int64
	wall   int64
	record *record
	grant  grant
}

// compute applies a take to next at the replica's current moment.
func (r *replica) compute(next *record, t take, calls []*call) *attempt {
	r.align(next)
	a := &attempt{take: t, calls: calls, moment: r.moment, wall: r.wall, record: next}
	a.grant = next.apply(t, &r.clock, r.moment)
	r.anchor(next)
	return a
}

// request builds the take for the pending calls, the waiters and the expected usage.
func (s *syncer) request(next *record, refit bool) (take, []*call) {
	b, period := s.b, next.period()
	calls, first, queued := b.pending() // before the clock is read: a call is decided at a moment after its arrival
	moment := s.replica.now()
	idle := time.Duration(moment - b.used())
	if len(calls) > 0 || queued > 0 {
		idle = 0
	}
	retried := b.usage.at >= int64(s.begun.Sub(b.l.start))
	if retried && len(calls) > 0 {
		b.usage.blocked(moment)
	}
	b.usage.measure(moment, b.tokens.free.Load(), idle, period)
	expected := b.usage.recent
	switch { // blocked callers can't show how much they would use
	case queued > 0 && next.scarce():
		expected = max(2*expected, float64(queued))
	case len(calls) > 0 && s.contended(next.Config):
		expected *= contendedGrowth
	}
	lease := b.usage.lease(next.Config, expected, s.lead(next.Config), s.contended(next.Config))

	b.tokens.expire(moment)
	switch {
	case s.yield:
		b.tokens.keep(0)
	case len(calls) > 0: // what is left was too little for them, but may be enough together with the store's tokens
		b.tokens.keep(queued)
	case refit:
		share := next.Rate.perSecond() / float64(max(len(next.Procs), 1))
		b.tokens.keep(min(lease, int64(share*period.Seconds())))
	default:
		b.tokens.keep(queued + lease)
	}
	free := b.tokens.free.Load()
	b.usage.had = free

	t := s.report()
	t.lease, t.unit = lease, b.usage.unit.Load()
	t.demand = int64(min(expected/period.Seconds(), mostCount))
	if first <= next.Limit() { // otherwise bucket.serve fails the waiter
		t.need, t.queued = max(first-free, 0), max(queued-free, 0)
	}
	for _, c := range calls {
		t.calls = append(t.calls, c.n)
	}
	return t, calls
}

// report builds a take that accounts for earlier tokens and asks for none.
func (s *syncer) report() take {
	b := s.b
	s.seq++
	unspent, back, spentAt := b.tokens.report(s.replica.moment)
	return take{
		id: s.id, who: b.l.who, seq: s.seq, unspent: unspent, back: back, spentAt: spentAt,
		denied: b.denied.Load(), admitted: b.admitted.Load(), degraded: b.rounds.away.Load(),
	}
}

// contended reports whether rounds take so much of a period that they limit what callers can use.
func (s *syncer) contended(c Config) bool {
	return max(s.trip, time.Since(s.begun)) > c.period()/(2*busyCalls)
}

// lead is how long the remaining tokens should last when the next lease is requested.
func (s *syncer) lead(c Config) time.Duration {
	return min(max(3*s.trip, c.period()/10), c.period()/3)
}

// postponement is how long to wait rather than refuse an attempt's calls, or 0.
//
// A client may spend half a window's tokens, and the other half exactly one window later. Latency can put both bursts
// in one window, which then has no room for leases. The calls wait briefly for the first burst to expire.
func (s *syncer) postponement(a *attempt) time.Duration {
	if a.record.Policy != Window || a.record.Mode == Exact || s.replica.known.Value.Scarce > a.record.T {
		return 0
	}
	var refused int64
	for i, ok := range a.grant.calls {
		if !ok {
			refused += min(a.take.calls[i], mostTokens)
		}
	}
	if wait := a.record.comes(refused); wait < s.b.l.opts.Timeout/2-time.Since(s.begun) {
		return wait
	}
	return 0
}

// changes reports whether an attempt must be written. A refusal usually changes nothing that others need to know.
func (s *syncer) changes(a *attempt) bool {
	t, g, known := a.take, a.grant, &s.replica.known
	if g.admits() || g.tokens > 0 || g.lost || t.back > 0 || s.replica.rewritten || known.Version == 0 || a.record.Config != known.Value.Config {
		return true
	}
	before, was := known.Value.Procs[t.id]
	after, is := a.record.Procs[t.id]
	if !was || !is {
		return was != is
	}
	left := min(before.Until-a.record.T, s.b.tokens.until.Load()-a.moment)
	return before.Out != after.Out || before.Demand < after.Demand/2 || before.Need < after.Need || before.Waiting != after.Waiting ||
		left <= int64(a.record.lease())/2
}

// adopt applies an attempt that was written.
func (s *syncer) adopt(a *attempt) {
	b, t, g := s.b, a.take, a.grant
	b.denied.Add(-t.denied)
	b.admitted.Add(-t.admitted)
	b.tokens.gaveBack(t.back)
	if g.lost {
		b.tokens.drop() // before add extends their life
	}
	own, listed := a.record.Procs[t.id]
	if listed || g.tokens > 0 {
		lasts := int64(a.record.lease()) * 19 / 20 // clocks may run at slightly different speeds
		b.tokens.add(g.tokens, a.moment+lasts, a.wall+lasts, !listed)
	}
	b.usage.had += max(g.tokens-t.queued, 0)
	if len(a.calls) > 0 {
		b.usage.blocked(b.l.now())
	}
	low := int64(0)
	if t.lease > 0 {
		low = min(int64(g.share*s.lead(a.record.Config).Seconds()), own.Out/2)
	}
	b.rounds.low.Store(low)
	s.finish(a)
}

// conclude applies an attempt that needed no write.
func (s *syncer) conclude(a *attempt) {
	for _, n := range a.take.calls {
		s.b.denied.Add(n)
	}
	s.b.rounds.low.Store(0) // asking early would not help
	s.finish(a)
}

// finish publishes an attempt's outcome, answers its calls and schedules the next request.
func (s *syncer) finish(a *attempt) {
	b, g := s.b, a.grant
	b.saw(a.record, g.share, a.moment, s.trip)
	if s.yield = g.yield && b.tokens.free.Load() > 0; s.yield {
		g.wait = 0
	}
	// Jitter keeps processes from asking in step. A hold-off that ends when the bucket is full must not be extended.
	spread := 1.0
	if g.holdOff == 0 || g.holdOff == a.record.maxHoldOff() {
		spread = 0.9 + 0.2*rand.Float64()
	}
	b.rounds.next.Store(a.moment + int64(spread*float64(g.wait)))
	b.rounds.holdOff.Store(a.moment + int64(spread*float64(g.holdOff)))
	b.answer(a)
}
