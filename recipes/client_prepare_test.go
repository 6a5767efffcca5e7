package recipes_test

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/driver"
	"github.com/lockctl/lockctl/recipes/memory"
)

func openAllowingUnavailable(t *testing.T, server *memory.Server) (_ *recipes.Client, warnings chan error) {
	warnings = make(chan error, 100)
	client, err := memory.Open(server, &memory.Options{Client: recipes.ClientOptions{
		AllowUnavailable: true, Trace: &recipes.Trace{Warned: func(_ context.Context, err error) { warnings <- err }},
	}})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, client.Close()) })
	return client, warnings
}

func TestPrepareToleratesOnlyOutages(t *testing.T) {
	t.Parallel()
	canceled, cancel := context.WithCancel(t.Context())
	cancel()
	for failure, ctx := range map[error]context.Context{
		recipes.ErrDenied: t.Context(), recipes.ErrInvalid: t.Context(), recipes.ErrUnavailable: canceled,
		errors.Join(recipes.ErrUnavailable, recipes.ErrNoStore): t.Context(),
	} {
		client, _ := openAllowingUnavailable(t, memory.NewServer())
		require.ErrorIs(t, client.Prepare(ctx, func(context.Context) error { return failure }), failure)
		require.ErrorIs(t, client.Ping(t.Context()), recipes.ErrClosed)
	}
}

func TestPrepareHoldsBackRequests(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		ctx, server := t.Context(), memory.NewServer()
		client, warnings := openAllowingUnavailable(t, server)
		var result atomic.Pointer[error]
		var attempts atomic.Int32
		result.Store(new(errors.Join(recipes.ErrUnavailable, context.DeadlineExceeded)))
		require.NoError(t, client.Prepare(ctx, func(context.Context) error {
			attempts.Add(1)
			return *result.Load()
		}))
		time.Sleep(5 * time.Minute)
		require.ErrorIs(t, client.Connect(ctx), recipes.ErrUnavailable)
		require.NotErrorIs(t, client.Ping(ctx), context.DeadlineExceeded)
		require.Len(t, warnings, 1)

		result.Store(new(errors.Join(recipes.ErrDenied, driver.ErrDenied)))
		attempts.Store(0)
		time.Sleep(5 * time.Minute)
		require.ErrorIs(t, client.Ping(ctx), recipes.ErrDenied)
		require.Less(t, attempts.Load(), int32(30))
		require.Len(t, warnings, 2)
		require.Zero(t, server.Counts())

		result.Store(new(error))
		attempts.Store(0)
		time.Sleep(time.Minute)
		require.NoError(t, client.Connect(ctx))
		require.EqualValues(t, 1, attempts.Load())
	})
}

func TestPrepareSuspendsWatches(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		for _, recovers := range []bool{true, false} {
			client, _ := openAllowingUnavailable(t, memory.NewServer())
			start := time.Now()
			require.NoError(t, client.Prepare(t.Context(), func(context.Context) error {
				if recovers && time.Since(start) > 10*time.Second {
					return nil
				}
				return recipes.ErrUnavailable
			}))
			time.AfterFunc(time.Minute, func() { client.Close() })
			seen := map[recipes.ChangeKind]bool{}
			for change, err := range client.Watch(t.Context(), recipes.Filter{}) {
				if err != nil {
					require.ErrorIs(t, err, recipes.ErrClosed)
				}
				seen[change.Kind] = true
			}
			require.True(t, seen[recipes.WatchLost])
			require.Equal(t, recovers, seen[recipes.WatchSynced])
		}
	})
}
