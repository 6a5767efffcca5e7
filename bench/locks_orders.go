package main

import (
	"context"
	"fmt"
	"slices"
	"sync/atomic"

	"github.com/lockctl/lockctl/bench/internal/report"
	"github.com/lockctl/lockctl/etcd"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/zk"
)

// In this scenario, a service locks each order: its goroutines share one connection, and never use a name twice.

// ordersRoot keeps the scenario's many names out of the listings of other scenarios.
const ordersRoot = "/orders"

// ordersScenario returns the scenario for one store, with the goal of being faster than the peer by a factor.
func ordersScenario(lockctl namedCycleOpener, peerName string, peer namedCycleOpener, factor float64) scenario {
	return scenario{
		"orders", "256 goroutines of one client lock and unlock a new name each time", "cycle", 256,
		[]contender{{ours, report.Ours, withNewNames(lockctl)}, {peerName, report.Peer, withNewNames(peer)}},
		[]report.Goal{report.Faster(factor, peerName)},
	}
}

// A namedCycleOpener connects a client, and returns a function that provides the cycle of any lock.
type namedCycleOpener func(ctx context.Context, c *clientSet, env benchEnv) (func(name string) cycleFunc, error)

func withNewNames(open namedCycleOpener) func(context.Context, benchEnv) (runner, error) {
	return func(ctx context.Context, env benchEnv) (runner, error) {
		c := &clientSet{}
		cycleOf, err := open(ctx, c, env)
		if err != nil {
			_ = c.close() // the first error is the one to report
			return nil, err
		}
		var names atomic.Int64
		c.cycles = slices.Repeat([]cycleFunc{func(ctx context.Context, granted func()) error {
			return cycleOf(fmt.Sprint(env.name, "-", names.Add(1)))(ctx, granted)
		}}, env.clients)
		return struct{ runner }{c}, nil // hides the statistics of handoffs
	}
}

func lockctlOrdersOnEtcd(ctx context.Context, c *clientSet, env benchEnv) (func(string) cycleFunc, error) {
	client, err := etcd.Dial(ctx, etcdURL(env), &etcd.Options{TTL: sessionTTL, Root: ordersRoot})
	return namedMutexCycles(c, client, err)
}

func lockctlOrdersOnZK(ctx context.Context, c *clientSet, env benchEnv) (func(string) cycleFunc, error) {
	client, err := zk.Dial(ctx, zkURL(env), &zk.Options{TTL: sessionTTL, Root: ordersRoot})
	return namedMutexCycles(c, client, err)
}

func namedMutexCycles(c *clientSet, client *recipes.Client, dialErr error) (func(string) cycleFunc, error) {
	if dialErr != nil {
		return nil, dialErr
	}
	c.closers = append(c.closers, client.Close)
	return func(name string) cycleFunc {
		mutex, err := client.Mutex(name, nil)
		if err != nil {
			return func(context.Context, func()) error { return err }
		}
		return mutexCycle(mutex)
	}, nil
}

func concurrencyOrders(_ context.Context, c *clientSet, env benchEnv) (func(string) cycleFunc, error) {
	session, err := dialSession(c, env)
	return func(name string) cycleFunc { return concurrencyCycle(session, name) }, err
}

func goZooKeeperOrders(ctx context.Context, c *clientSet, env benchEnv) (func(string) cycleFunc, error) {
	conn, err := dialZK(ctx, c, env)
	return func(name string) cycleFunc { return goZooKeeperCycle(conn, name) }, err
}
