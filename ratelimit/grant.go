package ratelimit

import (
	"math"
	"time"
)

// This file allocates a record's tokens: first to the process's waiters, then to its Allow calls, and last to its
// lease.
//
// Until the store runs short, calls are limited only by the free tokens, and leases only by leaseBudget. That gives the
// lower bound. A shortage makes the key scarce for a while: leases then follow fair shares, and busy processes refuse
// locally between rounds.

// maxWait is the maximum interval at which a waiter polls the store, because the limit may have changed.
const maxWait = time.Second

func (s *record) scarce() bool { return s.Scarce > s.T }

func (s *record) markScarce() { s.Scarce = s.T + int64(s.leaseTTL()) }

// grant serves an update whose report has already been applied.
func (s *record) grant(u update) grant {
	if u.denied+u.shadowDenied > 0 && !u.degraded || u.need > s.free() {
		s.markScarce()
	}
	own, listed := s.Procs[u.id]
	if !s.needsEntry(u) || !listed && len(s.Procs) >= maxProcs {
		delete(s.Procs, u.id)
		return s.grantWithoutLease(u)
	}
	if !listed {
		own.At = s.T - int64(s.period())
	}
	own.Who, own.Demand, own.Need, own.Seq, own.Degraded = u.owner, max(u.demand, 1), u.need, u.seq, u.degraded
	s.Procs[u.id] = own
	shares := s.shares()
	g := grant{share: shares[u.id]}

	s.grantWaiters(u, &g, shares)
	unmet := max(u.need-g.tokens, 0)
	spent, refused := s.grantCalls(u, &g, shares)
	if u.lease > 0 && unmet == 0 {
		s.grantLease(u, &g, shares, spent, refused > 0)
	} else if unmet > 0 {
		g.wait = s.waitFor(u, unmet, shares)
	}

	if s.Lag == unknown {
		s.rebase()
	}
	own = s.Procs[u.id]
	own.Until = s.T + s.Lag + int64(s.leaseTTL()) // catching up on the lag must not shorten the lease
	own.Grant, own.Need, own.Waiting = g.tokens, max(unmet, refused), unmet > 0
	own.T, own.Base, own.Lag = s.T, s.Base, s.Lag
	if g.tokens+spent > 0 && unmet == 0 { // a waiter keeps its priority until its request is complete
		own.At = s.T
	}
	s.Procs[u.id] = own
	return g
}

// needsEntry reports whether a process must be listed: it holds or wants a lease, or it is being refused while listed
// processes divide the rate, and must be counted in their shares.
func (s *record) needsEntry(u update) bool {
	if u.unspent+u.need+u.lease > 0 {
		return true
	}
	others := len(s.Procs)
	if _, listed := s.Procs[u.id]; listed {
		others--
	}
	return others > 0 && s.scarce() && (u.denied+u.shadowDenied > 0 || len(u.calls) > 0 && u.calls[0] > s.free())
}

// grantWithoutLease serves a process that needs no entry, or for which the record has no room.
func (s *record) grantWithoutLease(u update) grant {
	g := grant{share: s.Rate.perSecond() / float64(len(s.Procs)+1)}
	if u.need <= s.free() { // counts as spent now, and can't be returned
		g.tokens = u.need
		s.debit(u.need)
		s.spend(u.need, s.T)
	} else {
		g.wait = min(max(s.timeUntilFree(u.need), minInterval), maxWait)
	}
	s.grantCalls(u, &g, s.shares())
	return g
}

// lend adds n free tokens to the process's lease.
func (s *record) lend(id string, g *grant, n int64) {
	own := s.Procs[id]
	s.debit(n)
	own.Out += n
	g.tokens += n
	s.Procs[id] = own
}

// grantWaiters leases tokens for the process's waiters. A large request collects them over several rounds.
func (s *record) grantWaiters(u update, g *grant, shares map[string]float64) {
	free, want := s.free(), u.queued
	if s.scarce() { // a long queue must not crowd out other processes
		want = u.need
	}
	if u.need > free && s.atCapacity() && !s.hasLargestLease(u.id) {
		g.yield = u.unspent > 0
		return
	}
	if !s.atCapacity() { // at capacity, the processes with reserved tokens may be waiting for this request to complete
		free = max(free-s.reserved(u.id, shares, true), 0)
	}
	s.lend(u.id, g, min(want, free))
}

// grantCalls decides calls in order, after waiters. It returns the tokens spent and the size of the last refused call.
func (s *record) grantCalls(u update, g *grant, shares map[string]float64) (spent, refused int64) {
	free := s.free() - max(u.queued-g.tokens, 0) - s.reserved(u.id, shares, false)
	g.calls = make([]bool, len(u.calls))
	for i, n := range u.calls {
		if n > free-spent {
			if s.Shadow {
				s.ShadowDenied += min(n, maxTokens)
			} else {
				s.Denied += n
			}
			if n <= s.Limit() {
				s.markScarce()
				refused = n
			}
			continue
		}
		g.calls[i] = true
		spent += n
	}
	s.debit(spent)
	s.spend(spent, s.T)
	return spent, refused
}

// grantLease leases tokens for future calls. spent is the number of tokens that the update's calls have received.
func (s *record) grantLease(u update, g *grant, shares map[string]float64, spent int64, refused bool) {
	own, free := s.Procs[u.id], s.free()
	portion := math.Ceil(float64(s.leaseBudget()) * float64(own.Demand) / s.totalDemand())
	want, allowed := min(u.lease, int64(portion))-u.unspent, s.leaseBudget()-s.leased()
	if min(want, allowed) > free { // otherwise the process would spend a commit on each trickle of tokens
		s.markScarce()
	}
	if s.scarce() {
		want = int64(math.Ceil(float64(u.lease)*g.share/float64(own.Demand))) - own.Out
		due := max(s.accrued(own, g.share)-float64(spent+g.tokens), float64(free)-s.accruedToOthers(u.id, shares))
		// The rest of the capacity stays open to the refill, so that a refused client finds tokens on any server.
		allowed = min(int64(due), min(s.capacity()*2/3, s.capacity()-u.unit)-s.leased())
	}
	n := max(min(want, allowed, free), 0)
	if own.Out+n >= u.unit {
		s.lend(u.id, g, n)
	}
	if s.scarce() && (n < want || refused) {
		g.holdOff = s.holdOff()
		g.wait = g.holdOff
	}
}

// leaseBudget returns how many tokens all leases may hold together while the key is not scarce.
//
// A client within half the rate and half the burst never has more than Burst/2 tokens missing from an ideal bucket.
// Leases of H tokens in total cost at most 2H more: H for spending that is reported late, and H for unspent tokens.
// With H = Burst/4, that client always finds its tokens in the store. Slack absorbs the late reports, but unspent
// tokens still come out of the burst. A window leaves a margin for its merged log.
//
// A client that has exceeded half the rate by a whole burst is outside the lower bound. Its leases may take half the
// capacity, which saves commits.
func (s *record) leaseBudget() int64 {
	if s.Policy == Window {
		return s.Limit()/5 + s.Slack/2
	}
	if s.Excess > float64(s.Burst) {
		return min(s.capacity()/2, s.Burst*3/4)
	}
	return min(s.Burst/4+s.Slack/2, s.Burst*2/5)
}

// holdOff returns how long a busy process that received less than it requested avoids the store: just under a period,
// but not so long that a small bucket overflows.
func (s *record) holdOff() time.Duration {
	d := s.maxHoldOff()
	if room := s.room(); s.Policy == Bucket && room > 0 {
		d = min(d, s.Rate.durationFor(room)-s.sinceLastToken())
	}
	return d
}

func (c Config) maxHoldOff() time.Duration { return c.period() * 9 / 10 }

// waitFor returns how long a process whose first waiter lacks tokens should wait before its next round.
func (s *record) waitFor(u update, missing int64, shares map[string]float64) time.Duration {
	wait := min(s.timeUntilFree(missing+s.free()), maxWait)
	if s.Policy == Bucket { // the other processes take their shares of the refill
		rate, rest := s.Rate.perSecond(), s.Rate.perSecond()
		for id, share := range shares {
			if id != u.id {
				rest -= share
			}
		}
		slowdown := rate / max(rest, rate/float64(len(shares)))
		slowdown *= min(float64(s.Burst-1)/4, 1) // a small bucket would overflow between the waiters' requests
		wait = time.Duration(float64(wait) * max(slowdown, 1))
	}
	if s.Procs[u.id].Out > 0 { // renew before the collected tokens expire
		wait = min(wait, s.leaseTTL()*2/5)
	}
	if u.lease > 0 || s.atCapacity() {
		wait = max(wait, s.holdOff())
	}
	return min(max(wait, minInterval), maxWait)
}
