package ratelimit

import (
	"cmp"
	"math/rand/v2"
	"time"
)

// A lease normally grows with measured usage, which takes a process about seven commits. When a key turns hot on many
// processes at once, those commits conflict, and callers wait for the retries. A process that detects such a surge
// therefore leases tokens with its first commit. The lease is subject to leaseBudget like any other, so neither bound
// is affected, and a wrong guess costs the commit that returns the tokens.

const (
	// surgeCalls is the largest number of calls per period that a process expects without having measured them.
	surgeCalls = 32
	// surgeDivisor limits the guess to a fraction of the spare tokens, because an unknown number of processes will follow.
	surgeDivisor = 16
	// surgeWrites is the number of writes per period that indicates a surge.
	surgeWrites = 32
	// surgeRetries is the number of conflicts after which a round returns to exponential backoff.
	surgeRetries = 8
	// surgeSpread is the longest delay after a conflict, as a multiple of the attempt's duration. maxSurgeDelay limits it.
	surgeSpread   = 8
	maxSurgeDelay = 40 * time.Millisecond
)

// surging reports whether processes compete to write the record.
func (s *syncer) surging() bool {
	r := &s.replica
	if s.lostRace {
		return true
	}
	if r.known.Version == r.ownVersion || len(r.known.Value.Procs) == 0 {
		return false
	}
	return r.wallTime().Sub(r.known.At).Abs() < r.known.Value.period()/surgeWrites
}

// joinSurge is called after a conflict in an attempt of the given duration. It reports whether the process is one of
// several that compete for their first lease.
func (s *syncer) joinSurge(took time.Duration) bool {
	r := &s.replica
	latest := cmp.Or(r.conflict, &r.known)
	if latest.Version == 0 || s.oneShot || s.listed() || latest.Value.surgeUsage(s.b.usage.unit.Load()) == 0 {
		return false
	}
	s.lostRace = s.lostRace || r.conflict != nil && r.wallTime().Sub(latest.At).Abs() < took+latest.Value.period()/surgeWrites
	return s.lostRace
}

// surgeDelay returns the delay after a conflict in a surge. Each winner leaves the competition, so exponential backoff would
// be too short at first and too long at the end. The duration of the attempt shows how many competitors remain.
func surgeDelay(took time.Duration) time.Duration {
	return rand.N(min(max(surgeSpread*took, minConflictBackoff), maxSurgeDelay))
}

// surgeUsage returns the tokens per period that a process should expect to use in a surge of calls for unit tokens each. It
// returns 0 if the budget is too small for a guess.
func (s *record) surgeUsage(unit int64) float64 {
	unit = max(unit, 1)
	spare := min(float64(s.leaseBudget()-s.leased()), float64(s.free()), s.Rate.perSecond()*s.period().Seconds())
	if s.Mode == Exact || s.scarce() || spare/surgeDivisor < busyCalls*float64(unit) {
		return 0
	}
	return min(spare/surgeDivisor, surgeCalls*float64(unit))
}
