package check

import (
	"slices"
	"strings"
	"time"

	"github.com/lockctl/lockctl/chaos/internal/history"
)

// checkEvictions checks that a waiter whose ID was canceled gets no hold afterward, and no error that invites a retry.
func (c *checker) checkEvictions() {
	evicting := map[string]time.Duration{} // by ID
	canceled := map[string]history.Event{}
	for _, e := range c.events {
		_, done := canceled[e.ID]
		switch seen, ok := evicting[e.ID]; {
		case e.Type == history.Evicting && !ok:
			evicting[e.ID] = e.T
		case e.Type == history.Canceled && ok && !done && seen < e.Since:
			c.countCase("evicted")
			canceled[e.ID] = e
		case !done || e.Op == 0:
		default:
			c.checkEvicted(c.byKey[opKey{e.Proc, e.Op}], e, canceled[e.ID])
		}
	}
}

// checkEvicted checks an event of o that follows the cancellation of its ID.
func (c *checker) checkEvicted(o *op, e, canceled history.Event) {
	switch {
	case e.Type == history.Granted && e.Until-e.TTL > canceled.T:
		c.violation("evicted", e.T, "%v acquired the lock after its ID %q was canceled", o, o.id)
	case e.Type == history.Failed && !e.Abandoned && strings.Contains(e.Err, " lost: ") && !strings.Contains(e.Err, o.id) &&
		!reportsBreak(e.Err) && canceled.N > 0 && c.faultFree(canceled.Proc, canceled.Since, canceled.T) && c.onlyDisconnected(o, canceled.Since):
		c.violation("evicted", e.T, "%v was evicted, but reported another loss: %s", o, e.Err)
	}
}

// onlyDisconnected reports whether no fault can have delayed a reply from before the given time until o failed.
func (c *checker) onlyDisconnected(o *op, at time.Duration) bool {
	return o.failed > at+replyTime && !slices.ContainsFunc(c.events, func(e history.Event) bool {
		if e.Proc != o.key.proc || e.Name == history.Disconnect {
			return false
		}
		return e.Type == history.FaultBegin && at <= e.T && e.T <= o.failed || e.Type == history.FaultEnd && e.Since <= o.failed && at-c.ttl <= e.T
	})
}
