package ratelimittest

import (
	"testing"

	"github.com/lockctl/lockctl/internal/testing/suite"
	"github.com/lockctl/lockctl/recipes/recipetest"
)

// Run runs the suite. It calls start once, and all tests share the returned server.
func Run(t *testing.T, start func(t testing.TB) recipetest.Server) {
	suite.Run(t, start, serialTests, tests)
}

// Names returns the names of all tests in the suite.
func Names() []string { return suite.Names(serialTests, tests) }

var serialTests = []suite.Test{
	{Name: "CostLeased", Run: testCostLeased},
	{Name: "CostExact", Run: testCostExact},
	{Name: "CostOfNewKeys", Run: testCostOfNewKeys},
	{Name: "Restart", Run: testRestart},
	{Name: "GeneratedTraces", Run: testGeneratedTraces},
}

var tests = []suite.Test{
	{Name: "UpperBound", Run: testUpperBound},
	{Name: "PageLoad", Run: testPageLoad},
	{Name: "RoundRobinRefills", Run: testRoundRobinRefills},
	{Name: "RetryAfter", Run: testRetryAfter},
	{Name: "HoardThenBurst", Run: testHoardThenBurst},
	{Name: "CrashLosesTokens", Run: testCrashLosesTokens},
	{Name: "Partition", Run: testPartition},
	{Name: "CloseReturnsTokens", Run: testCloseReturnsTokens},
	{Name: "IdleReturnsTokens", Run: testIdleReturnsTokens},
	{Name: "AllTokensAreUsed", Run: testAllTokensAreUsed},
	{Name: "ExactCount", Run: testExactCount},
	{Name: "Window", Run: testWindow},
	{Name: "QuietIsNotStarved", Run: testQuietIsNotStarved},
	{Name: "LargeRequests", Run: testLargeRequests},
	{Name: "WaitInOrder", Run: testWaitInOrder},
	{Name: "ExactWithWaiters", Run: testExactWithWaiters},
	{Name: "ReserveAndCancel", Run: testReserveAndCancel},
	{Name: "ColdStart", Run: testColdStart},
	{Name: "OutageClosed", Run: testOutageClosed},
	{Name: "OutageOpen", Run: testOutageOpen},
	{Name: "OutageDecay", Run: testOutageDecay},
	{Name: "OutageWait", Run: testOutageWait},
	{Name: "SlowStore", Run: testSlowStore},
	{Name: "LostReplies", Run: testLostReplies},
	{Name: "RateChanges", Run: testRateChanges},
	{Name: "ModeChanges", Run: testModeChanges},
	{Name: "StoredConfigWins", Run: testStoredConfigWins},
	{Name: "Keys", Run: testKeys},
	{Name: "KeysAreEvicted", Run: testKeysAreEvicted},
	{Name: "KeysAreShared", Run: testKeysAreShared},
	{Name: "OneTimeKeysAreDeleted", Run: testOneTimeKeysAreDeleted},
	{Name: "KeysInUseStay", Run: testKeysInUseStay},
	{Name: "PruneKeys", Run: testPruneKeys},
	{Name: "KeysSpareOtherLimiters", Run: testKeysSpareOtherLimiters},
	{Name: "KeyOverride", Run: testKeyOverride},
	{Name: "Take", Run: testTake},
	{Name: "Inspect", Run: testInspect},
	{Name: "Concurrency", Run: testConcurrency},
	{Name: "Unset", Run: testUnset},
	{Name: "ForeignValue", Run: testForeignValue},
	{Name: "Invalid", Run: testInvalid},
	{Name: "Closed", Run: testClosed},
	{Name: "ConcurrentClose", Run: testConcurrentClose},
	{Name: "ConcurrencyChanges", Run: testConcurrencyChanges},
	{Name: "OnChangeUsesTheLimiter", Run: testOnChangeUsesTheLimiter},
	{Name: "LongNames", Run: testLongNames},
	{Name: "LongDurations", Run: testLongDurations},
}
