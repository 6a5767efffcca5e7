package recipetest

import (
	"context"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/recipes"
)

// DetachedLimits declares the commits and the reads of the operations on a detached hold. The reads are a maximum.
type DetachedLimits struct {
	Acquire Cost // of a free lock, with an ID
	Renew   Cost // with the same duration
	Release Cost
	Handoff Cost // a release and the next acquisition, however many wait
}

func testCostOfDetached(t *testing.T, env *testEnv) {
	limits := env.limits.Detached
	if limits == nil {
		t.Skip("the driver declares no limits")
	}
	c := env.client(t, Options{})
	var hold recipes.DetachedHold
	var err error
	acquire := func() {
		hold, err = c.AcquireDetached(testContext(t), "cost", time.Hour, &recipes.DetachedOptions{ID: "run"})
	}
	release := func() { _, err = c.ReleaseDetached(testContext(t), hold.Key) }
	// measure checks the cheapest of a few runs, because a client also checks for freezes and overdue entries now and then.
	measure := func(name string, want Cost, prepare, step func()) {
		var reads []int
		start := time.Now()
		for range 3 {
			prepare()
			require.NoError(t, err)
			before := env.server.Cost(t)
			step()
			require.NoError(t, err)
			env.waitForCommits(t, before, want.Commits)
			cost := env.server.Cost(t).Sub(before)
			t.Logf("%s: %+v", name, cost)
			require.Equal(t, want.Commits, cost.Commits, name)
			reads = append(reads, cost.Reads)
		}
		if time.Since(start) > 2*freezeInterval { // every run may have checked for freezes
			want.Reads += readsPerFreezeCheck
		}
		require.LessOrEqual(t, slices.Min(reads), want.Reads, name)
	}
	settled := func(step func(), cost Cost) func() {
		return func() {
			before := env.server.Cost(t)
			step()
			env.waitForCommits(t, before, cost.Commits)
		}
	}
	acquire() // opens the session and creates any persistent nodes
	env.waitForIdle(t)
	measure("acquire", limits.Acquire, settled(release, limits.Release), acquire)
	measure("renew", limits.Renew, func() {}, func() { _, err = c.RenewDetached(testContext(t), hold.Key, time.Hour) })
	measure("try a held lock", Cost{Reads: 2}, func() {}, func() {
		_, tryErr := c.AcquireDetached(testContext(t), "cost", time.Hour, &recipes.DetachedOptions{Try: true})
		require.ErrorIs(t, tryErr, recipes.ErrHeld)
	})
	settled(release, limits.Release)()
	measure("release", limits.Release, acquire, release)

	ctx, cancel := context.WithCancel(t.Context())
	var wg sync.WaitGroup
	defer wg.Wait()
	defer cancel()
	acquire()
	granted, waiting := make(chan recipes.DetachedHold, 800), 0
	for _, waiters := range []int{50, cap(granted)} {
		for ; waiting < waiters; waiting++ {
			wg.Go(func() {
				if next, err := c.AcquireDetached(ctx, "cost", time.Hour, nil); err == nil {
					granted <- next
				}
			})
		}
		env.waitForEntries(t, c, "cost", waiters+1)
		env.waitForIdle(t)
		measure("handoff", limits.Handoff, func() {}, func() {
			release()
			hold, waiting = <-granted, waiting-1
			env.waitForIdle(t)
		})
	}
}
