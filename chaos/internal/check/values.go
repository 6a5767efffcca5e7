package check

import (
	"cmp"
	"slices"
	"time"

	"github.com/lockctl/lockctl/chaos/internal/history"
)

// checkCounters checks the results of Add. Each must equal the previous value plus its own increment, and possibly some
// unconfirmed increments. All increments are positive, so a call that starts after another has returned must return a
// larger value.
func (c *checker) checkCounters() {
	for _, name := range c.names(history.Counter) {
		var known, unknown []*op
		for _, o := range c.ops {
			switch {
			case o.kind != history.Counter || o.name != name:
			case o.granted != never:
				known = append(known, o) // sorted by confirmation time
			default:
				unknown = append(unknown, o)
			}
		}
		deadlines := make(map[*op]time.Duration, len(unknown))
		for _, o := range unknown {
			deadlines[o] = c.effectDeadline(o, known)
		}
		c.checkSums(known, deadlines)
		c.checkRealTimeOrder(known)
	}
}

// checkSums checks the differences between consecutive values. deadlines holds the last time at which each unconfirmed
// increment could take effect.
func (c *checker) checkSums(known []*op, deadlines map[*op]time.Duration) {
	slices.SortFunc(known, func(a, b *op) int { return cmp.Compare(a.value, b.value) })
	var last op
	extra := int64(0) // the total that unconfirmed increments must explain so far
	for _, o := range known {
		c.countCase("counter")
		gap := o.value - int64(o.n) - last.value
		if gap < 0 {
			c.violation("counter", o.granted, "%v added %d and returned %d, but another call returned %d, so an increment was lost", o, o.n, o.value, last.value)
			return
		}
		maxTotal, maxGap := int64(0), int64(0) // the most that they can explain in total, and since last
		extra += gap
		if gap > 0 {
			for u, deadline := range deadlines {
				if u.called < o.granted {
					maxTotal += int64(u.n)
					if deadline >= last.called {
						maxGap += int64(u.n)
					}
				}
			}
		}
		if gap > 0 && (extra > maxTotal || gap > maxGap) {
			c.violation("counter", o.granted, "%v added %d and returned %d after another call returned %d, a larger increase than the calls in between could cause", o, o.n, o.value, last.value)
			return
		}
		last = *o
	}
}

// checkRealTimeOrder checks that each call returns a larger value than every call that returned before it started.
func (c *checker) checkRealTimeOrder(known []*op) {
	byReturn := slices.SortedFunc(slices.Values(known), func(a, b *op) int { return cmp.Compare(a.granted, b.granted) })
	slices.SortFunc(known, func(a, b *op) int { return cmp.Compare(a.called, b.called) })
	var largest *op
	for _, o := range known {
		for len(byReturn) > 0 && byReturn[0].granted < o.called {
			if largest == nil || byReturn[0].value > largest.value {
				largest = byReturn[0]
			}
			byReturn = byReturn[1:]
		}
		if largest != nil && o.value <= largest.value {
			c.violation("counter", o.granted, "%v returned the stale value %d after %v had returned %d", o, o.value, largest, largest.value)
			return
		}
	}
}
