package sim

import (
	"context"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/lockctl/lockctl/chaos/internal/history"
	"github.com/lockctl/lockctl/recipes"
)

// triggers are the events at which a fault can begin. Each starts a protocol that lasts for only a few milliseconds, which a
// fault at a random time would rarely hit.
var triggers = []history.EventType{
	history.Called, history.Granted, history.Release, history.Downgrading, history.Asking, history.Breaking, history.Unfreezing,
	history.Working,
}

// A triggeredFault begins at an event that has one of the types and, if it is set, the kind.
type triggeredFault struct {
	types  []history.EventType
	kind   string
	maxGap time.Duration // the longest pause after each injection
	inject func(*rand.Rand, *process)
}

// triggeredFaults returns the faults of the i-th worker. Each has its own injector, so that rare events get their share of faults.
func (r *run) triggeredFaults(i int) (faults []triggeredFault) {
	add := func(typ history.EventType, kind string, maxGap time.Duration, inject func(*rand.Rand, *process)) {
		faults = append(faults, triggeredFault{[]history.EventType{typ}, kind, maxGap, inject})
	}
	switch {
	case r.loops[0].Pipelines && i == 0: // some checks apply only to a process without faults
		return nil
	case r.loops[0].Pipelines && i == 1:
		add(history.Evicting, "", r.ttl, r.injectPartition)
	case r.loops[0].Pipelines:
		add(history.Called, history.Detached, r.ttl, func(random *rand.Rand, p *process) { p.disrupt(pick(random, linkFaults...), upTo(random, r.ttl/4)) })
		add(history.Working, "", r.ttl, r.injectCleanup)
	default:
		for _, typ := range triggers {
			add(typ, "", 12*r.ttl, func(random *rand.Rand, p *process) { p.disrupt(pick(random, linkFaults...), r.faultDuration(random)) })
		}
		add(history.LongHold, "", 6*r.ttl, r.injectLateRenewal)
		for _, kind := range []string{history.Job, history.Queue} { // a shutdown at any other event rarely finds running work
			add(history.Granted, kind, 24*r.ttl, func(_ *rand.Rand, p *process) { r.restart(p, shutDown) })
		}
	}
	switch r.store { // random faults rarely leave an entry to reap
	case etcd:
		add(history.Abandoned, "", r.latency, func(random *rand.Rand, _ *process) {
			for range 4 { // the lease outlasts the hold's expiry by more than its duration
				time.Sleep(recipes.MinDetachedDuration / 2)
				r.injectElection(random)
			}
		})
	case zooKeeper:
		add(history.Called, history.Detached, 12*r.ttl, func(_ *rand.Rand, p *process) { p.expireSession() })
	}
	return append(faults, triggeredFault{triggers, "", 12 * r.ttl, r.injectProcessFault})
}

// injectPartition makes a session expire before its process can know.
func (r *run) injectPartition(random *rand.Rand, p *process) {
	p.disrupt(disconnect, r.ttl+upTo(random, r.ttl))
}

// injectCleanup disconnects a process whose work is attached to a hold, and makes another process end that hold.
func (r *run) injectCleanup(random *rand.Rand, p *process) {
	work, ok := r.log.latestWork(p.name)
	if !ok { // the process has just been restarted
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), 2*r.maxTTL())
	defer cancel()
	var cleanup sync.WaitGroup
	defer cleanup.Wait()
	cleanup.Go(func() { r.processes[(p.index+1)%workers].Load().worker.EndHold(ctx, work) })
	r.injectPartition(random, p)
}

// awaitTrigger waits for an event that involves the i-th worker, and then for up to a few round trips. It returns the worker's
// process, or nil if ctx is done first.
func (r *run) awaitTrigger(ctx context.Context, random *rand.Rand, typ history.EventType, kind string, i int) *process {
	select {
	case <-r.log.next(trigger{typ, kind, workerOf(r.processes[i].Load().name)}):
		time.Sleep(upTo(random, 4*r.latency))
		return r.processes[i].Load()
	case <-ctx.Done():
		return nil
	}
}
