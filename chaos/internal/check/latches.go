package check

import (
	"cmp"
	"slices"
	"time"

	"github.com/lockctl/lockctl/chaos/internal/history"
)

// effectWindows holds the sorted start and end times of the periods in which operations may have taken effect. A period
// lasts from the call until the reply, or until effectDeadline if there was no reply.
type effectWindows struct{ from, to []time.Duration }

// countOverlapping returns how many operations may have taken effect between from and to.
func (e effectWindows) countOverlapping(from, to time.Duration) int {
	begun, _ := slices.BinarySearch(e.from, to)
	ended, _ := slices.BinarySearch(e.to, from)
	return begun - ended
}

// effectWindows returns the windows of all operations with the given action on an object.
func (c *checker) effectWindows(kind, name, action string) effectWindows {
	var e effectWindows
	var unconfirmed, confirmed []*op
	for _, o := range c.ops {
		switch {
		case o.kind != kind || o.name != name || o.id != action:
			continue
		case o.granted != never:
			confirmed = append(confirmed, o)
			e.to = append(e.to, o.granted)
		default:
			unconfirmed = append(unconfirmed, o)
		}
		e.from = append(e.from, o.called)
	}
	for _, o := range unconfirmed {
		e.to = append(e.to, c.effectDeadline(o, confirmed))
	}
	slices.Sort(e.from)
	slices.Sort(e.to)
	return e
}

// effectDeadline returns the last time at which the unconfirmed operation o could take effect. confirmed must be sorted
// by confirmation time.
//
// Writes use compare-and-swap, so o can only replace the version that it read. Once a later operation is confirmed,
// that operation has read or written another version, and o can no longer succeed.
func (c *checker) effectDeadline(o *op, confirmed []*op) time.Duration {
	end := o.failed
	if at, ok := c.killed[o.key.proc]; ok {
		end = min(end, at)
	}
	first, _ := slices.BinarySearchFunc(confirmed, end, func(next *op, end time.Duration) int { return cmp.Compare(next.granted, end) })
	for _, next := range confirmed[first:] {
		if next.called > end && !c.mayBeStale(next) && !c.retriesCountdown(next) {
			return next.granted
		}
	}
	return never
}

// retriesCountdown reports whether o is a countdown that takes over a failed one of its process, and may thus write nothing.
func (c *checker) retriesCountdown(o *op) bool {
	if o.id != history.CountDown {
		return false
	}
	if c.retries == nil {
		c.retries = map[*op]bool{}
		failures := map[[2]string][]time.Duration{} // those that no call has taken over, by process and latch
		for _, o := range slices.SortedFunc(slices.Values(c.ops), func(a, b *op) int { return cmp.Compare(a.called, b.called) }) {
			if o.kind != history.Latch || o.id != history.CountDown {
				continue
			}
			key := [2]string{o.key.proc, o.name}
			if i := slices.IndexFunc(failures[key], func(at time.Duration) bool { return at <= o.called }); i >= 0 {
				c.retries[o], failures[key] = true, slices.Delete(failures[key], i, i+1)
			}
			if o.failed != never {
				failures[key] = append(failures[key], o.failed)
			}
		}
	}
	return c.retries[o]
}

// confirmed returns the confirmed operations with the given action on an object, sorted by confirmation time. It omits
// possibly stale operations, which may have wrongly found nothing to do.
func (c *checker) confirmed(kind, name, action string) []*op {
	return slices.DeleteFunc(c.grants(name, kind), func(o *op) bool { return o.id != action || c.mayBeStale(o) })
}

// withLatestConfirmed calls f for each o in ops. last is the most recently called operation that was confirmed before o
// was called. If there is none, o is skipped.
func withLatestConfirmed(confirmed, ops []*op, f func(last, o *op)) {
	ops = slices.SortedFunc(slices.Values(ops), func(a, b *op) int { return cmp.Compare(a.called, b.called) })
	var last *op
	for _, o := range ops {
		for len(confirmed) > 0 && confirmed[0].granted < o.called {
			if last == nil || confirmed[0].called > last.called {
				last = confirmed[0]
			}
			confirmed = confirmed[1:]
		}
		if last != nil {
			f(last, o)
		}
	}
}

// checkBarriers checks that no waiter passes a barrier that was set and cannot have been lifted since.
func (c *checker) checkBarriers() {
	for _, name := range c.names(history.Barrier) {
		lifts := c.effectWindows(history.Barrier, name, history.Lift)
		withLatestConfirmed(c.confirmed(history.Barrier, name, history.Set), c.confirmed(history.BarrierWait, name, ""), func(set, o *op) {
			c.countCase("barrier")
			if lifts.countOverlapping(set.called, o.granted) == 0 {
				c.violation("barrier", o.granted, "%v passed the barrier, although %v had set it and it had not been lifted", o, set)
			}
		})
	}
}

// checkLatches checks that a latch opens only after enough countdowns, that each returned count is consistent with the
// previous one, and that an open latch stays open until it is removed.
func (c *checker) checkLatches() {
	for _, name := range c.names(history.Latch) {
		counted := c.confirmed(history.Latch, name, history.CountDown)
		counts := c.effectWindows(history.Latch, name, history.CountDown)
		removals := c.effectWindows(history.Latch, name, history.Remove)
		// othersSince returns how many other countdowns may have taken effect between prev's call and to.
		othersSince := func(prev *op, to time.Duration) int64 { return int64(counts.countOverlapping(prev.called, to) - 1) }
		withLatestConfirmed(counted, c.confirmed(history.LatchWait, name, ""), func(prev, o *op) {
			if othersSince(prev, o.granted) < prev.value {
				c.violation("latch", o.granted, "%v found the latch open too early: %v had returned a remaining count of %d", o, prev, prev.value)
			}
		})
		withLatestConfirmed(counted, counted, func(prev, o *op) {
			c.countCase("latch")
			maxCounts := othersSince(prev, o.granted) // includes o
			opened := prev.value > 0 && maxCounts >= prev.value
			reopened := prev.value == 0 && removals.countOverlapping(prev.called, o.granted) > 0
			most := max(0, prev.value-1)
			if c.retriesCountdown(o) {
				most = prev.value
			}
			if !opened && !reopened && (o.value < prev.value-maxCounts || o.value > most) {
				c.violation("latch", o.granted, "%v returned an impossible remaining count of %d after %v had returned %d", o, o.value, prev, prev.value)
			}
		})
	}
}
