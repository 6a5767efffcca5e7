//go:build linux

package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/lockctl/lockctl/chaos/internal/process"

	"github.com/lockctl/lockctl/chaos/internal/cluster"
)

// An injection is one occurrence of a fault. It holds the fault's targets and the steps that undo it.
type injection struct {
	name       string
	cluster    cluster.Cluster
	local      *process.Cluster // the same cluster, for the faults that containers do not support
	pool       *workerPool
	log        *recorder
	ttl        time.Duration
	rand       *rand.Rand
	victim     string         // the worker process that may lose its locks in the stock profile, if any
	err        error          // the result of the background work
	summary    string         // what the background work has measured, if anything
	undo       []func() error // run in reverse order
	background sync.WaitGroup
	active     context.Context
	cancel     context.CancelFunc
}

// A fault is a kind of failure that the nemesis can inject.
type fault struct {
	name string
	// inject starts the fault and describes its target. It registers its undo steps with onHeal.
	inject injectFunc
	// minDuration returns the fault's minimum duration. The actual duration is up to 50% longer.
	minDuration func(ttl time.Duration) time.Duration
}

type injectFunc func(ctx context.Context, in *injection) (detail string, err error)

func (in *injection) onHeal(f func() error) { in.undo = append(in.undo, f) }

// heal runs the undo steps. The nemesis heals the network separately.
func (in *injection) heal() error {
	var err error
	for i := len(in.undo) - 1; i >= 0; i-- {
		err = errors.Join(err, in.undo[i]())
	}
	return err
}

// repeat calls f at random intervals for as long as the fault is active.
func (in *injection) repeat(minDelay, maxDelay time.Duration, f func()) {
	in.background.Go(func() {
		for {
			timer := time.NewTimer(minDelay + time.Duration(in.rand.Int64N(int64(maxDelay-minDelay))))
			select {
			case <-in.active.Done():
				timer.Stop()
				return
			case <-timer.C:
			}
			f()
		}
	})
}

func (in *injection) randomMember() int { return in.rand.IntN(in.cluster.Size()) }
func (in *injection) randomWorker() int { return in.rand.IntN(len(in.pool.workers)) }

// holder returns a random worker, usually after making it hold a lock for longer than the session TTL. A fault reveals
// more when it hits a holder.
func (in *injection) holder() int { return in.holderFor(in.ttl) }

// holderFor returns a random worker. Three times out of four, it first makes the worker hold a lock for more than d.
func (in *injection) holderFor(d time.Duration) int {
	const grantTimeout = 2 * time.Second
	i := in.randomWorker()
	if in.rand.IntN(4) == 0 {
		return i
	}
	started := in.log.longHoldStarted(in.pool.proc(i))
	in.pool.send(i, fmt.Sprintf("keep %d", (d+grantTimeout).Milliseconds()))
	select {
	case <-started:
	case <-time.After(grantTimeout): // a concurrent fault may prevent any grant
	}
	return i
}

// leader returns the leader, or a random member if there is no leader.
func (in *injection) leader(ctx context.Context) int {
	if i, err := in.cluster.Admin().Leader(ctx); err == nil {
		return i
	}
	return in.randomMember()
}

// follower returns a random member other than the leader.
func (in *injection) follower(ctx context.Context) int {
	return (in.leader(ctx) + 1 + in.rand.IntN(cluster.EnsembleSize-1)) % cluster.EnsembleSize
}
