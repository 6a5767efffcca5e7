package main

import (
	"context"
	"fmt"
	"math"
	"time"

	"github.com/lockctl/lockctl/bench/internal/report"
	"github.com/lockctl/lockctl/internal/concurrency/retry"
)

// Names of the stats that a stampedeRunner adds.
const (
	requestsToJoin = "requests to join"
	secondsToJoin  = "seconds to join"
	secondsToDrain = "seconds to drain"
)

// A stampedeRunner is a waitersRunner on etcd whose clients all start at the same moment. Before the measured rounds, each of
// them acquires the lock once, which drains the queue.
type stampedeRunner struct {
	*waitersRunner
	counts []report.Count
}

// etcdRequests returns the metrics that count the requests other than watches and renewals.
func etcdRequests() (metrics []string) {
	for _, method := range []string{"Range", "Txn", "Put", "DeleteRange", "LeaseGrant", "LeaseTimeToLive", "MemberList"} {
		metrics = append(metrics, `grpc_server_msg_received_total{grpc_method="`+method+`",`)
	}
	return metrics
}

// openStampedeRunner returns an open function for a stampedeRunner with n clients.
func openStampedeRunner(n int) func(context.Context, benchEnv) (runner, error) {
	return func(ctx context.Context, env benchEnv) (runner, error) {
		r := &stampedeRunner{waitersRunner: newWaitersRunner(env, n, etcdEvents())}
		err := r.join(ctx)
		if err == nil {
			err = r.drain(ctx)
		}
		if err == nil {
			r.timeEnqueue, err = etcdEnqueueTimer(ctx, r.waitersRunner)
		}
		if err != nil {
			_ = r.close() // the first error is the one to report
			return nil, err
		}
		return r, nil
	}
}

// join starts all clients, and counts their requests until all of them are waiting.
func (r *stampedeRunner) join(ctx context.Context) error {
	open, err := sharedEtcdConns(r.waitersRunner)
	if err != nil {
		return err
	}
	before, err := r.env.backend.sum(ctx, etcdRequests()...)
	if err != nil {
		return err
	}
	start := time.Now()
	if err := r.startWaiters(ctx, open, len(r.clients)); err != nil {
		return err
	}
	took := time.Since(start)
	if err := retry.Sleep(ctx, 2*time.Second); err != nil { // a waiter reads its predecessor after it has joined
		return err
	}
	after, err := r.env.backend.sum(ctx, etcdRequests()...)
	r.record(requestsToJoin, (after-before)/float64(len(r.clients)))
	r.record(secondsToJoin, took.Seconds())
	return err
}

// drain passes the lock through the whole queue, and then refills the queue.
func (r *stampedeRunner) drain(ctx context.Context) error {
	start := time.Now()
	for i := range len(r.clients) - 1 {
		if _, err := r.handoff(ctx); err != nil {
			return fmt.Errorf("drain the wait queue: handoff %d: %w", i+1, err)
		}
	}
	r.record(secondsToDrain, time.Since(start).Seconds())
	for i := range r.clients {
		if i != r.current.waiter {
			r.enqueue(i)
		}
	}
	return r.awaitFullQueue(ctx)
}

func (r *stampedeRunner) record(name string, value float64) {
	r.counts = append(r.counts, report.Count{Name: name, Value: math.Round(value*10) / 10})
}

func (r *stampedeRunner) stats() []report.Count { return append(r.waitersRunner.stats(), r.counts...) }
