package recipetest

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/recipes"
)

// testQueueCloseSettles checks that Close completes the settlements whose callers did not wait.
func testQueueCloseSettles(t *testing.T, env *testEnv) {
	c := env.client(t, Options{})
	q, observer := workQueue[int](t, c, nil), workQueue[int](t, env.client(t, Options{}), nil)
	for i := range 3 {
		put(t, q, i, nil)
	}
	done, failed, released := take(t, q), take(t, q), take(t, q)
	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	_, _, _ = done.Ack(ctx), failed.Fail(ctx, time.Hour, recipes.Failure{Error: "busy"}), released.Release(ctx)
	require.NoError(t, c.Close())

	require.Equal(t, 2, queueLen(t, observer))
	item, err := observer.Item(testContext(t), failed.ID())
	require.NoError(t, err)
	require.Equal(t, "busy", item.LastError)
	require.Equal(t, 1, take(t, observer).Attempt())
}
