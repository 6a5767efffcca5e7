package ratelimit

import (
	"context"
	"time"

	"github.com/lockctl/lockctl/recipes"
)

// A process that reads a record can't determine from its own clock how long ago another process wrote it. Requests spread
// evenly over 32 processes look the same to each of them as 32 simultaneous requests. The lower bound therefore needs a
// shared clock: the writer that starts a base stores the wall-clock time of logical time 0, and everyone computes T from it.
//
// Wall clocks are trusted only until something contradicts them. The process that notices marks the record as skewed,
// and for a while every process falls back on the monotonic estimate in clock.go.

const (
	// wallError is how much wall clocks may differ and still count as synchronized.
	wallError = 50 * time.Millisecond
	// storeError is the resolution of a store's timestamps.
	storeError = time.Millisecond
	// inFlight bounds the time between computing a version and another process's read that misses it.
	inFlight = 2 * time.Second
	// skewedFor is how long wall clocks are ignored after they disagreed.
	skewedFor = 10 * time.Minute
)

// A trust is what a process has concluded about the epoch of the current base.
type trust int

const (
	trusted     trust = iota
	unconfirmed       // the store's clock does not confirm it, possibly because of a slow commit: start a new base
	skewed            // wall clocks disagree: start a base without an epoch
)

// tolerance is the largest disagreement between wall clocks that is ignored. It is larger for slow limits, where it is
// still worth less than a token.
func (c Config) tolerance() int64 { return int64(max(wallError, c.Rate.lasts(1)/2)) }

// now reads the clocks and returns the moment. If the wall clock has jumped against the monotonic one, it was set or
// the machine was suspended, and neither can be relied on.
func (r *replica) now() int64 {
	now := time.Now()
	if r.jumped(now) {
		now = time.Now() // the thread may have been descheduled between the two clocks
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
	return r.wall != 0 && (jump > wallError+elapsed/1000 || jump < -wallError-elapsed/1000) // allows for drift
}

// wallTime is the wall clock at the last call to now.
func (r *replica) wallTime() time.Time {
	if r.l.wall != nil {
		return r.l.wall()
	}
	return time.Unix(0, r.wall)
}

func (r *replica) distrust(t trust) {
	r.trust = max(r.trust, t)
	r.clock.doubt()
}

// checkBase judges a base that was started after this process's previous read. Its latest version can't be older than
// that read.
func (r *replica) checkBase(s *record) {
	r.trust = trusted
	if s.Epoch != 0 && r.wallTime().UnixNano()-s.Epoch-s.T > r.moment-r.seen+int64(inFlight)+s.tolerance() {
		r.distrust(skewed)
	}
}

// align sets the logical clock from the wall clock, if that is trusted.
func (r *replica) align(s *record) {
	if s.Epoch == 0 || r.trust != trusted || !r.met || r.l.opts.Strict {
		return
	}
	t := r.wallTime().UnixNano() - s.Epoch
	if t < s.T-s.tolerance() || t > mostTime/2 { // written in the future, or decades ago
		r.distrust(skewed)
		return
	}
	r.clock.set(max(t, s.T), r.moment)
}

// anchor gives a version that starts a base its epoch. It starts a base itself if the current epoch is not trusted.
func (r *replica) anchor(s *record) {
	if r.l.opts.Strict {
		return
	}
	if s.Epoch != 0 && r.trust != trusted {
		s.rebase()
	}
	if r.known.Value.Epoch != 0 && r.trust == skewed {
		s.Skewed = s.T + int64(skewedFor)
	}
	if s.Skewed != r.skewed {
		r.skewed, r.skewedAt = s.Skewed, r.moment
	}
	// Without an epoch logical time may run slowly, so the process also counts on its own clock.
	expired := s.T >= s.Skewed || r.moment-r.skewedAt >= int64(skewedFor)
	if started := r.known.Version == 0 || s.Base != r.known.Value.Base; started && expired {
		s.Epoch, s.Skewed = r.wallTime().UnixNano()-s.T, 0
	}
}

// meet estimates the age of the first version that this process reads, for which it has no earlier moment to go by.
// A store that timestamps its values, such as ZooKeeper, checks the wall clock.
func (r *replica) meet() {
	first := r.first
	r.met, r.first = true, recipes.Snapshot[record]{} // frees the copy
	age := r.wallTime().Sub(first.At)
	if offset := r.l.storeOffset.Load(); first.Stored.IsZero() || offset == 0 {
		age -= wallError
	} else {
		// The store's clock changes with its leader, so it can only shorten the age.
		byStore := time.Unix(0, offset+r.moment).Sub(first.Stored)
		if byStore < age-time.Duration(first.Value.tolerance()) {
			r.distrust(unconfirmed)
		}
		age = min(age, byStore-storeError)
	}
	s := &first.Value
	useful := max(s.Rate.lasts(s.capacity()), s.lease(), s.Rate.Per) // more changes nothing
	r.clock.credit(s, int64(min(age, 2*min(useful, mostPer))), r.moment)
}

// needsStoreTime reports whether meet needs the store's clock, which this process learns from its first write.
func (r *replica) needsStoreTime() bool {
	s := &r.first.Value
	age := r.wallTime().Sub(r.first.At)
	recent := age >= 0 && int64(age) < s.tolerance()
	return !r.first.Stored.IsZero() && r.l.storeOffset.Load() == 0 && !recent && (s.Epoch != 0 || !s.whole())
}

// learnStoreTime rewrites the record unchanged to get a timestamp from the store.
func (r *replica) learnStoreTime(ctx context.Context) error {
	same := r.known.Value.clone()
	same.Lag = unknown // T is out of date by now
	if err := r.replace(ctx, same, r.now()); err != nil {
		return err
	}
	r.rewritten = true
	return nil
}
