package main

import (
	"context"
	"errors"
	"fmt"
	"math"
	"sync"
	"sync/atomic"
	"time"

	"go.etcd.io/etcd/api/v3/mvccpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"golang.org/x/sync/errgroup"

	"github.com/lockctl/lockctl/bench/internal/report"
	"github.com/lockctl/lockctl/etcd"
	"github.com/lockctl/lockctl/internal/concurrency/retry"
	"github.com/lockctl/lockctl/recipes"
)

// Numbers of waiters for one lock. Each waiter has its own session. ZooKeeper gets fewer, because each session needs a
// connection and each new waiter lists the queue.
const (
	fewWaiters    = 10
	manyWaiters   = 10_000
	manyWaitersZK = 1_000
)

// Names of the stats that a waitersRunner reports.
const (
	kibPerWaiter     = "KiB per waiter"
	msToEnqueue      = "ms to enqueue"
	eventsPerRelease = "events per release"
)

// waiterTTL is long so that renewing many sessions doesn't overload the machine.
const waiterTTL = 58 * time.Second

// A waitersRunner has many sessions in this process that wait for one lock. It measures the time from a release to the
// next grant. The previous holder then rejoins the queue.
type waitersRunner struct {
	clientSet
	env          benchEnv
	eventMetrics []string // server metrics that count watch events
	clients      []*recipes.Client
	mutexes      []*recipes.Mutex

	waitCtx     context.Context // canceled on close to end all waits
	waiting     sync.WaitGroup
	granted     chan grant
	failure     atomic.Pointer[error] // of the first wait that has failed
	current     grant                 // the current holder
	timeEnqueue func(ctx context.Context) (time.Duration, error)

	bytesPerWaiter float64
	enqueueTimes   []time.Duration
	eventCounts    []float64 // watch events per release
}

// A grant is the result of one waiter's Lock call.
type grant struct {
	waiter int
	hold   *recipes.Hold
	at     time.Time
	err    error
}

func (r *waitersRunner) returnsLatencies() {}

// A sessionOpener opens one waiter's session.
type sessionOpener func(ctx context.Context) (*recipes.Client, error)

// etcdEvents and zkEvents return the metrics that count the watch events sent by the servers.
func etcdEvents() []string { return []string{"etcd_debugging_mvcc_events_total"} }

func zkEvents() []string {
	return []string{
		"zk_sum_node_created_watch_count", "zk_sum_node_deleted_watch_count",
		"zk_sum_node_changed_watch_count", "zk_sum_node_children_watch_count",
	}
}

// openWaitersRunner returns an open function for a waitersRunner with n sessions. newEnqueue, which may be nil, returns
// a function that times how long one more session takes to join the queue, and then removes that session.
func openWaitersRunner(n int, newOpen func(r *waitersRunner) (sessionOpener, error), events []string,
	newEnqueue func(ctx context.Context, r *waitersRunner) (func(context.Context) (time.Duration, error), error),
) func(ctx context.Context, env benchEnv) (runner, error) {
	return func(ctx context.Context, env benchEnv) (runner, error) {
		r := newWaitersRunner(env, n, events)
		open, err := newOpen(r)
		if err == nil {
			err = r.startWaiters(ctx, open, maxInFlight)
		}
		if err == nil && newEnqueue != nil {
			r.timeEnqueue, err = newEnqueue(ctx, r)
		}
		if err != nil {
			_ = r.close() // the first error is the one to report
			return nil, err
		}
		return r, nil
	}
}

func newWaitersRunner(env benchEnv, n int, events []string) *waitersRunner {
	return &waitersRunner{
		env: env, eventMetrics: events,
		clients: make([]*recipes.Client, n), mutexes: make([]*recipes.Mutex, n), granted: make(chan grant, n+1),
	}
}

// startWaiters opens the sessions, atOnce at a time, adds each to the wait queue, and waits for the first grant.
func (r *waitersRunner) startWaiters(ctx context.Context, open sessionOpener, atOnce int) error {
	var cancel context.CancelFunc
	r.waitCtx, cancel = context.WithCancel(context.Background())
	r.closers = append(r.closers, func() error {
		cancel() // cancel all waits together, or each departure would make the next waiter reread the queue
		r.waiting.Wait()
		var g errgroup.Group
		g.SetLimit(maxInFlight)
		for _, client := range r.clients {
			if client != nil {
				g.Go(client.Close)
			}
		}
		return g.Wait()
	})
	before, _ := memoryUsage()
	g, openCtx := errgroup.WithContext(ctx)
	g.SetLimit(atOnce)
	for i := range r.clients {
		g.Go(func() (err error) {
			r.clients[i], err = open(openCtx)
			if err != nil {
				return err
			}
			r.mutexes[i], err = r.clients[i].Mutex(r.env.name, nil)
			if err == nil {
				r.enqueue(i)
			}
			return err
		})
	}
	if err := g.Wait(); err != nil {
		return err
	}
	if err := r.awaitFullQueue(ctx); err != nil {
		return err
	}
	after, _ := memoryUsage()
	r.bytesPerWaiter = (after - before) / float64(len(r.clients))
	return r.awaitGrant(ctx)
}

// enqueue starts waiter i's Lock call in the background.
func (r *waitersRunner) enqueue(i int) {
	r.waiting.Go(func() {
		hold, err := r.mutexes[i].Lock(r.waitCtx)
		if err != nil && r.waitCtx.Err() == nil {
			r.failure.CompareAndSwap(nil, &err)
		}
		if err == nil || r.waitCtx.Err() == nil {
			r.granted <- grant{i, hold, time.Now(), err}
		}
	})
}

// awaitFullQueue waits until every session is in the wait queue.
func (r *waitersRunner) awaitFullQueue(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, 2*cycleTimeout)
	defer cancel()
	pause := max(100*time.Millisecond, time.Duration(len(r.clients))*100*time.Microsecond) // each listing loads the server
	for {
		if err := r.failure.Load(); err != nil {
			return fmt.Errorf("a session could not join the wait queue: %w", *err)
		}
		lock, err := r.clients[0].Inspect(ctx, r.env.name)
		if err != nil || len(lock.Entries) >= len(r.clients) {
			return err
		}
		if err := retry.Sleep(ctx, pause); err != nil {
			return fmt.Errorf("only %d of %d sessions joined the wait queue: %w", len(lock.Entries), len(r.clients), err)
		}
	}
}

func (r *waitersRunner) awaitGrant(ctx context.Context) error {
	timer := time.NewTimer(cycleTimeout)
	defer timer.Stop()
	select {
	case r.current = <-r.granted:
		return r.current.err
	case <-timer.C:
		return fmt.Errorf("no waiter acquired the lock within %v", cycleTimeout)
	case <-ctx.Done():
		return ctx.Err()
	}
}

// handoff releases the lock, and returns the time until the next waiter acquired it.
func (r *waitersRunner) handoff(ctx context.Context) (time.Duration, error) {
	last, start := r.current, time.Now()
	if err := last.hold.Unlock(ctx); err != nil {
		return 0, err
	}
	if err := r.awaitGrant(ctx); err != nil {
		return 0, err
	}
	return r.current.at.Sub(start), nil
}

func (r *waitersRunner) measure(ctx context.Context, d time.Duration) ([]time.Duration, error) {
	var latencies []time.Duration
	for start := time.Now(); len(latencies) == 0 || time.Since(start) < d; {
		last := r.current.waiter
		span, err := r.handoff(ctx)
		if err != nil {
			return nil, err
		}
		latencies = append(latencies, span)
		r.enqueue(last)
	}
	return latencies, nil
}

// probe counts the watch events per release, and measures the time to join the queue.
func (r *waitersRunner) probe(ctx context.Context, d time.Duration) error {
	if err := r.awaitFullQueue(ctx); err != nil {
		return err
	}
	for range 3 {
		// After a long wait, a holder records its acquisition 100 ms later. That write is not part of a release, so let
		// it pass first, and stop counting before the next one.
		if err := retry.Sleep(ctx, 300*time.Millisecond); err != nil {
			return err
		}
		before, err := r.env.backend.sum(ctx, r.eventMetrics...)
		if err != nil {
			return err
		}
		last := r.current.waiter
		if _, err := r.handoff(ctx); err != nil {
			return err
		}
		if err := retry.Sleep(ctx, 50*time.Millisecond); err != nil { // allow time for unexpected events
			return err
		}
		after, err := r.env.backend.sum(ctx, r.eventMetrics...)
		if err != nil {
			return err
		}
		r.eventCounts = append(r.eventCounts, after-before)
		r.enqueue(last)
	}
	if err := r.awaitFullQueue(ctx); err != nil || r.timeEnqueue == nil {
		return err
	}
	for start := time.Now(); time.Since(start) < d; {
		took, err := r.timeEnqueue(ctx)
		if err != nil {
			return err
		}
		r.enqueueTimes = append(r.enqueueTimes, took)
	}
	return nil
}

func (r *waitersRunner) stats() []report.Count {
	most := 0.0
	for _, n := range r.eventCounts {
		most = max(most, n)
	}
	stats := []report.Count{{Name: eventsPerRelease, Value: most}}
	if len(r.clients) > fewWaiters { // with few waiters, shared memory such as connections dominates
		stats = append(stats, report.Count{Name: kibPerWaiter, Value: math.Round(r.bytesPerWaiter/1024*10) / 10})
	}
	if len(r.enqueueTimes) > 0 {
		stats = append(stats, report.Count{Name: msToEnqueue, Value: report.Median(r.enqueueTimes).Seconds() * 1000})
	}
	return stats
}

// sharedConns is the number of connections that the etcd sessions share.
const sharedConns = 8

// sharedEtcdConns returns a sessionOpener that spreads the sessions over sharedConns connections.
func sharedEtcdConns(r *waitersRunner) (sessionOpener, error) {
	shared := make([]*clientv3.Client, sharedConns)
	for i := range shared {
		var err error
		shared[i], err = dialEtcd(&r.clientSet, r.env)
		if err != nil {
			return nil, err
		}
	}
	var next atomic.Int64
	return func(ctx context.Context) (*recipes.Client, error) {
		return etcd.Open(ctx, shared[next.Add(1)%sharedConns], &etcd.Options{
			TTL: waiterTTL, Client: recipes.ClientOptions{ConnectTimeout: cycleTimeout, CloseTimeout: cycleTimeout},
		})
	}, nil
}

// dedicatedZKConns returns a sessionOpener that gives each session its own connection.
func dedicatedZKConns(r *waitersRunner) (sessionOpener, error) {
	return func(ctx context.Context) (*recipes.Client, error) { return dialZKClient(ctx, r.env, waiterTTL) }, nil
}

// etcdEnqueueTimer returns a function that adds one more session to the wait queue and removes it again. The function
// returns the time until a watch reported the new entry.
func etcdEnqueueTimer(ctx context.Context, r *waitersRunner) (func(context.Context) (time.Duration, error), error) {
	client, err := dialEtcdClient(ctx, r.env, sessionTTL)
	if err != nil {
		return nil, err
	}
	r.closers = append(r.closers, client.Close)
	if err := openSession(ctx, client, r.env.name+"-aside"); err != nil {
		return nil, err
	}
	mutex, err := client.Mutex(r.env.name, nil)
	if err != nil {
		return nil, err
	}
	raw, err := dialEtcd(&r.clientSet, r.env)
	if err != nil {
		return nil, err
	}
	ownPrefix := "/lockctl/lock/" + r.env.name + "/" + client.SessionID()
	return func(ctx context.Context) (took time.Duration, err error) {
		ctx, cancel := context.WithTimeout(ctx, cycleTimeout)
		defer cancel()
		watch := raw.Watch(ctx, ownPrefix, clientv3.WithPrefix(), clientv3.WithCreatedNotify())
		<-watch // the creation notification
		waitCtx, cancelWait := context.WithCancel(ctx)
		defer cancelWait()
		waited := make(chan error, 1)
		start := time.Now()
		go func() {
			_, err := mutex.Lock(waitCtx)
			waited <- err
		}()
		if err := expectEvent(ctx, watch, clientv3.EventTypePut); err != nil {
			return 0, fmt.Errorf("join the wait queue: %w", err)
		}
		took = time.Since(start)
		cancelWait()
		if err := <-waited; !errors.Is(err, context.Canceled) {
			return 0, fmt.Errorf("wait for the lock: %w", err)
		}
		if err := expectEvent(ctx, watch, clientv3.EventTypeDelete); err != nil {
			return 0, fmt.Errorf("leave the wait queue: %w", err)
		}
		return took, nil
	}, nil
}

// openSession forces client to open its session, by acquiring and releasing the named lock.
func openSession(ctx context.Context, client *recipes.Client, name string) error {
	mutex, err := client.Mutex(name, nil)
	if err != nil {
		return err
	}
	return mutexCycle(mutex)(ctx, func() {})
}

// expectEvent waits for the next watch response, which must contain exactly one event of the given type.
func expectEvent(ctx context.Context, watch clientv3.WatchChan, want mvccpb.Event_EventType) error {
	select {
	case resp := <-watch:
		if resp.Err() != nil || len(resp.Events) != 1 || resp.Events[0].Type != want {
			return fmt.Errorf("unexpected watch response: events %v, error %w", resp.Events, resp.Err())
		}
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}
