package jobtest

import (
	"testing"

	"github.com/lockctl/lockctl/internal/testing/suite"
	"github.com/lockctl/lockctl/recipes/recipetest"
)

// Run runs the suite. It calls start once, and all tests share the returned server.
func Run(t *testing.T, limits Limits, start func(t testing.TB) recipetest.Server) {
	suite.Run(t, start, serialTests(limits), tests)
}

// Names returns the names of all tests in the suite.
func Names() []string { return suite.Names(serialTests(Limits{}), tests) }

func serialTests(limits Limits) []suite.Test {
	return []suite.Test{
		{Name: "Cost", Run: func(t *testing.T, w *suite.Env) { testCost(t, w, limits) }},
	}
}

// Limits specify the maximum cost of a job on the store under test.
type Limits struct {
	TickReads int // reads for a tick's two updates of the state, in addition to their commits
}

var tests = []suite.Test{
	{Name: "OncePerTick", Run: testOncePerTick},
	{Name: "Skew", Run: testSkew},
	{Name: "ClockSetDuringWork", Run: testClockSetDuringWork},
	{Name: "BackendClock", Run: testBackendClock},
	{Name: "Rotate", Run: testRotate},
	{Name: "MinHold", Run: testMinHold},
	{Name: "AtMostOnceCrash", Run: testAtMostOnceCrash},
	{Name: "AtLeastOnceCrash", Run: testAtLeastOnceCrash},
	{Name: "Attempts", Run: testAttempts},
	{Name: "Panic", Run: testPanic},
	{Name: "Missed", Run: testMissed},
	{Name: "LongWork", Run: testLongWork},
	{Name: "ScheduleChange", Run: testScheduleChange},
	{Name: "ScheduleDiffers", Run: testScheduleDiffers},
	{Name: "ScheduleOfOlderHolder", Run: testScheduleOfOlderHolder},
	{Name: "LossPrecedesTakeover", Run: testLossPrecedesTakeover},
	{Name: "LateRecord", Run: testLateRecord},
	{Name: "LostReplies", Run: testLostReplies},
	{Name: "WaiterExpires", Run: testWaiterExpires},
	{Name: "EntryDeleted", Run: testEntryDeleted},
	{Name: "FencedOff", Run: testFencedOff},
	{Name: "Broken", Run: testBroken},
	{Name: "ReleaseRequest", Run: testReleaseRequest},
	{Name: "Shutdown", Run: testShutdown},
	{Name: "ShutdownUsesNoAttempt", Run: testShutdownUsesNoAttempt},
	{Name: "ShutdownAtTheTick", Run: testShutdownAtTheTick},
	{Name: "State", Run: testState},
	{Name: "Reset", Run: testReset},
	{Name: "Pause", Run: testPause},
	{Name: "Frozen", Run: testFrozen},
	{Name: "SuspendedTickIsSkipped", Run: testSuspendedTickIsSkipped},
	{Name: "RunNow", Run: testRunNow},
	{Name: "RunNowRaces", Run: testRunNowRaces},
	{Name: "RunNowAbandoned", Run: testRunNowAbandoned},
	{Name: "RunNowInterrupted", Run: testRunNowInterrupted},
	{Name: "NewerToken", Run: testNewerToken},
	{Name: "Invalid", Run: testInvalid},
	{Name: "Closed", Run: testClosed},
}
