package main

import (
	"context"
	"fmt"
	"math"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/lockctl/lockctl/bench/internal/report"
)

// A contender is one implementation that is measured in a scenario.
type contender struct {
	name string
	role report.Role
	// open connects the contender. It returns a testserver.NotInstalledError if a dependency is not installed.
	open func(ctx context.Context, env benchEnv) (runner, error)
}

// A benchEnv is the environment in which a contender runs.
type benchEnv struct {
	backend   backend
	workspace *workspace
	name      string // lock name, unique to this contender and scenario
	clients   int    // number of concurrent clients
}

// A runner is a connected contender whose sessions are open.
type runner interface {
	// measure runs the clients for about d, and returns the sorted completion times of the operations, relative to the
	// start. Operations that start within d run to completion, so that their cost can be counted.
	measure(ctx context.Context, d time.Duration) ([]time.Duration, error)
	close() error
}

// A latencyRunner is a runner whose operations don't run back to back. Its measure method returns the duration of each
// operation instead of completion times.
type latencyRunner interface{ returnsLatencies() }

// A statsReporter is a runner that reports additional measurements.
type statsReporter interface {
	// stats is called after the last round.
	stats() []report.Count
}

// A prober is a runner that needs a separate phase to collect its stats.
type prober interface {
	statsReporter
	// probe runs for about d. It is called before each measured round.
	probe(ctx context.Context, d time.Duration) error
}

// A cycleFunc acquires a lock, calls granted, and releases the lock.
type cycleFunc func(ctx context.Context, granted func()) error

// minCycles is the minimum number of cycles per client, however slow they are. Timing needs an interval between two.
const minCycles = 2

// cycleTimeout is how long a cycle may continue after the measurement window has ended.
const cycleTimeout = 30 * time.Second

// A clientSet is a runner whose clients run in this process.
type clientSet struct {
	cycles  []cycleFunc // one per client
	closers []func() error
	// Durations from the last measure call. They are recorded only for a single client.
	lockTimes, unlockTimes []time.Duration
	roundTrips             []report.Count // requests per cycle, if counted
	// Each client's grant times in the last measure call, and that call's duration.
	grants [][]time.Duration
	window time.Duration
}

// stats returns the breakdown of a cycle for a single client, or the percentage of holder changes for several.
func (c *clientSet) stats() []report.Count {
	if len(c.cycles) != 1 {
		return []report.Count{{Name: "holder changes, %", Value: holderChangePercent(c.grants)}}
	}
	micros := func(latencies []time.Duration) float64 {
		return math.Round(float64(report.Quantile(latencies, 0.5))/float64(time.Microsecond)*100) / 100
	}
	return append([]report.Count{{Name: report.MicrosToLock, Value: micros(c.lockTimes)}, {Name: report.MicrosToUnlock, Value: micros(c.unlockTimes)}}, c.roundTrips...)
}

func (c *clientSet) measure(ctx context.Context, d time.Duration) ([]time.Duration, error) {
	ctx, cancel := context.WithTimeout(ctx, d+cycleTimeout)
	defer cancel()
	g, ctx := errgroup.WithContext(ctx)
	times := make([][]time.Duration, len(c.cycles))
	single := len(c.cycles) == 1
	c.lockTimes, c.unlockTimes = nil, nil
	start := time.Now()
	for i, cycle := range c.cycles {
		g.Go(func() error {
			var last time.Duration
			granted := func() {
				last = time.Since(start)
				times[i] = append(times[i], last)
			}
			began := time.Duration(0)
			for n := 1; n <= minCycles || began < d; n++ {
				if err := cycle(ctx, granted); err != nil {
					return err
				}
				now := time.Since(start)
				if single {
					c.lockTimes, c.unlockTimes = append(c.lockTimes, last-began), append(c.unlockTimes, now-last)
				}
				began = now
			}
			return nil
		})
	}
	done := make(chan error, 1)
	go func() { done <- g.Wait() }()
	limit := time.NewTimer(d + 2*cycleTimeout) // some libraries don't accept a context
	defer limit.Stop()
	select {
	case err := <-done:
		c.grants, c.window = times, d
		return sorted(slices.Concat(times...)), err
	case <-limit.C:
		return nil, fmt.Errorf("some clients are still waiting after %v", d+2*cycleTimeout)
	}
}

// holderChangePercent returns the percentage of grants that went to a different client than the previous grant. times
// holds each client's grant times.
func holderChangePercent(times [][]time.Duration) float64 {
	all := sorted(slices.Concat(times...))
	if len(all) < 2 {
		return 0
	}
	repeats := 0
	for _, own := range times {
		for i := 1; i < len(own); i++ {
			if pos, _ := slices.BinarySearch(all, own[i-1]); all[pos+1] == own[i] {
				repeats++
			}
		}
	}
	return math.Round(100 - 100*float64(repeats)/float64(len(all)-1))
}

func sorted(times []time.Duration) []time.Duration {
	slices.Sort(times)
	return times
}

func (c *clientSet) close() error {
	var first error
	for _, f := range slices.Backward(c.closers) {
		if err := f(); first == nil {
			first = err
		}
	}
	return first
}

// A newClientFunc connects one client, and adds its closer to c.
type newClientFunc = func(ctx context.Context, c *clientSet, env benchEnv) (cycleFunc, error)

// newClientSet returns a clientSet with env.clients clients, each created by newClient.
func newClientSet(ctx context.Context, env benchEnv, newClient newClientFunc) (runner, error) {
	c := &clientSet{}
	for range env.clients {
		t, err := newClient(ctx, c, env)
		if err != nil {
			_ = c.close() // the first error is the one to report
			return nil, err
		}
		c.cycles = append(c.cycles, t)
	}
	return c, nil
}

// inProcess returns an open function for a contender whose clients run in this process.
func inProcess(newClient newClientFunc) func(context.Context, benchEnv) (runner, error) {
	return func(ctx context.Context, env benchEnv) (runner, error) { return newClientSet(ctx, env, newClient) }
}
