package main

import (
	"context"
	"errors"
	"fmt"
	"math"
	"runtime"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"golang.org/x/sync/errgroup"

	"github.com/lockctl/lockctl/bench/internal/report"
	"github.com/lockctl/lockctl/internal/concurrency/retry"
	"github.com/lockctl/lockctl/recipes"
)

const (
	fewLocks    = 10
	manyLocks   = 100_000
	manyLocksZK = 8_000 // fits into zk.DefaultMaxSessionBytes
)

// Names of the stats that a holderRunner reports.
const (
	bytesPerLock = "bytes per lock"
	heapPerLock  = "heap in use per lock, bytes"
	sessionsUsed = "sessions"
	renewalsFew  = "renewals with 10 locks"
	renewalsMany = "renewals"
)

// maxInFlight limits the concurrent requests when opening many sessions or acquiring many locks.
const maxInFlight = 128

// Renewals are counted for renewalWindow. A session is renewed about four times per holderTTL.
const (
	holderTTL     = 8 * time.Second
	renewalWindow = 12 * time.Second
)

// A holderRunner has one client that repeatedly acquires and releases a lock while it holds many others.
type holderRunner struct {
	clientSet
	counts []report.Count
}

func (h *holderRunner) probe(context.Context, time.Duration) error { return nil }
func (h *holderRunner) stats() []report.Count                      { return h.counts }

// A sessionCounter reads session statistics from a backend.
type sessionCounter struct {
	// sessions returns the number of open sessions.
	sessions func(ctx context.Context, env benchEnv) (float64, error)
	// renewalMetric counts the keepalive requests.
	renewalMetric string
	// window is how long to count renewals.
	window time.Duration
}

var etcdSessions = sessionCounter{
	sessions: func(ctx context.Context, env benchEnv) (float64, error) {
		client, err := clientv3.New(clientv3.Config{Endpoints: env.backend.addrs(), DialTimeout: startTimeout})
		if err != nil {
			return 0, err
		}
		leases, err := client.Leases(ctx)
		if err != nil {
			return 0, errors.Join(err, client.Close())
		}
		return float64(len(leases.Leases)), client.Close()
	},
	renewalMetric: `grpc_server_msg_received_total{grpc_method="LeaseKeepAlive",`,
	window:        renewalWindow,
}

var zkSessions = sessionCounter{
	sessions: func(ctx context.Context, env benchEnv) (float64, error) {
		return env.backend.sum(ctx, "zk_num_alive_connections")
	},
	renewalMetric: "zk_packets_received",
	window:        renewalWindow,
}

// openHolderRunner returns an open function for a holderRunner with n locks. If counter is not nil, the runner also
// measures the cost of the locks, and must be the backend's only client while it does so.
func openHolderRunner(n int, dial dialer, counter *sessionCounter) func(ctx context.Context, env benchEnv) (runner, error) {
	return func(ctx context.Context, env benchEnv) (_ runner, err error) {
		h := &holderRunner{}
		defer func() {
			if err != nil {
				_ = h.close() // the first error is the one to report
			}
		}()
		var before float64
		if counter != nil {
			if before, err = counter.sessions(ctx, env); err != nil {
				return nil, err
			}
		}
		client, err := dial(ctx, env, holderTTL)
		if err != nil {
			return nil, err
		}
		cycle, err := lockctlCycle(&h.clientSet, client, env)
		if err != nil {
			return nil, err
		}
		h.cycles = append(h.cycles, cycle)
		if counter == nil {
			return h, h.acquireAll(ctx, client, env, make([]*recipes.Hold, n))
		}
		return h, h.measureCosts(ctx, client, env, n, before, *counter)
	}
}

// measureCosts acquires n locks, and records the memory, sessions and renewals that they need.
func (h *holderRunner) measureCosts(ctx context.Context, client *recipes.Client, env benchEnv, n int, before float64, c sessionCounter) error {
	few, many := make([]*recipes.Hold, min(fewLocks, n)), make([]*recipes.Hold, n-min(fewLocks, n))
	acquire := func(holds []*recipes.Hold) error {
		if err := h.acquireAll(ctx, client, env, holds); err != nil {
			return err
		}
		return retry.Sleep(ctx, holderTTL*3/4) // each long hold is verified once, within half of the TTL
	}
	if err := acquire(few); err != nil {
		return err
	}
	renewedFew, err := metricDelta(ctx, env.backend, c.renewalMetric, c.window)
	if err != nil {
		return err
	}
	live, heap := memoryUsage()
	if err := acquire(many); err != nil {
		return err
	}
	liveAfter, heapAfter := memoryUsage()
	renewed, err := metricDelta(ctx, env.backend, c.renewalMetric, c.window)
	if err != nil {
		return err
	}
	sessions, err := c.sessions(ctx, env)
	h.counts = []report.Count{
		{Name: bytesPerLock, Value: math.Round((liveAfter - live) / float64(len(many)))},
		{Name: heapPerLock, Value: math.Round((heapAfter - heap) / float64(len(many)))}, {Name: sessionsUsed, Value: sessions - before},
		{Name: renewalsFew, Value: renewedFew}, {Name: renewalsMany, Value: renewed},
	}
	return err
}

// acquireAll fills holds with locks and keeps them until close. Closing releases them individually, because ending the
// session would delete them all in one large transaction.
func (h *holderRunner) acquireAll(ctx context.Context, client *recipes.Client, env benchEnv, holds []*recipes.Hold) error {
	h.closers = append(h.closers, func() error {
		var g errgroup.Group
		g.SetLimit(maxInFlight)
		for _, hold := range holds {
			if hold != nil {
				g.Go(func() error { return hold.Unlock(context.Background()) })
			}
		}
		return g.Wait()
	})
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(maxInFlight)
	for i := range holds {
		g.Go(func() error {
			mutex, err := client.Mutex(fmt.Sprintf("%s/%d/%d", env.name, len(holds), i), nil)
			if err == nil {
				holds[i], err = mutex.Lock(ctx)
			}
			return err
		})
	}
	return g.Wait()
}

// metricDelta waits for d, and returns how much the metric increased.
func metricDelta(ctx context.Context, s backend, metric string, d time.Duration) (float64, error) {
	before, err := s.sum(ctx, metric)
	if err != nil {
		return 0, err
	}
	select {
	case <-time.After(d):
	case <-ctx.Done():
		return 0, ctx.Err()
	}
	after, err := s.sum(ctx, metric)
	return after - before, err
}

// memoryUsage runs the garbage collector and returns this process's memory use in bytes. live counts reachable objects,
// and heap also counts fragmentation. Both include the stacks.
func memoryUsage() (live, heap float64) {
	runtime.GC()
	runtime.GC() // finalizers and pools can keep objects alive for one cycle
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return float64(m.HeapAlloc + m.StackInuse), float64(m.HeapInuse + m.StackInuse)
}
