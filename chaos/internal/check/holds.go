package check

import (
	"cmp"
	"slices"
	"time"

	"github.com/lockctl/lockctl/chaos/internal/history"
)

// A holdInterval is a period in which a process considered itself a holder.
type holdInterval struct {
	op       *op
	from, to time.Duration
	usage    usage
}

// intervals returns the periods in which o was held, one for each change of its mode.
func (c *checker) intervals(o *op) []holdInterval {
	end := c.holdEnd(o)
	intervals := []holdInterval{{o, o.granted, end, o.usage(o.mode())}}
	for _, change := range o.changes {
		if change.at < end && (change.mode == shared || c.wasRunning(o.key.proc, change.at)) {
			intervals[len(intervals)-1].to = change.at
			intervals = append(intervals, holdInterval{o, change.at, end, o.usage(change.mode)})
		}
	}
	return intervals
}

// checkExclusion checks that no lock is granted while a running process still considers itself a conflicting holder. In
// other words, a holder's context must be canceled before the next grant.
func (c *checker) checkExclusion() {
	for _, kinds := range heldKinds {
		for _, name := range c.names(kinds...) {
			var intervals, active []holdInterval
			for _, o := range c.grants(name, kinds...) {
				if !c.recordedLate(o) {
					intervals = append(intervals, c.intervals(o)...)
				}
			}
			slices.SortStableFunc(intervals, func(a, b holdInterval) int { return cmp.Compare(a.from, b.from) })
			for _, s := range intervals {
				active = c.checkOverlap(active, s)
			}
		}
	}
}

// checkOverlap checks s against the active intervals, and returns those that are still active when s starts, plus s.
func (c *checker) checkOverlap(active []holdInterval, s holdInterval) []holdInterval {
	c.countCase("exclusion")
	limit := c.limit(s.op.kind)
	kept := active[:0:0]
	sum := s.usage
	var other *op
	for _, p := range active {
		if p.to <= s.from {
			continue
		}
		kept = append(kept, p)
		if p.op == s.op || p.op.sharesHold(s.op) {
			continue
		}
		if p.to <= c.caughtUpAt(p.op.key.proc, s.from) {
			if !p.usage.plus(s.usage).fits(limit) {
				c.permitted[p.op] = true
			}
			continue
		}
		sum = sum.plus(p.usage)
		if other == nil || !p.usage.plus(s.usage).fits(limit) {
			other = p.op
		}
	}
	if !sum.fits(limit) && other != nil && !c.reported[other] { // report each hold only once
		c.reported[other] = true
		c.violation("exclusion", s.from, "%v was granted while a running process still held %v; the holds overlapped by up to %v",
			s.op, other, c.holdEnd(other)-s.from)
	}
	return append(kept, s)
}

// checkOverlapBounds checks that a holder stops within one TTL of a conflicting grant, even if BreakNow or a terminated
// session permits the overlap. A detached hold has no process to notify, so only its expiry limits the overlap.
func (c *checker) checkOverlapBounds() {
	for _, kinds := range heldKinds {
		for _, name := range c.names(kinds...) {
			grants := c.grants(name, kinds...)
			for _, o := range c.ops {
				if o.name != name || o.granted == never || o.kind == history.Detached || !slices.Contains(kinds, o.kind) || c.holdEnd(o) == c.reliedOnUntil(o) {
					continue
				}
				c.countCase("overlap")
				i := slices.IndexFunc(grants, func(next *op) bool { return next.token > o.token && next.mode().excludes(o.weakestMode()) })
				if i >= 0 && c.outlasted(o, grants[i].granted) {
					c.violation("overlap", grants[i].granted+c.ttlOf(o), "%v was still held %v after %v was granted", o, c.ttlOf(o), grants[i])
				}
			}
		}
	}
}

// outlasted reports whether o's process still considered itself the holder one TTL after its entry was gone.
func (t *timeline) outlasted(o *op, gone time.Duration) bool {
	return min(t.reliedOnUntil(o), t.events[len(t.events)-1].T) > t.caughtUpAt(o.key.proc, gone+t.ttlOf(o))
}

// checkTokens checks that each grant has a larger fencing token than all earlier grants that exclude it.
func (c *checker) checkTokens() {
	for _, kinds := range heldKinds {
		if kinds[0] == history.Round { // rounds have no tokens
			continue
		}
		for _, name := range c.names(kinds...) {
			var largest largestTokens
			holders := map[uint64]*op{}
			for _, o := range c.grants(name, kinds...) {
				if c.recordedLate(o) {
					continue
				}
				c.countCase("tokens")
				switch floor := largest.floor(o.mode()); {
				case floor > 0 && o.sharesHold(holders[floor]):
				case floor > 0 && o.token <= floor:
					c.violation("tokens", o.granted, "%v was granted after %v, but tokens must increase", o, holders[floor])
				case o.token == 0 && o.mode() != counted:
					c.violation("tokens", o.granted, "%v has no fencing token", o)
				}
				largest[o.mode()], holders[o.token] = max(largest[o.mode()], o.token), o
			}
		}
	}
}

// checkFencing counts the accesses that the registers rejected. A rejected process must no longer consider itself the
// holder, unless it was not running.
func (c *checker) checkFencing() {
	for _, e := range c.events {
		if e.Err != history.StaleToken {
			continue
		}
		c.counts.FenceRejections++
		c.countCase("fence")
		o := c.byKey[opKey{e.Proc, e.Op}]
		if o != nil && c.holdEnd(o) > e.T && c.wasRunning(o.key.proc, e.T) {
			c.violation("fence", e.T, "fencing rejected %v while its process was running and still considered itself the holder", o)
		}
	}
}

// checkExpiries checks that a holder detects the termination of its session within one TTL, which it must do even
// without any response from the servers.
func (c *checker) checkExpiries() {
	for _, o := range c.ops {
		for _, at := range c.expireConfirmed[o.sessionOwner()] {
			end, last := o.observedEnd(), at+c.ttlOf(o)
			if o.granted > at || end < at || end == never {
				continue
			}
			c.countCase("expiry")
			if end > last && c.wasRunning(o.key.proc, last) && c.firstStall(o, last) == last {
				c.violation("expiry", at, "%v took %v to detect that its session had been terminated", o, end-at)
			}
		}
	}
}

// checkTerms checks that an observer never sees an earlier leader after a later one.
func (c *checker) checkTerms() {
	latest := map[string]uint64{}
	for _, e := range c.events {
		if e.Type != history.SawLeader {
			continue
		}
		c.countCase("terms")
		key := e.Proc + " " + e.Name
		if e.Token < latest[key] {
			c.violation("terms", e.T, "%s observed term %d of election %q after term %d", e.Proc, e.Token, e.Name, latest[key])
		}
		latest[key] = max(latest[key], e.Token)
	}
}
