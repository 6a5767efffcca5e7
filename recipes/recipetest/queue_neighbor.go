package recipetest

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/recipes"
)

// testCostOfNeighborQueue checks that a worker sends no requests because of the items that are put into another queue.
// It is skipped if the driver's watches grow with the number of objects.
func testCostOfNeighborQueue(t *testing.T, env *testEnv) {
	if env.limits.ViewWatches == 0 {
		t.Skip("the driver has no watch that covers a prefix")
	}
	const puts, slack = 20, 4 // slack allows for occasional requests, such as counting the items
	producer := env.client(t, Options{})
	neighbor, err := recipes.NewQueue[int](producer, "neighbor", nil)
	require.NoError(t, err)
	requestsOfPuts := func() int {
		before := env.server.Cost(t)
		for i := range puts {
			put(t, neighbor, i, nil)
		}
		cost := env.server.Cost(t).Sub(before)
		return cost.Reads + cost.Watches
	}
	alone := requestsOfPuts()

	q := workQueue[int](t, env.client(t, Options{}), nil)
	put(t, q, 0, nil)
	ack(t, take(t, q)) // starts the watches
	worker := takeAsync(q)
	env.waitForIdle(t)
	for size := puts; size <= 2*puts; size += puts {
		require.LessOrEqual(t, requestsOfPuts(), alone+slack, "reads and watches with %d items in the other queue", size)
	}
	put(t, q, 1, nil)
	ack(t, worker.Granted(t))
}
