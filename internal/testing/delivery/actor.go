package delivery

import (
	"context"
	"errors"
	"slices"
	"sync/atomic"
	"time"

	"github.com/lockctl/lockctl/internal/concurrency/retry"
	"github.com/lockctl/lockctl/recipes"
)

// An actor is one client in a scenario. It runs its steps in order in its own goroutine, so that the other actors
// continue while it is stalled. It has at most one hold or wait at a time.
type actor struct {
	run       *run
	name      string
	client    client
	steps     chan step
	overtaken chan struct{} // closed after the subject's await step, of which a script has at most one
	busy      atomic.Int32  // steps that are queued or running
	renewals  atomic.Int32  // successful renewals
	current   atomic.Pointer[acquisition]

	published   atomic.Pointer[publication]
	brokenToken atomic.Uint64 // the token of the actor's last entry whose break was confirmed
}

// An acquisition is a call that acquires a hold. It runs in the background.
type acquisition struct {
	cancel  context.CancelFunc
	started time.Time
	done    chan struct{}
	claim   *claim // set before done is closed; nil after an error
}

func (q *acquisition) pending() bool {
	if q == nil {
		return false
	}
	select {
	case <-q.done:
		return false
	default:
		return true
	}
}

// verbs maps each verb of a script to its implementation.
var verbs = map[string]func(a *actor, arg string){
	"lock":       func(a *actor, _ string) { a.acquire(exclusive, a.client.lock) },
	"trylock":    func(a *actor, _ string) { a.try(exclusive, a.client.tryLock) },
	"rlock":      func(a *actor, _ string) { a.acquire(shared, asHeld(a.recipes().rw.RLock)) },
	"tryrlock":   func(a *actor, _ string) { a.try(shared, asHeld(a.recipes().rw.TryRLock)) },
	"acquire":    func(a *actor, _ string) { a.acquire(permit, asHeld(a.recipes().semaphore.Lock)) },
	"tryacquire": func(a *actor, _ string) { a.try(permit, asHeld(a.recipes().semaphore.TryLock)) },
	"take":       func(a *actor, _ string) { a.acquire(exclusive, a.recipes().take) },
	"work":       func(a *actor, _ string) { a.acquire(exclusive, a.work) },
	"unlock":     func(a *actor, _ string) { a.unlock() }, // or cancel the wait
	"ack":        func(a *actor, _ string) { a.unlock() },
	"return":     func(a *actor, _ string) { a.returnItem() },
	"release":    func(a *actor, _ string) { a.releaseItem() },
	"put":        (*actor).put,
	"putmany":    func(a *actor, _ string) { a.putMany() },
	"replace":    func(a *actor, _ string) { a.replaceMany() },
	"set":        func(a *actor, _ string) { a.set() },
	"create":     func(a *actor, _ string) { a.create() },
	"delete":     func(a *actor, _ string) { a.deleteBatch() },
	"upgrade":    func(a *actor, _ string) { a.upgrade() },
	"downgrade":  func(a *actor, _ string) { a.downgrade() },
	"renew":      func(a *actor, _ string) { a.awaitRenewal() },
	"detach":     (*actor).acquireDetached,
	"once":       func(a *actor, _ string) { a.acquireHold(time.Hour, "run") },
	"resume":     func(a *actor, _ string) { a.resumeWait() },
	"abandon":    func(a *actor, _ string) { a.detach() },
	"extend":     (*actor).extend,
	"attach":     (*actor).attach,
	"end":        (*actor).end,
	"overrun":    func(a *actor, _ string) { a.awaitFirstExpiry() },
	"publish":    func(a *actor, _ string) { a.publish() },
	"read":       (*actor).read,
	"outlast":    func(a *actor, _ string) { a.outlast() },
	"disconnect": func(a *actor, _ string) { a.run.isolation.disconnect() },
	"ttl":        (*actor).adapt,
	"cut":        func(a *actor, _ string) { a.run.gate.disconnect() },
	"await":      func(a *actor, _ string) { a.awaitAcquisition() },
	"break":      (*actor).breakEntry,
	"exit":       func(a *actor, _ string) { a.report("exit", a.client.Close()) },
}

type acquireFunc func(context.Context) (recipes.Held, error)

func asHeld(f func(context.Context) (*recipes.Hold, error)) acquireFunc {
	return func(ctx context.Context) (recipes.Held, error) { return f(ctx) }
}

func (a *actor) recipes() *queueClient { return a.client.(*queueClient) }

// serve runs steps until the channel is closed.
func (a *actor) serve() {
	for s := range a.steps {
		verbs[s.verb](a, s.arg)
		a.busy.Add(-1)
	}
}

func (a *actor) enqueue(s step) {
	a.busy.Add(1)
	a.steps <- s
}

// report logs the outcome of a call, and fails the run on an unexpected error. ErrUnavailable is always expected for
// the subject, and ErrLost for an actor that can lose its hold without a bug.
func (a *actor) report(call string, err error, expected ...error) {
	a.run.logf("    %s %s: %v", a.name, call, err)
	if a.name == subject {
		expected = append(expected, recipes.ErrUnavailable)
	}
	if a.run.mayLose(a.name) {
		expected = append(expected, recipes.ErrLost)
	}
	if err != nil && !slices.ContainsFunc(expected, func(e error) bool { return errors.Is(err, e) }) {
		a.run.t.Errorf("%s %s: %v", a.name, call, err)
	}
}

// claim returns the actor's hold, or nil.
func (a *actor) claim() *claim {
	if q := a.current.Load(); q != nil && !q.pending() {
		return q.claim
	}
	return nil
}

// acquire ends the previous hold or wait, and starts a new acquisition.
func (a *actor) acquire(m mode, f acquireFunc, expected ...error) {
	a.unlock()
	ctx, cancel := context.WithCancel(a.run.ctx)
	q := &acquisition{cancel: cancel, started: time.Now(), done: make(chan struct{})}
	a.current.Store(q)
	a.run.goroutines.Go(func() {
		defer close(q.done)
		hold, err := f(ctx)
		if err == nil {
			q.claim, err = a.run.oracle.grant(a.name, hold, m)
		}
		a.report("acquire", err, append(expected, context.Canceled)...)
	})
}

// try is like acquire, for a call that does not wait for the lock.
func (a *actor) try(m mode, f acquireFunc) {
	a.acquire(m, f, recipes.ErrHeld)
	<-a.current.Load().done
}

// detach cancels the current acquisition. If it was granted, detach returns the claim, which the caller must release.
func (a *actor) detach() *claim {
	q := a.current.Swap(nil)
	if q == nil {
		return nil
	}
	q.cancel()
	<-q.done
	if q.claim != nil {
		a.run.oracle.release(q.claim)
	}
	return q.claim
}

func (a *actor) unlock() {
	if c := a.detach(); c != nil {
		a.report("release", c.Unlock(a.run.ctx))
	}
}

func (a *actor) returnItem() {
	if c := a.detach(); c != nil {
		a.report("return", c.Held.(claimedItem).Return(a.run.ctx, 0))
	}
}

func (a *actor) releaseItem() {
	if c := a.detach(); c != nil {
		a.report("release", c.Held.(claimedItem).Release(a.run.ctx))
	}
}

// put adds an item with the given ID, or with a random ID if id is empty.
func (a *actor) put(id string) {
	result, err := a.recipes().queue.Add(a.run.ctx, "work", &recipes.PutOptions{ID: id})
	a.report("put", err)
	if err == nil && result.Added {
		a.run.recordItem(result.ID)
	}
}

// putMany adds two items.
func (a *actor) putMany() {
	outcomes, err := a.recipes().queue.PutMany(a.run.ctx, make([]recipes.PutItem[string], 2))
	a.report("putmany", err)
	for _, outcome := range outcomes {
		if outcome.Status == recipes.PutAdded {
			a.run.recordItem(outcome.ID)
		}
	}
}

// replaceMany puts the items "x" and "y" with Replace. It records only "y", because "x" may supersede a recorded item.
func (a *actor) replaceMany() {
	outcomes, err := a.recipes().queue.PutMany(a.run.ctx, []recipes.PutItem[string]{
		{Value: "latest", Options: recipes.PutOptions{ID: "x", Replace: true}}, {Value: "latest", Options: recipes.PutOptions{ID: "y", Replace: true}},
	})
	a.report("replace", err)
	if outcomes[1].Status == recipes.PutAdded && (a.name != subject || !a.run.scenario.staysDeleted) { // or else it is superseded too
		a.run.recordItem("y")
	}
}

func (a *actor) upgrade() {
	if c := a.claim(); c != nil {
		err := a.recipes().rw.Upgrade(a.run.ctx, c.Held.(*recipes.Hold))
		if err == nil {
			err = a.run.oracle.setMode(c, exclusive)
		}
		a.report("upgrade", err, recipes.ErrHeld)
	}
}

func (a *actor) downgrade() {
	if c := a.claim(); c != nil {
		err := a.run.oracle.setMode(c, shared)
		if err == nil {
			err = a.recipes().rw.Downgrade(a.run.ctx, c.Held.(*recipes.Hold))
		}
		a.report("downgrade", err)
	}
}

// awaitRenewal returns after the next successful renewal, or after a TTL if the actor has nothing to renew.
func (a *actor) awaitRenewal() {
	ctx, cancel := context.WithTimeout(a.run.ctx, a.run.ttl(a.name))
	defer cancel()
	for before := a.renewals.Load(); a.renewals.Load() == before && ctx.Err() == nil; {
		retry.Sleep(ctx, time.Millisecond)
	}
}

// breakEntry breaks the hold or wait of another actor, if it has one.
func (a *actor) breakEntry(victim string) {
	object, err := a.client.inspect(a.run.ctx)
	i := slices.IndexFunc(object.Entries, func(e recipes.Entry) bool { return e.Owner.Label == victim })
	if i >= 0 {
		a.run.oracle.breaking(object.Entries[i])
		if err = a.client.breakEntry(a.run.ctx, object.Entries[i]); err == nil {
			a.run.actors[victim].brokenToken.Store(object.Entries[i].Token)
		}
	}
	a.report("break", err, recipes.ErrConflict)
}
