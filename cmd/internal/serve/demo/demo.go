// Package demo simulates a small fleet that uses every recipe, so that "lockctl dev --demo" has activity to show. The
// fleet also has faults for an operator to investigate: a failing job, a deadlock, a stuck lock and dead letters.
package demo

import (
	"context"
	"errors"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/lockctl/lockctl/cmd/internal/backend"
	"github.com/lockctl/lockctl/internal/concurrency/retry"
	"github.com/lockctl/lockctl/recipes"
)

// cleanupTimeout limits an actor's last requests. All actors stop at once, so the server is busy then.
const cleanupTimeout = 10 * time.Second

// An actor is a simulated process that calls step repeatedly.
type actor struct {
	owner recipes.Owner
	step  func(s sim) error
}

// A sim holds the simulation state of one actor.
type sim struct {
	ctx    context.Context
	client *recipes.Client
	random *rand.Rand
	logf   func(string, ...any)
	round  int // number of completed steps
}

// jitter returns a random duration between 0.5t and 1.5t.
func (s sim) jitter(t time.Duration) time.Duration {
	return t/2 + time.Duration(s.random.Int64N(int64(t)))
}

// idle sleeps for about t, or until the demo stops.
func (s sim) idle(t time.Duration) { retry.Sleep(s.ctx, s.jitter(t)) }

func allActors() []actor {
	var actors []actor
	for _, w := range lockWorkers() {
		actors = append(actors, actor{w.owner, w.step})
	}
	for _, more := range [][]actor{
		searchActors(), paymentActors(), schedulerActors(), webActors(), mailActors(), releaseActors(), batchActors(),
		ingestActors(), reportActors(), gatewayActors(), deadlockActors(), chainActors(), runnerActors(), coordinatorActors(),
		{nightlyActor()}, webhookActors(), operatorActors(),
	} {
		actors = append(actors, more...)
	}
	return actors
}

// Start starts the simulated processes. stop cancels them, waits for them, and closes their clients. If a process
// fails, Start logs the error and the others continue.
func Start(ctx context.Context, b backend.Backend, logf func(string, ...any)) (stop func(), err error) {
	ctx, cancel := context.WithCancel(ctx)
	var running sync.WaitGroup
	stop = func() {
		cancel()
		running.Wait()
	}
	for i, actor := range allActors() {
		c, err := b.Open(ctx, backend.Options{Owner: actor.owner, Require: backend.Recipes})
		if err != nil {
			stop()
			return nil, err
		}
		random := rand.New(rand.NewPCG(uint64(i), 0)) // a fixed seed makes the demo repeatable
		running.Go(func() {
			err := actor.run(sim{ctx: ctx, client: c.Recipes, random: random, logf: logf})
			if err = errors.Join(err, c.Client.Close()); err != nil && ctx.Err() == nil {
				logf("demo worker %s: %v", actor.owner, err)
			}
		})
	}
	return stop, nil
}

// run calls step until the demo stops. Like a real client, it continues after a loss, an outage or a conflict.
func (a actor) run(s sim) error {
	s.idle(time.Second)
	for ; s.ctx.Err() == nil; s.round++ {
		err := a.step(s)
		transient := errors.Is(err, recipes.ErrLost) || errors.Is(err, recipes.ErrUnavailable) || errors.Is(err, recipes.ErrConflict)
		if err != nil && !transient {
			return err
		}
	}
	return nil
}

// holdLock acquires lock, holds it for about hold, and then idles for about pause.
func (s sim) holdLock(lock recipes.Locker[*recipes.Hold], hold, pause time.Duration) error {
	held, err := lock.Lock(s.ctx)
	if err != nil {
		return err
	}
	s.work(held.Context(), hold)
	if s.ctx.Err() != nil {
		return nil // closing the client releases the lock
	}
	err = held.Unlock(s.ctx)
	s.idle(pause)
	return err
}

// work sleeps for about t, or until parent is canceled or the demo stops.
func (s sim) work(parent context.Context, t time.Duration) {
	ctx, cancel := s.within(parent)
	defer cancel()
	retry.Sleep(ctx, s.jitter(t))
}

// within returns a child of parent that is also canceled when the demo stops.
func (s sim) within(parent context.Context) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(parent)
	stop := context.AfterFunc(s.ctx, cancel)
	return ctx, func() {
		stop()
		cancel()
	}
}
