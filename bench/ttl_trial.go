package main

import (
	"context"
	"errors"
	"math/rand/v2"
	"time"

	"github.com/lockctl/lockctl/internal/concurrency/retry"
	"github.com/lockctl/lockctl/internal/input/parse"
	"github.com/lockctl/lockctl/internal/testing/faultlink"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/redis"
)

// A history is what happens to a holder before it crashes.
type history int

const (
	calm      history = iota // no stalls
	sudden                   // one stall of 10 s
	stalled                  // stalls that grow from 0.25 s to at most 25 s
	recovered                // the same, followed by 10 calm minutes
	historyCount
)

// A phase is a calm period, followed by a stall of the holder's connection unless that is 0.
type phase struct{ calm, stall time.Duration }

// schedule returns the phases of a trial. All contenders get the same ones for a seed.
func (h history) schedule(seed uint64) (phases []phase) {
	random := rand.New(rand.NewPCG(seed, uint64(h)))
	pause := func() time.Duration { return 5*time.Second + time.Duration(random.Int64N(int64(15*time.Second))) }
	phases = append(phases, phase{calm: 30 * time.Second})
	switch h {
	case sudden:
		phases = append(phases, phase{pause(), 10 * time.Second})
	case stalled, recovered:
		for stall := 250 * time.Millisecond; stall <= 25*time.Second; stall = time.Duration(float64(stall) * (1.2 + 0.8*random.Float64())) {
			phases = append(phases, phase{pause(), stall})
		}
	case calm, historyCount:
	}
	if h == recovered {
		phases = append(phases, phase{calm: 10 * time.Minute})
	}
	return append(phases, phase{calm: pause()}) // the crash comes at a random point between two renewals
}

// A trialResult describes one holder.
type trialResult struct {
	stalls, lost int
	freeAfter    time.Duration // from the crash until a waiter held the lock, scaled back to real time
}

// runTrial keeps a lock through the phases, acquiring it again after each loss. It then disconnects the holder for
// good, and measures how long another client waits.
func (b ttlBench) runTrial(ctx context.Context, name string, ttl parse.TTL, phases []phase) (result trialResult, err error) {
	link, err := faultlink.New(b.addr)
	if err != nil {
		return result, err
	}
	defer link.Close()
	holder, mutex, err := b.dialMutex(ctx, link.Addr(), name, ttl)
	if err != nil {
		return result, err
	}
	defer func() {
		link.Resume()
		_ = holder.Close() // the measurement is complete, and the server is temporary
	}()
	var hold *recipes.Hold
	ensureHeld := func() (err error) {
		if hold != nil && hold.Context().Err() == nil {
			return nil
		}
		if hold != nil {
			result.lost++
		}
		hold, err = mutex.Lock(ctx)
		return err
	}
	for _, p := range phases {
		if err := errors.Join(ensureHeld(), retry.Sleep(ctx, b.scale(p.calm)), ensureHeld()); err != nil {
			return result, err
		}
		if p.stall > 0 {
			result.stalls++
			link.Stall(faultlink.Both)
			retry.Sleep(ctx, b.scale(p.stall))
			link.Resume()
		}
	}
	waiter, next, err := b.dialMutex(ctx, b.addr, name, parse.TTL{Min: time.Minute})
	if err != nil {
		return result, err
	}
	link.Stall(faultlink.Both)
	crashed := time.Now()
	_, err = next.Lock(ctx)
	result.freeAfter = time.Since(crashed) * time.Duration(b.speed)
	return result, errors.Join(err, waiter.Close())
}

// dialMutex returns a new client, which the caller must close, and its mutex.
func (b ttlBench) dialMutex(ctx context.Context, addr, name string, ttl parse.TTL) (*recipes.LeaseClient, *recipes.LeaseMutex, error) {
	scaled := parse.TTL{Min: b.scale(ttl.Min), Max: b.scale(ttl.Max)}
	client, err := redis.DialLeases(ctx, "redis://"+addr+"?ttl="+scaled.String(), nil)
	if err != nil {
		return nil, nil, err
	}
	mutex, err := client.Mutex(name, nil)
	if err != nil {
		return nil, nil, errors.Join(err, client.Close())
	}
	return client, mutex, nil
}
