package zk

import (
	"testing"

	"go.uber.org/goleak"

	"github.com/lockctl/lockctl/election/electiontest"
	"github.com/lockctl/lockctl/internal/testing/soak"
	"github.com/lockctl/lockctl/job/jobtest"
	"github.com/lockctl/lockctl/ratelimit/ratelimittest"
	"github.com/lockctl/lockctl/recipes/recipetest"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func startSingleServer(t testing.TB) recipetest.Server { return newHarness(t, 1) }

var limits = recipetest.Limits{CycleCommits: 2, CycleReads: 1, WakeReads: 1, TurnReads: 4, ViewWatches: 1}

func TestConformance(t *testing.T) {
	t.Parallel()
	recipetest.Run(t, limits, startSingleServer)
}

// ensembleTests can behave differently on an ensemble, where one server can lag behind another. The soak runs all.
var ensembleTests = []string{
	"Exclusion", "ExpireWhileWaiting", "LossComesFirst", "LostReplyToLock", "CutWhileWaiting", "RemovedByHand",
	"Watch", "Local", "RWExclusion", "SemaphoreLimitHolds", "Register", "RegisterWatchWhileReplaced", "Guard",
	"LatchCount", "DoubleBarrierRounds", "GroupWatch", "QueueWorkers", "PartitionMoves", "ObjectsLocks",
	"RestartWhileWaiting", "CostOfCycle",
}

func TestConformanceEnsemble(t *testing.T) {
	t.Parallel()
	recipetest.RunSome(t, limits, func(t testing.TB) recipetest.Server { return newHarness(t, 3) }, soak.Or(ensembleTests, nil)...)
}

// userConnTests can behave differently on a user's connection, whose session outlives the client. The soak runs all.
var userConnTests = []string{
	"Exclusion", "Close", "NothingLeft", "Names", "ExpireWhileHolding", "ExpireWhileWaiting", "UnlockAfterLoss",
	"RenewalKeeps", "SlowConnect", "LossComesFirst", "LostReplyToLock", "LostReplyToUnlock", "CancelOnStalledLink", "CutWhileWaiting",
	"Watch", "RetainEnds", "RegisterLostReply", "Break", "Guard", "GroupLoss", "QueueClose", "PartitionClose",
	"WatchThroughRestart", "CostOfCycle", "CostOfIdling",
}

// TestConformanceOpen creates each client with Open, on its own go-zookeeper connection.
func TestConformanceOpen(t *testing.T) {
	t.Parallel()
	limits := limits
	limits.ViewWatches = 0 // indistinguishable from reads
	recipetest.RunSome(t, limits, func(t testing.TB) recipetest.Server {
		h := newHarness(t, 1)
		h.useOpen = true
		return h
	}, soak.Or(userConnTests, nil)...)
}

func TestElection(t *testing.T) {
	t.Parallel()
	electiontest.Run(t, startSingleServer)
}

func TestJob(t *testing.T) {
	t.Parallel()
	jobtest.Run(t, jobtest.Limits{TickReads: 6}, startSingleServer)
}

func TestRateLimit(t *testing.T) {
	t.Parallel()
	ratelimittest.Run(t, startSingleServer)
}
