//go:build linux

package check

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/lockctl/lockctl/chaos/internal/history"
)

// counters: each number that a counter was said to have is the one before it and what was
// added, and perhaps what was added in between without a confirmation; and who calls after
// another was told gets a larger one. All that is added is positive.
func (c *checker) counters() {
	for _, name := range c.names(history.Counter) {
		var known, unknown []*op
		for _, o := range c.ops {
			switch {
			case o.kind != history.Counter || o.name != name:
			case o.granted != never:
				known = append(known, o) // in the order of the confirmations
			default:
				unknown = append(unknown, o)
			}
		}
		over := make(map[*op]time.Duration, len(unknown))
		for _, o := range unknown {
			over[o] = c.over(o, known)
		}
		c.sums(known, over)
		c.inTime(known)
	}
}

// sums follows the numbers in their order. What was not confirmed can have been added until
// some time.
func (c *checker) sums(known []*op, until map[*op]time.Duration) {
	slices.SortFunc(known, func(a, b *op) int { return cmp.Compare(a.value, b.value) })
	var last op
	extra := int64(0) // what must have been added without a confirmation so far
	for _, o := range known {
		c.look("counter")
		gap := o.value - int64(o.n) - last.value
		if gap < 0 {
			c.found("counter", o.granted, "%v added %d and returned %d, but another call returned %d, so an increment was lost", o, o.n, o.value, last.value)
			return
		}
		most, between := int64(0), int64(0) // that others can have added by now, and since the last one
		if extra += gap; gap > 0 {
			for u, over := range until {
				if u.called < o.granted {
					most += int64(u.n)
					if over >= last.called {
						between += int64(u.n)
					}
				}
			}
		}
		if gap > 0 && (extra > most || gap > between) {
			c.found("counter", o.granted, "%v added %d and returned %d after another call returned %d, a larger increase than the calls in between could cause", o, o.n, o.value, last.value)
			return
		}
		last = *o
	}
}

// inTime compares who had been told with who called then.
func (c *checker) inTime(known []*op) {
	told := slices.SortedFunc(slices.Values(known), func(a, b *op) int { return cmp.Compare(a.granted, b.granted) })
	slices.SortFunc(known, func(a, b *op) int { return cmp.Compare(a.called, b.called) })
	var largest *op
	for _, o := range known {
		for len(told) > 0 && told[0].granted < o.called {
			if largest == nil || told[0].value > largest.value {
				largest = told[0]
			}
			told = told[1:]
		}
		if largest != nil && o.value <= largest.value {
			c.found("counter", o.granted, "%v returned the stale value %d after %v had returned %d", o, o.value, largest, largest.value)
			return
		}
	}
}

// keeps is for how long a result of a Once is there at the least.
const keeps = time.Minute

// onces: all who ask with a key are told the same result, of one who asked with it before
// they were told; and nobody runs what another was told the result of before he asked.
func (c *checker) onces() {
	type answer struct {
		result string
		o      *op
	}
	first := map[string]answer{}
	called := map[string]time.Duration{}
	for _, o := range c.ops {
		if o.kind == history.Once {
			called[o.key.String()] = o.called
		}
	}
	for _, o := range c.ops {
		if o.kind != history.Once || o.granted == never {
			continue
		}
		key, result, _ := strings.Cut(o.id, " ")
		at, known := called[result]
		if !known || at > o.granted {
			c.found("once", o.granted, "%v returned a result for key %q from operation %q, which had not started", o, key, result)
		}
		switch other, ok := first[o.name+" "+key]; {
		case !ok:
			first[o.name+" "+key] = answer{result, o}
		case other.result != result:
			c.found("once", o.granted, "%v returned %q for key %q, but %v returned %q", o, result, key, other.o, other.result)
		}
	}
	for _, e := range c.events {
		o := c.byKey[opKey{e.Proc, e.Op}]
		if e.What != history.Ran || o == nil || c.stale(o) {
			continue
		}
		c.look("once")
		if told := first[e.Name+" "+e.ID].o; told != nil && told.granted < o.called && e.T < told.granted+keeps {
			c.found("once", e.T, "%v ran the function for key %q again, although %v had already received its result", o, e.ID, told)
		}
	}
}
