package main

import (
	"strings"
	"time"

	"github.com/lockctl/lockctl/bench/internal/report"
)

// etcdScale are the scenarios with many of something, on one server.
func etcdScale() []scenario {
	return []scenario{
		waiters("10,000", []contender{
			{ours, report.Ours, crowdOf(manyWaiters, overFew, etcdEvents(), enterEtcd)},
			{oursFewWaiting, report.Floor, crowdOf(fewWaiters, overFew, etcdEvents(), enterEtcd)},
		}, report.AtMostCount(3, msToEnter, oursFewWaiting), report.Costs(report.Count{What: eventsEach, Each: 2})), // both for the next one
		watching(contender{ours, report.Ours, watchedOf(watchedLocks, dialEtcdClient, etcdURL, etcdWatchers)}),
		browsing(contender{ours, report.Ours, browsedOf(browsedObjects, browsedViewers, dialEtcdClient, etcdURL)}),
		held("100,000", manyLocks, dialEtcdClient, etcdSessions),
	}
}

func zkScale() []scenario {
	return []scenario{
		waiters("1,000", []contender{
			{ours, report.Ours, crowdOf(manyWaitersZK, eachItsOwn, zkEvents(), nil)},
			{oursFewWaiting, report.Floor, crowdOf(fewWaiters, eachItsOwn, zkEvents(), nil)},
		}, report.Costs(report.Count{What: eventsEach, Each: 1})),
		watching(contender{ours, report.Ours, watchedOf(watchedLocks, dialZKClient, zkURL, zkWatches)}),
		held("8,000", manyLocksZK, dialZKClient, zkSessions),
	}
}

// watching is what it takes to show what happens.
func watching(console contender) scenario {
	return scenario{
		"watched-10000", "the console shows 10,000 locks to 4 viewers, with 1,000 changes per second", "update", 1,
		[]contender{console}, []report.Goal{
			report.Costs(report.Count{What: consoleWatches, Each: 10}, report.Count{What: consoleCPU, Each: 15}),
			report.Costs(report.Count{What: unseenChanges, Each: 0}), report.Mostly(0.99, 250*time.Millisecond),
		},
	}
}

// browsing is what operators see of a large fleet.
func browsing(console contender) scenario {
	return scenario{
		"browsed-50000", "the console shows 50,000 locks to 200 viewers and a browser, with 1,000 changes per second", "painted update", 1,
		[]contender{console}, []report.Goal{
			report.Mostly(0.99, 250*time.Millisecond),
			report.Costs(report.Count{What: firstPage, Each: 1000}, report.Count{What: bytesToFirst, Each: 200}, report.Count{What: filterTime, Each: 150}),
			report.Costs(report.Count{What: consoleRSS, Each: 300}, report.Count{What: pageHeap, Each: 60}, report.Count{What: unseenChanges, Each: 0}),
		},
	}
}

// waiters is what it costs that many wait for one lock.
func waiters(many string, contenders []contender, goals ...report.Goal) scenario {
	return scenario{
		"waiters-" + strings.ReplaceAll(many, ",", ""), many + " sessions wait for one lock and acquire it in turn", "handoff", 1,
		contenders, goals,
	}
}

// held is what it costs to hold many locks. That is the same whatever the size of the
// service.
func held(many string, n int, dial dialer, sessions sessionCounter) scenario {
	return scenario{
		"held-" + strings.ReplaceAll(many, ",", ""), "a process locks and unlocks while it holds " + many + " other locks", "cycle", 1,
		[]contender{{ours, report.Ours, holderOf(n, dial, &sessions)}, {oursHoldingFew, report.Floor, holderOf(fewLocks, dial, nil)}},
		[]report.Goal{report.Costs(report.Count{What: holdsSessions, Each: 1}), report.Costs(report.Count{What: bytesPerLock, Each: 1536}),
			report.NoMore(renewalsMany, renewalsFew, 1)},
	}
}
