package recipetest

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/recipes"
)

// testQueueLimit checks that a full queue refuses new items and nothing else.
func testQueueLimit(t *testing.T, env *testEnv) {
	ctx, c := testContext(t), env.client(t, Options{})
	_, err := recipes.NewQueue[int](c, "work", &recipes.QueueOptions{MaxItems: -1})
	require.ErrorIs(t, err, recipes.ErrInvalid)
	other, err := recipes.NewQueue[int](c, "work2", nil)
	require.NoError(t, err)
	fillQueue(t, other, 4) // must not count
	opts := &recipes.QueueOptions{MaxItems: 3, MaxAttempts: 1}
	q := workQueue[int](t, c, opts)
	for _, id := range []string{"a", "b", "c"} {
		put(t, q, 1, &recipes.PutOptions{ID: id})
	}
	require.NoError(t, take(t, q).Return(ctx, 0)) // makes "a" a dead letter

	for _, producer := range []*recipes.Queue[int]{q, workQueue[int](t, c, opts)} {
		for _, refused := range []*recipes.PutOptions{nil, {ID: "d"}, {ID: "d", Replace: true}} {
			result, err := producer.Add(ctx, 2, refused)
			require.ErrorIs(t, err, recipes.ErrFull)
			require.ErrorContains(t, err, "the limit is 3")
			require.False(t, result.Added)
		}
	}
	_, err = q.Add(ctx, 2, &recipes.PutOptions{ID: "b"})
	require.ErrorIs(t, err, recipes.ErrConflict)
	duplicate, err := q.Add(ctx, 1, &recipes.PutOptions{ID: "b"})
	require.NoError(t, err, "a retried Put finds its item")
	require.False(t, duplicate.Added)
	require.Equal(t, "b", duplicate.Found.ID)
	put(t, q, 2, &recipes.PutOptions{ID: "b", Replace: true})
	items, err := q.Items(ctx)
	require.NoError(t, err)
	require.Len(t, items, 3)
	require.Equal(t, []string{"b", "c", "a"}, []string{items[0].ID, items[1].ID, items[2].ID})
	require.Equal(t, 2, queueLen(t, q))
	require.NoError(t, q.Revive(ctx, "a"))

	ack(t, take(t, q))
	eventually(t, "room for an item", func() bool {
		_, err := q.Put(ctx, 3, nil)
		require.True(t, err == nil || errors.Is(err, recipes.ErrFull), "%v", err)
		return err == nil
	})
	_, err = q.Put(ctx, 4, nil)
	require.ErrorIs(t, err, recipes.ErrFull)
}

// fillQueue puts n items concurrently.
func fillQueue(t *testing.T, q *recipes.Queue[int], n int) {
	t.Helper()
	var added atomic.Int64
	var wg sync.WaitGroup
	for range 16 {
		wg.Go(func() {
			for added.Add(1) <= int64(n) {
				_, err := q.Put(testContext(t), 0, nil)
				assert.NoError(t, err)
			}
		})
	}
	wg.Wait()
}

// testCostOfBacklog checks that a producer rarely counts the items, and that a worker does not reread a large queue
// after slow work.
func testCostOfBacklog(t *testing.T, env *testEnv) {
	const slowWork = 2500 * time.Millisecond // longer than a worker watches a small queue
	var lists atomic.Int64
	trace := &recipes.Trace{Requested: func(_ context.Context, r recipes.RequestInfo) {
		if r.Op == "list" {
			lists.Add(1)
		}
	}}
	producer := workQueue[int](t, env.client(t, Options{Trace: trace}), nil)
	var requests []int
	for _, added := range []int{80, 240} {
		fillQueue(t, producer, added)
		c := env.client(t, Options{})
		q := workQueue[int](t, c, nil)
		item := take(t, q)
		time.Sleep(slowWork)
		before := env.server.Cost(t)
		ack(t, item)
		ack(t, take(t, q))
		cost := env.server.Cost(t).Sub(before)
		t.Logf("the next item after slow work, with %d more items: %+v", added, cost)
		require.Zero(t, cost.Watches, "watches")
		requests = append(requests, cost.Reads)
		require.NoError(t, c.Close())
	}
	require.LessOrEqual(t, requests[1], requests[0]+10, "reads, allowing for those of the watch")
	require.LessOrEqual(t, int(lists.Load()), 3, "counts during 320 puts")
}
