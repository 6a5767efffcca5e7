package check

import (
	"github.com/lockctl/lockctl/chaos/internal/history"
)

// checkStoredHolds checks that a call that fails or is killed strands no hold. Without an ID, it must remove the hold or return
// its key. With an ID, the next call must get the hold.
func (c *checker) checkStoredHolds() {
	for _, e := range c.events {
		if e.Type != history.Stored {
			continue
		}
		if o := c.byKey[opKey{e.Proc, e.Op}]; o != nil {
			c.countCase("stranded")
			if o.failed < e.T && !o.keyed {
				c.violation("stranded", e.T, "%v failed without a key, but its hold existed %v later", o, e.T-o.failed)
			}
		}
		for _, o := range c.twins[e.ID] {
			by := min(o.failed, c.reuseDeadline(o, func(p *op) bool { return p.name == e.Name }))
			if e.Since < o.called && by < min(e.T, o.granted, o.revoked) && o.build == 0 && !o.abandoned && c.faultFree(o.key.proc, o.called, by) {
				c.violation("stranded", by, "%v did not get the stored hold that has its ID", o)
			}
		}
	}
}

// checkBlocked checks that only a fault keeps a waiter from removing the expired hold ahead of it.
func (c *checker) checkBlocked() {
	for _, e := range c.events {
		if e.Type == history.Blocked && c.faultFree(e.Proc, e.Since, e.T) && !c.terminated(e.Proc, e.Since, e.T) {
			c.violation("expired", e.T, "an expired hold of lock %q blocked %s for %v", e.Name, e.Proc, e.T-e.Since)
		}
	}
}
