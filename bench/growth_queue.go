package main

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"strings"
	"time"

	"github.com/lockctl/lockctl/bench/internal/report"
	"github.com/lockctl/lockctl/internal/concurrency/retry"
	"github.com/lockctl/lockctl/recipes"
)

const (
	itemBytes    = 100
	manyWorkers  = 8
	maxTimedOps  = 500 // limits the items that one measurement takes from the backlog
	fillWorkers  = 64  // the number of goroutines that prepare a workload's data
	idlePutCount = 100
)

// measureQueue measures workers on a queue with a backlog of env.size items.
func measureQueue(ctx context.Context, env growthEnv) ([]report.Count, error) {
	var m measurements
	err := env.withClients(ctx, 1, func(clients []*recipes.Client) error {
		producer, err := recipes.NewQueue[string](clients[0], "backlog", nil)
		if err != nil {
			return err
		}
		if err := putItems(ctx, producer, env.size); err != nil {
			return err
		}
		for _, workers := range []int{1, manyWorkers} {
			if err := measureWorkers(ctx, env, producer, workers, &m); err != nil {
				return err
			}
		}
		return measureIdleWorker(ctx, env, producer, &m)
	})
	return m, err
}

func putItems(ctx context.Context, q *recipes.Queue[string], n int) error {
	value := strings.Repeat("x", itemBytes)
	return forEach(ctx, n, fillWorkers, func(ctx context.Context, _, _ int) error {
		_, err := q.Put(ctx, value, nil)
		return err
	})
}

func takeAndAck(ctx context.Context, q *recipes.Queue[string]) error {
	item, err := q.Take(ctx)
	if err != nil {
		return err
	}
	return item.Ack(ctx)
}

// measureWorkers measures workers that each have their own client. It replaces the items that they take.
func measureWorkers(ctx context.Context, env growthEnv, producer *recipes.Queue[string], workers int, m *measurements) error {
	items := min(env.size/2, maxTimedOps)
	err := env.withClients(ctx, workers, func(clients []*recipes.Client) (err error) {
		queues := make([]*recipes.Queue[string], workers)
		for i, c := range clients {
			queues[i], err = recipes.NewQueue[string](c, producer.Name(), nil)
			if err != nil {
				return err
			}
		}
		if workers == 1 {
			err = measureFirstItem(ctx, env, queues[0], m)
		} else {
			err = warmUpWorkers(ctx, producer, queues)
		}
		if err != nil {
			return err
		}
		each, err := env.measure(ctx, items, func() error {
			return forEach(ctx, items, workers, func(ctx context.Context, worker, _ int) error { return takeAndAck(ctx, queues[worker]) })
		})
		who := "1 worker"
		if workers > 1 {
			who = fmt.Sprint(workers, " workers")
		}
		m.add(who+": ms per item", each.millis)
		m.add(who+": CPU ms per item", each.cpuMillis)
		m.add(who+": requests per item", each.requests)
		return err
	})
	if err != nil {
		return err
	}
	return putItems(ctx, producer, items)
}

// warmUpWorkers has every worker read the queue and process an item, and replaces those items. The second round
// finds the workers that stopped watching while the others were still reading.
func warmUpWorkers(ctx context.Context, producer *recipes.Queue[string], queues []*recipes.Queue[string]) error {
	for range 2 {
		err := forEach(ctx, len(queues), len(queues), func(ctx context.Context, _, i int) error {
			return errors.Join(putItems(ctx, producer, 1), takeAndAck(ctx, queues[i]))
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// measureFirstItem measures what a new worker needs to start.
func measureFirstItem(ctx context.Context, env growthEnv, q *recipes.Queue[string], m *measurements) error {
	before, _ := memoryUsage()
	goroutines := runtime.NumGoroutine()
	first, err := env.measure(ctx, 1, func() error { return takeAndAck(ctx, q) })
	if err != nil {
		return err
	}
	watches, err := env.backend.sum(ctx, env.store.watchMetric)
	after, _ := memoryUsage()
	m.add("New worker: ms to the first item", first.millis)
	m.add("New worker: requests", first.requests)
	m.add("New worker: MB", (after-before)/1e6)
	m.add("New worker: goroutines", float64(runtime.NumGoroutine()-goroutines))
	m.add("New worker: watches", watches)
	return err
}

// measureIdleWorker measures the traffic of puts into the large queue while a worker waits on another, empty queue.
// The figure includes the producer's own traffic.
func measureIdleWorker(ctx context.Context, env growthEnv, producer *recipes.Queue[string], m *measurements) error {
	return env.withClients(ctx, 1, func(clients []*recipes.Client) error {
		empty, err := recipes.NewQueue[string](clients[0], "empty", nil)
		if err != nil {
			return err
		}
		if err := errors.Join(putItems(ctx, empty, 1), takeAndAck(ctx, empty)); err != nil { // starts the watch
			return err
		}
		idle, stop := context.WithCancel(ctx)
		stopped := make(chan error, 1)
		go func() { stopped <- takeAndAck(idle, empty) }()
		total, err := env.measure(ctx, 1, func() error {
			return forEach(ctx, idlePutCount, 1, func(ctx context.Context, _, _ int) error {
				return errors.Join(putItems(ctx, producer, 1), retry.Sleep(ctx, env.window/time.Duration(idlePutCount)))
			})
		})
		stop()
		if waitErr := <-stopped; !errors.Is(waitErr, context.Canceled) {
			return errors.Join(errors.New("the idle worker stopped waiting"), waitErr)
		}
		m.add("Idle worker of another queue: KB received during 100 puts", total.received/1e3)
		return err
	})
}
