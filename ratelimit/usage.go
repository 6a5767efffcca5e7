package ratelimit

import (
	"math"
	"sync/atomic"
	"time"
)

const (
	// busyCalls is the number of calls per period at which a lease starts to save commits.
	busyCalls = 4
	// floodCalls replaces busyCalls where the refill is too slow for that many calls. It keeps a short burst, such as
	// a page load, from stranding the tokens of a small budget in one process.
	floodCalls = 32
	// contendedGrowth multiplies a lease that ran out while rounds are slow, to reach its size in fewer of them.
	contendedGrowth = 3
)

// usage measures how many tokens callers requested from this process during the last period. It does not extrapolate
// from a shorter time, so a lease is proportional to actual use.
type usage struct {
	missed atomic.Int64 // tokens requested since the last measurement that the lease did not cover
	unit   atomic.Int64 // the size of the last such request

	// Only the current round uses these.
	recent   float64 // tokens in the last period
	at       int64   // the moment of the last measurement
	lastFree int64   // free tokens then, plus those leased for future calls since
}

// recordMiss counts a request that the lease did not cover.
func (u *usage) recordMiss(n int64) {
	u.missed.Add(min(n, maxTokens))
	if u.unit.Load() != n {
		u.unit.Store(n)
	}
}

// measure updates the estimate. free is what is left of the lease, and idle the time since the last request.
func (u *usage) measure(moment, free int64, idle, period time.Duration) {
	used := float64(max(u.lastFree-free, 0) + u.missed.Swap(0))
	switch periods := float64(moment-u.at) / float64(period); {
	case idle > period:
		u.recent = 0
	case periods >= 1:
		u.recent = used / periods
	default:
		u.recent = used + u.recent*(1-periods)
	}
	u.at, u.lastFree = moment, free
}

// skipBlocked excludes the time since the last measurement, during which callers waited for the store. Otherwise a slow
// store would make them look idle, their leases would shrink, and the store would get slower still.
func (u *usage) skipBlocked(moment int64) { u.at = moment }

// leaseSize returns how many tokens to hold for the next period and the lead time, or 0 if the key is quiet. perPeriod
// is the expected usage.
func (u *usage) leaseSize(c Config, perPeriod float64, lead time.Duration, contended bool) int64 {
	unit := float64(max(u.unit.Load(), 1))
	threshold := busyCalls * unit
	if c.Rate.perSecond()*c.period().Seconds() < threshold {
		threshold = floodCalls * unit
	} else if contended { // contention slows callers down, so they would never look busy
		threshold = unit
	}
	if c.Mode == Exact || perPeriod < threshold {
		return 0
	}
	return int64(min(math.Ceil(1.05*perPeriod*float64(c.period()+lead)/float64(c.period())), maxCount))
}
