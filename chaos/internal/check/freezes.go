package check

import (
	"cmp"
	"slices"
	"time"

	"github.com/lockctl/lockctl/chaos/internal/history"
	"github.com/lockctl/lockctl/recipes"
)

// A freezeWindow lasts from the return of a freeze until it expires or its removal starts.
type freezeWindow struct {
	span
	recipes.Freeze
}

func (t *timeline) freezeWindows() (windows []freezeWindow) {
	frozen := map[string]history.Event{}
	for _, e := range t.events {
		switch f, ok := frozen[e.Name]; {
		case e.Type == history.Frozen:
			frozen[e.Name] = e
		case e.Type == history.Unfreezing && ok:
			windows = append(windows, freezeWindow{span{f.T, min(e.T, cmp.Or(f.Until, never))}, recipes.Freeze{Target: e.Name}})
			delete(frozen, e.Name)
		}
	}
	return windows
}

// forbids reports whether the freeze applies to a grant to o that happened between from and to.
func (w freezeWindow) forbids(o *op, from, to time.Duration) bool {
	kind := recipes.KindLock
	if o.kind == history.Election {
		kind = recipes.KindElection
	}
	return w.from < from && to < w.to && w.Covers(kind, o.name) && !o.isLease() && !o.reused && o.via != history.ViaOverride
}

// checkFreezes checks that no lock is granted or upgraded during a freeze. A process can be paused between a grant and its
// record, so only grants that must have happened after the freeze count: the request started after it, or the previous
// holder started its release after it.
func (c *checker) checkFreezes() {
	windows := c.freezeWindows()
	c.counts.Cases["freeze"] = len(windows)
	for _, name := range c.names(lockKinds...) {
		var previous *op
		for _, o := range c.grants(name, lockKinds...) {
			earliest := o.called
			if previous != nil && c.hadToWait(o, previous) {
				earliest = max(earliest, previous.release)
			}
			previous = o
			c.checkNotFrozen(windows, o, "granted", earliest, o.granted)
			for _, change := range o.changes {
				if change.fromShared {
					c.checkNotFrozen(windows, o, "upgraded", change.called, change.at)
				}
			}
		}
	}
}

// hadToWait reports whether o can have been granted only after the release of p had started.
func (c *checker) hadToWait(o, p *op) bool {
	return p.weakestMode().excludes(o.mode()) && p.token < o.token && p.release < o.granted && c.releasedCleanly(p)
}

func (c *checker) checkNotFrozen(windows []freezeWindow, o *op, verb string, from, to time.Duration) {
	if i := slices.IndexFunc(windows, func(w freezeWindow) bool { return w.forbids(o, from, to) }); i >= 0 {
		c.violation("freeze", to, "%v was %s %v after the freeze of %q had taken effect", o, verb, to-windows[i].from, windows[i].Target)
	}
}
