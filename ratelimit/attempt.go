package ratelimit

import (
	"math/rand/v2"
	"time"
)

// This file connects a bucket to the record's arithmetic: it builds an update from the bucket's state, and applies the
// resulting grant to the bucket.

// An attempt is an update applied to a copy of the record.
type attempt struct {
	update update
	calls  []*call // the calls that the attempt decides
	moment int64
	wall   int64
	record *record
	grant  grant
	blind  bool // the record was assumed to be absent; see create.go
}

// compute applies an update to next at the replica's current moment.
func (r *replica) compute(next *record, u update, calls []*call) *attempt {
	r.align(next)
	a := &attempt{update: u, calls: calls, moment: r.moment, wall: r.wall, record: next}
	a.grant = next.apply(u, &r.clock, r.moment)
	r.anchor(next)
	return a
}

// buildUpdate builds the update for the pending calls, the waiters and the expected usage.
func (s *syncer) buildUpdate(next *record, resize bool) (update, []*call) {
	b, period := s.b, next.period()
	calls, first, queued := b.pending() // before the clock is read, so that no call is decided before it arrived
	moment := s.replica.now()
	idle := time.Duration(moment - b.lastUsed())
	if len(calls) > 0 || queued > 0 {
		idle = 0
	}
	retried := b.usage.at >= int64(s.roundStart.Sub(b.l.start))
	if retried && len(calls) > 0 {
		b.usage.skipBlocked(moment)
	}
	b.usage.measure(moment, b.tokens.free.Load(), idle, period)
	expected := b.usage.recent
	switch { // blocked callers can't show how much they would use, so overestimate
	case queued > 0 && next.scarce():
		expected = max(2*expected, float64(queued))
	case len(calls) > 0 && s.contended(next.Config):
		expected *= contendedGrowth
	}
	if (len(calls) > 0 || queued > 0) && !s.oneShot && s.surging() {
		expected = max(expected, next.surgeUsage(b.usage.unit.Load()))
	}
	lease := b.usage.leaseSize(next.Config, expected, s.leadTime(next.Config), s.contended(next.Config))

	b.tokens.expire(moment)
	switch {
	case s.yield:
		b.tokens.trim(0)
	case len(calls) > 0: // the remainder was too small for the calls, but may suffice together with the store's tokens
		b.tokens.trim(queued)
	case resize:
		share := next.Rate.perSecond() / float64(max(len(next.Procs), 1))
		b.tokens.trim(min(lease, int64(share*period.Seconds())))
	default:
		b.tokens.trim(queued + lease)
	}
	free := b.tokens.free.Load()
	b.usage.lastFree = free

	u := s.buildReport()
	u.lease, u.unit = lease, b.usage.unit.Load()
	u.demand = int64(min(expected/period.Seconds(), maxCount))
	if first <= next.Limit() { // otherwise serveWaiters fails the waiter
		u.need, u.queued = max(first-free, 0), max(queued-free, 0)
	}
	for _, c := range calls {
		u.calls = append(u.calls, c.n)
	}
	return u, calls
}

// buildReport builds an update that accounts for earlier tokens and requests none.
func (s *syncer) buildReport() update {
	b := s.b
	s.seq++
	unspent, returned, spentAt := b.tokens.report(s.replica.moment)
	return update{
		id: s.id, owner: b.l.owner, seq: s.seq, unspent: unspent, returned: returned, spentAt: spentAt,
		denied: b.denied.Load(), shadowDenied: b.shadowDenied.Load(), admitted: b.admitted.Load(), degraded: b.rounds.storeDown.Load(),
	}
}

// contended reports whether rounds take so much of a period that they limit what callers can use.
func (s *syncer) contended(c Config) bool {
	return max(s.roundTime, time.Since(s.roundStart)) > c.period()/(2*busyCalls)
}

// leadTime returns how long the remaining tokens should last when the next lease is requested.
func (s *syncer) leadTime(c Config) time.Duration {
	return min(max(3*s.roundTime, c.period()/10), c.period()/3)
}

// postponement returns how long to wait rather than refuse an attempt's calls, or 0.
//
// A client may spend half a window's tokens, and the other half exactly one window later. Latency can put both bursts
// in one window, which then has no room for leases. The calls wait briefly for the first burst to expire.
func (s *syncer) postponement(a *attempt) time.Duration {
	if a.record.Policy != Window || a.record.Mode == Exact || a.record.Shadow || s.replica.known.Value.Scarce > a.record.T {
		return 0
	}
	var refused int64
	for i, ok := range a.grant.calls {
		if !ok {
			refused += min(a.update.calls[i], maxTokens)
		}
	}
	limit := max(s.b.l.briefTimeout()/2, s.b.l.opts.Timeout/20)
	if wait := a.record.timeUntilFree(refused); wait < limit-time.Since(s.roundStart) {
		return wait
	}
	return 0
}

// needsWrite reports whether an attempt must be written. A refusal usually changes nothing that other processes need to
// know.
func (s *syncer) needsWrite(a *attempt) bool {
	u, g, known := a.update, a.grant, &s.replica.known
	if g.admits() || g.tokens > 0 || g.lost || u.returned > 0 || s.replica.rewritten || known.Version == 0 || a.record.Config != known.Value.Config {
		return true
	}
	if a.record.Parent != known.Value.Parent || a.record.Proposal != known.Value.Proposal { // another process would keep using the budget
		return true
	}
	if u.degraded { // a store that only answers reads has not recovered
		return true
	}
	if s.oneShot && a.record.Shadow { // no later write could count the request
		return true
	}
	before, wasListed := known.Value.Procs[u.id]
	after, isListed := a.record.Procs[u.id]
	if !wasListed || !isListed {
		return wasListed != isListed
	}
	left := min(before.Until-a.record.T, s.b.tokens.expiresAt.Load()-a.moment)
	return before.Out != after.Out || before.Demand < after.Demand/2 || before.Need < after.Need || before.Waiting != after.Waiting ||
		left <= int64(a.record.leaseTTL())/2
}

// applyWritten applies an attempt that was written.
func (s *syncer) applyWritten(a *attempt) {
	b, u, g := s.b, a.update, a.grant
	b.denied.Add(-u.denied)
	b.shadowDenied.Add(-u.shadowDenied)
	b.admitted.Add(-u.admitted)
	b.tokens.confirmReturned(u.returned)
	if g.lost {
		b.tokens.drop() // before add extends their expiry
	}
	own, listed := a.record.Procs[u.id]
	if listed || g.tokens > 0 {
		ttl := int64(a.record.leaseTTL()) * 19 / 20 // clocks may run at slightly different speeds
		b.tokens.add(g.tokens, a.moment+ttl, a.wall+ttl, !listed)
	}
	b.usage.lastFree += max(g.tokens-u.queued, 0)
	if len(a.calls) > 0 {
		b.usage.skipBlocked(b.l.now())
	}
	low := int64(0)
	if u.lease > 0 {
		low = min(int64(g.share*s.leadTime(a.record.Config).Seconds()), own.Out/2)
	}
	b.rounds.lowWater.Store(low)
	s.finish(a)
}

// applyUnwritten applies an attempt that needed no write.
func (s *syncer) applyUnwritten(a *attempt) {
	for _, n := range a.update.calls {
		if a.record.Shadow { // the view is not updated yet
			s.b.shadowDenied.Add(min(n, maxTokens))
		} else {
			s.b.denied.Add(n)
		}
	}
	s.b.rounds.lowWater.Store(0) // renewing early would not help
	s.finish(a)
}

// finish publishes an attempt's outcome, delivers its decisions and schedules the next request.
func (s *syncer) finish(a *attempt) {
	b, g := s.b, a.grant
	b.observe(a.record, g.share, a.moment, s.roundTime)
	s.yield = g.yield && b.tokens.free.Load() > 0
	if s.yield {
		g.wait = 0
	}
	// Jitter keeps processes from synchronizing. A hold-off that ends when the bucket is full must not be extended.
	spread := 1.0
	if g.holdOff == 0 || g.holdOff == a.record.maxHoldOff() {
		spread = 0.9 + 0.2*rand.Float64()
	}
	b.rounds.next.Store(a.moment + int64(spread*float64(g.wait)))
	until := int64(0) // not a.moment, which would refuse a call that read the clock before this round
	if g.holdOff > 0 {
		until = a.moment + int64(spread*float64(g.holdOff))
	}
	b.rounds.holdOffUntil.Store(until)
	b.deliver(a)
}
