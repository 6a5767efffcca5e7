package sim

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/lockctl/lockctl/chaos/internal/check"
	"github.com/lockctl/lockctl/chaos/internal/history"
	"github.com/lockctl/lockctl/chaos/internal/vault"
	"github.com/lockctl/lockctl/chaos/internal/worker"
	"github.com/lockctl/lockctl/internal/concurrency/lifetime"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/driver"
)

// The schedule of a run, in simulated time.
const (
	// The first phase adds some of the chaos tests' workloads, which cost much more per simulated second.
	firstPhaseTime = 20 * time.Second
	// The second phase has only the combined locks.
	rounds    = 2
	roundTime = 75 * time.Second
	// The third phase has mostly detached holds, whose rare cases the other features would crowd out.
	pipelineTime = 45 * time.Second
	// In the fourth phase, the workers are replicas of the lock API.
	apiTime = 65 * time.Second
	// stuckAfter is the time limit for progress, for cleanup, and for a call to return. The longest legitimate wait is for a
	// few orphaned detached holds in a row.
	stuckAfter   = 2 * time.Minute
	pollInterval = 100 * time.Millisecond
)

// An Outcome is the result of a run.
type Outcome struct {
	check.Result
	History []history.Event // sorted by time
	Fired   map[string]int  // the number of messages or processes that each fault affected, and of the calls of each of Paths
}

// Run simulates a scenario and checks its history. It does not fail t if the checks find violations.
func Run(t *testing.T, s Scenario) Outcome {
	r := &run{Scenario: s}
	if leaked := inBubble(t, s.seed, r.execute); leaked != "" {
		r.log.Add(history.Event{T: r.log.last, Type: history.Violation, Name: "goroutines", Err: "goroutines remain after the run:\n" + leaked})
	}
	opts := worker.CheckOptions()
	opts.TTL, opts.JointTokens, opts.Simulated = s.maxTTL(), s.store == txStore, true
	return Outcome{check.Run(r.log.events, opts), r.log.events, r.log.fired}
}

// A backend is the store of a run.
type backend interface {
	open(l *link, o recipes.LeaseOptions) (*recipes.Client, error)
	openLeases(l *link, o recipes.LeaseOptions) (*recipes.LeaseClient, error)
	expire(session string) error
	// leftovers describes the queue entries, items and leases, and optionally the sessions.
	leftovers(sessions bool) ([]string, error)
	// locks returns the queue entries and leases of all locks, without a request. Each queue is in order.
	locks() []driver.Entry
	// waiters is like locks, but adds the parked waiters, and may omit leases. It omits the entries of expired sessions.
	waiters() []driver.Entry
	// stepClock moves the wall clock of a store that has one.
	stepClock(step time.Duration)
	close()
}

// appendLeftover describes stored data, unless it is meant to outlast its clients.
func appendLeftover(left []string, q driver.Queue, value []byte) []string {
	if q.IsRegister() && q.Space != driver.SpaceItem {
		return left
	}
	return append(left, fmt.Sprintf("%s %q %s", q.Space, q.Name, value))
}

// A run holds the components of a running simulation.
type run struct {
	Scenario
	loops      []worker.Loop // of the current phase
	hasCallers atomic.Bool
	log        *recorder
	backend    backend
	vault      vault.Vault
	processes  [workers]atomic.Pointer[process]
	clocks     [workers + 1]wallClock // the last is for the worker that drains queues
	background sync.WaitGroup         // loops, messages in flight, and killed processes
}

func (r *run) execute() {
	r.log = newRecorder()
	if r.store == txStore {
		r.backend = newDatabase(r.Scenario)
	} else {
		r.backend = newEnsemble(r.Scenario)
	}
	defer r.backend.close()
	random := rand.New(rand.NewPCG(r.seed, 1<<32))
	stopObserver := lifetime.Repeat(context.Background(), observeInterval, newObserver(r).observe)
	for _, p := range r.phases() {
		r.runPhase(random, p)
	}
	stopObserver()
	r.await("the simulation's goroutines", r.background.Wait)
}

// A phase is a part of a run that has its own processes.
type phase struct {
	loops     []worker.Loop
	rounds    int
	faultTime time.Duration // of each round
	callers   bool
}

func (s Scenario) phases() []phase {
	api := phase{apiLoops(), 1, apiTime, true}
	if s.onlyCallers {
		return []phase{api}
	}
	return []phase{
		{slices.Concat(s.combined, s.others), 1, firstPhaseTime, false}, {s.combined, rounds, roundTime, false}, {s.pipelines(), 1, pipelineTime, false}, api,
	}
}

// runPhase starts the workers, alternates between faults and a check for progress, stops the workers and checks for leftovers.
func (r *run) runPhase(random *rand.Rand, p phase) {
	r.loops = p.loops
	for i := range r.processes {
		r.startWorker(i)
	}
	for range p.rounds {
		stopCallers := func() {}
		if p.callers {
			stopCallers = r.startCallers(random)
		}
		r.injectFaults(random, p.faultTime)
		stopCallers()
		if !r.awaitProgress() {
			break
		}
	}
	r.each(func(p *process) { p.cancel() })
	r.each((*process).stop)
	time.Sleep(r.maxTTL()) // late requests arrive
	r.drain()
	r.awaitCleanup(false, "although all clients are idle") // closing the clients would remove leaked entries
	r.each(func(p *process) { p.exit(true) })
	r.awaitCleanup(true, "after all clients were closed")
}

// startWorker starts the next process of the i-th worker.
func (r *run) startWorker(i int) {
	generation, loops := 1, r.loops
	if previous := r.processes[i].Load(); previous != nil {
		generation += previous.generation
	}
	if i == 0 { // only an exact name freezes an election
		loops = append(slices.Clone(loops), worker.Loop{Kind: history.Freezer, Name: combinedNames[0]})
	}
	r.processes[i].Store(r.start(i, generation, loops))
}

func (r *run) each(f func(*process)) {
	for i := range r.processes {
		f(r.processes[i].Load())
	}
}

// awaitProgress waits until every loop of every process has had another grant. If one has none, it records a violation and
// returns false.
func (r *run) awaitProgress() bool {
	r.each(func(p *process) { p.worker.SetCalm(true) })
	defer r.each(func(p *process) { p.worker.SetCalm(false) })
	r.log.Add(history.Event{Type: history.Healed})
	since := r.log.Now()
	if poll(func() bool { return len(r.idleLoops(since, r.loops)) == 0 }) || r.awaitStarved(since) {
		r.log.Add(history.Event{Type: history.Recovered, Since: since})
		return true
	}
	left, err := r.backend.leftovers(false)
	if err != nil {
		r.log.violation("incomplete", "cannot list the entries: %v", err)
	}
	for _, entry := range left {
		r.log.Add(history.Event{Type: history.Note, Err: "the store contains " + entry})
	}
	for _, loop := range r.idleLoops(since, r.loops) {
		_, op := r.log.progress(loop)
		r.log.Add(history.Event{Type: history.Violation, Name: "liveness", Proc: loop.proc, Op: op,
			Err: fmt.Sprintf("is stuck: loop %s got no grant within %v after the faults ended; the full history lists the stored entries", loop.loop, stuckAfter)})
	}
	return false
}

// awaitStarved allows for locks that lease clients also use. They have no place in the wait queue, so a waiter of such a lock is
// sure to get it only once the others stop competing. It reports whether every loop has had a grant by then.
func (r *run) awaitStarved(since time.Duration) bool {
	fair := slices.DeleteFunc(slices.Clone(r.loops), func(l worker.Loop) bool { return l.Leases })
	if len(r.idleLoops(since, fair)) > 0 {
		return false
	}
	r.each(func(p *process) {
		p.worker.SetResting(func(loop string) bool {
			granted, _ := r.log.progress(loopKey{p.name, loop})
			return granted >= since
		})
	})
	defer r.each(func(p *process) { p.worker.SetResting(nil) })
	return poll(func() bool { return len(r.idleLoops(since, r.loops)) == 0 })
}

// idleLoops returns those of loops that have had no grant since the given time, in each process.
func (r *run) idleLoops(since time.Duration, loops []worker.Loop) (idle []loopKey) {
	r.each(func(p *process) {
		for _, l := range loops {
			for i := range max(1, l.Times) {
				key := loopKey{p.name, worker.LoopName(l, i)}
				if granted, _ := r.log.progress(key); granted < since && l.RecordsGrants() {
					idle = append(idle, key)
				}
			}
		}
	})
	return idle
}

// drain starts an extra worker for each work queue, to process the remaining items.
func (r *run) drain() {
	for i, l := range r.loops {
		if l.Kind == history.Queue {
			p := r.start(workers, i+1, []worker.Loop{{Kind: worker.Drain, Name: l.Name}})
			r.await("the worker that drains "+l.Name, func() { <-p.done })
			p.exit(true)
		}
	}
}

// awaitCleanup records a violation unless the backend's leftovers disappear.
func (r *run) awaitCleanup(sessions bool, when string) {
	var left []string
	var err error
	if !poll(func() bool {
		left, err = r.backend.leftovers(sessions)
		return len(left) == 0
	}) {
		r.log.violation("left", "data remains %s (%d in total): %s", when, len(left), strings.Join(left[:min(len(left), 3)], ", "))
	}
	if err != nil {
		r.log.violation("incomplete", "cannot list the leftovers: %v", err)
	}
}

// await calls f, and records a violation if it does not return within stuckAfter.
func (r *run) await(what string, f func()) {
	done := make(chan struct{})
	go func() { // if it never exits, inBubble reports its stack
		defer close(done)
		f()
	}()
	select {
	case <-done:
	case <-time.After(stuckAfter):
		r.log.violation("close", "%s did not finish within %v", what, stuckAfter)
	}
}

// poll reports whether condition becomes true within stuckAfter.
func poll(condition func() bool) bool {
	for start := time.Now(); !condition(); time.Sleep(pollInterval) {
		if time.Since(start) > stuckAfter {
			return false
		}
	}
	return true
}
