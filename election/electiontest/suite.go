package electiontest

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/election"
	"github.com/lockctl/lockctl/internal/testing/locktest"
	"github.com/lockctl/lockctl/internal/testing/suite"
	"github.com/lockctl/lockctl/internal/testing/testwait"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/recipetest"
)

// name is the name of every election in the suite. Each test has its own root.
const name = "e/1"

// Run runs the suite. It calls start once, and all tests share the returned server.
func Run(t *testing.T, start func(t testing.TB) recipetest.Server) {
	suite.Run(t, start, serialTests, tests)
}

// Names returns the names of all tests in the suite.
func Names() []string { return suite.Names(serialTests, tests) }

var serialTests = []suite.Test{{Name: "Cost", Run: testCost}}

var tests = []suite.Test{
	{Name: "OneLeader", Run: testOneLeader},
	{Name: "Resign", Run: testResign},
	{Name: "ExpiredLeader", Run: testExpiredLeader},
	{Name: "LossPrecedesTakeover", Run: testLossPrecedesTakeover},
	{Name: "ExpiredCandidate", Run: testExpiredCandidate},
	{Name: "ExpiredBeforeElection", Run: testExpiredBeforeElection},
	{Name: "EntryDeleted", Run: testEntryDeleted},
	{Name: "CanceledCampaign", Run: testCanceledCampaign},
	{Name: "LostReplies", Run: testLostReplies},
	{Name: "FailuresWhileWaiting", Run: testFailuresWhileWaiting},
	{Name: "Drain", Run: testDrain},
	{Name: "DrainInTheBackground", Run: testDrainInTheBackground},
	{Name: "SameProcess", Run: testSameProcess},
	{Name: "Priority", Run: testPriority},
	{Name: "PriorityAfterFreeze", Run: testPriorityAfterFreeze},
	{Name: "Invalid", Run: testInvalid},
	{Name: "Observe", Run: testObserve},
	{Name: "ObserveUngranted", Run: testObserveUngranted},
	{Name: "ObserveAfterDisconnect", Run: testObserveAfterDisconnect},
	{Name: "ObserveManyChanges", Run: testObserveManyChanges},
	{Name: "Run", Run: testRun},
	{Name: "RunAgain", Run: testRunAgain},
	{Name: "RunDrains", Run: testRunDrains},
	{Name: "RunUnhealthy", Run: testRunUnhealthy},
	{Name: "RunLost", Run: testRunLost},
}

func newElection(t testing.TB, c *recipes.Client, o *election.Options) *election.Election {
	t.Helper()
	e, err := election.New(c, name, o)
	require.NoError(t, err)
	return e
}

// newCandidate returns a new client and its handle on the election.
func newCandidate(t testing.TB, env *suite.Env, label string) (*recipes.Client, *election.Election) {
	t.Helper()
	c := env.Client(t, recipetest.Options{Label: label})
	return c, newElection(t, c, nil)
}

func elect(t testing.TB, e *election.Election, value string) *election.Lead {
	t.Helper()
	lead, err := e.Campaign(testwait.Context(t), value)
	require.NoError(t, err)
	return lead
}

func resign(t testing.TB, lead *election.Lead) {
	t.Helper()
	require.NoError(t, lead.Resign(testwait.Context(t)))
}

// A campaign is a call to Campaign that runs in the background.
type campaign = locktest.Attempt[*election.Lead]

func startCampaign(ctx context.Context, e *election.Election, value string) *campaign {
	return locktest.Async(ctx, func(ctx context.Context) (*election.Lead, error) { return e.Campaign(ctx, value) })
}

func currentLeader(t testing.TB, e *election.Election) election.Leader {
	t.Helper()
	leader, err := e.Leader(testwait.Context(t))
	require.NoError(t, err)
	return leader
}

func requireNoLeader(t testing.TB, e *election.Election) {
	t.Helper()
	_, err := e.Leader(testwait.Context(t))
	require.ErrorIs(t, err, election.ErrNoLeader)
}
