package main

import (
	"context"
	"fmt"
	"time"

	"github.com/lockctl/lockctl/bench/internal/report"
)

// A group is the set of scenarios that run on one backend.
type group struct {
	name, title string
	nodes       int
	start       func(ctx context.Context, w *workspace, nodes int) (backend, error)
	scenarios   []scenario
}

// A scenario is a workload that several contenders run.
type scenario struct {
	name, title string
	operation   string // the name of the timed operation
	clients     int
	contenders  []contender
	goals       []report.Goal
}

// groups returns all scenarios, with an etcd and a ZooKeeper group for each cluster size.
func groups(nodes []int) []group {
	var all []group
	for _, n := range nodes {
		suffix, title := "", ""
		if n > 1 {
			suffix, title = fmt.Sprint(n), fmt.Sprintf(", %d servers", n)
		}
		onEtcd, onZK := etcdScenarios(), append(zkScenarios(), zkRecipeScenarios()...)
		if n == 1 { // the scale scenarios stress the client and a single server
			onEtcd, onZK = append(onEtcd, etcdScaleScenarios()...), append(onZK, zkScaleScenarios()...)
			onEtcd = append(onEtcd, ordersScenario(lockctlOrdersOnEtcd, etcdMutex, concurrencyOrders, 1.5),
				longWaitScenario(lockctlOnEtcd, etcdMutex, concurrencyMutex))
			onZK = append(onZK, ordersScenario(lockctlOrdersOnZK, zkLock, goZooKeeperOrders, 2),
				longWaitScenario(lockctlOnZK, zkLock, goZooKeeperLock))
		}
		all = append(all,
			group{"etcd" + suffix, "etcd" + title, n, startEtcd, onEtcd},
			group{"zookeeper" + suffix, "ZooKeeper" + title, n, startZK, onZK},
		)
	}
	return append(all, storeGroups()...)
}

func scenarioNames(groups []group) []string {
	var all []string
	for _, g := range groups {
		for _, s := range g.scenarios {
			all = append(all, g.name+"/"+s.name)
		}
	}
	return all
}

// Names of the contenders that goals refer to.
const (
	ours         = "lockctl"
	etcdMutex    = "concurrency.Mutex"
	zkLock       = "go-zookeeper Lock"
	bare         = "bare client"
	sameCommits  = "same commits"
	sameRequests = "same requests"
	etcdElection = "concurrency.Election"
	curatorLatch = "Curator LeaderLatch"

	oursHoldingFew = "lockctl, 10 locks"
	oursFewWaiting = "lockctl, 10 waiters"
)

// Explanations that the report prints for missed goals.
const (
	whyCycle = "lockctl acquires the lock with a transaction that also reads the wait queue, which is slower than a put. The request " +
		"also runs in a separate goroutine, so that the call can return when its context is canceled"
	whyHandoffBaseline = "the baseline's clients know their order in advance. lockctl reads the wait queue on every acquisition, or once in up to " +
		"32 acquisitions if the queue is long, and creates a watch whenever its predecessor is a different session"
	whyHandoff2  = "a handoff takes two commits, one to release and one to rejoin the wait queue, and etcd usually flushes them separately"
	whyHandoff16 = "both libraries need two commits per handoff, and those commits alone take at least about a fifth of concurrency.Mutex's time"
	whyHandoff64 = "with this many clients, both libraries spend their time on the same two commits and on reads. concurrency.Mutex waits " +
		"up to 100 ms for a watch event, but that wait overlaps with the other clients' holds"
	whyZKCycle      = "every contender makes two sequential writes. lockctl lists the wait queue along with the first write, and waits for that reply too"
	whyZKHandoff    = "lockctl and go-zookeeper send the same requests. With few clients, a lockctl waiter also watches its own node, which saves a listing later"
	whyRedisCycle   = "lockctl also stores a fencing token and the owner's metadata, and publishes each release"
	whyRedisHandoff = "the other library's waiter sleeps while the holder repeatedly reacquires the lock. lockctl polls more often, and stores each owner's metadata"
	whyZKElection   = "a new lockctl leader makes an extra write to publish its term, and Curator does not"
)

func etcdScenarios() []scenario {
	lockctl := contender{ours, report.Ours, inProcess(lockctlOnEtcd)}
	stock := contender{etcdMutex, report.Peer, inProcess(concurrencyMutex)}
	floor := ringContender(bare)
	many := []contender{lockctl, stock, floor, ringContender(sameCommits)}
	return []scenario{
		{
			"cycle", "one client locks and unlocks", "cycle", 1, []contender{lockctl, stock, {bare, report.Floor, inProcess(bareEtcd)}},
			[]report.Goal{report.CountsAtMost(report.Count{Name: "commits", Value: 2}, report.Count{Name: "reads", Value: 0}),
				report.AtMost(1, etcdMutex), report.AtMost(1.1, bare).Because(whyCycle)},
		},
		{
			"handoff-2", "two clients compete for one lock", "handoff", 2, []contender{lockctl, stock, floor},
			[]report.Goal{report.AtMost(1.15, bare).Because(whyHandoffBaseline), report.Faster(30, etcdMutex).Because(whyHandoff2)},
		},
		{
			"handoff-16", "16 clients compete for one lock", "handoff", 16, many,
			[]report.Goal{report.AtMost(1.15, sameCommits).Because(whyHandoffBaseline), report.Faster(5, etcdMutex).Because(whyHandoff16)},
		},
		{
			"handoff-64", "64 clients compete for one lock", "handoff", 64, many,
			[]report.Goal{report.AtMost(1.15, sameCommits).Because(whyHandoffBaseline), report.Faster(1.5, etcdMutex).Because(whyHandoff64)},
		},
		{
			"inside-64", "64 goroutines compete for one lock (concurrency.Mutex uses 64 sessions)", "handoff", 64,
			[]contender{{ours, report.Ours, lockctlSharedMutex}, stock},
			[]report.Goal{report.Faster(10, etcdMutex)},
		},
		{
			"retained", "one client repeatedly locks and unlocks an uncontended lock, with Retain", "cycle", 1,
			[]contender{{ours, report.Ours, lockctlRetained}},
			[]report.Goal{report.TimeWithin(2 * time.Microsecond),
				report.CountsAtMost(report.Count{Name: "commits", Value: 0}, report.Count{Name: "reads", Value: 0})},
		},
		{
			"command", "the CLI runs a command while holding a lock", "command", 1,
			[]contender{
				{"lockctl hold NAME -- true", report.Ours, lockctlHold},
				{"etcdctl lock NAME true", report.Peer, etcdctlLock},
				{"true, without a lock", report.Floor, unlockedCommand},
			},
			nil,
		},
		{
			"election", "the leader resigns and the other candidate takes over", "handover", 2,
			[]contender{{ours, report.Ours, inProcess(lockctlElection(dialEtcdClient))}, {etcdElection, report.Peer, inProcess(concurrencyElection)}},
			[]report.Goal{report.AtMost(1, etcdElection)},
		},
	}
}

func zkScenarios() []scenario {
	contenders := []contender{
		{ours, report.Ours, inProcess(lockctlOnZK)},
		{zkLock, report.Peer, inProcess(goZooKeeperLock)},
		{"Curator InterProcessMutex", report.Peer, curator("CuratorMutex")},
		{"kazoo Lock", report.Peer, kazoo("kazoo_lock.py")},
		{bare, report.Floor, inProcess(bareZK)},
	}
	scenarios := []scenario{{
		"cycle", "one client locks and unlocks", "cycle", 1, contenders,
		[]report.Goal{report.CountsAtMost(report.Count{Name: "commits", Value: 2}, report.Count{Name: "reads", Value: 1}),
			report.AtMostBest(0.9).Because(whyZKCycle), report.AtMost(1.1, bare).Because(whyZKCycle)},
	}}
	for _, n := range []int{2, 16, 64} {
		scenarios = append(scenarios, scenario{
			fmt.Sprintf("handoff-%d", n), fmt.Sprintf("%d clients compete for one lock", n), "handoff", n, contenders,
			[]report.Goal{report.AtMostBest(1).Because(whyZKHandoff)},
		})
	}
	return append(scenarios, scenario{
		"election", "the leader resigns and the other candidate takes over", "handover", 2,
		[]contender{{ours, report.Ours, inProcess(lockctlElection(dialZKClient))}, {curatorLatch, report.Peer, curator("CuratorLatch")},
			{sameRequests, report.Floor, inProcess(sameElectionOnZK)}},
		[]report.Goal{report.AtMost(1, curatorLatch).Because(whyZKElection), report.AtMost(1.15, sameRequests)},
	})
}
