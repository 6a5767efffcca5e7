package check

import (
	"slices"
	"time"

	"github.com/lockctl/lockctl/chaos/internal/history"
)

// Stepping the store's wall clock forward brings forward whatever the store expires by that clock: the results of a Once and, on a
// database, sessions, leases and detached holds. Stepping it back permits nothing.

// A clockStep is a forward step of the store's wall clock.
type clockStep struct{ at, by time.Duration }

// earliestExpiry returns when the store may expire something that it was asked at from to keep until the given time.
func (t *timeline) earliestExpiry(from, until time.Duration) time.Duration {
	for _, s := range t.steps {
		if from <= s.at && s.at < until {
			until = max(s.at, until-s.by)
		}
	}
	return until
}

// shortenDetachedHolds applies the steps to op.expires. A renewal proves that the hold still existed, but can report an expiry
// that was set before a step.
func (t *timeline) shortenDetachedHolds() {
	for _, o := range t.ops {
		if o.expires == never || !t.jointTokens {
			continue
		}
		from := o.called
		for _, p := range t.twins[o.id] {
			if o.reused { // the call that acquired the hold may have failed
				from = min(from, p.called)
			}
		}
		o.expires = min(o.expires, max(t.earliestExpiry(from, o.expires), o.extended))
	}
}

// steppedOut returns the time of a step that may have expired o's session or lease, or never. The process must find out at its
// next renewal or, if a fault prevents that, at its deadline. A step excuses nothing for an operation that lasts until a later end.
func (t *timeline) steppedOut(o *op, end time.Duration) time.Duration {
	i := slices.IndexFunc(t.steps, func(s clockStep) bool {
		noticeBy := s.at + t.ttlOf(o)/4 + replyTime
		if !t.faultFree(o.key.proc, s.at, noticeBy) {
			noticeBy = t.caughtUpAt(o.key.proc, s.at+t.ttlOf(o))
		}
		return s.at <= end && end <= noticeBy
	})
	if i < 0 || !t.jointTokens {
		return never
	}
	return t.steps[i].at
}

// steppedDuringDetach reports whether a step may have expired a detached hold whose acquisition failed at the given time.
func (t *timeline) steppedDuringDetach(o *op, failed time.Duration) bool {
	return t.jointTokens && o.kind == history.Detached && o.granted == never &&
		slices.ContainsFunc(t.steps, func(s clockStep) bool { return o.called <= s.at && s.at <= failed })
}

// grantedAfterStep reports whether o was granted after a step may have expired its session, but before its process could know.
func (t *timeline) grantedAfterStep(o *op) bool {
	return t.steppedOut(o, t.reliedOnUntil(o)) < o.granted
}
