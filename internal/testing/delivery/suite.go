package delivery

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/detachtest"
	"github.com/lockctl/lockctl/internal/testing/simtime"
	"github.com/lockctl/lockctl/internal/testing/soak"
	"github.com/lockctl/lockctl/internal/testing/tier"
	"github.com/lockctl/lockctl/recipes"
)

// concurrentRuns is how many runs share the server at a time, at most; see throttle.
const concurrentRuns = 16

// Options describes a client that the suite needs. The suite closes the client.
type Options struct {
	// Namespace is unique to a run, such as "d1a2b3c4d5e6f". The lock's name contains it too.
	Namespace string
	// TTL is the TTL of the client's session or leases.
	TTL time.Duration
	// MaxTTL, if not 0, makes the TTL adaptive. Only RunLeases and RunVariable set it.
	MaxTTL time.Duration
	// Gate is nil for a direct connection. Otherwise each request must go through Gate.Pass.
	Gate *Gate
	// Client has the options that all drivers share.
	Client recipes.ClientOptions
}

// A Store is a running coordination store.
type Store interface {
	// OpenGated creates a client.
	OpenGated(t testing.TB, o Options) *recipes.Client
	// Leftovers lists the keys or nodes in the namespace that belong to a session.
	Leftovers(t testing.TB, namespace string) []string
}

// Run tests a coordination store.
func Run(t *testing.T, store Store) {
	runStore(t, store, slices.Concat(scenarios, queuedDetachedScenarios, reaperScenarios))
}

// RunVariable is like Run, for a store whose sessions can take a new TTL with each renewal.
func RunVariable(t *testing.T, store Store) {
	runStore(t, store, slices.Concat(scenarios, queuedDetachedScenarios, adaptiveScenarios))
}

// An EmbeddedStore is a Store that may have no server. It then has no network that could delay a creation, and need not reject one.
type EmbeddedStore interface{ Embedded() bool }

func runStore(t *testing.T, store Store, scenarios []scenario) {
	if s, ok := store.(EmbeddedStore); ok && s.Embedded() {
		scenarios = slices.DeleteFunc(scenarios, func(sc scenario) bool { return sc.staysDeleted })
	}
	runAll(t, scenarios, target{
		ttl:       time.Minute,
		leftovers: store.Leftovers,
		open: func(t testing.TB, name string, o Options) client {
			return newQueueClient(t, store.OpenGated(t, o), name)
		},
	})
}

// A target adapts a coordination store or a lease store for a run.
type target struct {
	ttl       time.Duration // the default, which a scenario can override
	runs      int           // overrides concurrentRuns
	simulated bool          // each run has a synctest bubble
	open      func(t testing.TB, name string, o Options) client
	leftovers func(t testing.TB, namespace string) []string // nil if the store has no sessions
}

// A client has the operations that every store supports. Verbs that need more require a *queueClient.
type client interface {
	lock(ctx context.Context) (recipes.Held, error)
	tryLock(ctx context.Context) (recipes.Held, error)
	// inspect returns the scenario's lock or queue. It has no entries if it does not exist.
	inspect(ctx context.Context) (recipes.Object, error)
	// blocked reports whether, in state o, the owner with the given label can only wait.
	blocked(o recipes.Object, label string) bool
	breakEntry(ctx context.Context, entry recipes.Entry) error
	setTargetTTL(ttl time.Duration)
	// detacher returns the client's methods for detached holds, and the name of the lock.
	detacher() (detachtest.Client, string)
	Close() error
}

// A plan applies a fault to one request, and completes the fault after a step.
type plan struct {
	fault   Fault
	request seenRequest
	finish  int
}

func (p plan) String() string {
	kind := "read"
	if p.request.write {
		kind = "write"
	}
	return fmt.Sprintf("step %d %s %s %d,%s until step %d", p.request.step+1, kind, p.request.name, p.request.n+1, p.fault, p.finish+1)
}

func runAll(t *testing.T, scenarios []scenario, target target) {
	if !target.simulated {
		tier.Long(t)
	}
	s := &suite{target: target, throttle: newThrottle(cmp.Or(target.runs, concurrentRuns), cpusBusy)}
	var all sync.WaitGroup
	for _, sc := range scenarios {
		all.Go(func() { t.Run(sc.name, func(t *testing.T) { s.runScenario(t, sc) }) })
	}
	all.Wait()
	require.NoError(t, s.injections.check())
}

// A suite runs scenarios on one target.
type suite struct {
	target     target
	throttle   *throttle
	injections injections
}

// runScenario records the subject's requests in a run without a fault, and then tries each plan.
func (s *suite) runScenario(t *testing.T, sc scenario) {
	if sc.waitsForTimer() && !s.target.simulated {
		tier.RealTime(t)
	}
	var requests []seenRequest
	passed := s.try(t, "no fault", sc.forRecording(), plan{}, func(t *testing.T, r *run) {
		require.Equal(t, sc.grants, strings.Join(r.oracle.grants(), " "), "the order of grants")
		requests, _ = r.gate.requests()
		require.True(t, slices.ContainsFunc(requests, func(r seenRequest) bool { return r.write }), "the adapter reports no writes")
	})
	if !passed {
		return
	}
	var all sync.WaitGroup
	for _, p := range plans(sc, requests) {
		all.Go(func() { s.runPlan(t, sc, p) })
	}
	all.Wait()
}

// runPlan plays a scenario with a fault. A scenario with a faultStep may have only one plan for that fault, so an
// inconclusive run of it is repeated. A failed run never is.
func (s *suite) runPlan(t *testing.T, sc scenario, p plan) {
	const maxRuns = 3
	for n, repeat := 1, true; repeat; n++ {
		repeat = false
		s.try(t, p.String(), sc, p, func(t *testing.T, r *run) {
			_, hit := r.gate.requests()
			if repeat = hit == nil && !t.Failed() && sc.faultStep != 0 && n < maxRuns; !repeat {
				s.injections.record(sc.name, p.fault, hit != nil)
			}
			if hit == nil {
				tier.NotInjected(t, "a recorded request, such as a renewal or a poll, was not sent again")
			}
		})
	}
}

// try plays a scenario in a subtest, calls check, and reports whether the subtest succeeded.
func (s *suite) try(t *testing.T, name string, sc scenario, p plan, check func(*testing.T, *run)) bool {
	s.throttle.enter()
	defer s.throttle.leave()
	play := func(t *testing.T) {
		r := newRun(t, sc, s.target, p)
		r.play()
		check(t, r)
	}
	if s.target.simulated {
		return t.Run(name, func(t *testing.T) { simtime.Test(t, play) })
	}
	return t.Run(name, play)
}

// plans lists the runs for a scenario in which the subject sends these requests.
func plans(sc scenario, requests []seenRequest) []plan {
	var plans []plan
	steps := sc.steps()
	writes := map[int]int{} // by step
	for _, request := range requests {
		if sc.faultStep != 0 && request.step != sc.faultStep-1 {
			continue
		}
		if request.step < sc.cutUntil-1 && (soak.On() || worthCutting(request)) {
			plans = append(plans, plan{Severed, request, sc.cutUntil - 1})
		}
		if request.write {
			writes[request.step]++
			if sc.writesPerStep != 0 && writes[request.step] > sc.writesPerStep {
				continue
			}
		}
		faults := []Fault{ReplyLost, Late}
		if !request.atMostOnce {
			faults = append(faults, Twice)
		}
		switch {
		case sc.onlyCuts, request.routine && !soak.On():
			continue
		case request.write && (sc.delayReads || soak.On()):
			faults = append(faults, Delayed)
		case !request.write && sc.delayReads:
			faults = []Fault{Delayed}
		case !request.write:
			continue
		}
		for _, fault := range faults {
			for finish := request.step; finish < len(steps); finish++ {
				if soak.On() && !request.routine || likely(steps, fault, request.step, finish) {
					plans = append(plans, plan{fault, request, finish})
				}
			}
		}
	}
	return plans
}

// likely reports whether a quick run should try a fault that starts in step start and completes after step finish.
func likely(steps []step, fault Fault, start, finish int) bool {
	// The subject's state next changes in its own step, or when the client that broke its entry has exited.
	next := start + 1
	for next < len(steps) && steps[next].actor != subject && steps[next].verb != "exit" {
		next++
	}
	switch {
	case fault == Late || fault == Twice:
		return finish == next || finish == len(steps)-1
	case next < len(steps) && steps[next].verb == "exit":
		return finish == next
	}
	// A stalled subject takes no further steps, so the others get as far as they can without it.
	return finish == next-1 || fault == Delayed && finish == next-2
}

// worthCutting reports whether a quick run should apply Severed to a request. After a few of one kind, the others are polls.
func worthCutting(r seenRequest) bool {
	const maxReads, maxWrites = 4, 10
	return !r.routine && (r.n < maxReads || r.write && r.n < maxWrites)
}
