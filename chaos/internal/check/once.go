package check

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/lockctl/lockctl/chaos/internal/history"
)

// A onceRun is one execution of the function of a Once. Its result is the key of its operation.
type onceRun struct {
	op       *op
	at       time.Duration
	session  string
	returned *op // the first call that returned the result, or nil
}

// A onceKey is an idempotency key of a Once.
type onceKey struct{ name, key string }

// A onceReturn is a call that returned the result of a run.
type onceReturn struct {
	op  *op
	run *onceRun
}

// checkOnces checks each key's results and runs.
func (c *checker) checkOnces() {
	var keys []onceKey
	runs, ended := map[onceKey][]*onceRun{}, map[string]time.Duration{}
	for _, e := range c.events {
		switch o, k := c.byKey[opKey{e.Proc, e.Op}], (onceKey{e.Name, e.ID}); {
		case e.Type == history.Ended:
			ended[e.ID] = cmp.Or(ended[e.ID], e.T)
		case e.Type == history.Ran && o != nil:
			if runs[k] == nil {
				keys = append(keys, k)
			}
			runs[k] = append(runs[k], &onceRun{op: o, at: e.T, session: strings.Join(e.IDs, "")})
		}
	}
	returns := c.onceReturns(runs)
	for _, k := range keys {
		c.checkOnceResults(k, returns[k])
		for i, run := range runs[k] {
			c.countCase("once")
			if j := slices.IndexFunc(runs[k][:i], func(prev *onceRun) bool { return !c.mayRunAgain(prev, run, ended) }); j >= 0 {
				c.violation("once", run.at, "%v ran the function for key %q again, although %v had run it and its result was not lost", run.op, k.key, runs[k][j].op)
			}
		}
	}
}

// onceReturns returns the successful calls in the order of their returns, and sets onceRun.returned. It checks that each result
// comes from an earlier run for the same key.
func (c *checker) onceReturns(runs map[onceKey][]*onceRun) map[onceKey][]onceReturn {
	returns := map[onceKey][]onceReturn{}
	for _, o := range c.ops {
		if o.kind != history.Once || o.granted == never {
			continue
		}
		key, result, _ := strings.Cut(o.id, " ")
		k := onceKey{o.name, key}
		i := slices.IndexFunc(runs[k], func(run *onceRun) bool { return run.op.key.String() == result && run.at < o.granted })
		if i < 0 {
			c.violation("once", o.granted, "%v returned a result for key %q from operation %q, which had not run the function for that key", o, key, result)
			continue
		}
		run := runs[k][i]
		run.returned = cmp.Or(run.returned, o)
		returns[k] = append(returns[k], onceReturn{o, run})
	}
	return returns
}

// retainedUntil returns the earliest time at which the key's result can expire after a run.
func (c *checker) retainedUntil(run *onceRun) time.Duration {
	if run.op.name != history.AgedOnce {
		return never
	}
	recorded := run.at
	if run.returned == nil { // another run's result may have been recorded first, just after this run had looked for one
		recorded = run.op.called
	}
	return c.earliestExpiry(recorded, recorded+history.OnceRetention)
}

// checkOnceResults checks that a key's result changes only after it has expired. Each result has its own retention.
func (c *checker) checkOnceResults(k onceKey, returns []onceReturn) {
	for i, r := range returns {
		j := slices.IndexFunc(returns[:i], func(earlier onceReturn) bool {
			if earlier.run == r.run || r.op.granted >= c.retainedUntil(earlier.run) {
				return false
			}
			// The earlier call's result is still retained, so r's must be its predecessor, and r must have read it before the change.
			return earlier.run.returned.granted < c.retainedUntil(r.run) || earlier.op.granted < c.staleSince(r.op)
		})
		if j >= 0 {
			c.violation("once", r.op.granted, "%v returned %q for key %q, but %v returned %q", r.op, r.run.op.key, k.key, returns[j].op, returns[j].run.op.key)
		}
	}
}

// mayRunAgain reports whether run may follow prev. ended has the times at which processes considered their sessions over.
func (c *checker) mayRunAgain(prev, run *onceRun, ended map[string]time.Duration) bool {
	lostSession := func(r *onceRun, by time.Duration) bool {
		return cmp.Or(ended[r.session], never) <= by+catchUpTime || c.mayHaveCrashed(r.op, span{prev.at, by})
	}
	recordedBy := run.at
	switch {
	case run.at >= c.retainedUntil(prev):
		return true
	case prev.returned != nil && prev.returned.granted < run.op.called:
		return false
	case prev.returned != nil:
		recordedBy = min(recordedBy, prev.returned.granted)
	}
	// A caller that lost its lock unawares can also be the later one to start.
	return lostSession(prev, recordedBy) || lostSession(run, run.at)
}

// mayHaveCrashed reports whether o's process may have lost its session during s without being able to notice.
func (c *checker) mayHaveCrashed(o *op, s span) bool {
	proc := o.key.proc
	overlaps := func(other span) bool { return other.overlaps(s.from-catchUpTime, s.to) }
	killed, wasKilled := c.killed[proc]
	return wasKilled && killed <= s.to || slices.ContainsFunc(c.down[proc], overlaps) || slices.ContainsFunc(c.revocations, overlaps) ||
		slices.ContainsFunc(c.expireSent[proc], func(t time.Duration) bool { return overlaps(span{t, t + expireTime}) }) ||
		c.jointTokens && slices.ContainsFunc(c.steps, func(step clockStep) bool { return overlaps(span{step.at, step.at + c.ttlOf(o)}) })
}
