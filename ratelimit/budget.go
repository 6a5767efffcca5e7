package ratelimit

import (
	"math"
	"time"
)

// This file contains a record's token arithmetic. Leased tokens occupy the budget until they are reported as spent, so
// free + leased, the most that can be spent at any instant, never exceeds the capacity and grows at most at the rate.

// never is the wait time of a request that exceeds the limit.
const never = time.Duration(math.MaxInt64)

// leased returns the number of leased tokens that have not been reported as spent.
func (s *record) leased() int64 {
	var n int64
	for _, p := range s.Procs {
		n += p.Out
	}
	return n
}

// free returns the number of tokens available in the store.
func (s *record) free() int64 {
	if s.Policy == Bucket {
		return s.Level
	}
	return max(s.capacity()-s.leased()-s.logged(), 0)
}

// atCapacity reports whether the refill is stalled until leased tokens are reported as spent.
func (s *record) atCapacity() bool { return s.free()+s.leased() >= s.capacity() }

// pristine reports whether the record is equivalent to a new one, so that it can be removed.
func (s *record) pristine() bool {
	return len(s.Procs) == 0 && len(s.Log) == 0 && s.free() >= s.Limit()
}

// timeUntilPristine returns how long after its logical time the record becomes pristine, if no process writes it. It
// modifies the record.
func (s *record) timeUntilPristine() time.Duration {
	from, leasesEnd := s.T, s.T
	for _, p := range s.Procs {
		leasesEnd = max(leasesEnd, p.Until)
	}
	s.expire(leasesEnd)
	refill := s.timeUntilFree(s.Limit())
	if n := len(s.Log); n > 0 {
		refill = time.Duration(s.Log[n-1].at() + int64(s.Rate.Per) - s.T)
	}
	return min(time.Duration(s.T-from)+min(refill, maxElapsed), maxElapsed)
}

// advance moves logical time forward and refills the budget.
func (s *record) advance(to int64) {
	if to <= s.T {
		return
	}
	if s.Policy == Bucket {
		n, part := s.Rate.tokensIn(to-s.T, s.Part)
		if room := s.room(); n >= room { // the overflow is lost, including the fraction
			n, part = room, 0
		}
		s.Level, s.Part = s.Level+n, part
	}
	s.Excess = max(s.Excess-s.Rate.perSecond()/2*time.Duration(to-s.T).Seconds(), 0)
	s.T = to
	s.trimLog()
}

// room returns the number of tokens that a bucket can still gain.
func (s *record) room() int64 { return max(min(s.capacity()-s.leased(), s.Burst)-s.Level, 0) }

// debit removes n free tokens. The caller then spends them or adds them to a lease.
func (s *record) debit(n int64) {
	if s.Policy == Bucket {
		s.Level -= n
	}
}

// refund adds back n unspent tokens that were removed from a lease.
func (s *record) refund(n int64) {
	if s.Policy == Bucket {
		s.Level = min(s.Level+n, s.Burst)
	}
}

// spend accounts for n tokens that were spent by the logical time at and are in no lease. It starts a new base if
// catching up on the lag later could refill more than a bucket in real time would have gained. See clock.
func (s *record) spend(n, at int64) {
	if n <= 0 {
		return
	}
	s.Admitted += n
	s.Excess = min(s.Excess+float64(n), 2*float64(s.Limit()))
	if s.Lag == unknown {
		s.rebase()
	}
	if s.Policy == Window {
		s.log(n, at+s.Lag)
		s.trimLog()
		return
	}
	behind, _ := s.Rate.tokensIn(s.Lag, int64(s.Rate.Per)-1) // rounded up
	if s.Lag > 0 && behind > s.capacity()-(s.Level+s.leased()+n) {
		s.rebase()
	}
}

// rebase starts a new base, in which the current T is exact by definition.
func (s *record) rebase() { s.Base, s.Lag, s.Epoch = s.Base+1, 0, 0 }

// timeUntilFree returns the time until n tokens are free, if none are taken and no lease blocks the refill.
func (s *record) timeUntilFree(n int64) time.Duration {
	if n > s.Limit() {
		return never
	}
	missing := n - s.free()
	if missing <= 0 {
		return 0
	}
	if s.Policy == Bucket {
		return max(s.Rate.durationFor(missing)-s.sinceLastToken(), 0)
	}
	for _, e := range s.Log {
		missing -= e.tokens()
		if missing <= 0 {
			return time.Duration(e.at() + int64(s.Rate.Per) - s.T)
		}
	}
	return s.Rate.Per
}

// sinceLastToken returns the time that a bucket has accumulated toward its next token.
func (s *record) sinceLastToken() time.Duration { return time.Duration(s.Part / s.Rate.Tokens) }

// configure changes the limit. Existing leases remain, and a change of policy carries the spent tokens over.
func (s *record) configure(c Config, own bool) {
	if c.Policy != s.Policy {
		spent := max(s.Limit()-s.free()-s.leased(), 0)
		s.Level, s.Part, s.Log = 0, 0, nil
		if c.Policy == Bucket {
			s.Level = max(c.Burst-spent-s.leased(), 0)
		} else if spent > 0 {
			s.log(spent, s.T)
		}
	}
	if c.Rate != s.Rate {
		s.Part = 0
	}
	s.Config, s.Own = c, own
	s.markShadow()
	if c.Policy == Bucket {
		s.Level = min(s.Level, c.Burst)
	}
	s.summarize()
}
