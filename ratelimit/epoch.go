package ratelimit

import (
	"context"
	"time"

	"github.com/lockctl/lockctl/recipes"
)

// A process that reads a record can't determine from its own clock how long ago another process wrote it. Requests
// spread evenly over 32 processes look the same to each of them as 32 simultaneous requests. The lower bound therefore
// needs a shared clock: the writer that starts a base stores the wall-clock time of logical time 0 (the epoch), and
// every process computes T from it.
//
// Wall clocks are trusted only until something contradicts them. The process that notices marks the record as skewed,
// and for a while every process falls back on the monotonic estimate in clock.go.

const (
	// maxWallError is how much wall clocks may differ and still count as synchronized.
	maxWallError = 50 * time.Millisecond
	// storeResolution is the resolution of a store's timestamps.
	storeResolution = time.Millisecond
	// maxInFlight bounds the time between computing a version and another process's read that misses it.
	maxInFlight = 2 * time.Second
	// skewCooldown is how long wall clocks are ignored after they disagreed.
	skewCooldown = 10 * time.Minute
)

// A trust is this process's confidence in the epoch of the current base.
type trust int

const (
	trusted     trust = iota
	unconfirmed       // the store's clock disagrees, possibly because of a slow commit: start a new base
	skewed            // wall clocks disagree: start a base without an epoch
)

// tolerance returns the largest disagreement between wall clocks that is ignored, in nanoseconds. It is larger for low
// rates, where it still amounts to less than one token.
func (c Config) tolerance() int64 { return int64(max(maxWallError, c.Rate.durationFor(1)/2)) }

// now reads both clocks and returns the moment. If the wall clock has jumped relative to the monotonic clock, it was
// set or the machine was suspended, and neither clock is reliable.
func (r *replica) now() int64 {
	now := time.Now()
	if r.jumped(now) {
		now = time.Now() // the thread may have been descheduled between the two readings
		if r.jumped(now) {
			r.distrust(skewed)
		}
	}
	r.moment, r.wall = int64(now.Sub(r.l.start)), now.UnixNano()
	return r.moment
}

func (r *replica) jumped(now time.Time) bool {
	elapsed := now.Sub(r.l.start) - time.Duration(r.moment)
	jump := time.Duration(now.UnixNano()-r.wall) - elapsed
	return r.wall != 0 && (jump > maxWallError+elapsed/1000 || jump < -maxWallError-elapsed/1000) // allows for drift
}

// wallTime returns the wall-clock time of the last call to now.
func (r *replica) wallTime() time.Time {
	if r.l.wall != nil {
		return r.l.wall()
	}
	return time.Unix(0, r.wall)
}

func (r *replica) distrust(t trust) {
	r.trust = max(r.trust, t)
	r.clock.resetLag()
}

// checkBase validates the epoch of a base that was started after this process's previous read. The base's latest
// version can't be older than that read.
func (r *replica) checkBase(s *record) {
	r.trust = trusted
	if s.Epoch != 0 && r.wallTime().UnixNano()-s.Epoch-s.T > r.moment-r.receivedAt+int64(maxInFlight)+s.tolerance() {
		r.distrust(skewed)
	}
}

// align sets the logical clock from the wall clock, if that is trusted.
func (r *replica) align(s *record) {
	if s.Epoch == 0 || r.trust != trusted || !r.ageKnown || r.l.opts.Strict {
		return
	}
	t := r.wallTime().UnixNano() - s.Epoch
	if t < s.T-s.tolerance() || t > maxTime/2 { // written in the future, or decades ago
		r.distrust(skewed)
		return
	}
	r.clock.set(max(t, s.T), r.moment)
}

// anchor sets the epoch of a version that starts a base. If the current epoch is not trusted, anchor starts a new base.
func (r *replica) anchor(s *record) {
	if r.l.opts.Strict {
		return
	}
	if s.Epoch != 0 && r.trust != trusted {
		s.rebase()
	}
	if r.known.Value.Epoch != 0 && r.trust == skewed {
		s.Skewed = s.T + int64(skewCooldown)
	}
	if s.Skewed != r.skewed {
		r.skewed, r.skewedAt = s.Skewed, r.moment
	}
	// Without an epoch, logical time may run slowly, so the process also times the cooldown on its monotonic clock.
	expired := s.T >= s.Skewed || r.moment-r.skewedAt >= int64(skewCooldown)
	if started := r.known.Version == 0 || s.Base != r.known.Value.Base; started && expired {
		s.Epoch, s.Skewed = r.wallTime().UnixNano()-s.T, 0
	}
}

// estimateAge estimates the age of the first version that this process reads, for which it has no earlier moment to
// compare with. If the store timestamps its values, as ZooKeeper does, the timestamp cross-checks the wall clock.
func (r *replica) estimateAge() {
	first := r.first
	r.ageKnown, r.first = true, recipes.Snapshot[record]{} // frees the copy
	age := r.wallTime().Sub(first.At)
	if offset := r.l.storeOffset.Load(); first.Stored.IsZero() || offset == 0 {
		age -= maxWallError
	} else {
		// The store's clock changes with its leader, so it can only shorten the age.
		byStore := time.Unix(0, offset+r.moment).Sub(first.Stored)
		if byStore < age-time.Duration(first.Value.tolerance()) {
			r.distrust(unconfirmed)
		}
		age = min(age, byStore-storeResolution)
	}
	s := &first.Value
	maxAge := max(s.Rate.durationFor(s.capacity()), s.leaseTTL(), s.Rate.Per) // a greater age would make no difference
	r.clock.assumeAge(s, int64(min(age, 2*min(maxAge, maxPer))), r.moment)
}

// needsStoreTime reports whether estimateAge needs the store's clock, which this process learns from its first write.
func (r *replica) needsStoreTime() bool {
	s := &r.first.Value
	age := r.wallTime().Sub(r.first.At)
	recent := age >= 0 && int64(age) < s.tolerance()
	return !r.first.Stored.IsZero() && r.l.storeOffset.Load() == 0 && !recent && (s.Epoch != 0 || !s.pristine())
}

// learnStoreTime rewrites the record unchanged to get a timestamp from the store.
func (r *replica) learnStoreTime(ctx context.Context) error {
	same := r.known.Value.clone()
	same.Lag = unknown // T is already out of date
	if err := r.replace(ctx, same, r.now()); err != nil {
		return err
	}
	r.rewritten = true
	return nil
}
