package check

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/lockctl/lockctl/chaos/internal/history"
)

// onceExpiries returns the earliest time at which the result of each key can expire, by the Once's name and the key.
func (c *checker) onceExpiries() map[string]time.Duration {
	expiries := map[string]time.Duration{}
	for _, e := range slices.Backward(c.events) {
		switch {
		case e.Type != history.Ran:
		case e.Name == history.AgedOnce:
			expiries[e.Name+" "+e.ID] = e.T + history.OnceRetention
		default:
			expiries[e.Name+" "+e.ID] = e.T + time.Minute
		}
	}
	return expiries
}

// checkOnces checks that all callers with the same key receive the same result, from a call that had already started. A
// call that starts after the result was returned must not run the function again.
func (c *checker) checkOnces() {
	type firstResult struct {
		result string
		o      *op
	}
	first, expiries := map[string]firstResult{}, c.onceExpiries()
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
			c.violation("once", o.granted, "%v returned a result for key %q from operation %q, which had not started", o, key, result)
		}
		switch other, ok := first[o.name+" "+key]; {
		case !ok:
			first[o.name+" "+key] = firstResult{result, o}
		case other.result != result && (o.name != history.AgedOnce || o.granted < expiries[o.name+" "+key]):
			c.violation("once", o.granted, "%v returned %q for key %q, but %v returned %q", o, result, key, other.o, other.result)
		}
	}
	for _, e := range c.events {
		o := c.byKey[opKey{e.Proc, e.Op}]
		if e.Type != history.Ran || o == nil {
			continue
		}
		c.countCase("once")
		if prev := first[e.Name+" "+e.ID].o; prev != nil && prev.granted < o.called && e.T < expiries[e.Name+" "+e.ID] {
			c.violation("once", e.T, "%v ran the function for key %q again, although %v had already received its result", o, e.ID, prev)
		}
	}
}

// checkOnceReruns checks that, with retention by age, a key runs again only if the previous caller may have crashed.
func (c *checker) checkOnceReruns() {
	previous, ended := map[string]history.Event{}, map[string]time.Duration{}
	for _, e := range slices.Backward(c.events) {
		if e.Type == history.Ended {
			ended[e.ID] = e.T
		}
	}
	for _, e := range c.events {
		if e.Type != history.Ran || e.Name != history.AgedOnce {
			continue
		}
		prev, found := previous[e.ID]
		previous[e.ID] = e
		if !found || e.T >= prev.T+history.OnceRetention {
			continue
		}
		// A caller that lost its lock unawares can also be the later one to start.
		if !slices.ContainsFunc([]history.Event{prev, e}, func(run history.Event) bool {
			return cmp.Or(ended[run.IDs[0]], never) <= e.T+catchUpTime || c.mayHaveCrashed(run.Proc, span{prev.T, e.T})
		}) {
			c.violation("once", e.T, "%v ran the function for key %q again, although %v had run it and still had its session",
				opKey{e.Proc, e.Op}, e.ID, opKey{prev.Proc, prev.Op})
		}
	}
}

// mayHaveCrashed reports whether a process may have lost its session during s without being able to notice.
func (c *checker) mayHaveCrashed(proc string, s span) bool {
	overlaps := func(other span) bool { return other.overlaps(s.from-catchUpTime, s.to) }
	killed, wasKilled := c.killed[proc]
	return wasKilled && killed <= s.to || slices.ContainsFunc(c.down[proc], overlaps) || slices.ContainsFunc(c.revocations, overlaps) ||
		slices.ContainsFunc(c.expireSent[proc], func(t time.Duration) bool { return overlaps(span{t, t + expireTime}) })
}
