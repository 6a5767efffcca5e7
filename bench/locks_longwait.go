package main

import (
	"context"
	"fmt"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/lockctl/lockctl/bench/internal/report"
	"github.com/lockctl/lockctl/internal/concurrency/retry"
)

const (
	// longWait outlasts what a client caches, and its optimizations for continuous contention.
	longWait = 5 * time.Second
	// longWaitLocks is the number of locks that wait at the same time. Each has its own two clients.
	longWaitLocks = minCountedOps
)

// longWaitScenario measures the time from a release to the grant, for a waiter that has been idle. Its counts include both
// acquisitions, and the renewals during the wait.
func longWaitScenario(lockctl newClientFunc, peerName string, peer newClientFunc) scenario {
	return scenario{
		"long-wait", fmt.Sprint("the holder releases a lock for which another client has waited ", longWait), "handoff", 2,
		[]contender{{ours, report.Ours, afterLongWait(lockctl)}, {peerName, report.Peer, afterLongWait(peer)}},
		[]report.Goal{report.AtMost(1.15, peerName).Because("a lockctl waiter also reads the freezes, at the same time as the wait queue")},
	}
}

// A longWaitRunner has a holder and a waiter for each lock.
type longWaitRunner struct {
	clients clientSet // the holder and the waiter of each lock, in turn
}

func afterLongWait(newClient newClientFunc) func(context.Context, benchEnv) (runner, error) {
	return func(ctx context.Context, env benchEnv) (runner, error) {
		r, name := &longWaitRunner{}, env.name
		for i := range 2 * longWaitLocks {
			env.name = fmt.Sprint(name, "-", i/2)
			cycle, err := newClient(ctx, &r.clients, env)
			if err != nil {
				_ = r.close() // the first error is the one to report
				return nil, err
			}
			r.clients.cycles = append(r.clients.cycles, cycle)
		}
		return r, nil
	}
}

func (r *longWaitRunner) returnsLatencies() {}
func (r *longWaitRunner) close() error      { return r.clients.close() }

// measure hands off each lock once, however long that takes. The releases are far enough apart not to overlap.
func (r *longWaitRunner) measure(ctx context.Context, _ time.Duration) ([]time.Duration, error) {
	const spacing = 30 * time.Millisecond
	ctx, cancel := context.WithTimeout(ctx, longWait+cycleTimeout)
	defer cancel()
	g, ctx := errgroup.WithContext(ctx)
	start, released, granted := time.Now(), make([]time.Time, longWaitLocks), make([]time.Time, longWaitLocks)
	for i := range longWaitLocks {
		holder, waiter := r.clients.cycles[2*i], r.clients.cycles[2*i+1]
		g.Go(func() error {
			return holder(ctx, func() {
				g.Go(func() error { return waiter(ctx, func() { granted[i] = time.Now() }) })
				_ = retry.Sleep(ctx, longWait+time.Duration(i)*spacing-time.Since(start)) // the waiter reports a timeout
				released[i] = time.Now()
			})
		})
	}
	err := g.Wait()
	latencies := make([]time.Duration, longWaitLocks)
	for i := range latencies {
		latencies[i] = granted[i].Sub(released[i])
	}
	return sorted(latencies), err
}
