package ratelimit

import "math"

// unknown is the value of a lag that has no bound.
const unknown = -1

// A clock estimates a record's logical time T, the time up to which its tokens have been refilled. Usually wall clocks
// supply T (see epoch.go). The clock is the fallback for when they can't be used: with Options.Strict, after they were
// found to disagree, and alongside older releases. It relies only on monotonic clocks that run at the same speed, and
// may fall behind, which loses tokens but never adds any. A "moment" is a reading of the process's monotonic clock.
//
// # T is never ahead
//
// A base is a version whose T is exact by definition. Let d be the moment at which it was computed, minus its T. The
// exact time at moment m is then m - d. A version is received after it was computed, so off = received - T is at
// least d for every version of the base. The process keeps the smallest off that it has seen and writes T = m - off.
//
// # Catching up is safe only within the lag
//
// If T is behind by lag = off - d, the next writer with a better estimate catches up. That refill is too large if
// tokens were spent in the meantime from a bucket that was really full, because a full bucket discards its refill. So a
// writer that spends must bound its lag. If the bound is unknown, or large enough to overfill the bucket, the writer
// starts a new base (record.spend), and the clock never recovers the time lost before it. For a bucket, a floor
// recovers the refill instead.
//
// The bound comes from causality. A version that follows this process's own write was computed after it, so
// d ≥ sent - T - lag for that version's T and lag. The record has both for the last write of every listed process.
type clock struct {
	incarnation string // identifies the record that the other fields refer to
	base        uint64
	off         int64
	minOff      int64 // a lower bound on d, or unbounded
	floor       floor

	sent     int64 // the moment at which the process's last write was computed, or unknown
	sentT    int64 // that write's T and base
	sentBase uint64
}

const unbounded = math.MinInt64

// reset initializes the clock of the process that creates the record.
func (c *clock) reset(s *record, moment int64) {
	*c = clock{incarnation: s.born(), base: s.Base, off: moment - s.T, minOff: moment - s.T, sent: unknown}
}

// tracks reports whether the clock refers to the record's base.
func (c *clock) tracks(s *record) bool { return c.incarnation == s.born() && c.base == s.Base }

// observe updates the clock with a version that was received at the given moment.
func (c *clock) observe(s *record, received int64) {
	switch off := received - s.T; {
	case c.incarnation != s.born():
		*c = clock{incarnation: s.born(), base: s.Base, off: off, minOff: unbounded, sent: unknown}
	case c.base != s.Base:
		c.base, c.off, c.minOff = s.Base, off, unbounded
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
			c.minOff = max(c.minOff, c.sent-t-lag)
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
	if c.incarnation == s.born() && c.base != s.Base {
		c.base = s.Base
		c.set(s.T, computed)
	}
	c.sent, c.sentT, c.sentBase = computed, s.T, s.Base
	c.observe(s, received)
}

// set declares that the exact logical time is t at the given moment.
func (c *clock) set(t, moment int64) { c.off, c.minOff = moment-t, moment-t }

// resetLag discards the bound on the lag, for example because the monotonic clock stopped during a suspend.
func (c *clock) resetLag() { c.minOff, c.sent = unbounded, unknown }

// at returns the logical time of a version that replaces s and is computed at the given moment.
func (c *clock) at(moment int64, s *record) int64 { return max(s.T, moment-c.off) }

// lag returns an upper bound on how far the result of at is behind, or unknown.
func (c *clock) lag() int64 {
	if c.minOff == unbounded {
		return unknown
	}
	return max(c.off-c.minOff, 0)
}

// assumeAge applies another clock's estimate that a version was at least age old at the given moment.
func (c *clock) assumeAge(s *record, age, moment int64) {
	if off := moment - s.T - age; age > 0 && off < c.off {
		c.off, c.minOff = off, unbounded
	}
}
