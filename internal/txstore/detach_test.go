package txstore_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/txmem"
	"github.com/lockctl/lockctl/internal/testing/txtest"
	"github.com/lockctl/lockctl/internal/txstore"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/driver"
)

// openWithHook returns a client that calls before ahead of each operation, and fails the operation with its error.
func openWithHook(t *testing.T, db *txmem.DB, before func(op string) error) *recipes.Client {
	backend := db.Backend()
	backend.Ops = txtest.Intercept(backend.Ops, func(ctx context.Context, op string, _ bool, send func(context.Context) (any, error)) (any, error) {
		if err := before(op); err != nil {
			return nil, err
		}
		return send(ctx)
	})
	c, err := txstore.NewClient(backend, nil)
	require.NoError(t, err)
	t.Cleanup(func() { _ = c.Close() })
	return c
}

func passAll(string) error { return nil }

func TestRetryDoesNotWaitBehindAHalfDetachedHold(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		db, opts := txmem.New(), &recipes.DetachedOptions{ID: "run"}
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		_, err := openWithHook(t, db, func(op string) error {
			if op == "Update" {
				return context.DeadlineExceeded
			}
			return nil
		}).AcquireDetached(ctx, "x", time.Hour, opts)
		require.ErrorIs(t, err, recipes.ErrUnavailable)

		start := time.Now()
		_, err = openWithHook(t, db, passAll).AcquireDetached(t.Context(), "x", time.Hour, opts)
		require.NoError(t, err)
		require.Less(t, time.Since(start), time.Minute)
	})
}

func TestDetachedHoldIsRenewedInAFullStore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		db := txmem.New()
		hold, err := openWithHook(t, db, passAll).AcquireDetached(t.Context(), "x", time.Minute, nil)
		require.NoError(t, err)
		full := openWithHook(t, db, func(op string) error {
			if op == "Update" {
				return driver.ErrRefused
			}
			return nil
		})
		_, err = full.RenewDetached(t.Context(), hold.Key, time.Hour)
		require.NoError(t, err)
		time.Sleep(time.Hour)
		released, err := full.ReleaseDetached(t.Context(), hold.Key)
		require.NoError(t, err)
		require.True(t, released)
	})
}

func TestRenewalCannotReplaceASeal(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		db := txmem.New()
		hold, err := openWithHook(t, db, passAll).AcquireDetached(t.Context(), "x", time.Hour, nil)
		require.NoError(t, err)
		renewer := openWithHook(t, db, func(op string) error {
			if op == "Update" { // a release seals the hold after the renewal has read it, and then fails
				_, _ = openWithHook(t, db, func(op string) error {
					if op == "Leave" {
						return driver.ErrDenied
					}
					return nil
				}).ReleaseDetached(t.Context(), hold.Key)
			}
			return nil
		})
		_, err = renewer.RenewDetached(t.Context(), hold.Key, 2*time.Hour)
		require.NoError(t, err)
		_, err = renewer.AttachDetached(t.Context(), hold.Key, 0)
		require.ErrorIs(t, err, recipes.ErrLost)
	})
}
