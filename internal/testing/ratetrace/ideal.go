// Package ratetrace generates request traces for rate limiter tests, replays them on a fleet of processes, and
// compares the outcome with an ideal central limiter.
package ratetrace

import "time"

// A Limit describes an ideal limiter: a token bucket, or a sliding window if Burst is 0.
type Limit struct {
	Tokens float64
	Per    time.Duration
	Burst  float64
}

// Half returns a limit with half the rate and half the burst.
func (l Limit) Half() Limit { return Limit{l.Tokens / 2, l.Per, l.Burst / 2} }

// Capacity returns the number of tokens that can be spent at once.
func (l Limit) Capacity() float64 {
	if l.Burst == 0 {
		return l.Tokens
	}
	return l.Burst
}

// Interval returns the average time between two tokens.
func (l Limit) Interval() time.Duration { return time.Duration(float64(l.Per) / l.Tokens) }

// An Ideal is a central limiter with no latency. Calls must be in chronological order.
type Ideal struct {
	Limit
	at   time.Duration
	used float64
	log  []Request
}

// Available returns the number of tokens available at a time. It is negative after an overdraft.
func (l *Ideal) Available(at time.Duration) float64 {
	if l.Burst > 0 {
		l.used = max(l.used-float64(at-l.at)*l.Tokens/float64(l.Per), 0)
	}
	for len(l.log) > 0 && l.log[0].At <= at-l.Per {
		l.used -= float64(l.log[0].N)
		l.log = l.log[1:]
	}
	l.at = at
	return l.Capacity() - l.used
}

// Spend takes n tokens whether or not they are available.
func (l *Ideal) Spend(at time.Duration, n int64) {
	l.Available(at)
	l.used += float64(n)
	if l.Burst == 0 {
		l.log = append(l.log, Request{At: at, N: n})
	}
}

// Allow takes n tokens if they are available.
func (l *Ideal) Allow(at time.Duration, n int64) bool {
	ok := l.Available(at) >= float64(n)
	if ok {
		l.Spend(at, n)
	}
	return ok
}
