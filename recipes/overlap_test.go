package recipes_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/overlap"
	"github.com/lockctl/lockctl/internal/testing/hookstore"
	"github.com/lockctl/lockctl/internal/testing/locktest"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/driver"
)

// prepare is a driver's setup, which ends with the given result once the requests that overlap with it have been sent.
func prepare(ctx context.Context, c *recipes.Client, hints overlap.Hints, result error) error {
	return c.Prepare(overlap.With(ctx, hints), func(ctx context.Context) error {
		overlap.Start(ctx)
		overlap.Start(ctx)
		synctest.Wait()
		return result
	})
}

func TestOnlyAClientThatLocksStartsEarly(t *testing.T) {
	t.Parallel()
	for locks, requests := range map[bool]int{false: 0, true: 1} {
		simulate(t, func(f faultTest) {
			requireSent := func(want int) {
				require.Equal(f, want, f.store.Sent("Connect", ""))
				require.Equal(f, want, f.store.Sent("List", driver.SpaceFreeze))
			}
			require.NoError(f, prepare(f.Context(), f.client, overlap.Hints{Locks: locks}, nil))
			requireSent(requests)
			locktest.Unlock(f, lock(f.T, f.client, "a"))
			requireSent(1)
		})
	}
}

// A server that was still starting can fail the early requests after the setup has succeeded.
func TestLockRepeatsEarlyRequestsThatFail(t *testing.T) {
	t.Parallel()
	simulate(t, func(f faultTest) {
		noError(f.other.Freeze(f.Context(), "a", &recipes.FreezeOptions{Reason: "test"}))
		f.store.Intercept(func(r hookstore.Request) hookstore.Hook {
			delay := map[hookstore.Request]time.Duration{
				{Method: "Connect", N: 1}:                         time.Second,
				{Method: "List", Space: driver.SpaceFreeze, N: 1}: 2 * time.Second,
			}[r]
			if delay == 0 {
				return nil
			}
			return func(context.Context, func() error) error {
				time.Sleep(delay)
				return errReset
			}
		})
		require.NoError(f, prepare(f.Context(), f.client, overlap.Hints{Locks: true}, nil))
		_, err := newMutex(f, f.client, "a", nil).Lock(f.within(time.Minute))
		require.ErrorIs(f, err, recipes.ErrHeld)
		require.Zero(f, f.store.Sent("Enter", driver.SpaceLock), "a frozen lock's queue stays empty")
	})
}

func TestEarlyReadLeavesWarningsToTheFirstLock(t *testing.T) {
	t.Parallel()
	for result, want := range map[error]int{recipes.ErrDenied: 0, nil: 1} {
		simulate(t, func(f faultTest) {
			warnings := make(chan error, 10)
			c := f.store.Open(f, &recipes.ClientOptions{Trace: &recipes.Trace{Warned: func(_ context.Context, err error) { warnings <- err }}})
			noError(f.otherStore.Swap(f.Context(), driver.Entry{Queue: driver.Queue{Space: driver.SpaceFreeze, Name: "freezes"}},
				[]byte(`{"value": [{"until": "soon", "target": "other"}]}`)))
			require.ErrorIs(f, prepare(f.Context(), c, overlap.Hints{Locks: true}, result), result)
			if result == nil {
				locktest.Unlock(f, lock(f.T, c, "a"))
			}
			require.Len(f, warnings, want)
		})
	}
}

func TestClientThatMayStartWithoutBackendSendsNothingEarly(t *testing.T) {
	t.Parallel()
	simulate(t, func(f faultTest) {
		c := f.store.Open(f, &recipes.ClientOptions{AllowUnavailable: true})
		require.NoError(f, prepare(f.Context(), c, overlap.Hints{Locks: true}, nil))
		require.Empty(f, f.store.Requests())
	})
}
