package zk

import (
	"context"
	"slices"
	"testing"

	"go.uber.org/goleak"

	"github.com/lockctl/lockctl/election/electiontest"
	"github.com/lockctl/lockctl/internal/testing/soak"
	"github.com/lockctl/lockctl/internal/testing/stress"
	"github.com/lockctl/lockctl/internal/testing/zkserver"
	"github.com/lockctl/lockctl/job/jobtest"
	"github.com/lockctl/lockctl/ratelimit/ratelimittest"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/recipetest"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func startSingleServer(t testing.TB) recipetest.Server { return newHarness(t, 1) }

var limits = recipetest.Limits{
	CycleCommits: 2, CycleReads: 1, WakeReads: 1, TurnReads: 4, ViewWatches: 1, ItemCommits: 2, Endings: true,
	Detached: &recipetest.DetachedLimits{
		Acquire: recipetest.Cost{Commits: 2, Reads: 2}, Renew: recipetest.Cost{Commits: 1, Reads: 1},
		Release: recipetest.Cost{Commits: 1, Reads: 2}, Handoff: recipetest.Cost{Commits: 2, Reads: 6},
	},
}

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
	"Watch", "RetainEnds", "RegisterLostReply", "Break", "Guard", "GroupLoss", "QueueClose", "QueueLostReply", "QueuePutManyReplace", "PartitionClose",
	"WatchThroughRestart", "CostOfCycle", "CostOfIdling", "CostOfSemaphore",
}

// TestConformanceOpen creates each client with Open, on its own go-zookeeper connection.
func TestConformanceOpen(t *testing.T) {
	t.Parallel()
	limits := limits
	limits.ViewWatches = 0 // indistinguishable from reads
	limits.RereadsHolds = true
	limits.Endings = false // needs a recursive watch
	// A user's connection cannot be reconnected, so it survives only a shorter outage.
	all := slices.DeleteFunc(recipetest.Names(), func(name string) bool { return name == "Outage" })
	recipetest.RunSome(t, limits, func(t testing.TB) recipetest.Server {
		h := newHarness(t, 1)
		h.useOpen = true
		return h
	}, soak.Or(userConnTests, all)...)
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

func TestStressLocks(t *testing.T) {
	soak.Heavy(t)
	stress.Locks(t, startStressStore(t))
}

func TestStressQueue(t *testing.T) {
	soak.Heavy(t)
	stress.Queue(t, startStressStore(t))
}

// startStressStore starts one server, or an ensemble in a soak run.
func startStressStore(t *testing.T) stress.Store {
	root := rootFor(t)
	return stress.Store{
		Addrs: zkserver.Start(t, soak.Or(1, 3)).Addrs(),
		Open: func(t *testing.T, _ int, addr string) *recipes.Client {
			return dial(t, "zk://"+addr+root, &Options{Client: recipes.ClientOptions{BreakGrace: waitTimeout}})
		},
	}
}

func BenchmarkMutex(b *testing.B) { recipetest.Benchmark(b, startBenchServer(b)) }

func BenchmarkRecipes(b *testing.B) { recipetest.BenchmarkRecipes(b, startBenchServer(b)) }

func BenchmarkElection(b *testing.B) { electiontest.Benchmark(b, startBenchServer(b)) }

// startBenchServer starts a server, and returns a function that dials it.
func startBenchServer(b *testing.B) func() (*recipes.Client, error) {
	url := "zk://" + zkserver.Start(b, 1).Addrs()[0]
	return func() (*recipes.Client, error) { return Dial(context.Background(), url, nil) }
}
