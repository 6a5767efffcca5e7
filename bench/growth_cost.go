package main

import (
	"context"
	"fmt"
	"math"
	"os"
	"slices"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/lockctl/lockctl/bench/internal/report"
)

// A cost is what one operation used, on average. A value is NaN if the operating system does not report it.
type cost struct {
	millis, cpuMillis float64
	requests          float64
	received, sent    float64 // bytes
}

// measure calls f, which performs n operations on a coordination store, and returns the cost of one.
func (e growthEnv) measure(ctx context.Context, n int, f func() error) (cost, error) {
	requestsBefore, err := e.requests(ctx)
	if err != nil {
		return cost{}, err
	}
	start, before := time.Now(), processCost()
	if err := f(); err != nil {
		return cost{}, err
	}
	elapsed, after := time.Since(start), processCost()
	requestsAfter, err := e.requests(ctx)
	each := func(total float64) float64 { return total / float64(n) }
	return cost{
		millis: each(millis(elapsed)), cpuMillis: each(after.cpuMillis - before.cpuMillis), requests: each(requestsAfter - requestsBefore),
		received: each(after.received - before.received), sent: each(after.sent - before.sent),
	}, err
}

// requests returns the number of requests that the server has received, or NaN if it has no such metric.
func (e growthEnv) requests(ctx context.Context) (float64, error) {
	if e.store.requestMetric == "" {
		return math.NaN(), nil
	}
	return e.backend.sum(ctx, e.store.requestMetric)
}

// processCost returns the CPU time and the I/O of this process so far.
func processCost() cost {
	c := cost{cpuMillis: math.NaN(), received: math.NaN(), sent: math.NaN()}
	if cpu, ok := selfCPU(); ok {
		c.cpuMillis = millis(cpu)
	}
	if text, err := os.ReadFile("/proc/self/io"); err == nil {
		_, _ = fmt.Sscanf(string(text), "rchar: %f\nwchar: %f", &c.received, &c.sent) // they remain NaN on failure
	}
	return c
}

func millis(d time.Duration) float64 { return d.Seconds() * 1000 }

// measurements collects a workload's results in the order of the report's rows.
type measurements []report.Count

// add records a value, unless it is unavailable.
func (m *measurements) add(name string, value float64) {
	if !math.IsNaN(value) {
		*m = append(*m, report.Count{Name: name, Value: value})
	}
}

// forEach calls f for 0 to n-1 from the given number of goroutines, and stops at the first error.
func forEach(ctx context.Context, n, workers int, f func(ctx context.Context, worker, i int) error) error {
	g, ctx := errgroup.WithContext(ctx)
	var next atomic.Int64
	for worker := range workers {
		g.Go(func() error {
			for i := int(next.Add(1)) - 1; i < n; i = int(next.Add(1)) - 1 {
				if err := f(ctx, worker, i); err != nil {
					return err
				}
			}
			return nil
		})
	}
	return g.Wait()
}

// medianMillis calls f several times, and returns the median duration.
func medianMillis(f func() error) (float64, error) {
	times := make([]time.Duration, 5)
	for i := range times {
		start := time.Now()
		if err := f(); err != nil {
			return 0, err
		}
		times[i] = time.Since(start)
	}
	slices.Sort(times)
	return millis(times[len(times)/2]), nil
}
