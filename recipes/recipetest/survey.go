package recipetest

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/locktest"
	"github.com/lockctl/lockctl/recipes"
)

// RunSurveyor runs the tests for a driver that implements driver.Surveyor, in addition to [Run]. They check that
// the number of requests for a semaphore, a reader or a double barrier does not grow with the number of holders.
func RunSurveyor(t *testing.T, server Server) {
	const small, large = 5, 65
	const slack = (large - small) / 3 // for requests that depend on timing
	for name, measure := range map[string]func(*testing.T, *testEnv, int) Cost{
		"CostOfFreePermit":    costOfFreePermit,
		"CostOfPermitHandoff": costOfPermitHandoff,
		"CostOfReader":        costOfReader,
		"CostOfBarrierMember": costOfBarrierMember,
	} {
		t.Run(name, func(t *testing.T) {
			few, many := measure(t, newTestEnv(t, server), small), measure(t, newTestEnv(t, server), large)
			t.Logf("with %d holders: %+v; with %d: %+v", small, few, large, many)
			requests := func(c Cost) int { return c.Commits + c.Reads + c.Watches + c.Other }
			require.Less(t, requests(many), requests(few)+slack, "requests")
		})
	}
}

// fillSemaphore has one client acquire n permits one by one, and returns the last hold and another client's semaphore.
func fillSemaphore(t *testing.T, env *testEnv, limit, n int) (last *recipes.Hold, other *recipes.Semaphore) {
	s := semaphore(t, env.client(t, Options{}), "pool", limit)
	other = semaphore(t, env.client(t, Options{}), "pool", limit)
	unlock(t, acquire(t, other, 1))
	for range n {
		last = acquire(t, s, 1)
	}
	return last, other
}

// costOfFreePermit measures acquiring the last permits in each way, and failing to acquire more.
func costOfFreePermit(t *testing.T, env *testEnv, holders int) Cost {
	_, s := fillSemaphore(t, env, holders+3, holders)
	before := env.server.Cost(t)
	acquire(t, s, 2)
	locktest.Lock(t, s.TryLock)
	_, err := s.TryLock(testContext(t))
	require.ErrorIs(t, err, recipes.ErrHeld)
	return env.server.Cost(t).Sub(before)
}

// costOfPermitHandoff measures waiting for a permit and receiving it.
func costOfPermitHandoff(t *testing.T, env *testEnv, holders int) Cost {
	last, s := fillSemaphore(t, env, holders, holders)
	before := env.server.Cost(t)
	waiter := lockAsync(context.Background(), s)
	env.waitForCommits(t, before, 1)
	env.waitForIdle(t)
	require.True(t, waiter.Waiting())
	unlock(t, last)
	waiter.Granted(t)
	return env.server.Cost(t).Sub(before)
}

// costOfReader measures joining the readers of a lock in each way.
func costOfReader(t *testing.T, env *testEnv, readers int) Cost {
	m := rwmutex(t, env.client(t, Options{}), "shared")
	for range readers {
		rlock(t, m)
	}
	before := env.server.Cost(t)
	rlock(t, m)
	locktest.Lock(t, m.TryRLock)
	return env.server.Cost(t).Sub(before)
}

// costOfBarrierMember measures the start of a round, and returns its reads per member.
func costOfBarrierMember(t *testing.T, env *testEnv, members int) Cost {
	b := doubleBarrier(t, env.client(t, Options{}), "round", members)
	before := env.server.Cost(t)
	var entering []*enterAttempt
	for range members {
		entering = append(entering, enterAsync(context.Background(), b))
	}
	for _, e := range entering {
		e.Granted(t)
	}
	return Cost{Reads: env.server.Cost(t).Sub(before).Reads / members}
}
