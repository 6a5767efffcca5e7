package delivery

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/testwait"
	"github.com/lockctl/lockctl/recipes"
)

const (
	// quietTime is how long the subject must be idle before the next step starts, so that an incorrect grant happens
	// while the rightful holder still has the lock. A value that is too small can hide a bug, but never fails a run.
	quietTime = 10 * time.Millisecond
	// stalledTime limits how long a step may take while the subject is stalled, because the step may depend on the
	// subject.
	stalledTime = time.Second
	// breakGrace is how long BreakNow waits for an owner to release voluntarily.
	breakGrace = 200 * time.Millisecond
)

// A run plays one scenario with one plan, in its own namespace.
type run struct {
	t         *testing.T
	scenario  scenario
	target    target
	plan      plan
	namespace string
	gate      *Gate
	isolation *Gate // the isolated client's gate
	witness   client
	actors    map[string]*actor
	oracle    oracle
	register  registerHistory

	ctx        context.Context
	goroutines sync.WaitGroup

	mu    sync.Mutex
	log   []string
	items map[string]int // the number of confirmed puts, by ID
}

func newRun(t *testing.T, sc scenario, target target, p plan) *run {
	ctx, cancel := context.WithCancel(context.Background())
	r := &run{
		t: t, scenario: sc, target: target, plan: p, ctx: ctx, namespace: fmt.Sprintf("d%012x", rand.Uint64()>>16),
		gate: newGate(p.fault, p.request.requestID), isolation: newGate(None, requestID{}), actors: map[string]*actor{},
		items: map[string]int{},
	}
	r.witness = r.open(witness, nil)
	for _, s := range sc.steps() {
		require.Contains(t, verbs, s.verb)
		if r.actors[s.actor] == nil {
			a := &actor{run: r, name: s.actor, steps: make(chan step, len(sc.steps())), overtaken: make(chan struct{})}
			a.client = r.open(a.name, &recipes.Trace{SessionRenewed: func(renewal recipes.SessionInfo) {
				if renewal.Err == nil {
					a.renewals.Add(1)
				}
			}})
			r.actors[a.name] = a
		}
	}
	for _, a := range r.actors {
		r.goroutines.Go(a.serve)
	}
	t.Cleanup(func() { // before the clients are closed
		r.gate.disarm()
		r.isolation.disarm()
		cancel()
		for _, a := range r.actors {
			close(a.steps)
		}
		r.goroutines.Wait()
		if t.Failed() {
			t.Log("\n" + strings.Join(r.log, "\n"))
		}
	})
	return r
}

func (r *run) open(label string, trace *recipes.Trace) client {
	o := Options{Namespace: r.namespace, TTL: r.ttl(label), Client: recipes.ClientOptions{
		Owner: recipes.Owner{Label: label}, Trace: trace,
		BreakGrace: breakGrace, ConnectTimeout: testwait.Timeout, CloseTimeout: testwait.Timeout,
	}}
	switch label {
	case subject:
		o.Gate = r.gate
		if r.scenario.adaptive {
			o.MaxTTL = maxTTLFactor * o.TTL
		}
	case isolated:
		o.Gate = r.isolation
	}
	c := r.target.open(r.t, "job-"+r.namespace, o)
	r.t.Cleanup(func() { _ = c.Close() }) // checkLeftovers checks Close, unless the run failed earlier
	return c
}

func (r *run) ttl(actor string) time.Duration {
	if (actor == subject || actor == isolated) && r.scenario.ttl != 0 {
		return r.scenario.ttl
	}
	return r.target.ttl
}

// mayLose reports whether the actor can lose its hold without a bug.
func (r *run) mayLose(actor string) bool {
	return r.ttl(actor) < testwait.Timeout || strings.Contains(r.scenario.script, "break "+actor)
}

// play runs the steps, lets all calls finish, and checks for leftovers.
func (r *run) play() {
	for i, s := range r.scenario.steps() {
		r.logf("step %d: %v", i+1, s)
		r.gate.startStep(i)
		r.actors[s.actor].enqueue(s)
		r.settle()
		if s.verb == "await" && s.actor == subject { // after a stall, it may have to wait for an actor of a later step
			close(r.actors[subject].overtaken)
		}
		if s.verb == "await" && s.actor != subject && r.gate.severed() {
			testwait.Eventually(r.t, s.actor+" to be granted the lock while the subject is cut off", func() bool { return r.actors[s.actor].busy.Load() == 0 })
		}
		if i >= r.plan.finish && r.gate.unfinished() {
			r.logf("the fault completes")
			r.gate.finish()
			r.settle()
		}
	}
	r.logf("end of the script")
	r.gate.disarm()
	r.isolation.disarm()
	r.drain()
	r.checkLeftovers()
}

// settle waits until no actor can make progress on its own. A waiter that is not granted a free lock fails the run.
func (r *run) settle() {
	var stalledSince time.Time
	testwait.Eventually(r.t, "every client to finish its step or be blocked by another", func() bool {
		stalled := r.gate.blocked()
		if stalled && stalledSince.IsZero() {
			stalledSince = time.Now()
		}
		return stalled && time.Since(stalledSince) > stalledTime || r.settled(stalled)
	})
}

func (r *run) settled(stalled bool) bool {
	if !stalled && !r.gate.idle(quietTime) {
		return false
	}
	var waiting []string
	for _, a := range r.actors {
		switch {
		case stalled && a.name == subject:
		case a.busy.Load() > 0:
			return false
		case a.name == subject && r.starting(a.current.Load()):
			return false
		case a.current.Load().pending():
			waiting = append(waiting, a.name)
		}
	}
	if len(waiting) == 0 {
		return true
	}
	object, err := r.witness.inspect(r.ctx)
	return err == nil && !slices.ContainsFunc(object.Entries, r.leaving) && !slices.ContainsFunc(waiting, func(name string) bool {
		return !r.witness.blocked(object, name) && !r.missedBreak(object, name)
	})
}

// leaving reports whether an entry belongs to a canceled wait. It is removed in the background, and until then the waiters
// behind it would count as blocked.
func (r *run) leaving(e recipes.Entry) bool {
	for _, a := range r.actors {
		if a.name == e.Owner.Label && a.name != subject && !r.mayLose(a.name) {
			_, queues := a.client.(*queueClient)
			return queues && !a.current.Load().pending() && a.claim() == nil
		}
	}
	return false
}

// starting reports whether the subject's call has yet to send its first request. Lease stores don't list waiters, so
// on a busy machine it would otherwise count as blocked.
func (r *run) starting(q *acquisition) bool {
	return q.pending() && time.Since(q.started) < 5*stalledTime && r.gate.idle(time.Since(q.started))
}

// missedBreak reports whether the fault may have kept a waiter from noticing that its entry was broken. Such a waiter
// finds out when its predecessor leaves.
func (r *run) missedBreak(object recipes.Object, actor string) bool {
	_, hit := r.gate.requests()
	return hit != nil && actor == subject && strings.Contains(r.scenario.script, "break "+actor) && len(object.Entries) > 0 &&
		!slices.ContainsFunc(object.Entries, func(e recipes.Entry) bool { return e.Owner.Label == actor })
}

// drain releases holds until every waiter has been granted the lock. Workers would wait forever, so it cancels them.
func (r *run) drain() {
	workers := strings.Contains(r.scenario.script, "take")
	testwait.Eventually(r.t, "every waiter to be granted the lock", func() bool {
		r.settle()
		drained := true
		for _, a := range r.actors {
			if q := a.current.Load(); q != nil {
				drained = false
				if workers || !q.pending() {
					a.enqueue(step{verb: "unlock"})
				}
			}
		}
		return drained
	})
}

// checkLeftovers checks that a new client can use the object while the others are still connected, and that no
// session data remains after they close.
func (r *run) checkLeftovers() {
	var object recipes.Object
	defer func() { r.logf("last seen: %+v", object) }()
	testwait.Eventually(r.t, "all entries to be gone", func() bool {
		var err error
		object, err = r.witness.inspect(r.ctx)
		return err == nil && len(object.Entries) == 0
	})
	ctx := testwait.Context(r.t)
	if state, ok := object.State.(recipes.QueueState); ok {
		if r.scenario.staysDeleted && r.plan.fault == Late {
			assert.Empty(r.t, state.Items, "a late request has recreated an acknowledged item")
		}
		for range state.Items {
			r.acquireAndRelease(ctx, r.witness.(*queueClient).take)
		}
	}
	for id, puts := range r.items {
		assert.GreaterOrEqual(r.t, r.oracle.deliveries(id), puts, "item %s was lost", id)
	}
	r.checkRegister(ctx)
	r.acquireAndRelease(ctx, r.witness.lock)

	assert.NoError(r.t, r.witness.Close())
	for _, a := range r.actors {
		assert.NoError(r.t, a.client.Close(), "close %s", a.name)
	}
	if r.target.leftovers != nil {
		testwait.Eventually(r.t, "all session keys to be removed", func() bool { return len(r.target.leftovers(r.t, r.namespace)) == 0 })
	}
}

func (r *run) acquireAndRelease(ctx context.Context, acquire acquireFunc) {
	hold, err := acquire(ctx)
	require.NoError(r.t, err)
	c, err := r.oracle.grant(witness, hold, exclusive)
	require.NoError(r.t, err)
	r.oracle.release(c)
	require.NoError(r.t, hold.Unlock(ctx))
}

func (r *run) recordItem(id string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.items[id]++
}

func (r *run) logf(format string, args ...any) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.log = append(r.log, fmt.Sprintf(format, args...))
}
