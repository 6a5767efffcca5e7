package check

import (
	"slices"

	"github.com/lockctl/lockctl/chaos/internal/history"
)

// checkBuilds checks that only a rollback gets a lock after a higher build number. A rollback does not lower that number.
func (c *checker) checkBuilds() {
	for _, name := range c.names(lockKinds...) {
		var newest *op
		for _, o := range c.grants(name, lockKinds...) {
			if o.build == 0 || o.reused || c.recordedLate(o) {
				continue
			}
			c.countCase("builds")
			switch {
			case newest == nil || o.build >= newest.build:
				newest = o
			case o.via == history.ViaRollback:
				c.countCase("rollback")
			default:
				c.violation("builds", o.granted, "%v was granted with build %d after %v with build %d", o, o.build, newest, newest.build)
			}
		}
	}
}

// checkSuperseded checks that a caller gives way only to a higher number that had been requested for the same lock.
func (c *checker) checkSuperseded() {
	requests := map[uint64][]*op{}
	for _, o := range c.ops {
		requests[o.build] = append(requests[o.build], o)
	}
	for _, e := range c.events {
		o := c.byKey[opKey{e.Proc, e.Op}]
		if e.Newer == 0 || o == nil {
			continue
		}
		c.countCase("superseded")
		switch {
		case o.build == 0, o.via == history.ViaRollback, e.Newer <= o.build, !o.requests(e.Name):
			c.violation("superseded", e.T, "%v with build %d must not give way to build %d of %q", o, o.build, e.Newer, e.Name)
		case !slices.ContainsFunc(requests[e.Newer], func(p *op) bool { return p.called < e.T && p.requests(e.Name) }):
			c.violation("superseded", e.T, "%v gave way to build %d, which no caller had requested for %q", o, e.Newer, e.Name)
		}
	}
}

// requests reports whether o is a call for the named lock, or for a pool that contains it.
func (o *op) requests(name string) bool { return o.name == name || slices.Contains(o.ids, name) }
