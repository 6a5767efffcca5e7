package recipes_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/hookstore"
	"github.com/lockctl/lockctl/internal/testing/locktest"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/driver"
)

func TestDisconnectedWaiterLearnsOfItsCancellation(t *testing.T) {
	for name, tc := range map[string]struct {
		at       time.Duration // when the ID is canceled, counted from the start of the outage; negative for before the wait
		id, name string
		want     recipes.Reason
	}{
		"listed":       {0, "run", "x", recipes.LostBroken},
		"expired":      {2 * ttl, "run", "x", recipes.LostBroken},
		"earlier_call": {-1, "run", "x", recipes.LostExpired},
		"other_id":     {2 * ttl, "other", "x", recipes.LostExpired},
		"other_lock":   {2 * ttl, "run", "y", recipes.LostExpired},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(f faultTest) {
				cancel := func() {
					_, _, err := f.other.CancelDetached(f.Context(), tc.id, tc.name)
					require.NoError(f, err)
				}
				disconnect := f.disconnectable()
				acquireX(f, time.Hour, nil)
				if tc.at < 0 {
					cancel()
				}
				waiter := locktest.Async(f.Context(), func(ctx context.Context) (recipes.DetachedHold, error) {
					return f.client.AcquireDetached(ctx, "x", time.Hour, &recipes.DetachedOptions{ID: "run"})
				})
				synctest.Wait()
				disconnect()
				time.Sleep(tc.at)
				if tc.at >= 0 {
					cancel()
				}
				time.Sleep(3 * ttl)
				require.True(f, waiter.Waiting(), "it cannot know yet")
				f.store.Intercept(nil)
				locktest.RequireLost(f, waiter.Wait(f).Err, tc.want)
			})
		})
	}
}

func TestCanceledWaiterDoesNotReplaceItsEntry(t *testing.T) {
	for name, tc := range map[string]struct {
		method string
		hook   func(cancel func()) hookstore.Hook
	}{
		"before_the_extension": {"Extend", hookstore.Before},
		"with_its_session": {"Enter", func(cancel func()) hookstore.Hook {
			return func(_ context.Context, apply func() error) error {
				_ = apply()
				cancel()
				return driver.ErrSessionOver
			}
		}},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(f faultTest) {
				f.disconnectable()() // it misses the notice
				f.store.Once(f, tc.method, driver.SpaceLock, tc.hook(func() {
					_, evicted, err := f.other.CancelDetached(f.Context(), "run", "x")
					assert.NoError(f, err)
					assert.Equal(f, 1, evicted)
				}))
				_, err := f.client.AcquireDetached(f.Context(), "x", time.Hour, &recipes.DetachedOptions{ID: "run"})
				require.Contains(f, locktest.RequireLost(f, err, recipes.LostBroken).Why, `ID "run"`)
				synctest.Wait()
				require.Empty(f, f.entries("x"))
			})
		})
	}
}

// CancelDetached finds a hold and no waiter, so it records no cancellation.
func TestHoldThatIsCanceledBeforeItsReplyStaysReleased(t *testing.T) {
	simulate(t, func(f faultTest) {
		f.store.Once(f, "Extend", driver.SpaceLock, hookstore.After(func() {
			released, _, err := f.other.CancelDetached(f.Context(), "run", "x")
			assert.NoError(f, err)
			assert.Equal(f, []string{"x"}, released)
			time.Sleep(2 * ttl) // the caller notices the removal before the reply arrives
		}))
		_, err := f.client.AcquireDetached(f.Context(), "x", time.Hour, &recipes.DetachedOptions{ID: "run"})
		require.ErrorIs(f, err, recipes.ErrLost)
		synctest.Wait()
		require.Empty(f, f.entries("x"))
	})
}

func TestCanceledWaiterDoesNotJoinALaterCall(t *testing.T) {
	simulate(t, func(f faultTest) {
		opts := &recipes.DetachedOptions{ID: "run"}
		f.disconnectable()() // it misses the notice
		f.store.Once(f, "Extend", driver.SpaceLock, hookstore.Before(func() {
			_, _, err := f.other.CancelDetached(f.Context(), "run", "x")
			assert.NoError(f, err)
			_, err = f.other.AcquireDetached(f.Context(), "x", time.Hour, opts)
			assert.NoError(f, err)
		}))
		_, err := f.client.AcquireDetached(f.Context(), "x", time.Hour, opts)
		locktest.RequireLost(f, err, recipes.LostBroken)
	})
}
