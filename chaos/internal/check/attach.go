package check

import (
	"slices"
	"time"

	"github.com/lockctl/lockctl/chaos/internal/history"
)

// checkAttachments checks when the context of an attached hold ends. Its deadline counts as a renewal, so checkExclusion
// detects a hold that expires sooner.
func (c *checker) checkAttachments() {
	for _, e := range c.events {
		o := c.byKey[opKey{e.Proc, e.Op}]
		if e.Type != history.Attached || o == nil {
			continue
		}
		c.countCase("attach")
		next := slices.IndexFunc(c.ops, func(p *op) bool { return p.name == o.name && p.token > o.token && slices.Contains(lockKinds, p.kind) })
		switch {
		case e.T > c.caughtUpAt(e.Proc, e.Until)+time.Millisecond:
			c.violation("attach", e.T, "%v was still attached %v after its deadline", o, e.T-e.Until)
		case next >= 0 && e.Until-e.TTL > c.ops[next].granted:
			c.violation("attach", e.T, "%v extended its deadline after %v was granted", o, c.ops[next])
		case e.Err != "" && e.T < o.revoked && !c.mayHaveExpiredEarly(e) && len(o.breaks) == 0 && c.faultFree(e.Proc, e.Since, e.T) &&
			!c.terminated(e.Proc, e.Since, e.T) && c.steppedOut(o, e.T) == never:
			c.violation("attach", e.T, "%v was lost while attached, although no fault affected its process: %s", o, e.Err)
		}
	}
}

// mayHaveExpiredEarly reports whether a step of the store's clock can explain the loss that an Attached event reports.
func (c *checker) mayHaveExpiredEarly(e history.Event) bool {
	until := e.Until + e.TTL/8 // the deadline plus the margin
	expiry := c.earliestExpiry(until-e.TTL, until)
	return c.jointTokens && expiry < until && expiry <= e.T
}

// checkWork checks that the context of an attached hold is canceled before the next grant, also after a break or a
// release by another process.
func (c *checker) checkWork() {
	for _, e := range c.events {
		o := c.byKey[opKey{e.Proc, e.Op}]
		if e.Type != history.Attached || o == nil || o.working == never {
			continue
		}
		if o.revoked < min(e.T, o.release) || len(o.breaks) > 0 {
			c.countCase("work")
		}
		i := slices.IndexFunc(c.ops, func(p *op) bool { return p.name == o.name && p.token > o.token && slices.Contains(lockKinds, p.kind) })
		if i < 0 {
			continue
		}
		if overlap := max(c.ops[i].granted, o.working); c.caughtUpAt(e.Proc, overlap) < e.T && !c.mayOverlap(o, e, c.ops[i].granted) {
			c.violation("work", overlap, "work was attached to %v until %v after %v was granted", o, e.T-c.ops[i].granted, c.ops[i])
		}
	}
}

// mayOverlap reports whether the work whose end is e may outlast its hold, which was gone at the given time.
func (c *checker) mayOverlap(o *op, e history.Event, gone time.Duration) bool {
	recent := func(at time.Duration) bool { return min(e.Since, gone-c.ttl) <= at && at <= gone }
	stepped := c.jointTokens && slices.ContainsFunc(c.steps, func(s clockStep) bool { return recent(s.at) })
	return stepped || len(o.forcedBreaks()) > 0 || !o.isLease() && slices.ContainsFunc(c.expireSent[e.Proc], recent)
}
