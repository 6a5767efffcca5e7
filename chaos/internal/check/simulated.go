package check

import (
	"slices"
	"strings"
	"time"

	"github.com/lockctl/lockctl/chaos/internal/history"
	"github.com/lockctl/lockctl/recipes"
)

// checkCauses checks that a simulated process loses a hold or its position in a wait queue, or finds the backend
// unavailable, only because of a fault that affects that process, a break, or a limit that it has set itself.
func (c *checker) checkCauses() {
	for _, o := range c.ops {
		at, err := o.lost, o.lostErr
		if o.failed != never && !o.abandoned && (o.failedUnavailable() || strings.Contains(o.failErr, " lost: ")) {
			at, err = o.failed, o.failErr
		}
		if at >= min(o.expires, o.revoked) {
			continue
		}
		c.countCase("cause")
		expected := reportsBreak(err) || len(o.breaks) > 0 || strings.Contains(err, recipes.LostMaxHold.String()) // see also checkSelfReported
		if !expected && !c.waitedForWork(o, at, err) && !c.terminated(o.key.proc, at, at) && c.steppedOut(o, at) == never && c.faultFree(o.key.proc, o.called, at) {
			c.violation("cause", at, "%v was interrupted although no fault affected its process: %s", o, err)
		}
	}
}

// waitedForWork reports whether o timed out while it completed the release of a hold with its ID, because a fault kept a twin from
// confirming that its work had stopped.
func (t *timeline) waitedForWork(o *op, at time.Duration, err string) bool {
	return strings.Contains(err, "may still be running") && slices.ContainsFunc(t.twins[o.id], func(p *op) bool {
		return p.working < at && !t.faultFree(p.key.proc, p.working, at)
	})
}

// terminated reports whether proc may have relied on a terminated session between from and to.
func (t *timeline) terminated(proc string, from, to time.Duration) bool {
	return slices.ContainsFunc(t.expireSent[proc], func(sent time.Duration) bool { return from-t.ttl <= sent && sent <= to })
}

// cleanupTime is how long a call may take to undo its work after its context is done: a few steps of CloseTimeout each.
const cleanupTime = 15 * time.Second

// cleanupKinds lists the kinds whose calls are documented to clean up before they return. The others do so in the background.
var cleanupKinds = []string{history.Detached, history.Job, history.Once, history.Round}

// checkCancellation checks that a call returns when its context is done, whatever the network does.
func (c *checker) checkCancellation() {
	for _, e := range c.events {
		o := c.byKey[opKey{e.Proc, e.Op}]
		if e.Type != history.Failed || o == nil || !e.Abandoned {
			continue
		}
		c.countCase("cancel")
		limit := replyTime
		if slices.Contains(cleanupKinds, o.kind) || o.via == history.ViaAck {
			limit = cleanupTime
		}
		if e.Until != 0 && e.T-e.Until > limit && c.ranThroughout(o, e.Until, e.T) {
			c.violation("cancel", e.T, "%v returned %v after its context's deadline", o, e.T-e.Until)
		}
	}
}
