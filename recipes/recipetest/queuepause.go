package recipetest

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/tier"
	"github.com/lockctl/lockctl/recipes"
)

// waitUntilPaused waits until Take times out on a paused queue that has items. A worker with an existing watch can
// receive an item before it sees the pause.
func waitUntilPaused[T any](t testing.TB, q *recipes.Queue[T]) {
	t.Helper()
	eventually(t, "the pause to take effect", func() bool {
		ctx, cancel := context.WithTimeout(context.Background(), 100*time.Millisecond)
		defer cancel()
		item, err := q.Take(ctx)
		if err == nil {
			require.NoError(t, item.Release(context.Background()))
			return false
		}
		require.ErrorIs(t, err, context.DeadlineExceeded)
		return true
	})
}

// testQueuePause pauses an empty queue, and checks that neither a waiting worker nor a later one receives an item.
func testQueuePause(t *testing.T, env *testEnv) {
	ctx := context.Background()
	a, b := env.client(t, Options{Label: "a"}), env.client(t, Options{Label: "b"})
	qa, qb := workQueue[string](t, a, nil), workQueue[string](t, b, nil)
	obs := env.observe(t)
	require.NoError(t, qa.Resume(ctx), "resuming a running queue succeeds")
	require.NoError(t, qa.Pause(ctx, &recipes.PauseOptions{Reason: "new mail server"}))
	obs.expect("queue work: paused by " + a.Owner().String() + " (new mail server); no items")

	taken := takeAsync(qb)
	put(t, qa, "first", nil)
	waitUntilPaused(t, qa)
	obs.expect("queue work: paused by " + a.Owner().String() + " (new mail server); 1 ready | waiter b")
	pause, err := qb.Paused(ctx)
	require.NoError(t, err)
	require.Equal(t, "a", pause.By.Label)
	require.Zero(t, pause.Until)
	require.Empty(t, obs.object("queue/work").State.(recipes.QueueState).Pause.IgnoredBy)

	require.NoError(t, qb.Resume(ctx))
	first := taken.Granted(t)
	require.NoError(t, qa.Pause(ctx, nil))
	put(t, qb, "second", nil)
	waitUntilPaused(t, qb)
	require.NoError(t, first.Context().Err())
	ack(t, first)

	require.ErrorIs(t, qa.Pause(ctx, &recipes.PauseOptions{For: -1}), recipes.ErrInvalid)
	eventually(t, "the queue to be removed", func() bool { // workers leave the wait queue in the background
		return a.Remove(ctx, recipes.KindQueue, "work") == nil
	})
	pause, err = qb.Paused(ctx)
	require.NoError(t, err)
	require.Nil(t, pause)
	put(t, qa, "third", nil)
	ack(t, take(t, qb))
}

// testQueuePauseEnds checks that a shortened pause expires, both for a worker that started before the pause and for
// one that started during it.
func testQueuePauseEnds(t *testing.T, env *testEnv) {
	tier.RealTime(t)
	const duration = 300 * time.Millisecond
	ctx := context.Background()
	a, b := env.client(t, Options{}), env.client(t, Options{})
	qa, qb := workQueue[int](t, a, nil), workQueue[int](t, b, nil)
	put(t, qa, 0, nil)
	ack(t, take(t, qa))
	for i, worker := range []*recipes.Queue[int]{qa, qb} {
		require.NoError(t, qa.Pause(ctx, &recipes.PauseOptions{For: time.Hour}))
		put(t, qa, i, nil)
		waitUntilPaused(t, worker)
		start := time.Now()
		require.NoError(t, qa.Pause(ctx, &recipes.PauseOptions{For: duration}))
		item := take(t, worker)
		require.GreaterOrEqual(t, time.Since(start), duration)
		ack(t, item)
		pause, err := qa.Paused(ctx)
		require.NoError(t, err)
		require.Nil(t, pause)
	}
}
