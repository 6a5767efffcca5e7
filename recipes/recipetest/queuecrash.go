package recipetest

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/recipes"
)

// testQueueCrashingItem checks that only the item that kills its workers becomes a dead letter.
func testQueueCrashingItem(t *testing.T, env *testEnv) {
	const items, crashing = 3, 0
	ctx, opts := testContext(t), &recipes.QueueOptions{MaxAttempts: 4}
	observer := workQueue[int](t, env.client(t, Options{}), opts)
	for i := range items {
		put(t, observer, i, nil)
	}
	for range 2 { // one loss does not keep the items from running together
		c := env.client(t, Options{})
		q := workQueue[int](t, c, opts)
		for range items {
			take(t, q)
		}
		require.NoError(t, c.Close())
	}

	c := env.client(t, Options{})
	q := workQueue[int](t, c, opts)
	require.Equal(t, crashing, take(t, q).Value)
	put(t, observer, items, nil)
	fresh := take(t, q)
	require.Equal(t, items, fresh.Value, "the other suspects wait, but new items don't")
	ack(t, fresh)
	require.NoError(t, c.Close())

	for done := 1; done < items || queueLen(t, observer) > 0; {
		c := env.client(t, Options{})
		item, err := workQueue[int](t, c, opts).TakeRemaining(ctx)
		if err != nil {
			require.ErrorIs(t, err, recipes.ErrDeadLetters)
			require.Equal(t, items, done)
		} else if item.Value != crashing {
			require.Equal(t, 3, item.Attempt(), "waiting uses no attempt")
			ack(t, item)
			done++
		}
		require.NoError(t, c.Close())
	}
	dead, err := observer.DeadLetters(ctx)
	require.NoError(t, err)
	require.Len(t, dead, 1)
	require.Equal(t, crashing, dead[0].Value)
}
