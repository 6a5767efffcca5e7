//go:build linux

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
	units    int
}

// lockKinds groups the kinds that refer to the same lock when they have the same name.
var lockKinds = [][]string{
	{history.Mutex, history.Lease, history.Writer, history.Reader},
	{history.Election}, {history.Semaphore}, {history.Shard}, {history.Seized}, {history.Round}, {history.Job},
}

// exclusiveUnits is the number of units that an exclusive hold takes, which is the lock's entire capacity.
const exclusiveUnits = 1 << 20

// units returns how much of its lock's capacity o takes. See checker.limit.
func units(o *op) int {
	switch o.kind {
	case history.Reader:
		return 1
	case history.Semaphore, history.Round:
		return o.n
	}
	return exclusiveUnits
}

func (c *checker) limit(kind string) int {
	switch kind {
	case history.Semaphore:
		return c.opts.Limit
	case history.Round:
		return c.opts.RoundSize
	}
	return exclusiveUnits
}

// hasOrderedTokens reports whether tokens of this kind must increase from grant to grant. Concurrent holders can record
// their grants in any order.
func hasOrderedTokens(kind string) bool { return kind != history.Semaphore && kind != history.Round }

// intervals returns the periods in which o was held. A downgraded writer has two, with a gap during the downgrade, when
// its mode is uncertain.
func (c *checker) intervals(o *op) []holdInterval {
	units := units(o)
	end := c.holdEnd(o)
	if o.downgrading >= end {
		return []holdInterval{{o, o.granted, end, units}}
	}
	intervals := []holdInterval{{o, o.granted, o.downgrading, units}}
	if o.downgraded < end {
		intervals = append(intervals, holdInterval{o, o.downgraded, end, 1})
	}
	return intervals
}

// checkExclusion checks that no lock is granted while a running process still considers itself a conflicting holder. In
// other words, a holder's context must be canceled before the next grant.
func (c *checker) checkExclusion() {
	for _, kinds := range lockKinds {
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
	sum := s.units
	var other *op
	for _, p := range active {
		if p.to <= s.from {
			continue
		}
		kept = append(kept, p)
		if p.op == s.op {
			continue
		}
		if p.to <= c.caughtUpAt(p.op.key.proc, s.from) {
			if p.units+s.units > limit {
				c.permitted[p.op] = true
			}
			continue
		}
		sum += p.units
		if other == nil || p.units+s.units > limit {
			other = p.op
		}
	}
	if sum > limit && other != nil && !c.reported[other] { // report each hold only once
		c.reported[other] = true
		c.violation("exclusion", s.from, "%v was granted while a running process still held %v; the holds overlapped by up to %v",
			s.op, other, c.holdEnd(other)-s.from)
	}
	return append(kept, s)
}

// checkTokens checks that each exclusive grant has a larger fencing token than all earlier grants.
func (c *checker) checkTokens() {
	for _, kinds := range lockKinds {
		if !hasOrderedTokens(kinds[0]) {
			continue
		}
		for _, name := range c.names(kinds...) {
			var largest, writers uint64
			for _, o := range c.grants(name, kinds...) {
				if c.recordedLate(o) {
					continue
				}
				floor := largest
				if o.kind == history.Reader {
					floor = writers // concurrent readers' tokens can be in any order
				}
				c.countCase("tokens")
				if o.token <= floor {
					c.violation("tokens", o.granted, "%v was granted after a hold with token %d, but tokens must increase", o, floor)
				}
				largest = max(largest, o.token)
				if o.kind != history.Reader {
					writers = max(writers, o.token)
				}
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
			end, last := o.observedEnd(), at+c.opts.TTL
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
