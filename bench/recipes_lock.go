package main

import (
	"cmp"
	"context"
	"math"
	"slices"
	"time"

	"github.com/lockctl/lockctl/bench/internal/report"
)

// Names of the contenders and counts that the lock scenarios' goals refer to.
const (
	queuedMutex = "queued mutex"
	leaseMutex  = "lease mutex"
	outOfOrder  = "out of order, %"
)

// lockScenarios compares the FIFO mutex with the lease mutex.
func (s recipeStore) lockScenarios() []scenario {
	lease := fencedClient(s.url, s.dialLease)
	single, toLock, toUnlock := onLeaseStore, report.RequestsToLock, report.RequestsToUnlock
	if s.name == sqliteRecipes.name {
		single, toLock, toUnlock = onSQLite, commitsToLock, commitsToUnlock
	}
	return []scenario{
		{
			"lock", "one client locks and unlocks", "cycle", 1,
			[]contender{{queuedMutex, report.Ours, single(s.queuedMutex)}, {leaseMutex, report.Peer, single(lease)}},
			[]report.Goal{
				report.CountsAtMost(report.Count{Name: toLock, Value: 1}, report.Count{Name: toUnlock, Value: 1}),
				report.AtMost(2, leaseMutex),
			},
		},
		{
			"contention", "16 clients compete for one lock", "hold", 16,
			[]contender{{queuedMutex, report.Ours, contended(s.queuedMutex)}, {leaseMutex, report.Peer, contended(lease)}},
			[]report.Goal{
				// A client can be overtaken between its unlock and its next request, so even a FIFO lock exceeds 0.
				report.CountsAtMost(report.Count{Name: outOfOrder, Value: 5}),
				report.AtMost(1/0.8, leaseMutex),
			},
		},
	}
}

// queuedMutex is the storeDial for a FIFO mutex.
func (s recipeStore) queuedMutex(ctx context.Context, c *clientSet, env benchEnv, addrs []string) (cycleFunc, error) {
	client, err := s.connect(ctx, c, env, addrs)
	if err != nil {
		return nil, err
	}
	mutex, err := client.Mutex(env.name, nil)
	return mutexCycle(mutex), err
}

// A contendedSet is a clientSet that reports throughput and fairness.
type contendedSet struct{ *clientSet }

func contended(dial storeDial) openFunc {
	return isolated(func(ctx context.Context, env benchEnv) (runner, error) {
		r, err := onLeaseStore(dial)(ctx, env)
		if err != nil {
			return nil, err
		}
		return contendedSet{r.(*clientSet)}, nil
	})
}

func (c contendedSet) stats() []report.Count {
	rate := report.Count{Name: "holds per second", Value: perSecond(sorted(slices.Concat(c.grants...)), c.window)}
	return append([]report.Count{rate}, fairness(c.grants, c.window)...)
}

// fairness describes how evenly a lock served clients that request it again as soon as they release it. times holds each
// client's grant times. Clients stop after the window, so later grants count only toward the longest wait.
func fairness(times [][]time.Duration, window time.Duration) []report.Count {
	type grant struct {
		client int
		at     time.Duration
	}
	var grants []grant
	for client, own := range times {
		for _, at := range own {
			grants = append(grants, grant{client, at})
		}
	}
	slices.SortFunc(grants, func(a, b grant) int { return cmp.Compare(a.at, b.at) })
	previous := slices.Repeat([]int{-1}, len(times)) // the index of each client's previous grant
	served := make([]int, len(times))
	var total, overtaking, longestWait int
	for i, g := range grants {
		longestWait = max(longestWait, i-previous[g.client]-1)
		if g.at <= window {
			total++
			served[g.client]++
			if previous[g.client] != slices.Min(previous) {
				overtaking++
			}
		}
		previous[g.client] = i
	}
	percent := func(n int) float64 { return math.Round(1000*float64(n)/float64(max(total, 1))) / 10 }
	return []report.Count{
		{Name: outOfOrder, Value: percent(overtaking)},
		{Name: "longest wait, holds", Value: float64(longestWait)},
		{Name: "smallest share, %", Value: percent(slices.Min(served) * len(times))},
	}
}
