package check

import (
	"slices"
	"time"

	"github.com/lockctl/lockctl/chaos/internal/history"
)

// survivingKinds lists the kinds whose holders and waiters must outlast a failover. Limiters instead fail fast.
var survivingKinds = []string{
	history.Mutex, history.Writer, history.Reader, history.Semaphore, history.Election, history.Queue, history.Job,
}

// checkSurvival checks that no process loses a hold, is made to stop waiting, or needs a second session, unless a fault
// targets that process. The other checks would all pass if every fault cost everybody their locks.
func (c *checker) checkSurvival() {
	if !c.opts.Survival {
		return
	}
	revoked := map[string][]time.Duration{} // by process
	interrupt := func(proc string, at time.Duration, format string, args ...any) {
		if c.wasRevoked(at) {
			revoked[proc] = append(revoked[proc], at)
		}
		c.interrupted(proc, at, format, args...)
	}
	for _, o := range c.ops {
		if !slices.Contains(survivingKinds, o.kind) {
			continue
		}
		if slices.ContainsFunc(c.partitions, func(s span) bool { return s.overlaps(o.called, min(o.failed, o.observedEnd())) }) {
			c.countCase("survival")
		}
		switch {
		case o.lost != never:
			interrupt(o.key.proc, o.lost, "%v was lost: %s", o, o.lostErr)
		case o.failed != never && !o.abandoned:
			interrupt(o.key.proc, o.failed, "the wait for %v failed: %s", o, o.failErr)
		}
	}
	for proc, opened := range c.sessionOpened {
		for i, at := range opened[1:] {
			// Replacing a revoked session can take longer than the revocations last.
			if !slices.ContainsFunc(revoked[proc], func(t time.Duration) bool { return opened[i] < t && t <= at }) {
				c.interrupted(proc, at, "%s had to open a new session", proc)
			}
		}
	}
	for _, e := range c.events {
		if e.Type == history.Interrupted {
			c.interrupted(e.Proc, e.T, "%s exited: %s", e.Proc, e.Err)
		}
	}
}

// interrupted reports a violation unless the interruption of proc at the given time has an accepted cause.
func (c *checker) interrupted(proc string, at time.Duration, format string, args ...any) {
	switch {
	case c.faultAt(at).Proc == proc:
	case c.wasRevoked(at):
		c.counts.Revoked++
	default:
		c.violation("survival", at, format, args...)
	}
}

// wasRevoked reports whether a former leader explains an interruption at the given time. Only etcd has this bug.
func (c *checker) wasRevoked(at time.Duration) bool {
	return c.faultAt(at).Name == history.PauseLeader && !c.opts.StaleReads && c.followsResume(at)
}

// faultAt returns the FaultBegin event of the fault that was active at the given time, or from which the clients were
// still recovering. It returns a zero event if there was none.
func (t *timeline) faultAt(at time.Duration) (fault history.Event) {
	for _, e := range t.events {
		switch {
		case e.T > at:
			return fault
		case e.Type == history.FaultBegin:
			fault = e
		case e.Type == history.Recovered:
			fault = history.Event{}
		}
	}
	return fault
}

// followsResume reports whether a former etcd leader could have revoked a session at the given time.
func (t *timeline) followsResume(at time.Duration) bool {
	return slices.ContainsFunc(t.revocations, func(s span) bool { return s.from <= at && at <= s.to })
}
