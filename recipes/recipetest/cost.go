package recipetest

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/quiet"
	"github.com/lockctl/lockctl/internal/testing/tier"
	"github.com/lockctl/lockctl/recipes"
)

func testCostOfCycle(t *testing.T, env *testEnv) {
	const cycles = 30
	m := mutex(t, env.client(t, Options{}), "cost")
	unlock(t, lock(t, m)) // opens the session and creates any persistent nodes
	env.waitForIdle(t)
	before, start := env.server.Cost(t), time.Now()
	for range cycles {
		unlock(t, lock(t, m))
	}
	cost := env.server.Cost(t).Sub(before)
	t.Logf("%d uncontended cycles: %+v", cycles, cost)
	require.Equal(t, env.limits.CycleCommits*cycles, cost.Commits, "commits")
	require.LessOrEqual(t, cost.Reads, env.limits.CycleReads*cycles+freezeReads(start), "reads")
	require.Zero(t, cost.Watches+cost.Events, "watches and events")
}

const (
	freezeInterval      = 2 * time.Second // how often a client that uses locks checks for freezes, at most
	readsPerFreezeCheck = 2               // some stores need only one
)

// freezeReads returns the reads that one client may have spent on freezes since start.
func freezeReads(start time.Time) int {
	return readsPerFreezeCheck * (1 + int(time.Since(start)/freezeInterval))
}

// waitForIdle waits until the server has received only renewals and polls for one second, so that one-time background requests
// do not skew a measurement. The caller must first wait for any requests that it expects.
func (env *testEnv) waitForIdle(t *testing.T) {
	t.Helper()
	last, since := env.server.Cost(t), time.Now()
	eventually(t, "a second with renewals only", func() bool {
		now := env.server.Cost(t)
		delta := now.Sub(last)
		delta.Renewals, delta.Polls = 0, 0
		if env.limits.RereadsHolds { // clients that renew out of phase never leave a second without reads
			delta.Reads = 0
		}
		if delta != (Cost{}) {
			last, since = now, time.Now()
		}
		return time.Since(since) > time.Second
	})
}

// waitForVerification is like waitForIdle, but first lets the clients of a real-time test verify their holds, which they
// do once. A driver that polls does that as part of each renewal.
func (env *testEnv) waitForVerification(t *testing.T) {
	t.Helper()
	if env.limits.PollInterval == 0 {
		time.Sleep(quiet.RealTimeTTL / 2) // the age of a hold is what triggers it
	}
	env.waitForIdle(t)
}

// withoutRereads subtracts the reads that Limits.RereadsHolds allows for clients with the given number of holds.
func (env *testEnv) withoutRereads(cost Cost, holds int) Cost {
	if env.limits.RereadsHolds {
		cost.Reads = max(0, cost.Reads-holds*(cost.Renewals+1))
	}
	return cost
}

// waitForCommits waits until the server has made at least the given number of commits since before.
func (env *testEnv) waitForCommits(t *testing.T, before Cost, commits int) {
	t.Helper()
	eventually(t, fmt.Sprint(commits, " commits"), func() bool {
		return env.server.Cost(t).Sub(before).Commits >= commits
	})
}

// testCostOfWakeUp checks that the cost of a handoff does not depend on the number of waiters. Every waiter has waited
// for over a second, so there are two writes: the release, and the new holder's record of when it acquired the lock.
// Each of them wakes one waiter.
func testCostOfWakeUp(t *testing.T, env *testEnv) {
	const waiters, writes = 100, 2
	const recheckReads, recheckWatches = 5, 3 // for a waiter to find that it is still blocked, and resume waiting
	first := env.client(t, Options{})
	clients := []*recipes.Client{first, env.client(t, Options{}), env.client(t, Options{})}
	hold := lock(t, mutex(t, first, "wake"))
	ctx, cancel := context.WithCancel(context.Background())
	granted := make(chan *recipes.Hold, waiters)
	var wg sync.WaitGroup
	for i := range waiters {
		m := mutex(t, clients[i%len(clients)], "wake")
		wg.Go(func() {
			if h, err := m.Lock(ctx); err == nil {
				granted <- h
			}
		})
	}
	env.waitForEntries(t, first, "wake", waiters+1)
	env.waitForIdle(t)
	var reads []int
	for range 5 {
		before := env.server.Cost(t)
		unlock(t, hold)
		hold = <-granted
		env.waitForCommits(t, before, writes)
		env.waitForIdle(t)
		cost := env.server.Cost(t).Sub(before)
		t.Logf("a release with waiters behind: %+v", cost)
		require.Equal(t, writes, cost.Commits, "commits")
		if env.limits.PollInterval == 0 || cost.Events != 0 { // otherwise, only the reads show how many waiters woke up
			require.Equal(t, writes, cost.Events, "wake-ups")
		}
		reads = append(reads, cost.Reads-freezeReads(time.Now())) // a waiter checks for a freeze before its grant
		require.LessOrEqual(t, cost.Watches, recheckWatches, "watches")
	}
	// A server can send a delete event just before its reads reflect the delete. A waiter that reads during that
	// window has to read again.
	slices.Sort(reads)
	require.LessOrEqual(t, reads[len(reads)/2], env.limits.WakeReads+recheckReads, "median reads")
	require.LessOrEqual(t, reads[len(reads)-1], env.limits.WakeReads+recheckReads+1, "reads")
	cancel()
	wg.Wait()
	unlock(t, hold)
	close(granted)
	for h := range granted { // granted concurrently with the cancellation
		unlock(t, h)
	}
	env.waitForEntries(t, first, "wake", 0)
}

func testCostOfIdling(t *testing.T, env *testEnv) {
	tier.RealTime(t)
	a, b := env.client(t, Options{}), env.client(t, Options{})
	hold := lock(t, mutex(t, a, "idle"))
	waiter := lockAsync(context.Background(), mutex(t, b, "idle"))
	env.waitForEntries(t, a, "idle", 2)
	env.waitForVerification(t)
	idle := func() (Cost, time.Duration) {
		before, start := env.server.Cost(t), time.Now()
		eventually(t, "four renewals", func() bool { return env.server.Cost(t).Sub(before).Renewals >= 4 })
		cost := env.withoutRereads(env.server.Cost(t).Sub(before), 1)
		cost.Renewals = 0
		return cost, time.Since(start)
	}
	cost, took := idle()
	if env.limits.PollInterval > 0 {
		require.LessOrEqual(t, cost.Polls, int(took/env.limits.PollInterval)+2, "polls in %v", took)
		cost.Polls = 0
	}
	require.Equal(t, Cost{}, cost, "holding and waiting send keep-alives only")
	unlock(t, hold)
	hold = waiter.Granted(t)
	if env.limits.PollInterval > 0 {
		env.waitForIdle(t)
		cost, _ = idle()
		require.Equal(t, Cost{}, cost, "holding sends keep-alives only")
	}
	unlock(t, hold)
}
