package check

import (
	"maps"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/lockctl/lockctl/chaos/internal/history"
	"github.com/lockctl/lockctl/internal/detach"
	"github.com/lockctl/lockctl/recipes"
)

// A breakAttempt is an operator's call of Break or BreakNow.
type breakAttempt struct {
	history.Event               // of type Breaking
	gone          time.Duration // when the operator knew that the entry was gone, or never
	removed       bool          // the entry still existed when the call started
}

// forcedBreaks returns the calls of BreakNow that target o. Only they can end a hold before its process knows.
func (o *op) forcedBreaks() []*breakAttempt {
	return slices.DeleteFunc(slices.Clone(o.breaks), func(b *breakAttempt) bool { return b.Via != history.ViaNow })
}

// indexBreaks sets timeline.breaks and op.breaks.
func (t *timeline) indexBreaks() {
	for _, e := range t.events {
		if e.Type != history.Breaking {
			continue
		}
		b := &breakAttempt{Event: e, gone: never}
		if operator := t.byKey[opKey{e.Proc, e.Op}]; operator != nil {
			b.gone, b.removed = operator.granted, operator.token != 0
		}
		t.breaks[e.Name] = append(t.breaks[e.Name], b)
	}
	for _, o := range t.ops {
		if o.granted == never || !slices.Contains(lockKinds, o.kind) {
			continue
		}
		for _, b := range t.breaks[o.name] {
			if t.isTarget(o, b) {
				o.breaks = append(o.breaks, b)
			}
		}
	}
}

// isTarget reports whether b may have removed o's entry. A waiter gets new joint tokens if a lease client overtakes it, so it
// is then matched by its process.
func (t *timeline) isTarget(o *op, b *breakAttempt) bool {
	if b.ID != o.key.proc && !o.reused || b.gone != never && !b.removed {
		return false
	}
	if o.kind == history.Lease { // the next lease can have a token that an entry would have issued
		return b.Token == o.token || t.lostGrant(o, b)
	}
	return t.entryIssues(b.Token, o.token) && (b.Token == o.token || !t.isLeaseToken(o.name, b.Token)) ||
		t.jointTokens && b.Token < o.token && o.called < b.T && b.T < o.granted && t.leaseBetween(o.name, b.Token, o.token)
}

// isLeaseToken reports whether a lease was granted with the token. Unlike an entry, a lease issues no further tokens.
func (t *timeline) isLeaseToken(name string, token uint64) bool {
	return slices.ContainsFunc(t.ops, func(o *op) bool { return o.isLease() && o.name == name && o.granted != never && o.token == token })
}

// lostGrant reports whether b was aimed at a lease that o was granted without receiving the reply. All attempts of a call have the
// same lease ID, by which a break removes it.
func (t *timeline) lostGrant(o *op, b *breakAttempt) bool {
	return o.called < b.T && b.T < o.granted && o.granted <= b.gone &&
		!slices.ContainsFunc(t.ops, func(p *op) bool { return p.kind != history.Operator && p.name == o.name && p.token == b.Token })
}

// leaseBetween reports whether a lease client may have held a lock with a token between from and to.
func (t *timeline) leaseBetween(name string, from, to uint64) bool {
	return slices.ContainsFunc(t.ops, func(o *op) bool {
		return o.isLease() && o.name == name && (o.granted == never || from < o.token && o.token < to)
	})
}

// grantedAfterBreak reports whether o was granted before its process could know that an operator had removed its entry. That
// takes replyTime. During a fault, checkBreaks sets the limit.
func (t *timeline) grantedAfterBreak(o *op) bool {
	delay := replyTime
	// A run starts under a lock that is already held, and a Multi holds its first locks while it waits. Only a renewal may
	// reveal the loss of such a lock.
	if o.kind == history.Job || o.via == history.ViaMulti {
		delay = t.ttlOf(o)
	}
	return slices.ContainsFunc(o.forcedBreaks(), func(b *breakAttempt) bool {
		return b.T < o.granted && (o.granted-delay < b.gone || !t.faultFree(o.key.proc, b.T, b.gone+replyTime))
	})
}

// The errors that a worker receives when its entry is broken, without and with the operator and reason. False reports
// matter: a client that wrongly believes that its entry is gone leaves it behind, blocking the queue.
var (
	brokenText = recipes.LostBroken.String()
	brokenBy   = regexp.MustCompile(`lost: broken by .*?: ([\w.]+/\d+)`)
)

func reportsBreak(err string) bool {
	return strings.Contains(err, brokenText) || brokenBy.MatchString(err)
}

// matchesBreak reports whether the break that e reports matches an operator's earlier action, including the reason if e
// has one. A waiter has no token yet, so it is matched by process.
func (c *checker) matchesBreak(o *op, e history.Event) bool {
	candidates := o.breaks
	switch {
	case o.via == history.ViaMulti, o.granted == never && len(o.ids) > 1: // the error may be about another of its locks
		candidates = slices.Concat(slices.Collect(maps.Values(c.breaks))...)
	case o.granted == never:
		candidates = c.breaks[o.name]
	}
	reason := brokenBy.FindStringSubmatch(e.Err)
	if reason == nil && (c.mayBeReopened(o, e.T) || o.revoked <= e.T || c.releasedByTwin(o, e.T) || c.evictedByTwin(o, e.T)) {
		return true
	}
	if reason == nil && c.terminated(e.Proc, o.called, e.T) && !c.faultFree(e.Proc, e.T-replyTime, e.T) { // it could not ask why
		return true
	}
	if reason == nil && (c.steppedOut(o, e.T) != never || c.steppedDuringDetach(o, e.T)) { // an early expiry looks like a break
		return true
	}
	return slices.ContainsFunc(candidates, func(b *breakAttempt) bool {
		if reason != nil && reason[1] != (opKey{b.Proc, b.Op}).String() {
			return false
		}
		if b.T <= e.T && reason != nil && strings.Contains(e.Err, detach.ErrBrokenID.Error()) { // the call that created the hold may have failed
			return true
		}
		// The goroutines that share a mutex pass its entry on, so the break may precede the call.
		return b.T <= e.T && (o.reused || b.ID == e.Proc && (o.called <= b.T || o.kind == history.Mutex))
	})
}

// releasedByTwin reports whether another call with o's ID reused a hold and released it, while o was waiting for a reply.
func (c *checker) releasedByTwin(o *op, failed time.Duration) bool {
	return o.granted == never && slices.ContainsFunc(c.twins[o.id], func(p *op) bool {
		return p.reused && o.called <= p.granted && p.release <= failed
	})
}

// evictedByTwin reports whether a concurrent call with o's ID may have taken o for dead, because a fault kept o from detaching
// its hold.
func (c *checker) evictedByTwin(o *op, failed time.Duration) bool {
	return o.granted == never && !c.faultFree(o.key.proc, o.called, failed) && slices.ContainsFunc(c.twins[o.id], func(p *op) bool {
		return p != o && p.called < failed && o.called < min(p.granted, p.failed)
	})
}

// mayBeReopened reports whether o's session may have been terminated, and then created again by a duplicate of the request
// that opened it. Its client cannot distinguish that from the removal of its entries. Only the simulator duplicates that
// request, and only on a database does the client choose the session's ID.
func (c *checker) mayBeReopened(o *op, at time.Duration) bool {
	return c.opts.Simulated && c.jointTokens && slices.ContainsFunc(c.expireSent[o.key.proc], func(sent time.Duration) bool {
		return min(o.called, at-c.ttl) <= sent && sent <= at
	})
}

// checkBreaks checks that a holder detects a break within one TTL.
func (c *checker) checkBreaks() {
	for _, o := range c.ops {
		for _, b := range o.breaks {
			if !b.removed || o.kind == history.Detached || !c.entryIssues(b.Token, o.token) {
				continue
			}
			if o.kind != history.Mutex && b.Token != o.token { // only a mutex reuses its entry, and the next entry can have the next token
				continue
			}
			c.countCase("seized")
			if c.outlasted(o, b.gone) {
				c.violation("seized", b.gone+c.ttlOf(o), "%v was still held %v after an operator broke it", o, c.ttlOf(o))
			}
		}
	}
}

// checkReleaseRequests checks that a release request succeeds only after every process that held the lock at the time
// of the request has stopped considering itself a holder.
func (c *checker) checkReleaseRequests() {
	holds := map[string][]*op{}
	for _, name := range c.names(history.Operator) {
		holds[name] = c.grants(name, lockKinds...)
	}
	for _, e := range c.events {
		if e.Type != history.Asking {
			continue
		}
		operator := c.byKey[opKey{e.Proc, e.Op}]
		if operator == nil || operator.granted == never || c.mayBeStale(operator) {
			continue
		}
		c.countCase("asked")
		for _, o := range holds[e.Name] {
			if o.granted < e.T && o.observedEnd() > operator.granted && c.holdEnd(o) > operator.granted && c.ranThroughout(o, e.T, operator.granted) &&
				!c.mayHaveLapsed(o, e.T, operator.granted) {
				c.violation("asked", operator.granted, "%v was held throughout the release request of %v, but the request reported success", o, operator)
			}
		}
	}
}

// mayHaveLapsed reports whether o's lease may have been expired at some time in the period. A renewal revives an expired lease that
// no other owner has acquired, so the lock can appear free without the holder losing it.
func (c *checker) mayHaveLapsed(o *op, from, to time.Duration) bool {
	if o.via == history.ViaDetachedLease {
		return c.earliestExpiry(o.called, o.firstExpiry) <= to
	}
	return o.isLease() && slices.ContainsFunc(c.steps, func(s clockStep) bool { return from-c.ttlOf(o) <= s.at && s.at <= to })
}

// ranThroughout reports whether o's process was running for the entire period.
func (c *checker) ranThroughout(o *op, from, to time.Duration) bool {
	if killed, ok := c.killed[o.key.proc]; ok && killed <= to {
		return false
	}
	return !slices.ContainsFunc(c.down[o.key.proc], func(s span) bool { return s.from <= to && from <= s.to+catchUpTime })
}
