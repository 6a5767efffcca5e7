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
	"github.com/lockctl/lockctl/internal/testing/txtest"
	"github.com/lockctl/lockctl/internal/txstore"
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

// TestStallUsesNoAttemptOfTheNextItem stalls the server during a handler. Afterwards, the server executes the requests that it has
// received, although their sender has stopped waiting.
func TestStallUsesNoAttemptOfTheNextItem(t *testing.T) {
	for stall := time.Second; stall < 25*time.Second; stall += time.Second {
		for _, shutdown := range []bool{false, true} {
			synctest.Test(t, func(t *testing.T) {
				db := txmem.New()
				var resumeAt atomic.Pointer[time.Time]
				backend := db.Backend()
				backend.Ops = txtest.Intercept(backend.Ops, stalledUntil(&resumeAt))
				c, err := txstore.NewClient(backend, nil)
				require.NoError(t, err)
				q, err := recipes.NewQueue[int](c, "q", nil)
				require.NoError(t, err)
				_, err = q.PutMany(t.Context(), []recipes.PutItem[int]{{Value: 1}, {Value: 2}})
				require.NoError(t, err)

				ctx, stop := context.WithCancel(t.Context())
				defer stop()
				var attempts []int // of the second item
				handle := func(_ context.Context, item *recipes.Item[int]) error {
					if item.Value == 2 {
						attempts = append(attempts, item.Attempt())
					} else if resumeAt.CompareAndSwap(nil, new(time.Now().Add(stall))) && shutdown {
						time.AfterFunc(time.Millisecond, stop)
					}
					return nil
				}
				options := &recipes.WorkOptions{Drain: true, ShutdownTimeout: -1, Notify: func(recipes.WorkEvent) {}}
				require.ErrorIs(t, q.Work(ctx, handle, options), ctx.Err())
				_ = c.Close() // may fail during the stall

				time.Sleep(time.Minute)
				q, err = recipes.NewQueue[int](openWithHook(t, db, passAll), "q", nil)
				require.NoError(t, err)
				require.NoError(t, q.Work(t.Context(), handle, options))
				require.Equal(t, []int{1}, attempts, "stall of %v, shutdown: %v", stall, shutdown)
			})
		}
	}
}

func stalledUntil(resumeAt *atomic.Pointer[time.Time]) txtest.Interceptor {
	return func(ctx context.Context, _ string, _ bool, send func(context.Context) (any, error)) (any, error) {
		at := resumeAt.Load()
		if at == nil || !time.Now().Before(*at) {
			return send(ctx)
		}
		var reply any
		done := make(chan error, 1)
		time.AfterFunc(time.Until(*at), func() {
			var err error
			reply, err = send(context.WithoutCancel(ctx))
			done <- err
		})
		select {
		case err := <-done:
			return reply, err
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}
