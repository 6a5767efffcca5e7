package sim

import (
	"context"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/lockctl/lockctl/chaos/internal/history"
	"github.com/lockctl/lockctl/internal/concurrency/retry"
)

// The faults other than those of a link.
const (
	crash        = "crash"
	closeClient  = "close"         // Close is called while the loops hold and wait for locks
	shutDown     = "shut-down"     // the loops' context is canceled first
	changeTTL    = "change-ttl"    // an adaptive TTL gets a new target
	outage       = "outage"        // every process is disconnected
	electLeader  = "elect-leader"  // etcd or ZooKeeper restarts its expiries
	lateRenewal  = "late-renewal"  // a renewal's reply is late by more than the margin, and then the link is cut
	clockForward = "clock-forward" // the wall clock of the server or of one client is stepped
	clockBack    = "clock-back"
)

// Disconnects are the most common fault in practice.
var (
	linkFaults    = []string{disconnect, disconnect, disconnect, stallRequests, stallReplies, slow, loseRequests, loseReplies, lateRequests, lateReplies, duplicates, pause}
	processFaults = []string{crash, closeClient, shutDown, changeTTL, history.ExpireSession}
)

// Faults returns the names of all faults.
func Faults() []string {
	return slices.Compact(slices.Concat(linkFaults, processFaults, []string{outage, electLeader, lateRenewal, clockForward, clockBack, decline}))
}

// injectFaults injects faults for about the given time, and returns when all of them have ended. Some workers are spared, so
// the faults of the others must not interrupt them.
func (r *run) injectFaults(random *rand.Rand, d time.Duration) {
	ctx, cancel := context.WithTimeout(context.Background(), d)
	defer cancel()
	var injectors sync.WaitGroup
	defer injectors.Wait()
	repeat := func(maxGap time.Duration, inject func(*rand.Rand)) {
		random := rand.New(rand.NewPCG(random.Uint64(), 0))
		injectors.Go(func() {
			for retry.Sleep(ctx, upTo(random, maxGap)) == nil {
				inject(random)
			}
		})
	}
	repeat(2*d, r.injectOutage)
	if r.store == etcd || r.store == zooKeeper {
		repeat(6*r.ttl, r.injectElection)
	}
	if r.store != bare {
		repeat(d/2, r.injectClockStep)
	}
	for i := range r.processes {
		if random.IntN(8) == 0 {
			continue
		}
		for _, f := range r.triggeredFaults(i) {
			repeat(f.maxGap, func(random *rand.Rand) {
				if p := r.awaitTrigger(ctx, random, pick(random, f.types...), f.kind, i); p != nil {
					f.inject(random, p)
				}
			})
		}
	}
}

// faultDuration returns a duration that a session usually survives.
func (r *run) faultDuration(random *rand.Rand) time.Duration {
	return upTo(random, pick(random, r.ttl/2, r.ttl/2, r.ttl/2, r.ttl, 2*r.ttl))
}

func (r *run) injectOutage(random *rand.Rand) {
	r.log.fire(outage)
	r.log.Add(history.Event{Type: history.FaultBegin, Name: outage})
	defer r.log.Add(history.Event{Type: history.FaultEnd, Name: outage})
	for i := range r.processes {
		defer r.processes[i].Load().link.inject(disconnect)()
	}
	time.Sleep(r.faultDuration(random))
}

// injectElection records no FaultBegin event, because an election excuses nothing.
func (r *run) injectElection(*rand.Rand) {
	r.log.fire(electLeader)
	r.log.Add(history.Event{Type: history.Note, Err: "the servers elect a leader"})
	r.backend.(*ensemble).electLeader()
}

// injectClockStep records no FaultBegin event either. The checks permit only the effects that a step is documented to have.
func (r *run) injectClockStep(random *rand.Rand) {
	fault, step := pick(random, clockForward, clockBack), r.faultDuration(random)
	if fault == clockBack {
		step = -step
	}
	r.log.fire(fault)
	switch {
	case r.skewsClient:
		r.log.Add(history.Event{Type: history.Note, Step: step, Err: "the clock of a client is stepped"})
		r.clocks[skewedWorker].step(step)
	case r.store == etcd: // the step permits nothing
		r.log.Add(history.Event{Type: history.Note, Step: step, Err: "the clock of the server is stepped"})
		r.backend.stepClock(step)
	default:
		r.log.Add(history.Event{Type: history.ClockStepped, Name: fault, Step: step})
		r.backend.stepClock(step)
	}
}

// injectLateRenewal ends a long hold. A deadline that counted from the reply would pass only after the store has expired the session.
func (r *run) injectLateRenewal(random *rand.Rand, p *process) {
	time.Sleep(r.ttl / 2) // the first renewal of a hold also waits for its verification
	select {
	case <-p.link.renewed:
	case <-time.After(r.maxTTL()): // the process has exited, or has another fault
		return
	}
	p.fire(lateRenewal)
	ttl := pick(random, r.ttl, max(r.ttl, p.options.MaxTTL))
	p.disrupt(stallReplies, ttl*9/40) // between the margin of ⅛ and the timeout of ¼
	time.Sleep(minLatency / 2)        // the reply gets through, but no new request does
	p.disrupt(disconnect, ttl)
}

// disrupt applies a fault to the process's link for the given time.
func (p *process) disrupt(fault string, d time.Duration) {
	begin := p.Now()
	p.Add(history.Event{T: begin, Type: history.FaultBegin, Kind: history.ProcessFault, Name: fault})
	defer p.Add(history.Event{Type: history.FaultEnd, Kind: history.ProcessFault, Name: fault, Since: begin})
	if fault == pause {
		defer p.Add(history.Event{Type: history.Paused, Since: begin})
	}
	defer p.link.inject(fault)()
	time.Sleep(d)
}

func (r *run) injectProcessFault(random *rand.Rand, p *process) {
	switch fault := pick(random, processFaults...); fault {
	case changeTTL:
		p.worker.Client().SetTargetTTL(pick(random, r.ttl, r.maxTTL()))
		if p.options.MaxTTL != 0 {
			p.fire(fault)
		}
	case history.ExpireSession:
		p.expireSession()
	default:
		r.restart(p, fault)
	}
}

func (p *process) expireSession() {
	id := p.worker.Client().SessionID()
	if id == "" {
		return
	}
	p.fire(history.ExpireSession)
	p.Add(history.Event{Type: history.Expire, ID: id})
	if err := p.run.backend.expire(id); err != nil {
		p.violation("incomplete", "cannot terminate a session: %v", err)
	}
	p.Add(history.Event{Type: history.Expired, ID: id})
}

// restart ends a process in the way that fault specifies, and starts its successor. It does nothing if another fault already has.
func (r *run) restart(p *process, fault string) {
	already := p.restarted.Swap(true)
	if already {
		return
	}
	p.fire(fault)
	p.Add(history.Event{Type: history.FaultBegin, Kind: history.ProcessFault, Name: fault})
	switch fault {
	case crash:
		p.kill()
		r.background.Go(func() { p.exit(false) })
	case closeClient:
		r.await("Close in "+p.name, func() { _ = p.worker.CloseClients() }) // exit gets the same result
		time.Sleep(200 * time.Millisecond)                                  // the loops use the closed clients
		fallthrough
	default:
		p.exit(false)
	}
	r.startWorker(p.index)
}
