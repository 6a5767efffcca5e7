package recipes_test

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/memory"
)

func TestRemovedOnceIsNoLongerSwept(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var requests atomic.Int64
		client, err := memory.Open(memory.NewServer(), &memory.Options{Client: recipes.ClientOptions{Trace: &recipes.Trace{
			Requested: func(_ context.Context, r recipes.RequestInfo) {
				if r.Name != "" { // not a renewal
					requests.Add(1)
				}
			},
		}}})
		require.NoError(t, err)
		defer client.Close()
		once, err := recipes.NewOnce[int](client, "pay", &recipes.OnceOptions{Retention: time.Hour})
		require.NoError(t, err)
		for range 2 { // a later use starts the sweep again
			_, err = once.Do(t.Context(), "key", func(context.Context, *recipes.Hold) (int, error) { return 1, nil })
			require.NoError(t, err)
			synctest.Wait()
			requests.Store(0)
			time.Sleep(20 * time.Minute)
			require.NotZero(t, requests.Load())

			require.NoError(t, client.Remove(t.Context(), recipes.KindOnce, "pay"))
			time.Sleep(20 * time.Minute)
			requests.Store(0)
			time.Sleep(2 * time.Hour)
			require.Zero(t, requests.Load())
		}
	})
}

func TestRemoveOnceResultSparesARunningOperation(t *testing.T) {
	simulate(t, func(f faultTest) {
		once, err := recipes.NewOnce[int](f.client, "pay", &recipes.OnceOptions{Retention: time.Hour})
		require.NoError(f, err)
		_, err = once.Do(f.Context(), "key", func(context.Context, *recipes.Hold) (int, error) {
			_, err := f.other.RemoveOnceResult(f.Context(), "pay", "key")
			require.ErrorIs(f, err, recipes.ErrHeld)
			require.ErrorContains(f, err, "the operation is running")
			return 1, nil
		})
		require.NoError(f, err)
		_, err = f.other.RemoveOnceResult(f.Context(), "pay", "")
		require.ErrorIs(f, err, recipes.ErrInvalid)
	})
}
