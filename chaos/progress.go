//go:build linux

package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/lockctl/lockctl/chaos/internal/cluster"
	"github.com/lockctl/lockctl/chaos/internal/history"
	"github.com/lockctl/lockctl/chaos/internal/worker"
)

// Timing parameters of a run.
const (
	minWarmUp     = 5 * time.Second
	warmUpTimeout = 30 * time.Second
	minLoopGrants = 3                      // grants that each loop needs during the warm-up
	handoffTime   = 100 * time.Millisecond // one typical hold and its handoff
	jobClockCheck = 10 * time.Second       // how often package job rechecks the wall clock
	stallDivisor  = 8                      // a stall of TTL/stallDivisor restarts timeouts
	busyTimeout   = 10 * time.Minute       // abort if stalls prolong a wait this much
)

// minKindGrants is the number of grants that each kind needs before the first fault.
const minKindGrants = 10

// crowdedContenders is enough contenders to keep a queue at the 8 entries from which the etcd driver treats it as
// crowded.
const crowdedContenders = 12

var errBusy = errors.New("the machine is too busy for a meaningful result: workers stall too often and for too long")

// warmUp waits until minWarmUp has passed and every loop has had enough grants.
func (r *run) warmUp(ctx context.Context) error {
	begin := history.Now()
	for {
		idle := append(r.log.belowMinGrants(r.pool.loops(false), minLoopGrants, minKindGrants), r.log.unheld(r.pool.loops(true))...)
		noFastHandoff := r.crowded() && !r.admin.NotifiesSuccessors(ctx, dataRoot)
		now := history.Now()
		switch {
		case len(idle) == 0 && !noFastHandoff && now-begin > minWarmUp:
			return nil
		case ctx.Err() != nil:
			return ctx.Err()
		case isClosed(r.options.StopFaults):
			return errInterrupted
		case now-begin > busyTimeout:
			return errBusy
		case now-r.log.stallFreeSince(begin) > warmUpTimeout+r.options.Margin:
			if len(idle) == 0 {
				r.log.violation("activity", "the crowded lock never used fast handoffs: no holder notified its successor")
				return nil
			}
			// Broken locks are a violation, not a failure of the harness.
			r.log.violation("liveness", "these workloads made too little progress before the first fault: %v", idle)
			return nil
		}
		r.awaitEvent(ctx, time.Second)
	}
}

// crowded reports whether a lock has so many contenders that etcd's holders must notify their successors.
func (r *run) crowded() bool {
	return r.options.Engine == cluster.Etcd && r.options.Mutant == "" && slices.ContainsFunc(r.options.Loops, func(l worker.Loop) bool {
		return l.Apart && l.Times*r.options.Workers >= crowdedContenders
	})
}

// recoveryTimeout returns how soon a loop must be granted something after the faults end. A dead process's holds last
// for at most one fresh TTL, and then the queue advances. A job's queue advances once per tick, and only after its
// process has noticed that a shifted clock was restored.
func (r *run) recoveryTimeout(loop string) time.Duration {
	queue := 0
	for _, l := range r.options.Loops {
		queue = max(queue, r.options.Workers*max(1, l.Times))
	}
	d := r.options.TTL + time.Duration(queue)*handoffTime + 2*r.options.LongFor + r.options.Margin
	if strings.HasPrefix(loop, history.Job+"/") {
		d += time.Duration(r.options.Workers)*worker.TickEvery + jobClockCheck
	}
	if strings.Contains(loop, history.FrozenPrefix) || strings.HasPrefix(loop, history.Batch+"/") { // some of its locks are frozen too
		d += worker.FreezePeriod / 2
	}
	return d
}

// awaitProgress waits until every loop has had a grant after since. It records a violation if that takes too long.
func (r *run) awaitProgress(ctx context.Context, since time.Duration) error {
	for {
		begin := history.Now()
		idle, err := r.awaitGrants(ctx, since, "", r.recoveryTimeout)
		if err != nil {
			return err
		}
		if len(idle) == 0 {
			r.log.Add(history.Event{Type: history.Recovered, Since: since})
			return nil
		}
		waited := history.Now() - begin
		if resynced, err := r.resyncDiverged(ctx); err != nil {
			return err
		} else if !resynced {
			r.log.violation("liveness", "these workloads made no progress within %v after the faults ended: %v", waited, idle)
			return nil
		}
	}
}

// awaitGrants waits until every loop has had a grant after since, and every steady lock has a holder. It disregards the
// process named except. If a loop exceeds its timeout, it returns the loops that it was still waiting for.
func (r *run) awaitGrants(ctx context.Context, since time.Duration, except string, timeout func(loop string) time.Duration) ([]loopKey, error) {
	loops := func(steady bool) []loopKey {
		return slices.DeleteFunc(r.pool.loops(steady), func(l loopKey) bool { return l.proc == except })
	}
	for begin := history.Now(); ; {
		idle := append(r.log.idleSince(loops(false), since), r.log.unheld(loops(true))...)
		now := history.Now()
		switch {
		case len(idle) == 0:
			return nil, nil
		case ctx.Err() != nil:
			return nil, ctx.Err()
		case now-begin > busyTimeout:
			return nil, errBusy
		case slices.ContainsFunc(idle, func(l loopKey) bool { return now-r.log.stallFreeSince(begin) > timeout(l.loop) }):
			return idle, nil
		}
		r.awaitEvent(ctx, 100*time.Millisecond)
	}
}

// resyncDiverged resynchronizes a member that has lost data, as an operator would, and reports whether there was one.
// The clients are not to blame for an inconsistent cluster.
func (r *run) resyncDiverged(ctx context.Context) (bool, error) {
	if err := r.admin.AwaitHealth(ctx); err != nil {
		return false, err
	}
	member, diff, err := r.admin.Diverged(ctx, dataRoot)
	if err != nil {
		r.log.note("cannot compare the servers' data: %v", err)
	}
	if err != nil || member == cluster.NoMember {
		return false, ctx.Err()
	}
	if r.local == nil {
		return false, fmt.Errorf("server %d has lost data: %s", member+1, diff)
	}
	r.logf("resynchronizing server %d, which has lost data: %s", member+1, diff)
	r.log.Add(history.Event{Type: history.Resynced, Name: memberName(member), Err: diff})
	return true, r.local.Resync(ctx, member)
}

// awaitEvent waits until an event is recorded or the timeout passes.
func (r *run) awaitEvent(ctx context.Context, timeout time.Duration) {
	timer := time.NewTimer(timeout)
	defer timer.Stop()
	select {
	case <-r.log.changed:
	case <-timer.C:
	case <-ctx.Done():
	}
}
