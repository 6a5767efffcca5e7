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
		case e.Err != "" && e.T < o.revoked && !c.mayHaveExpiredEarly(e) && len(o.breaks) == 0 && c.faultFree(e.Proc, e.Since, e.T):
			c.violation("attach", e.T, "%v was lost while attached, although no fault affected its process: %s", o, e.Err)
		}
	}
}

// mayHaveExpiredEarly reports whether a step of the store's clock can explain the loss that an Attached event reports.
func (c *checker) mayHaveExpiredEarly(e history.Event) bool {
	until := e.Until + e.TTL/8 // the deadline plus the margin
	expiry := c.earliestExpiry(until-e.TTL, until)
	return expiry < until && expiry <= e.T
}
