package ratelimit

import (
	"math"
	"time"
)

// decayTimeConstant controls how fast the Decay policy moves a process's share toward an equal split. After this time,
// about a third (1/e) of the difference remains.
const decayTimeConstant = 10 * time.Second

// A decayBucket is the process-local token bucket that the Decay policy uses while the store is unreachable.
type decayBucket struct {
	since      int64 // the moment of the outage's first decision
	refilledAt int64
	tokens     float64
}

// decideDegraded decides a request without the store.
func (b *bucket) decideDegraded(n int64) Decision {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.decideDegradedLocked(n)
}

// decideDegradedLocked is like decideDegraded, but b.mu must be held.
func (b *bucket) decideDegradedLocked(n int64) Decision {
	ok := (len(b.waiters) == 0 || b.l.opts.OnUnavailable == FailOpen) && b.admitDegraded(n) // waiters take priority
	d := b.view.Load().decision(ok, 0, b.l.now())
	d.Degraded = true
	if ok {
		b.admitted.Add(n)
		return d
	}
	b.countDenied(n)
	d.Remaining, d.outage = 0, b.rounds.outage
	d.RetryAfter = max(time.Duration(b.rounds.next.Load()-b.l.now()), time.Millisecond)
	return d
}

// admitDegraded reports whether Options.OnUnavailable admits a request for n tokens. b.mu must be held.
func (b *bucket) admitDegraded(n int64) bool {
	v, now := b.view.Load(), b.l.now()
	switch {
	case b.l.opts.OnUnavailable == FailOpen:
		return true
	case b.l.opts.OnUnavailable == FailClosed, !v.known || v.evenShare == 0:
		return false
	}
	r := &b.decay
	if r.since == 0 {
		r.since, r.refilledAt = now, now
	}
	outage := time.Duration(now - r.since).Seconds()
	rate := v.evenShare + (v.share-v.evenShare)*math.Exp(-outage/decayTimeConstant.Seconds())
	// The bucket holds one second's worth of tokens, or enough for a larger request that keeps retrying.
	size := max(rate, 1, float64(min(n, v.config.Limit())))
	r.tokens = max(r.tokens, min(r.tokens+rate*time.Duration(now-r.refilledAt).Seconds(), size))
	r.refilledAt = now
	if r.tokens < float64(n) {
		return false
	}
	r.tokens -= float64(n)
	return true
}
