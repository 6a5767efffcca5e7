package recipes_test

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/hookstore"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/driver"
)

// These tests check that a Once deletes or replaces nothing too early.

// A steppedStore reports records as a day old, as after a forward step of the store's clock.
type steppedStore struct{ *hookstore.Store }

func (s steppedStore) List(ctx context.Context, scope driver.Scope) ([]driver.Entry, error) {
	entries, err := s.Store.List(ctx, scope)
	for i := range entries {
		entries[i].Created = time.Now()
		if scope.Space == driver.SpaceRecord {
			entries[i].Created = time.Now().Add(-24 * time.Hour)
		}
	}
	return entries, err
}

func TestOnceNeedsBothClocksToRerunAKey(t *testing.T) {
	simulate(t, func(f faultTest) {
		c := noError(recipes.NewClient(steppedStore{f.store}, quietWarnings))
		defer c.Close()
		f.store.Once(f, "Enter", driver.SpaceOnce, hookstore.Before(func() {
			time.Sleep(time.Second) // the first sweep has finished
			noError(newPayments(f.other, byAge).pay(f.Context(), "key", "first"))
		}))
		require.Equal(f, "first", noError(newPayments(c, byAge).pay(f.Context(), "key", "second")))
	})
}

// TestOnceReplacesAnExpiredRecord disturbs the write that replaces a record which no sweep has deleted yet.
func TestOnceReplacesAnExpiredRecord(t *testing.T) {
	for name, hook := range map[string]func(faultTest) hookstore.Hook{
		"failed": func(faultTest) hookstore.Hook { return hookstore.Fail(errReset) },
		"swept": func(f faultTest) hookstore.Hook {
			return hookstore.Before(func() { f.overwrite(driver.SpaceRecord, nil) })
		},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(f faultTest) {
				own, other := onceSetups["age"](f)
				noError(other.pay(f.Context(), "key", "first"))
				require.NoError(f, f.other.Close())
				time.Sleep(2 * byAge.Retention)
				f.store.Intercept(func(r hookstore.Request) hookstore.Hook {
					if r.Method == "DeleteBatch" { // stops the sweep
						return hookstore.Hang
					}
					return map[bool]hookstore.Hook{true: hook(f)}[r == hookstore.Request{Method: "Swap", Space: driver.SpaceRecord, N: 1}]
				})
				require.Equal(f, "second", noError(own.pay(f.Context(), "key", "second")))
				require.Equal(f, 2, f.store.Sent("Swap", driver.SpaceRecord))
				require.Equal(f, "second", noError(own.pay(f.Context(), "key", "third")))
			})
		})
	}
}
