package main

import (
	"context"
	"errors"
	"sync"

	"github.com/lockctl/lockctl/bench/internal/report"
	"github.com/lockctl/lockctl/internal/testing/faultlink"
)

// A requestCounter is a proxy for each server of a backend. It counts a request whenever a client sends data after the
// server did.
type requestCounter struct {
	addrs []string
	links []*faultlink.Link

	mu       sync.Mutex
	requests int
}

func newRequestCounter(targets []string) (*requestCounter, error) {
	c := &requestCounter{}
	for _, target := range targets {
		link, err := faultlink.New(target)
		if err != nil {
			c.close()
			return nil, err
		}
		lastDir := map[int]faultlink.Direction{} // the direction of each connection's latest data
		link.Observe(func(conn int, dir faultlink.Direction, _ []byte) {
			c.mu.Lock()
			defer c.mu.Unlock()
			if dir == faultlink.Requests && lastDir[conn] != dir {
				c.requests++
			}
			lastDir[conn] = dir
		})
		c.links, c.addrs = append(c.links, link), append(c.addrs, link.Addr())
	}
	return c, nil
}

func (c *requestCounter) count() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.requests
}

func (c *requestCounter) close() {
	for _, link := range c.links {
		link.Close()
	}
}

// countRoundTrips returns the number of requests to lock and to unlock, using a separate client behind a proxy.
func countRoundTrips(ctx context.Context, env benchEnv, dial storeDial) (_ []report.Count, err error) {
	counter, err := newRequestCounter(env.backend.addrs())
	if err != nil {
		return nil, err
	}
	defer counter.close()
	c := &clientSet{}
	defer func() { err = errors.Join(err, c.close()) }()
	env.name += "-counted"
	cycle, err := dial(ctx, c, env, counter.addrs)
	if err != nil {
		return nil, err
	}
	lock, unlock, err := countPerCycle(ctx, cycle, counter.count)
	return []report.Count{{Name: report.RequestsToLock, Value: lock}, {Name: report.RequestsToUnlock, Value: unlock}}, err
}

// countPerCycle returns how much requestCount grows in the median lock and the median unlock. A mean would include the
// requests that timers cause, such as renewals, and would thus depend on the machine's speed.
func countPerCycle(ctx context.Context, cycle cycleFunc, requestCount func() int) (lock, unlock float64, err error) {
	const cycles = 51
	locks, unlocks := make([]float64, cycles), make([]float64, cycles)
	for i := range cycles {
		began := requestCount()
		granted := began
		if err := cycle(ctx, func() { granted = requestCount() }); err != nil {
			return 0, 0, err
		}
		locks[i], unlocks[i] = float64(granted-began), float64(requestCount()-granted)
	}
	return report.Median(locks), report.Median(unlocks), nil
}
