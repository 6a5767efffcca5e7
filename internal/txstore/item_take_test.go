package txstore_test

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/txmem"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/driver"
)

// TestAckDoesNotWaitForALaterTake has a worker finish while the request of another is in flight. That request is the last take,
// so the acknowledgment must then be sent alone.
func TestAckDoesNotWaitForALaterTake(t *testing.T) {
	for name, outcome := range map[string]error{"empty queue": nil, "failure": driver.ErrDenied} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				const flight = 10 * time.Millisecond
				var finished, alone atomic.Int64
				q, err := recipes.NewQueue[int](openWithHook(t, txmem.New(), func(op string) error {
					if op == "CompleteItems" {
						alone.Add(1)
					}
					if op != "TakeItems" || finished.Load() == 0 {
						return nil
					}
					time.Sleep(flight)
					return outcome
				}), "q", nil)
				require.NoError(t, err)
				_, err = q.PutMany(t.Context(), []recipes.PutItem[int]{{Value: 1}, {Value: 2}})
				require.NoError(t, err)

				start := time.Now()
				err = q.Work(t.Context(), func(_ context.Context, item *recipes.Item[int]) error {
					time.Sleep(time.Duration(item.Value) * time.Millisecond)
					finished.Add(1)
					return nil
				}, &recipes.WorkOptions{Concurrency: 2, Drain: true, Notify: func(e recipes.WorkEvent) { assert.NoError(t, e.Err) }})
				require.Equal(t, outcome == nil, err == nil, err)
				require.Less(t, time.Since(start), 10*flight)
				require.EqualValues(t, 1, alone.Load())
				left, err := q.Len(t.Context())
				require.NoError(t, err)
				require.Zero(t, left)
			})
		})
	}
}

func TestAckDoesNotWaitForAnIdleWorker(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		q, err := recipes.NewQueue[int](openWithHook(t, txmem.New(), passAll), "q", nil)
		require.NoError(t, err)
		_, err = q.Put(t.Context(), 1, nil)
		require.NoError(t, err)
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		start := time.Now()
		require.ErrorIs(t, q.Work(ctx, func(context.Context, *recipes.Item[int]) error {
			time.Sleep(time.Second) // the other slot starts waiting
			return nil
		}, &recipes.WorkOptions{Concurrency: 2, Notify: func(recipes.WorkEvent) { cancel() }}), context.Canceled)
		require.Equal(t, time.Second, time.Since(start))
	})
}
