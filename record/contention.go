package record

import (
	"context"
	"math"
	"time"

	"github.com/lockctl/lockctl/recipes"
)

// MinWait is the shortest wait that counts as contention. Acquiring even a free lock takes a few milliseconds, which
// would otherwise make every busy lock appear contended. Percentiles include shorter waits.
const MinWait = 10 * time.Millisecond

// MaxSteps is the maximum of [ContentionQuery.Steps].
const MaxSteps = 1000

// A ContentionQuery selects the locks and the period for [Record.Contention].
type ContentionQuery struct {
	// The period includes Since and lasts for Steps times Step. Step must be a whole number of microseconds.
	Since time.Time
	Step  time.Duration
	Steps int
	// Now is the time up to which a wait counts if it has not ended. Defaults to the current time.
	Now time.Time
	// Compare adds the figures for the previous period, which has the same length and ends at Since.
	Compare bool
	// Top is the maximum length of Contention.Locks.
	Top int

	Name     string   // matches locks with exactly this name
	Prefix   string   // matches locks whose names start with this prefix
	Backends []string // matches these backends, which the results call by these names; empty matches all
	// Match, if not nil, reports whether to include a lock. No part of the result depends on the other locks.
	Match func(backend, name string) bool
}

// Contention describes how long clients waited for a set of locks.
type Contention struct {
	Steps    []Activity // oldest first
	Total    Activity   // of all steps
	Previous Activity   // of the previous period, if the query has Compare
	// Locks lists the locks with the longest total wait in the period, longest first. Contended is the number of locks
	// that had a wait. It can count a lock twice if the lock was recorded with two kinds or under two backend names.
	Locks     []ContendedLock
	Contended int
	// Recorded is when the history of the matching locks starts, which is when the first of their holds or waits
	// ended. Figures for earlier times are incomplete. It is never before the first period that the query covers, and it
	// is zero if nothing ended during the periods.
	Recorded time.Time
}

// Activity summarizes the use of locks during a period. An event whose time is not known exactly counts at the earliest
// time at which it can have happened.
type Activity struct {
	Holds  int64 // the number of holds granted
	GaveUp int64 // the number of waits that ended without a hold
	Lost   int64 // the number of holds that were broken or ended with their session
	// Unknown is the number of holds and waits that ended in an unknown way, and can be missing from GaveUp and Lost.
	Unknown int64
	// Waited is the time that all clients together spent waiting during the period, in waits of at least MinWait. It
	// includes waits that were abandoned or have not ended.
	Waited time.Duration
	// Waits has the wait times of the holds granted, and Held the durations of the holds that ended. Their percentiles
	// are approximate for more than about 1,000 durations.
	Waits, Held Times
}

// A ContendedLock is a lock that clients waited for during a period.
type ContendedLock struct {
	Backend string
	Kind    recipes.Kind
	Name    string

	Holds    int64         // the number of holds granted
	Waits    int64         // the number of waits of at least MinWait that overlap the period
	GaveUp   int64         // the number of waits that ended without a hold
	Waited   time.Duration // as in Activity
	Longest  time.Duration // the longest of the waits, including any part before the period
	Previous time.Duration // Waited for the previous period, if the query has Compare
}

// Contention returns the waits and holds of locks over time, and the locks with the longest total wait. It covers
// mutexes, read-write mutexes, semaphores and application-defined kinds of locks. It excludes elections, jobs, queues,
// partitions and operations that run once, because their standby processes and idle workers wait by design.
//
// Like [Record.Stats], it reads the rollups where they exist. The result is the same without them. Contention returns
// [recipes.ErrInvalid] if the period is invalid.
func (r *Record) Contention(ctx context.Context, q ContentionQuery) (Contention, error) {
	switch {
	case q.Steps < 1 || q.Steps > MaxSteps:
		return Contention{}, &recipes.InvalidError{Field: "Steps", Problem: "must be from 1 to 1000"}
	case q.Step <= 0 || q.Step%time.Microsecond != 0 || q.Step > math.MaxInt64/time.Duration(q.Steps):
		return Contention{}, &recipes.InvalidError{Field: "Step", Problem: "must be a positive number of microseconds, and the period must fit in a time.Duration"}
	}
	locks, err := r.newScanFilter(ctx, q.Backends, q.Match, isContendable)
	if err != nil {
		return Contention{}, readError(err)
	}
	t := newContentionTally(&q)
	all := Query{Name: q.Name, Prefix: q.Prefix, Since: timeOf(t.first), Until: timeOf(t.stop - 1)}
	if err := r.scanHolds(ctx, &all, locks, t.add); err != nil {
		return Contention{}, err
	}
	if t.first < t.earliestEnd && t.earliestEnd < t.stop {
		older := Query{Name: q.Name, Prefix: q.Prefix, Until: timeOf(t.first)}
		err := r.scanHolds(ctx, &older, locks, func(s *interval) bool {
			t.earliestEnd = min(t.earliestEnd, s.end())
			return t.earliestEnd > t.first
		})
		if err != nil {
			return Contention{}, err
		}
	}
	c := t.contention()
	c.Locks, err = r.topLocks(ctx, t, locks, q.Top)
	if err != nil {
		return Contention{}, readError(err)
	}
	return c, nil
}

// isContendable reports whether waiting for an object of a kind is contention.
func isContendable(kind recipes.Kind) bool {
	return kind.Family() == recipes.KindLock && kind != recipes.KindElection && kind != recipes.KindJob
}
