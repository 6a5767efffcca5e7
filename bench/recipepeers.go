package main

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"sync"
	"time"

	"github.com/lockctl/lockctl/bench/internal/report"
	"github.com/lockctl/lockctl/recipes"
)

const (
	// queueBacklog is the number of items at the start of each round. A round takes at most half of them.
	queueBacklog = 2_000
	// freePermits is the number of permits that the clients compete for. Another client holds the rest.
	freePermits = 2
)

// zkRecipeScenarios compares the work queue and the semaphore with those of other ZooKeeper libraries.
func zkRecipeScenarios() (scenarios []scenario) {
	backlog := strconv.Itoa(queueBacklog)
	for _, n := range []int{1, manyWorkers} {
		scenarios = append(scenarios, scenario{
			fmt.Sprint("queue-", n), fmt.Sprintf("%d-worker queue with a backlog of %d items; the counts include replacing each item", n, queueBacklog), "item", n,
			[]contender{
				{ours, report.Ours, openQueueRunner},
				{"Curator DistributedQueue", report.Peer, curator("CuratorQueue", backlog)},
				{"kazoo LockingQueue", report.Peer, kazoo("kazoo_queue.py", backlog)},
			},
			[]report.Goal{report.AtMostBest(1)},
		})
	}
	for _, limit := range []int{50, 500} {
		scenarios = append(scenarios, scenario{
			fmt.Sprint("semaphore-", limit), fmt.Sprintf("8 clients compete for the last %d of %d permits", freePermits, limit), "handoff", 8,
			[]contender{
				{ours, report.Ours, openSemaphoreRunner(limit)},
				{"Curator InterProcessSemaphoreV2", report.Peer, curator("CuratorSemaphore", strconv.Itoa(limit), strconv.Itoa(limit-freePermits))},
			},
			[]report.Goal{report.AtMostBest(1)},
		})
	}
	return scenarios
}

// openSemaphoreRunner returns an open function for clients that compete for the last permits of a semaphore.
func openSemaphoreRunner(limit int) func(context.Context, benchEnv) (runner, error) {
	open := func(ctx context.Context, c *clientSet, env benchEnv) (*recipes.Semaphore, error) {
		client, err := dialZKClient(ctx, env, sessionTTL)
		if err != nil {
			return nil, err
		}
		c.closers = append(c.closers, client.Close)
		return client.Semaphore(env.name, limit, nil)
	}
	return inProcess(func(ctx context.Context, c *clientSet, env benchEnv) (cycleFunc, error) {
		if len(c.cycles) == 0 {
			holder, err := open(ctx, c, env)
			for i := 0; i < limit-freePermits && err == nil; i++ {
				_, err = holder.Lock(ctx)
			}
			if err != nil {
				return nil, err
			}
		}
		semaphore, err := open(ctx, c, env)
		return func(ctx context.Context, granted func()) error {
			hold, err := semaphore.Lock(ctx)
			if err != nil {
				return err
			}
			granted()
			return hold.Unlock(ctx)
		}, err
	})
}

// A queueRunner has workers that each use their own client to process a queue's backlog.
type queueRunner struct {
	clients []*recipes.Client
	queues  []*recipes.Queue[string]
	missing int // the number of items to put before the next round
}

func openQueueRunner(ctx context.Context, env benchEnv) (runner, error) {
	r := &queueRunner{missing: queueBacklog}
	for range env.clients {
		client, err := dialZKClient(ctx, env, sessionTTL)
		if err != nil {
			return nil, errors.Join(err, r.close())
		}
		r.clients = append(r.clients, client)
		q, err := recipes.NewQueue[string](client, env.name, nil)
		if err != nil {
			return nil, errors.Join(err, r.close())
		}
		r.queues = append(r.queues, q)
	}
	return r, nil
}

func (r *queueRunner) measure(ctx context.Context, d time.Duration) (times []time.Duration, err error) {
	ctx, cancel := context.WithTimeout(ctx, d+peerTimeout)
	defer cancel()
	if err := putItems(ctx, r.queues[0], r.missing); err != nil {
		return nil, err
	}
	if err := warmUpWorkers(ctx, r.queues[0], r.queues); err != nil { // they stop watching between rounds
		return nil, err
	}
	times, err = processItems(ctx, d, queueBacklog/2, len(r.queues), func(ctx context.Context, worker int) error {
		return takeAndAck(ctx, r.queues[worker])
	})
	r.missing = len(times)
	return times, err
}

// processItems has the workers call process for about d, but at most limit times. It returns the completion times.
func processItems(ctx context.Context, d time.Duration, limit, workers int, process func(ctx context.Context, worker int) error) (times []time.Duration, err error) {
	var mu sync.Mutex
	start := time.Now()
	err = forEach(ctx, limit, workers, func(ctx context.Context, worker, i int) error {
		if i >= minCycles && time.Since(start) > d {
			return nil
		}
		err := process(ctx, worker)
		mu.Lock()
		defer mu.Unlock()
		times = append(times, time.Since(start))
		return err
	})
	return times, err
}

func (r *queueRunner) cpu() (time.Duration, bool) { return selfCPU() }

func (r *queueRunner) close() (err error) {
	for _, c := range r.clients {
		err = errors.Join(err, c.Close())
	}
	return err
}
