package check

import (
	"fmt"
	"strings"
	"time"

	"github.com/lockctl/lockctl/chaos/internal/history"
	"github.com/lockctl/lockctl/recipes"
)

// A Violation is a breach of an invariant.
type Violation struct {
	Check string // the name of the check that found the violation
	At    time.Duration
	Text  string
	ops   []*op // the operations that Text names
}

// Counts are the statistics of a run.
type Counts struct {
	Operations        int            // operations that were started
	Grants            map[string]int // operations that succeeded, by kind
	Failures          map[string]int // operations that ended without a grant, by kind
	Lost              int            // holds that were lost
	Broken            int            // holds and queue entries that operators broke, as reported to their owners
	Revoked           int            // interruptions that a former etcd leader caused after a pause; counted only with Options.Survival
	Killed            int            // operations that were still pending when their process was killed
	PermittedOverlaps int            // holds that overlapped the next hold while their process was not running
	FenceRejections   int            // register accesses that fencing rejected
	Items             int            // items that were put into queues
	LateReleases      int            // releases that were unconfirmed or came after the hold was lost
	Unavailable       int            // calls that failed with ErrUnavailable while no fault was active
	Resyncs           int            // resynchronizations of servers that had lost data
	Stalls            int            // periods in which a worker process was not running
	MaxStall          time.Duration  // the longest stall
	Faults            map[string]int // injected faults, by kind
	FailedFaults      int            // faults that could not be injected; Faults does not include them
	Recoveries        []time.Duration
	MaxRecovery       time.Duration  // the longest time until every workload made progress after a fault
	ModelOps          int            // operations that were checked for linearizability
	Cases             map[string]int // the number of cases that each check examined
}

// A Result is the outcome of checking a history.
type Result struct {
	Violations []Violation
	Counts     Counts
}

// Options describe the expected behavior of a run.
type Options struct {
	Limit     int           // the limit of semaphores
	RoundSize int           // the number of members in a round of a double barrier
	TTL       time.Duration // the session TTL, or the maximum of an adaptive one
	Rate      float64       // the rate of limiters, in tokens per second
	Burst     float64       // the burst of limiters, including their slack
	MinGrants int           // the minimum number of grants of each kind before the first fault
	// StaleReads permits stale reads while servers are partitioned. A ZooKeeper leader that has not yet
	// detected a partition still confirms to its clients that it is up to date.
	StaleReads bool
	// JointTokens declares that the store's locks have clock-based fencing tokens, driver.JointTokens per queue entry.
	JointTokens bool
	// Survival requires that faults interrupt no process other than their target.
	Survival bool
	// Simulated declares that nothing is ever slow unless a fault is recorded, which allows the checks in simulated.go.
	Simulated bool
	// SearchTimeout is the timeout for each linearizability check. The default is one minute.
	SearchTimeout time.Duration
}

// Checks lists the checks that must examine at least one case in a run with all faults. It omits checks
// whose cases occur only by chance.
var Checks = []string{
	"exclusion", "tokens", "terms", "items", "limits", "counter", "once", "group", "round", "barrier",
	"latch", "ticks", "asked", "seized", "broken", "freeze", "deadlock", "model",
}

// Run sorts events by time, in place, and runs all checks on them.
func Run(events []history.Event, o Options) Result {
	if o.SearchTimeout == 0 {
		o.SearchTimeout = time.Minute
	}
	c := &checker{timeline: newTimeline(events, o.TTL, o.JointTokens), opts: o, permitted: map[*op]bool{}, reported: map[*op]bool{}}
	c.count()
	c.checkActivity()
	c.checkExclusion()
	c.checkOverlapBounds()
	c.checkTokens()
	c.checkFencing()
	c.checkExpiries()
	c.checkTerms()
	c.checkItems()
	c.checkLimits()
	c.checkCounters()
	c.checkOnces()
	c.checkGroups()
	c.checkRounds()
	c.checkBarriers()
	c.checkLatches()
	c.checkTicks()
	c.checkReleaseRequests()
	c.checkBreaks()
	c.checkFreezes()
	c.checkBuilds()
	c.checkSuperseded()
	c.checkIDs()
	c.checkCanceledHolds()
	c.checkRemaining()
	c.countSelfChecked()
	c.checkSurvival()
	if o.Simulated {
		c.checkCauses()
		c.checkCancellation()
		c.checkRetries()
		c.checkAttachments()
		c.checkWork()
		c.checkStoredHolds()
		c.checkEvictions()
		c.checkBlocked()
		c.checkCallerOrder()
		c.checkFinalReleases()
	}
	c.checkSelfReported()
	c.checkLinearizability()
	c.counts.PermittedOverlaps = len(c.permitted)
	return Result{Violations: c.violations, Counts: c.counts}
}

// A checker runs the checks on one history and collects the results.
type checker struct {
	*timeline
	opts       Options
	violations []Violation
	counts     Counts
	permitted  map[*op]bool
	reported   map[*op]bool // holds that already have an exclusion violation

	retries map[*op]bool // see retriesCountdown
}

// countCase records that a check examined one case.
func (c *checker) countCase(check string) { c.counts.Cases[check]++ }

func (c *checker) violation(check string, at time.Duration, format string, args ...any) {
	v := Violation{Check: check, At: at}
	for i, arg := range args {
		switch arg := arg.(type) {
		case *op:
			v.ops = append(v.ops, arg)
		case time.Duration:
			if arg > time.Millisecond && arg < never/2 {
				args[i] = arg.Round(time.Millisecond)
			}
		}
	}
	v.Text = fmt.Sprintf(format, args...)
	c.violations = append(c.violations, v)
}

func (o *op) String() string {
	if o.token == 0 {
		return fmt.Sprintf("%s %q (%s op %d)", o.kind, o.name, o.key.proc, o.key.op)
	}
	return fmt.Sprintf("%s %q (%s op %d, token %d)", o.kind, o.name, o.key.proc, o.key.op, o.token)
}

func (c *checker) count() {
	c.counts.Grants, c.counts.Failures, c.counts.Faults, c.counts.Cases = map[string]int{}, map[string]int{}, map[string]int{}, map[string]int{}
	for _, o := range c.ops {
		c.counts.Operations++
		switch {
		case o.granted != never:
			c.counts.Grants[o.kind]++
		case o.failed != never:
			c.counts.Failures[o.kind]++
		default:
			c.counts.Killed++
		}
		if o.lost != never {
			c.counts.Lost++
		}
		if o.releaseErr != "" {
			c.counts.LateReleases++
		}
		if o.failedUnavailable() && c.faultFree(o.key.proc, o.called, o.failed) {
			c.counts.Unavailable++
		}
	}
	for _, e := range c.events {
		switch e.Type {
		case history.FaultBegin:
			if e.Err != "" {
				c.counts.FailedFaults++
			} else {
				c.counts.Faults[e.Name]++
			}
		case history.Stalled:
			c.counts.Stalls++
			c.counts.MaxStall = max(c.counts.MaxStall, e.T-e.Since)
		case history.Resynced:
			c.counts.Resyncs++
		case history.Put:
			c.counts.Items++
		case history.Recovered:
			c.counts.Recoveries = append(c.counts.Recoveries, e.T-e.Since)
			c.counts.MaxRecovery = max(c.counts.MaxRecovery, e.T-e.Since)
		}
	}
}

// failedUnavailable reports whether o failed with ErrUnavailable before its own context ended.
func (o *op) failedUnavailable() bool {
	return strings.Contains(o.failErr, recipes.ErrUnavailable.Error()) && !o.abandoned
}

// checkActivity requires enough grants before the first fault. An idle run proves nothing.
func (c *checker) checkActivity() {
	grants := map[string]int{}
	for _, o := range c.ops {
		grants[o.kind] += 0
	}
	for _, e := range c.events {
		if e.Type == history.FaultBegin {
			break
		}
		if e.Type == history.Granted {
			grants[e.Kind]++
		}
	}
	for kind, n := range grants {
		if n < c.opts.MinGrants {
			c.violation("activity", 0, "only %d %s grants before the first fault; at least %d are required", n, kind, c.opts.MinGrants)
		}
	}
	if len(grants) == 0 {
		c.violation("activity", 0, "the history contains no operations")
	}
}

// checkSelfReported collects the violations that the workers and the harness recorded. It also checks that every
// reported break matches an operator's action.
func (c *checker) checkSelfReported() {
	for _, e := range c.events {
		switch o := c.byKey[opKey{e.Proc, e.Op}]; {
		case e.Type == history.Violation && o != nil:
			c.violation(e.Name, e.T, "%v %s", o, e.Err)
		case e.Type == history.Violation:
			c.violation(e.Name, e.T, "%s", e.Err)
		case e.Type == history.Stopped && e.Err != "":
			c.violation("close", e.T, "%s did not shut down cleanly: %s", e.Proc, e.Err)
		case e.Type == history.Stopped && len(e.Leaked) > 0:
			c.violation("goroutines", e.T, "%s leaked goroutines: %v", e.Proc, e.Leaked)
		case reportsBreak(e.Err) && o == nil:
			c.violation("broken", e.T, "%s reported a break outside an operation: %s", e.Proc, e.Err)
		case reportsBreak(e.Err) && c.matchesBreak(o, e):
			c.countCase("broken")
			if e.Type != history.Released { // already counted when the hold was lost
				c.counts.Broken++
			}
		case reportsBreak(e.Err):
			c.violation("broken", e.T, "%v reported a break that matches no operator action: %s", o, e.Err)
		}
	}
}

// countSelfChecked counts the cases whose violations the workers report themselves. A search for deadlocks counts only if it had
// several nested waits to consider.
func (c *checker) countSelfChecked() {
	for _, e := range c.events {
		switch {
		case e.Type == history.Searched && e.N > 1:
			c.countCase("deadlock")
		case e.Type == history.Unhealthy:
			c.countCase("health")
		case e.Type == history.Shadowed:
			c.countCase("shadow")
		case e.Type == history.Finished:
			c.countCase(e.Name)
		}
	}
}
