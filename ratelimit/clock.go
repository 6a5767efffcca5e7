package ratelimit

import "math"

// unknown is the value of a lag that has no bound.
const unknown = -1

// A clock estimates a record's logical time T, the time for which its tokens have been refilled. Usually wall clocks
// supply T (see epoch.go). The clock is what remains when they can't be used: with Options.Strict, after they were
// found to disagree, and beside older releases. It relies only on monotonic clocks that run at the same speed, and may
// fall behind, which loses tokens but never adds any. A "moment" is a reading of the process's monotonic clock.
//
// # T is never ahead
//
// A base is a version whose T is exact by definition. Let d be the moment at which it was computed, minus its T. The
// exact time at moment m is then m - d. A version is received after it was computed, so off = received - T is at
// least d for every version of the base. The process keeps the smallest off that it has seen and writes T = m - off.
//
// # Catching up is safe only within the lag
//
// A T that is behind by lag = off - d is caught up by the next better-informed writer. That refill is too large if
// tokens were spent meanwhile from a bucket that was really full, because a full bucket discards its refill. So a
// writer that spends must bound its lag. If the bound is unknown, or large enough to overfill the bucket, it starts a
// new base (record.spend), and the clock never catches up on the time lost before. A floor does, for a bucket.
//
// The bound comes from causality. A version that follows this process's own write was computed after it, so
// d ≥ sent - T - lag for that version's T and lag. The record has both for the last write of every listed process.
type clock struct {
	born  string // of the record that the other fields refer to
	base  uint64
	off   int64
	least int64 // a lower bound on d, or unbounded
	floor floor

	sent     int64 // the moment at which the process's last write was computed, or unknown
	sentT    int64 // that write's T and base
	sentBase uint64
}

const unbounded = math.MinInt64

// begin starts the clock of the process that creates the record.
func (c *clock) begin(s *record, moment int64) {
	*c = clock{born: s.Born, base: s.Base, off: moment - s.T, least: moment - s.T, sent: unknown}
}

// follows reports whether the clock refers to the record's base.
func (c *clock) follows(s *record) bool { return c.born == s.Born && c.base == s.Base }

// observe updates the clock with a version that was received at the given moment.
func (c *clock) observe(s *record, received int64) {
	switch off := received - s.T; {
	case c.born != s.Born:
		*c = clock{born: s.Born, base: s.Base, off: off, least: unbounded, sent: unknown}
	case c.base != s.Base:
		c.base, c.off, c.least = s.Base, off, unbounded
	default:
		c.off = min(c.off, off)
	}
	c.floor.observe(s, received)
	if c.sent == unknown {
		return
	}
	// A later base counts even if T has not moved. Otherwise waiters could take turns starting bases, and stop time.
	bound := func(t, lag int64) {
		if lag != unknown && (t > c.sentT || s.Base > c.sentBase) {
			c.least = max(c.least, c.sent-t-lag)
		}
	}
	bound(s.T, s.Lag)
	for _, p := range s.Procs {
		if p.Base == s.Base {
			bound(p.T, p.Lag)
		}
	}
}

// wrote updates the clock with the process's own write.
func (c *clock) wrote(s *record, computed, received int64) {
	if c.born == s.Born && c.base != s.Base {
		c.base = s.Base
		c.set(s.T, computed)
	}
	c.sent, c.sentT, c.sentBase = computed, s.T, s.Base
	c.observe(s, received)
}

// set declares that the exact logical time is t at the given moment.
func (c *clock) set(t, moment int64) { c.off, c.least = moment-t, moment-t }

// doubt forgets the bound on the lag, for example because the monotonic clock stood still during a suspend.
func (c *clock) doubt() { c.least, c.sent = unbounded, unknown }

// at is the logical time of a version that replaces s and is computed at the given moment.
func (c *clock) at(moment int64, s *record) int64 { return max(s.T, moment-c.off) }

// lag bounds how far at is behind.
func (c *clock) lag() int64 {
	if c.least == unbounded {
		return unknown
	}
	return max(c.off-c.least, 0)
}

// credit accepts from another clock that a version was at least age old at the given moment.
func (c *clock) credit(s *record, age, moment int64) {
	if off := moment - s.T - age; age > 0 && off < c.off {
		c.off, c.least = off, unbounded
	}
}
