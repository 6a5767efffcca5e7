//go:build linux

package check

import (
	"context"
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
}

// Counts are the statistics of a run.
type Counts struct {
	Operations int            // operations that were started
	Grants     map[string]int // operations that succeeded, by kind
	Failures   map[string]int // operations that ended without a grant, by kind
	Lost       int            // holds that were lost
	Broken     int            // holds and queue entries that operators broke, as reported to their owners
	Killed     int            // operations that were still pending when their process was killed
	Unaware    int            // holds that overlapped the next hold while their process was not running
	Refused    int            // register accesses that fencing rejected
	Items      int            // items that were put into queues
	Late       int            // releases that were unconfirmed or came after the hold was lost
	Unserved   int            // calls that failed with ErrUnavailable while no fault was active
	Renewed    int            // resynchronizations of servers that had lost data
	Stalls     int            // periods in which a worker process was not running
	LongStall  time.Duration  // the longest stall
	Faults     map[string]int // injected faults, by kind
	Failed     int            // faults that could not be injected; Faults does not include them
	Waits      []time.Duration
	LongWait   time.Duration  // the longest time until every workload made progress after a fault
	Checked    int            // operations that were checked for linearizability
	Looked     map[string]int // the number of cases that each check examined
}

// A Result is the outcome of checking a history.
type Result struct {
	Violations []Violation
	Counts     Counts
}

// Options describe the expected behavior of a run.
type Options struct {
	Limit    int           // the limit of semaphores
	Crew     int           // the number of members in a round of a double barrier
	TTL      time.Duration // the session TTL
	Rate     float64       // the rate of limiters, in tokens per second
	Burst    float64       // the burst of limiters, including their slack
	Activity int           // the minimum number of grants of each kind before the first fault
	// StaleReads permits stale reads while servers are partitioned. A ZooKeeper leader that has not yet
	// detected a partition still confirms to its clients that it is up to date.
	StaleReads bool
	// Patience is the timeout for each linearizability check. The default is one minute.
	Patience time.Duration
}

// Checks lists the checks that must examine at least one case in a run with all faults. It omits checks
// whose cases occur only by chance.
var Checks = []string{
	"exclusion", "tokens", "terms", "items", "limits", "counter", "once", "group", "round", "barrier",
	"latch", "ticks", "asked", "seized", "broken", "model",
}

// Run sorts events by time, in place, and runs all checks on them.
func Run(events []history.Event, o Options) Result {
	if o.Patience == 0 {
		o.Patience = time.Minute
	}
	c := &checker{record: read(events, o.TTL), opts: o, unaware: map[*op]bool{}, told: map[*op]bool{}}
	c.count()
	c.activity()
	c.exclusion()
	c.tokens()
	c.fence()
	c.expiries()
	c.terms()
	c.items()
	c.limits()
	c.counters()
	c.onces()
	c.groups()
	c.rounds()
	c.barriers()
	c.latches()
	c.ticks()
	c.asked()
	c.seized()
	c.own()
	c.models()
	c.counts.Unaware = len(c.unaware)
	return Result{Violations: c.violations, Counts: c.counts}
}

// A checker is a check that runs.
type checker struct {
	*record
	opts       Options
	violations []Violation
	counts     Counts
	unaware    map[*op]bool
	told       map[*op]bool // a violation of exclusion was found
}

// look counts that a check had something to look at.
func (c *checker) look(check string) { c.counts.Looked[check]++ }

func (c *checker) found(check string, at time.Duration, format string, args ...any) {
	c.violations = append(c.violations, Violation{Check: check, At: at, Text: fmt.Sprintf(format, args...)})
}

func (o *op) String() string {
	return fmt.Sprintf("%s %q (%s op %d, token %d)", o.kind, o.name, o.key.proc, o.key.op, o.token)
}

func (c *checker) count() {
	c.counts.Grants, c.counts.Failures, c.counts.Faults, c.counts.Looked = map[string]int{}, map[string]int{}, map[string]int{}, map[string]int{}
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
		if o.ended != never {
			c.counts.Lost++
		}
		if o.err != "" {
			c.counts.Late++
		}
		if o.isUnserved() && c.calm(o.key.proc, o.called, o.failed) {
			c.counts.Unserved++
		}
	}
	for _, e := range c.events {
		switch e.What {
		case history.Begin:
			if e.Err != "" {
				c.counts.Failed++
			} else {
				c.counts.Faults[e.Name]++
			}
		case history.Stalled:
			c.counts.Stalls++
			c.counts.LongStall = max(c.counts.LongStall, e.T-e.Since)
		case history.Renewed:
			c.counts.Renewed++
		case history.Put:
			c.counts.Items++
		case history.Served:
			c.counts.Waits = append(c.counts.Waits, e.T-e.Since)
			c.counts.LongWait = max(c.counts.LongWait, e.T-e.Since)
		}
	}
}

// isUnserved reports whether the op was told that the service is unavailable, although it had
// not given up itself.
func (o *op) isUnserved() bool {
	return strings.Contains(o.failErr, recipes.ErrUnavailable.Error()) &&
		!strings.Contains(o.failErr, context.DeadlineExceeded.Error()) && !strings.Contains(o.failErr, context.Canceled.Error())
}

// activity: a run in which too little happened before the first fault proves nothing.
func (c *checker) activity() {
	grants := map[string]int{}
	for _, o := range c.ops {
		grants[o.kind] += 0
	}
	for _, e := range c.events {
		if e.What == history.Begin {
			break
		}
		if e.What == history.Granted {
			grants[e.Kind]++
		}
	}
	for kind, n := range grants {
		if n < c.opts.Activity {
			c.found("activity", 0, "only %d %s grants before the first fault; at least %d are required", n, kind, c.opts.Activity)
		}
	}
	if len(grants) == 0 {
		c.found("activity", 0, "the history contains no operations")
	}
}

// own: what workers and the harness say themselves.
func (c *checker) own() {
	for _, e := range c.events {
		switch {
		case e.What == history.Wrong:
			c.found(e.Name, e.T, "%s", e.Err)
		case e.What == history.Stopped && e.Err != "":
			c.found("close", e.T, "%s did not shut down cleanly: %s", e.Proc, e.Err)
		case e.What == history.Stopped && len(e.Left) > 0:
			c.found("goroutines", e.T, "%s leaked goroutines: %v", e.Proc, e.Left)
		case tellsOfBreak(e.Err) && c.wasBroken(e):
			c.look("broken")
			if e.What != history.Released { // it has been counted
				c.counts.Broken++
			}
		case tellsOfBreak(e.Err):
			c.found("broken", e.T, "%s %q (%s op %d) reported a break that matches no operator action: %s", e.Kind, e.Name, e.Proc, e.Op, e.Err)
		}
	}
}
