package txstore

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/concurrency/retry"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/driver"
)

func always(result bool) func(context.Context) bool {
	return func(context.Context) bool { return result }
}

func TestMissingSchemaIsTemporaryOnlyDuringRestore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		warnings := 0
		r := restoreTracker{lacksTable: always(false), warn: func(context.Context, error) { warnings++ }}
		permanent := func(err error, restoring bool) bool {
			r.restoring = always(restoring)
			return isPermanent(r.convert(t.Context(), err))
		}
		missing := errors.Join(recipes.ErrInvalid, recipes.ErrNoStore)
		require.True(t, permanent(missing, false), "the schema has never worked")
		require.False(t, permanent(nil, false))
		require.True(t, permanent(recipes.ErrInvalid, true))
		require.True(t, permanent(driver.ErrDenied, false))
		require.False(t, permanent(driver.ErrDenied, true))
		for start := time.Now(); time.Since(start) <= maxRestore; time.Sleep(time.Second) {
			require.False(t, permanent(missing, true))
		}
		require.True(t, permanent(missing, true))
		time.Sleep(2 * restoreGap)
		require.False(t, permanent(nil, false))
		require.False(t, permanent(missing, false), "this is another restore")
		require.False(t, permanent(driver.ErrDenied, false), "the grants come last")
		time.Sleep(restoreGrace)
		require.True(t, permanent(driver.ErrDenied, false))
		require.False(t, permanent(context.DeadlineExceeded, false), "a table is locked while it is loaded")
		for start := time.Now(); time.Since(start) < restoreGrace; time.Sleep(retry.DefaultMax) {
			require.False(t, permanent(missing, false), "this is its next step")
		}
		require.True(t, permanent(missing, false), "nothing restores the schema")
		time.Sleep(2 * restoreGap)
		require.True(t, permanent(missing, false), "the schema has not returned")
		require.Equal(t, 2, warnings)
	})
}

func TestDroppedSchemaIsPermanentForInfrequentRequests(t *testing.T) {
	for _, interval := range []time.Duration{2 * stepGap, 2 * restoreGap, 2 * maxRestore} {
		synctest.Test(t, func(t *testing.T) {
			r := restoreTracker{restoring: always(false), lacksTable: always(true), warn: func(context.Context, error) {}}
			missing := errors.Join(recipes.ErrInvalid, recipes.ErrNoStore)
			require.NoError(t, r.convert(t.Context(), nil))
			for start := time.Now(); time.Since(start) < restoreGrace; time.Sleep(interval) {
				require.NotErrorIs(t, r.convert(t.Context(), missing), recipes.ErrInvalid, interval)
				require.NoError(t, r.convert(t.Context(), nil), "a request that uses other tables")
			}
			for range 2 {
				require.ErrorIs(t, r.convert(t.Context(), missing), recipes.ErrInvalid, interval)
				require.NoError(t, r.convert(t.Context(), nil))
				time.Sleep(interval)
			}
		})
	}
}

func TestRepairedSchemaGetsANewGracePeriod(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := restoreTracker{restoring: always(false), lacksTable: always(false), warn: func(context.Context, error) {}}
		missing := errors.Join(recipes.ErrInvalid, recipes.ErrNoStore)
		for range 2 {
			require.NoError(t, r.convert(t.Context(), nil))
			require.NotErrorIs(t, r.convert(t.Context(), missing), recipes.ErrInvalid)
			time.Sleep(restoreGrace)
			require.ErrorIs(t, r.convert(t.Context(), missing), recipes.ErrInvalid)
		}
	})
}

func TestSuccessDuringARestoreDoesNotRestartIt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		warnings := 0
		r := restoreTracker{restoring: always(true), lacksTable: always(false), warn: func(context.Context, error) { warnings++ }}
		for range 2 {
			require.NoError(t, r.convert(t.Context(), nil))
			require.ErrorIs(t, r.convert(t.Context(), recipes.ErrNoStore), restoreError{})
		}
		require.Equal(t, 1, warnings)
	})
}
