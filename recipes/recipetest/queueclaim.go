package recipetest

import (
	"context"
	"slices"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/recipes"
)

// testCostOfItem checks what a worker pays for each item of a backlog. It compares medians, because a worker on a busy
// machine may see a stale item or rejoin the wait queue.
func testCostOfItem(t *testing.T, env *testEnv) {
	const samples = 9
	wantCommits, wantRequests := 6, 7 // with separate writes, and parent nodes
	if env.limits.ItemCommits != 0 {
		wantCommits, wantRequests = env.limits.ItemCommits, env.limits.ItemCommits+1
	}
	var sent atomic.Int64
	trace := &recipes.Trace{Requested: func(_ context.Context, r recipes.RequestInfo) {
		if r.Op != "renew" {
			sent.Add(1)
		}
	}}
	q := workQueue[int](t, env.client(t, Options{Trace: trace}), nil)
	length := 0
	for _, backlog := range []int{2 * samples, 6 * samples} {
		for ; length < backlog; length++ {
			put(t, q, length, nil)
		}
		var commits, requests []int
		for range samples {
			before, sentBefore := env.server.Cost(t), sent.Load()
			ack(t, take(t, q))
			length--
			requests = append(requests, int(sent.Load()-sentBefore))
			commits = append(commits, env.server.Cost(t).Sub(before).Commits)
		}
		t.Logf("backlog of %d: commits %v, requests %v", backlog, commits, requests)
		slices.Sort(commits)
		slices.Sort(requests)
		require.LessOrEqual(t, commits[samples/2], wantCommits, "median commits with a backlog of %d", backlog)
		require.LessOrEqual(t, requests[samples/2], wantRequests, "median requests with a backlog of %d", backlog)
	}
}

// testQueueTokens checks that the fencing tokens of an ID increase, whichever way its previous claim ended.
func testQueueTokens(t *testing.T, env *testEnv) {
	ctx, opts := testContext(t), &recipes.PutOptions{ID: "same"}
	observer := env.client(t, Options{})
	queues := []*recipes.Queue[int]{workQueue[int](t, observer, nil), workQueue[int](t, env.client(t, Options{}), nil)}
	again := func(item *recipes.Item[int]) error {
		ack(t, item)
		_, err := queues[0].Put(ctx, 0, opts)
		return err
	}
	put(t, queues[0], 0, opts)
	var last uint64
	for i, step := range []struct {
		attempt int
		end     func(*recipes.Item[int]) error
	}{
		{1, again},
		{1, func(item *recipes.Item[int]) error { return item.Release(ctx) }},
		{1, func(item *recipes.Item[int]) error { return item.Return(ctx, 0) }},
		{2, again},
		{1, func(item *recipes.Item[int]) error { return item.Ack(ctx) }},
	} {
		item := take(t, queues[i%len(queues)])
		require.Equal(t, step.attempt, item.Attempt(), "the attempt in step %d", i)
		require.Greater(t, item.Token(), last, "the token in step %d", i)
		objects, err := observer.Objects(ctx, recipes.Filter{Kinds: []recipes.Kind{recipes.KindQueue}})
		require.NoError(t, err)
		require.Equal(t, item.Token(), objects[0].Holders()[0].Token, "the token that observers see in step %d", i)
		last = item.Token()
		require.NoError(t, step.end(item))
		require.Error(t, item.Context().Err(), "the context after step %d", i)
	}
	require.Zero(t, queueLen(t, queues[0]))
}
