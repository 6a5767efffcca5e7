//go:build linux

package main

import (
	"context"
	"fmt"
	"slices"
	"syscall"
	"time"

	"github.com/lockctl/lockctl/recipes"

	"github.com/lockctl/lockctl/chaos/internal/cluster"
	"github.com/lockctl/lockctl/chaos/internal/history"
	"github.com/lockctl/lockctl/chaos/internal/worker"
	"github.com/lockctl/lockctl/etcd"
	"github.com/lockctl/lockctl/zk"
)

// The stock profile tests availability. Servers and clients have their default settings, and each fault lasts until a
// holder that could not renew its session would have lost its lock. Only a client that a fault targets may be
// interrupted, and all others must be served while the fault is still active.

func stockTTL(engine string) time.Duration {
	if engine == cluster.ZooKeeper {
		return zk.DefaultDialTTL
	}
	return etcd.DefaultTTL
}

// stockLoops returns each worker's workloads in the stock profile.
func stockLoops() []worker.Loop {
	return []worker.Loop{
		{Kind: history.Mutex, Name: history.SteadyPrefix + "lock", Steady: true},
		{Kind: history.Mutex, Name: "hot"},
		{Kind: history.Mutex, Name: "brief", Redial: true, Pause: 400 * time.Millisecond},
		{Kind: history.Election, Name: history.SteadyPrefix + "lead", Steady: true},
		{Kind: history.Election, Name: "lead"},
		{Kind: history.Queue, Name: "work"},
		{Kind: history.Limiter, Name: "leased"},
		{Kind: history.Limiter, Name: worker.ExactLimiter, Pause: 400 * time.Millisecond}, // back-to-back commits can starve others on a slow disk
		{Kind: history.Job, Name: "nightly"},
	}
}

// portableStockFaults returns the stock profile's faults that need only a [cluster.Cluster].
func portableStockFaults(engine string) []fault {
	// After this time, a holder that cannot renew its session has lost its locks.
	pastDeadline := func(ttl time.Duration) time.Duration {
		if engine == cluster.ZooKeeper {
			ttl = ttl * 3 / 4 // the part that holders can use
		}
		return ttl * 7 / 8
	}
	return []fault{
		{"kill-leader", onLeader(killMember), pastDeadline},
		{"kill-follower", onFollower(killMember), pastDeadline},
		{history.PauseLeader, onLeader(pauseMember), pastDeadline},
		{"pause-follower", onFollower(pauseMember), pastDeadline},
		{"disconnect-leader", onLeader(disconnectMember), pastDeadline},
		{"disconnect-follower", onFollower(disconnectMember), pastDeadline},
		{"new-addresses", newAddresses, short},
		{"isolate-client", onSteadyHolder(disconnectClient), pastTTL},
		{stopClientFault, onSteadyHolder(stopClient), short},
	}
}

func stockFaults(engine string) []fault {
	portable := portableStockFaults(engine)
	pastDeadline := portable[0].minDuration
	return slices.Concat(portable, []fault{{"isolate-leader", isolateLeader, pastDeadline}}, sickFaults(engine, pastDeadline))
}

// onSteadyHolder targets the worker that holds the steady mutex, or a random one if the run has no such mutex.
func onSteadyHolder(inject func(in *injection, worker int) (string, error)) injectFunc {
	return func(_ context.Context, in *injection) (string, error) {
		i := in.randomWorker()
		holder := in.log.holder(worker.LoopName(stockLoops()[0], 0))
		for candidate := range in.pool.workers {
			if in.pool.proc(candidate) == holder {
				i = candidate
			}
		}
		in.victim = in.pool.proc(i)
		return inject(in, i)
	}
}

const stopClientFault = "stop-client"

// stopClient shuts a worker down, after which its locks must pass to others without waiting for the TTL.
func stopClient(in *injection, i int) (string, error) {
	in.onHeal(func() error { return in.pool.start(i) })
	return workerName(i), in.pool.terminate(i, syscall.SIGTERM)
}

// checkServiceDuring lets a fault last for the given time. It then records a violation unless the clients and the
// console are served although the fault is still active.
func (r *run) checkServiceDuring(ctx context.Context, in *injection, length time.Duration) error {
	if in.name == stopClientFault {
		if err := r.checkReleased(ctx, stockLoops()[0].Name, in.victim); err != nil {
			return err
		}
	}
	select {
	case <-time.After(length):
	case <-r.options.StopFaults:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
	in.background.Wait()
	if in.summary != "" {
		r.log.note("%s", in.summary)
		r.logf("%s", in.summary)
	}
	if in.err != nil {
		return nil //nolint:nilerr // heal reports it
	}
	timeout := func(loop string) time.Duration { return r.recoveryTimeout(loop) - r.options.TTL }
	idle, err := r.awaitGrants(ctx, history.Now(), in.victim, timeout)
	switch {
	case err != nil:
		return err
	case len(idle) > 0:
		r.log.violation("survival", "these workloads made no progress while fault %s was active: %v", in.name, idle)
		return nil
	}
	longest := r.log.takeLongestGap()
	text := fmt.Sprintf("%s: the longest time without a grant was %v, in %s", in.name, longest.length.Round(100*time.Millisecond), longest.loop)
	r.log.note("%s", text)
	r.logf("%s", text)
	r.checkStream(ctx, "while fault "+in.name+" was active")
	return nil
}

// holdsOrWaits reports whether the owner with the given label has an entry in the named lock.
func (r *run) holdsOrWaits(ctx context.Context, lock, label string) (bool, error) {
	client, err := r.dial(ctx)
	if err != nil {
		return false, err
	}
	defer client.Close()
	ctx, cancel := context.WithTimeout(ctx, r.options.TTL)
	defer cancel()
	o, err := client.Inspect(ctx, lock)
	return slices.ContainsFunc(o.Entries, func(e recipes.Entry) bool { return e.Owner.Label == label }), err
}

// checkReleased records a violation if a client that has just shut down is still in the named lock's queue.
func (r *run) checkReleased(ctx context.Context, lock, label string) error {
	present, err := r.holdsOrWaits(ctx, lock, label)
	if present {
		r.log.violation("close", "%s exited after SIGTERM without releasing %q", label, lock)
	}
	return err
}
