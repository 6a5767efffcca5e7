package ratelimit

import (
	"math"
	"sort"
	"time"
)

// A view is an immutable summary of the last record that a bucket saw. Decisions read it without a lock.
type view struct {
	config Config
	known  bool  // a record was seen; otherwise config comes from Options
	own    bool  // the key does not inherit config
	seenAt int64 // the moment that the record describes

	free, leased int64         // tokens in the store and in leases
	phase        time.Duration // for a bucket: the time accumulated toward its next token
	expiries     []expiry      // for a window, in order

	share     float64       // this process's fair share, in tokens per second
	evenShare float64       // the share if all were equal
	roundTime time.Duration // the average duration of a round
}

// An expiry is a moment at which tokens leave a window.
type expiry struct {
	at    int64
	total int64 // the tokens that leave by then
}

// observe updates the view from a record.
func (b *bucket) observe(s *record, share float64, moment int64, roundTime time.Duration) {
	next := view{
		config: s.Config, known: true, own: s.Own, seenAt: moment, free: s.free(), leased: s.leased(), phase: s.sinceLastToken(),
		share: share, evenShare: s.Rate.perSecond() / float64(max(len(s.Procs), 1)), roundTime: roundTime,
	}
	total := int64(0)
	for _, e := range s.Log {
		total += e.tokens()
		next.expiries = append(next.expiries, expiry{e.at() + int64(s.Rate.Per) - s.T + moment, total})
	}
	b.updateView(func(v *view) { *v = next })
}

// decision describes the budget at the moment now. leased is the number of tokens that this process holds.
func (v *view) decision(ok bool, leased, now int64) Decision {
	d := Decision{OK: ok, Limit: v.config.Limit(), Rate: v.config.Rate, Policy: v.config.Policy, Shadow: v.config.Shadow}
	free := v.free
	if v.config.Policy == Bucket && v.known {
		// An estimate is not worth a 128-bit division.
		free += int64(min(float64(now-v.seenAt)*float64(v.config.Rate.Tokens)/float64(v.config.Rate.Per), maxTokens))
	}
	d.Remaining = max(min(leased+max(free, 0), d.Limit), 0)
	switch missing := d.Limit - d.Remaining; {
	case missing <= 0 || v.config.Rate.Tokens <= 0:
	case v.config.Policy == Window:
		d.ResetAfter = v.config.Rate.Per // if the tokens were spent since, or are leased
		if at, ok := v.expiryOf(missing, v.seenAt); ok {
			d.ResetAfter = time.Duration(max(at-now, 0))
		}
	default:
		d.ResetAfter = nanoseconds(float64(missing) * float64(v.config.Rate.Per) / float64(v.config.Rate.Tokens))
	}
	return d
}

// expiryOf returns the moment by which n tokens will have left a window after the moment from, if the log has that
// many.
func (v *view) expiryOf(n, from int64) (at int64, ok bool) {
	if i := sort.Search(len(v.expiries), func(i int) bool { return v.expiries[i].at > from }); i > 0 {
		n += v.expiries[i-1].total
	}
	i := sort.Search(len(v.expiries), func(i int) bool { return v.expiries[i].total >= n })
	if i == len(v.expiries) {
		return 0, false
	}
	return v.expiries[i].at, true
}

// retryAfter returns the wait after which any process will admit a lone client's request for n tokens, on a key with
// leases.
//
// The view may be a period old, so the tokens that have arrived until now may be gone. Other processes may also
// refuse locally, or lease tokens ahead, for another period; and they return unused leases before those expire.
func (v *view) retryAfter(n, now int64) time.Duration {
	c := v.config
	if n > c.Limit() {
		return Never
	}
	if v.blocked(n) {
		return v.afterLeases(n, c.Rate.durationFor(n))
	}
	return min(v.refillTime(n, now, v.settleTime()), v.afterLeases(n, v.refillTime(n, now, 0)))
}

// settleTime returns the time after which no process refuses locally or leases ahead, once requests have stopped.
func (v *view) settleTime() time.Duration { return v.config.period()*11/10 + 2*v.roundTime }

// blocked reports whether leases keep a bucket from refilling to n tokens.
func (v *view) blocked(n int64) bool {
	return v.config.Policy == Bucket && v.leased+n > v.config.capacity()
}

// afterLeases extends a request's refill time to allow for all leases to be returned.
func (v *view) afterLeases(n int64, refill time.Duration) time.Duration {
	returned := v.settleTime() + v.config.leaseTTL()
	if v.blocked(n) {
		return min(refill, never-1-returned) + returned
	}
	return max(refill, returned)
}

// refillTime returns the time from now until n more tokens have arrived, not counting those that arrive within skip.
func (v *view) refillTime(n, now int64, skip time.Duration) time.Duration {
	c := v.config
	if c.Policy == Window {
		if at, ok := v.expiryOf(n, now+int64(skip)); ok {
			return time.Duration(at - now)
		}
		return skip + c.leaseTTL() + c.Rate.Per
	}
	head := max(v.phase+time.Duration(now-v.seenAt), 0)
	skipped, _ := c.Rate.tokensIn(int64(head+skip), 0)
	return max(c.Rate.durationFor(n+min(skipped, maxCount))-head, skip)
}

// nanoseconds converts an estimate to a duration, saturating at the longest one.
func nanoseconds(n float64) time.Duration {
	if n >= math.MaxInt64 {
		return math.MaxInt64
	}
	return time.Duration(n)
}
