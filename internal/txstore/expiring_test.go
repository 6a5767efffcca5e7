package txstore_test

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/txmem"
	"github.com/lockctl/lockctl/internal/testing/txtest"
	"github.com/lockctl/lockctl/internal/txstore"
	"github.com/lockctl/lockctl/recipes"
)

// interceptedQueue returns a queue whose writes go through around.
func interceptedQueue(t *testing.T, db *txmem.DB, around func(send func() (any, error)) (any, error)) *recipes.Queue[int] {
	backend := db.Backend()
	backend.Ops = txtest.Intercept(backend.Ops, func(ctx context.Context, op string, _ bool, send func(context.Context) (any, error)) (any, error) {
		if op != "Swap" && op != "CreateItems" && op != "SwapItems" {
			return send(ctx)
		}
		return around(func() (any, error) { return send(t.Context()) })
	})
	c, err := txstore.NewClient(backend, nil)
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, c.Close()) })
	q, err := recipes.NewQueue[int](c, "q", nil)
	require.NoError(t, err)
	return q
}

func TestLateCreationHasExpiredWhenItsCallReturns(t *testing.T) {
	for name, put := range map[string]func(context.Context, *recipes.Queue[int]) error{
		"Put": func(ctx context.Context, q *recipes.Queue[int]) error {
			_, err := q.Put(ctx, 1, nil)
			return err
		},
		"PutMany": func(ctx context.Context, q *recipes.Queue[int]) error {
			_, err := q.PutMany(ctx, make([]recipes.PutItem[int], 2))
			return err
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var late func() (any, error)
				q := interceptedQueue(t, txmem.New(), func(send func() (any, error)) (any, error) {
					late = send
					return nil, errors.New("connection reset")
				})
				require.ErrorIs(t, put(t.Context(), q), recipes.ErrUnavailable)
				time.Sleep(time.Microsecond)
				_, err := late()
				require.ErrorIs(t, err, txstore.ErrExpired)
			})
		})
	}
}

func TestCreationSurvivesSlowLinksAndClockJumps(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		db := txmem.New()
		var latency time.Duration
		var fault error
		q := interceptedQueue(t, db, func(send func() (any, error)) (any, error) {
			time.Sleep(latency)
			reply, err := send()
			if fault != nil {
				return nil, fault
			}
			return reply, err
		})
		put := func() time.Duration {
			start := time.Now()
			_, err := q.Put(t.Context(), 1, nil)
			require.NoError(t, err)
			return time.Since(start)
		}
		put()
		db.StepClock(time.Hour)
		require.Zero(t, put())
		latency = 3 * time.Second
		require.Equal(t, 2*latency, put())
		latency, fault = 0, errors.New("connection reset")
		require.Zero(t, put(), "a request that has arrived need not expire")
		n, err := q.Len(t.Context())
		require.NoError(t, err)
		require.Equal(t, 4, n)
	})
}
