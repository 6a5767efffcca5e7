package check

import (
	"slices"
	"time"

	"github.com/lockctl/lockctl/chaos/internal/history"
)

// Calls for a detached hold with the same ID are twins. Each is an operation, and may rely on the hold that they share until
// one of them starts to release it, or a cancellation starts.

func (o *op) hasID() bool { return o.kind == history.Detached && o.id != "" }

// sharesHold reports whether o and p are twins that were granted the same hold.
func (o *op) sharesHold(p *op) bool {
	return o.hasID() && o.id == p.id && o.name == p.name && o.token == p.token && o.token != 0
}

// distinctHolds removes all but the first of the grants of one lock that share a hold.
func distinctHolds(grants []*op) []*op {
	first := map[uint64]*op{}
	return slices.DeleteFunc(grants, func(o *op) bool {
		if p := first[o.token]; p != nil {
			return o.sharesHold(p)
		}
		first[o.token] = o
		return false
	})
}

// indexIDs sets timeline.twins, timeline.cancels and op.revoked, and limits op.expires accordingly.
func (t *timeline) indexIDs() {
	t.twins, t.cancels = map[string][]*op{}, map[string][]span{}
	for _, e := range t.events {
		switch e.Type {
		case history.Canceling:
			t.cancels[e.ID] = append(t.cancels[e.ID], span{e.T, never})
		case history.Canceled:
			if i := slices.Index(t.cancels[e.ID], span{e.Since, never}); i >= 0 {
				t.cancels[e.ID][i].to = e.T
			}
		}
	}
	for _, o := range t.ops {
		if o.hasID() {
			t.twins[o.id] = append(t.twins[o.id], o)
		}
	}
	for _, twins := range t.twins {
		for _, o := range twins {
			t.markRevoked(o)
		}
	}
}

func (t *timeline) markRevoked(o *op) {
	for _, cancel := range t.cancels[o.id] {
		if cancel.to > o.called {
			o.revoked = min(o.revoked, cancel.from)
		}
	}
	for _, p := range t.twins[o.id] {
		if o.sharesHold(p) {
			o.revoked = min(o.revoked, p.release)
		}
	}
	o.expires = min(o.expires, max(o.revoked, o.extended)) // a renewal proves that the hold still existed
}

// eachTwinPair calls f for each call o with an ID, and each of its twins that was granted a hold.
func (t *timeline) eachTwinPair(f func(holder, o *op)) {
	for _, holder := range t.ops {
		if !holder.hasID() || holder.granted == never {
			continue
		}
		for _, o := range t.twins[holder.id] {
			if o != holder {
				f(holder, o)
			}
		}
	}
}

// checkIDs checks that an ID never has two holds, even on different members of a pool, and that only one call acquires each.
func (c *checker) checkIDs() {
	c.eachTwinPair(func(holder, o *op) {
		if o.granted == never || o.granted < holder.granted {
			return
		}
		c.countCase("id")
		switch {
		case o.sharesHold(holder) && !o.reused && !holder.reused:
			c.violation("id", o.granted, "%v got the hold of %v, but neither reported it as reused", o, holder)
		case !o.sharesHold(holder) && o.granted < min(c.holdEnd(holder), c.holdEnd(o)):
			c.violation("id", o.granted, "%v was granted while %v was held with the same ID %q", o, holder, o.id)
		}
	})
}

// reuseTime is how long the requests that find and renew a hold may take while no fault is active.
const reuseTime = 2 * replyTime

// reuseDeadline returns when o must have renewed the hold of its twin. A renewal is a compare-and-swap, so o can have to start
// over after each one by another twin.
func (c *checker) reuseDeadline(o *op, sharesHold func(*op) bool) time.Duration {
	var renewals []time.Duration
	for _, p := range c.twins[o.id] {
		if p != o && sharesHold(p) {
			renewals = append(append(renewals, p.granted), p.renewals...)
		}
	}
	slices.Sort(renewals)
	deadline := o.called + reuseTime
	for _, at := range renewals {
		if at <= deadline {
			deadline = max(deadline, at+reuseTime)
		}
	}
	return deadline
}

// checkRetries checks that a call neither waits for the existing hold of its own ID, nor fails because of it.
func (c *checker) checkRetries() {
	c.eachTwinPair(func(holder, o *op) {
		by := min(o.granted, o.failed, c.reuseDeadline(o, holder.sharesHold))
		if o.called < holder.granted || c.holdEnd(holder) <= by || o.abandoned || !c.faultFree(o.key.proc, o.called, by) {
			return
		}
		if o.build != 0 && o.build != holder.build { // a hold is not reused as another build
			return
		}
		if slices.ContainsFunc(holder.breaks, func(b *breakAttempt) bool { return b.T <= by }) { // nor after a break
			return
		}
		c.countCase("retry")
		if o.granted > by {
			c.violation("retry", by, "%v did not get the hold of %v, which has the same ID", o, holder)
		}
	})
}

// checkCanceledHolds checks that a hold from before a successful cancellation is neither renewed nor reused after it.
func (c *checker) checkCanceledHolds() {
	for id, cancels := range c.cancels {
		for _, o := range c.twins[id] {
			first := slices.IndexFunc(c.twins[id], o.sharesHold)
			if first >= 0 && slices.ContainsFunc(cancels, func(s span) bool { return c.twins[id][first].granted < s.from && s.to < max(o.called, o.extended) }) {
				c.violation("canceled", max(o.granted, o.extended), "%v still existed after its ID %q was canceled", o, id)
			}
		}
	}
}

// checkRemaining checks that each entry that remains after a successful cancellation is new, and that a call explains it.
func (c *checker) checkRemaining() {
	for _, e := range c.events {
		if e.Type != history.Remaining {
			continue
		}
		mayHaveEntered := func(o *op) bool { // after a fault, a request can arrive long after its call has returned
			end := min(o.granted, o.failed)
			return o.called < e.T && (end > e.Since-replyTime || !c.faultFree(o.key.proc, o.called, end+replyTime))
		}
		c.countCase("canceled")
		switch {
		case len(e.IDs) > 0:
			c.violation("canceled", e.T, "%s canceled the ID %q, but these entries survived: %v", e.Proc, e.ID, e.IDs)
		case e.N > 0 && !slices.ContainsFunc(c.twins[e.ID], mayHaveEntered):
			c.violation("canceled", e.T, "%s canceled the ID %q and no call followed, but %d entries remain", e.Proc, e.ID, e.N)
		}
	}
}
