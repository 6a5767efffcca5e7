package main

import (
	"strings"
	"time"

	"github.com/lockctl/lockctl/bench/internal/report"
)

// etcdScaleScenarios returns the scenarios with many waiters, locks or viewers. They run on a single server.
func etcdScaleScenarios() []scenario {
	return []scenario{
		// A release sends two events, both to the successor.
		waitersScenario("10,000", []contender{
			{ours, report.Ours, openStampedeRunner(manyWaiters)},
			{oursFewWaiting, report.Floor, openWaitersRunner(fewWaiters, sharedEtcdConns, etcdEvents(), etcdEnqueueTimer)},
		}, report.AtMostCount(3, msToEnqueue, oursFewWaiting),
			report.CountsAtMost(report.Count{Name: eventsPerRelease, Value: 2}, report.Count{Name: requestsToJoin, Value: 8})),
		consoleScenario(contender{ours, report.Ours, openConsoleRunner(consoleLocks, dialEtcdClient, etcdURL, etcdWatchers)}),
		browserScenario(contender{ours, report.Ours, openBrowserRunner(browserLocks, browserViewers, dialEtcdClient, etcdURL)}),
		heldScenario("100,000", manyLocks, dialEtcdClient, etcdSessions),
	}
}

func zkScaleScenarios() []scenario {
	return []scenario{
		waitersScenario("1,000", []contender{
			{ours, report.Ours, openWaitersRunner(manyWaitersZK, dedicatedZKConns, zkEvents(), nil)},
			{oursFewWaiting, report.Floor, openWaitersRunner(fewWaiters, dedicatedZKConns, zkEvents(), nil)},
		}, report.CountsAtMost(report.Count{Name: eventsPerRelease, Value: 1})),
		consoleScenario(contender{ours, report.Ours, openConsoleRunner(consoleLocks, dialZKClient, zkURL, zkWatches)}),
		heldScenario("8,000", manyLocksZK, dialZKClient, zkSessions),
	}
}

// consoleScenario measures the cost and latency of streaming changes to console viewers.
func consoleScenario(console contender) scenario {
	return scenario{
		"watched-10000", "the console shows 10,000 locks to 4 viewers, with 1,000 changes per second", "update", 1,
		[]contender{console}, []report.Goal{
			report.CountsAtMost(report.Count{Name: consoleWatches, Value: 10}, report.Count{Name: consoleCPU, Value: 15}),
			report.CountsAtMost(report.Count{Name: missedChanges, Value: 0}), report.QuantileWithin(0.99, 250*time.Millisecond),
		},
	}
}

// browserScenario measures the console as an operator of a large fleet sees it.
func browserScenario(console contender) scenario {
	return scenario{
		"browsed-50000", "the console shows 50,000 locks to 200 viewers and a browser, with 1,000 changes per second", "painted update", 1,
		[]contender{console}, []report.Goal{
			report.QuantileWithin(0.99, 250*time.Millisecond),
			report.CountsAtMost(report.Count{Name: firstPageLoad, Value: 1000}, report.Count{Name: firstPageSize, Value: 200}, report.Count{Name: filterLatency, Value: 150}),
			report.CountsAtMost(report.Count{Name: consoleRSS, Value: 300}, report.Count{Name: pageHeap, Value: 60}, report.Count{Name: missedChanges, Value: 0}),
		},
	}
}

// waitersScenario measures the cost of many waiters for one lock.
func waitersScenario(count string, contenders []contender, goals ...report.Goal) scenario {
	return scenario{
		"waiters-" + strings.ReplaceAll(count, ",", ""), count + " sessions wait for one lock and acquire it in turn", "handoff", 1,
		contenders, goals,
	}
}

// heldScenario measures the cost of holding many locks, which does not depend on the cluster size.
func heldScenario(count string, n int, dial dialer, sessions sessionCounter) scenario {
	return scenario{
		"held-" + strings.ReplaceAll(count, ",", ""), "a process locks and unlocks while it holds " + count + " other locks", "cycle", 1,
		[]contender{{ours, report.Ours, openHolderRunner(n, dial, &sessions)}, {oursHoldingFew, report.Floor, openHolderRunner(fewLocks, dial, nil)}},
		[]report.Goal{report.CountsAtMost(report.Count{Name: sessionsUsed, Value: 1}), report.CountsAtMost(report.Count{Name: bytesPerLock, Value: 1536}),
			report.CountWithin(renewalsMany, renewalsFew, 1)},
	}
}
