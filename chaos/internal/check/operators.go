//go:build linux

package check

import (
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/lockctl/lockctl/chaos/internal/history"
	"github.com/lockctl/lockctl/recipes"
)

// isTarget reports whether the Breaking event b refers to o's entry.
func (t *timeline) isTarget(o *op, b history.Event) bool {
	return o.kind == history.Seized && t.entryIssues(b.Token, o.token)
}

// The errors that a worker receives when its entry is broken, without and with the operator and reason. False reports
// matter: a client that wrongly believes that its entry is gone leaves it behind, blocking the queue.
var (
	brokenText = recipes.LostBroken.String()
	brokenBy   = regexp.MustCompile(`lost: broken by .*: (\S+)$`)
)

func reportsBreak(err string) bool {
	return strings.Contains(err, brokenText) || brokenBy.MatchString(err)
}

// matchesBreak reports whether the break that e reports matches an operator's earlier action, including the reason if e
// has one. A waiter has no token yet, so it is matched by process.
func (c *checker) matchesBreak(e history.Event) bool {
	o := c.byKey[opKey{e.Proc, e.Op}]
	if o == nil || o.kind != history.Seized {
		return false
	}
	reason := brokenBy.FindStringSubmatch(e.Err)
	return slices.ContainsFunc(c.breaking[o.name], func(b history.Event) bool {
		if reason != nil && reason[1] != (opKey{b.Proc, b.Op}).String() {
			return false
		}
		if o.granted == never {
			return b.ID == e.Proc && o.called <= b.T && b.T <= e.T
		}
		return c.isTarget(o, b) && b.T <= e.T
	})
}

// checkBreaks checks that a holder detects a break within one TTL, if no fault is active.
func (c *checker) checkBreaks() {
	for name, all := range c.breaking {
		holds := c.grants(name, history.Seized)
		for _, b := range all {
			operator := c.byKey[opKey{b.Proc, b.Op}]
			if operator == nil || operator.granted == never || operator.token == 0 {
				continue
			}
			c.countCase("seized")
			last := operator.granted + c.opts.TTL
			for _, o := range holds {
				if c.isTarget(o, b) && o.observedEnd() > last && c.ranThroughout(o, b.T, last) && c.faultFree(b.Proc, b.T, last) {
					c.violation("seized", operator.granted, "%v was still held more than %v after an operator broke it", o, c.opts.TTL)
				}
			}
		}
	}
}

// checkReleaseRequests checks that a release request succeeds only after every process that held the lock at the time
// of the request has stopped considering itself a holder.
func (c *checker) checkReleaseRequests() {
	holds := map[string][]*op{}
	for _, name := range c.names(history.Seized) {
		holds[name] = c.grants(name, history.Seized)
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
			if o.granted < e.T && o.observedEnd() > operator.granted && c.holdEnd(o) > operator.granted && c.ranThroughout(o, e.T, operator.granted) {
				c.violation("asked", operator.granted, "%v was held throughout an operator's release request, but the request reported success", o)
			}
		}
	}
}

// observedEnd returns the time at which o's process released the hold or detected its loss.
func (o *op) observedEnd() time.Duration { return min(o.release, o.lost) }

// ranThroughout reports whether o's process was running for the entire period.
func (c *checker) ranThroughout(o *op, from, to time.Duration) bool {
	if killed, ok := c.killed[o.key.proc]; ok && killed <= to {
		return false
	}
	return !slices.ContainsFunc(c.down[o.key.proc], func(s span) bool { return s.from <= to && from <= s.to+catchUpTime })
}
