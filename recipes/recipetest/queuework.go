package recipetest

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/quiet"
	"github.com/lockctl/lockctl/recipes"
)

// testQueueWorkResults drains a queue whose items cover each result of a handler.
func testQueueWorkResults(t *testing.T, env *testEnv) {
	q := workQueue[string](t, env.client(t, Options{}), &recipes.QueueOptions{MaxAttempts: 2})
	want := map[string][]string{
		"good": {"done 1"}, "flaky": {"failed 1", "done 2"}, "panic": {"failed 1", "dead 2"},
		"invalid": {"dead 1"}, "early": {"postponed 1", "postponed 1", "done 1"},
	}
	for id := range want {
		put(t, q, id, &recipes.PutOptions{ID: id})
	}
	var mu sync.Mutex
	var early atomic.Int32
	got := map[string][]string{}
	err := q.Work(testContext(t), func(_ context.Context, item *recipes.Item[string]) error {
		switch {
		case item.Value == "flaky" && item.Attempt() == 1:
			return errors.New("busy")
		case item.Value == "panic":
			panic("broken")
		case item.Value == "invalid":
			return fmt.Errorf("send: %w", recipes.NoRetry(errors.New("no address")))
		case item.Value == "early" && early.Add(1) <= 2:
			return recipes.RetryLater(time.Millisecond)
		}
		return nil
	}, &recipes.WorkOptions{
		Concurrency: 3, Drain: true, Backoff: recipes.ExponentialBackoff(time.Millisecond, time.Second),
		Notify: func(e recipes.WorkEvent) {
			mu.Lock()
			defer mu.Unlock()
			got[e.ID] = append(got[e.ID], fmt.Sprint(e.Kind, " ", e.Attempt))
		},
	})
	require.ErrorIs(t, err, recipes.ErrDeadLetters)
	for id := range want {
		require.ElementsMatch(t, want[id], got[id], id)
	}
	letter, err := q.Item(testContext(t), "invalid")
	require.NoError(t, err)
	require.Equal(t, "attempt 1 failed: send: no address", letter.Dead)
	letter, err = q.Item(testContext(t), "panic")
	require.NoError(t, err)
	require.Equal(t, "attempt 2 failed: panic: broken", letter.Dead)
	require.Contains(t, letter.Failures[0].Output, "testQueueWorkResults")
}

// testQueueWorkShutdown checks that a shutdown keeps finished work, and uses no attempt of unfinished work.
func testQueueWorkShutdown(t *testing.T, env *testEnv) {
	q := workQueue[int](t, env.client(t, Options{}), nil)
	for i := range 4 {
		put(t, q, i, nil)
	}
	ctx, shutDown := context.WithCancel(testContext(t))
	defer shutDown()
	var started atomic.Int32
	err := q.Work(ctx, func(ctx context.Context, _ *recipes.Item[int]) error {
		if started.Add(1) == 3 {
			shutDown()
			return nil
		}
		<-ctx.Done()
		return ctx.Err()
	}, &recipes.WorkOptions{Concurrency: 3, ShutdownTimeout: time.Millisecond})
	require.ErrorIs(t, err, context.Canceled)
	require.EqualValues(t, 3, started.Load())
	left := listItems(t, q)
	require.Len(t, left, 3)
	for _, item := range left {
		require.Zero(t, item.Attempts)
		require.Nil(t, item.Worker)
	}
}

// testQueueWorkOutlivesSession checks that a lost claim cancels the handler, and that the worker continues.
func testQueueWorkOutlivesSession(t *testing.T, env *testEnv) {
	c := env.client(t, Options{TTL: quiet.PromptTTL(t, env.server)})
	q := workQueue[int](t, c, nil)
	put(t, q, 1, nil)
	ctx, started, result := testContext(t), make(chan struct{}), make(chan error, 1)
	var kinds []recipes.WorkEventKind
	go func() {
		result <- q.Work(ctx, func(ctx context.Context, item *recipes.Item[int]) error {
			if item.Attempt() == 1 {
				close(started)
				<-ctx.Done()
			}
			return nil
		}, &recipes.WorkOptions{Drain: true, Notify: func(e recipes.WorkEvent) { kinds = append(kinds, e.Kind) }})
	}()
	await(t, started, "the first attempt")
	env.server.Expire(t, c.SessionID())
	require.NoError(t, <-result)
	require.Subset(t, kinds, []recipes.WorkEventKind{recipes.WorkUnsettled, recipes.WorkDone})
}
