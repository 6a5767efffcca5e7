package etcd_test

import (
	"fmt"
	"os"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/lockctl/lockctl/election/electiontest"
	"github.com/lockctl/lockctl/internal/testing/soak"
	"github.com/lockctl/lockctl/job/jobtest"
	"github.com/lockctl/lockctl/ratelimit/ratelimittest"
	"github.com/lockctl/lockctl/recipes/recipetest"
)

func TestMain(m *testing.M) {
	code := m.Run()
	// Cluster members take longer to disconnect from each other than goleak waits.
	deadline := time.Now().Add(waitTimeout)
	for err := goleak.Find(); err != nil && code == 0; err = goleak.Find() {
		if time.Now().After(deadline) {
			fmt.Fprintln(os.Stderr, err)
			code = 1
		}
	}
	os.Exit(code)
}

func TestConformance(t *testing.T) {
	t.Parallel()
	limits := recipetest.Limits{CycleCommits: 2, CycleReads: 0, WakeReads: 1, TurnReads: 1, ViewWatches: 1, ItemCommits: 2}
	limits.Detached = &recipetest.DetachedLimits{
		Acquire: recipetest.Cost{Commits: 2}, Renew: recipetest.Cost{Commits: 1, Reads: 1},
		Release: recipetest.Cost{Commits: 2}, Handoff: recipetest.Cost{Commits: 5, Reads: 1},
	}
	recipetest.Run(t, limits, startHarness)
}

// clusterTests are the conformance tests that a lagging member could affect. A soak run includes all.
var clusterTests = []string{
	"Exclusion", "ExpireWhileWaiting", "LossComesFirst", "LostReplyToLock", "CutWhileWaiting", "RemovedByHand",
	"Watch", "Local", "RWExclusion", "SemaphoreLimitHolds", "Register", "RegisterWatchWhileReplaced", "Guard",
	"LatchCount", "DoubleBarrierRounds", "GroupWatch", "QueueWorkers", "PartitionMoves", "ObjectsLocks",
	"WatchThroughRestart", "CostOfCycle", "CostOfWakeUp",
}

// TestConformanceCluster runs the suite on three members. A wakeup can take a second read, because a lagging member may
// serve the first.
func TestConformanceCluster(t *testing.T) {
	t.Parallel()
	limits := recipetest.Limits{CycleCommits: 2, CycleReads: 0, WakeReads: 2, TurnReads: 1, ViewWatches: 1, ItemCommits: 2}
	recipetest.RunSome(t, limits, startClusterHarness, soak.Or(clusterTests, nil)...)
}

func TestElection(t *testing.T) {
	t.Parallel()
	electiontest.Run(t, startHarness)
}

func TestJob(t *testing.T) {
	t.Parallel()
	jobtest.Run(t, jobtest.Limits{TickReads: 2}, startHarness)
}

func TestRateLimit(t *testing.T) {
	t.Parallel()
	ratelimittest.Run(t, startHarness)
}
