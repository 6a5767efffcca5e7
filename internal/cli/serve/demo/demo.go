// Package demo simulates a small fleet that uses every recipe, so that "lockctl dev --demo" has activity to show.
package demo

import (
	"context"
	"errors"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/lockctl/lockctl/internal/cli/backend"
	"github.com/lockctl/lockctl/internal/retry"
	"github.com/lockctl/lockctl/recipes"
)

// A actor is a process of the fleet: act is what it does again and again.
type actor struct {
	owner recipes.Owner
	act   func(d stage) error
}

// stage is what an actor acts with, and for how long.
type stage struct {
	ctx    context.Context
	client *recipes.Client
	random *rand.Rand
	round  int // counts from 0 how often it acts
}

// about is about that time.
func (d stage) about(t time.Duration) time.Duration {
	return t/2 + time.Duration(d.random.Int64N(int64(t)))
}

// idle waits for about that time, or until the demo ends.
func (d stage) idle(t time.Duration) { retry.Sleep(d.ctx, d.about(t)) }

// allActors are the workers that take locks, and those who use everything else.
func allActors() []actor {
	var actors []actor
	for _, w := range lockWorkers() {
		actors = append(actors, actor{w.owner, w.act})
	}
	for _, more := range [][]actor{
		searchActors(), payActors(), schedulerActors(), webActors(), mailActors(), releaseActors(), batchActors(),
		ingestActors(), reportActors(), gatewayActors(),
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
		random := rand.New(rand.NewPCG(uint64(i), 0)) // the same show each time
		running.Go(func() {
			err := actor.play(stage{ctx: ctx, client: c.Recipes, random: random})
			if err = errors.Join(err, c.Client.Close()); err != nil && ctx.Err() == nil {
				logf("demo worker %s: %v", actor.owner, err)
			}
		})
	}
	return stop, nil
}

// play acts until the demo ends. What was lost, or done by another at the same time, is
// done again, as in life.
func (a actor) play(d stage) error {
	d.idle(time.Second)
	for ; d.ctx.Err() == nil; d.round++ {
		err := a.act(d)
		passing := errors.Is(err, recipes.ErrLost) || errors.Is(err, recipes.ErrUnavailable) || errors.Is(err, recipes.ErrConflict)
		if err != nil && !passing {
			return err
		}
	}
	return nil
}

// use takes a lock, holds it for about a time, and pauses after that.
func (d stage) use(lock recipes.Locker[*recipes.Hold], hold, pause time.Duration) error {
	held, err := lock.Lock(d.ctx)
	if err != nil {
		return err
	}
	d.work(held.Context(), hold)
	if d.ctx.Err() != nil {
		return nil // its client gives it up
	}
	err = held.Unlock(d.ctx)
	d.idle(pause)
	return err
}

// work takes about that time, or until the context of what it is done under ends, or
// the demo does.
func (d stage) work(under context.Context, t time.Duration) {
	ctx, cancel := context.WithCancel(under)
	defer cancel()
	defer context.AfterFunc(d.ctx, cancel)()
	retry.Sleep(ctx, d.about(t))
}
