package recipes_test

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/detach"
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

// A move is an event that makes a waiter of the lock "x" replace its entry with one in the given space.
type move struct {
	space string
	block func(faultTest) (start func())
}

var moves = map[string]move{
	"freeze": {driver.SpaceWait, func(f faultTest) func() {
		release := holdX(f)
		return func() {
			time.AfterFunc(time.Minute, freezeX(f))
			release()
		}
	}},
	"thaw": {driver.SpaceLock, freezeX},
	"failover": {driver.SpaceLock, func(f faultTest) func() {
		failOverAfterFirstEntry(f)
		return holdX(f)
	}},
}

// eachMove runs test for each move of each kind of waiter. The waiter has the ID "run", and misses all notices.
func eachMove(t *testing.T, test func(f faultTest, m move, startWaiter func() (result func() error))) {
	for name, m := range moves {
		for _, kind := range []string{"own_session", "shared_session", "detached"} {
			detached := kind == "detached"
			if detached && name == "failover" { // the in-memory store has no detach.Admitter
				continue
			}
			t.Run(name+"/"+kind, func(t *testing.T) {
				simulate(t, func(f faultTest) {
					f.store.Filter = func(space string, _ driver.Event) bool { return space != driver.SpaceInbox }
					f.store.SharesSession = kind == "shared_session"
					f.client = f.store.Open(f, quietWarnings)
					ctx := f.Context()
					if detached {
						ctx = detach.WithWait(ctx, &detach.Wait{Since: time.Now(), Until: time.Now().Add(time.Hour)})
					}
					test(f, m, func() func() error {
						result := make(chan error, 1)
						go func() {
							_, err := f.client.AcquireDetached(ctx, "x", time.Hour, &recipes.DetachedOptions{ID: "run"})
							result <- err
						}()
						time.Sleep(time.Second)
						return func() error { return <-result }
					})
				})
			})
		}
	}
}

// CancelDetached evicts the old entry, and finishes before the new one exists.
func TestCanceledWaiterDoesNotMove(t *testing.T) {
	for name, failure := range map[string]hookstore.Request{
		"no_fault":   {},
		"log_unread": {Method: "List", Space: driver.SpaceCanceled, N: 1},
	} {
		t.Run(name, func(t *testing.T) {
			eachMove(t, func(f faultTest, m move, startWaiter func() func() error) {
				start := m.block(f)
				result := startWaiter()
				f.store.Intercept(func(r hookstore.Request) hookstore.Hook {
					switch r {
					case failure:
						return hookstore.Fail(errors.New("connection reset"))
					case hookstore.Request{Method: "Enter", Space: m.space, N: 1}:
						return hookstore.Before(func() {
							_, evicted, err := f.other.CancelDetached(f.Context(), "run", "x")
							assert.NoError(f, err)
							assert.Equal(f, 1, evicted)
						})
					}
					return nil
				})
				start()
				require.Contains(f, locktest.RequireLost(f, result(), recipes.LostBroken).Why, `ID "run"`)
				require.Greater(f, f.store.Sent("List", driver.SpaceCanceled), failure.N)
				synctest.Wait()
				require.Empty(f, append(f.list(driver.SpaceLock), f.list(driver.SpaceWait)...))
			})
		})
	}
}

func TestWaiterMovesDespiteAnEarlierCancellation(t *testing.T) {
	eachMove(t, func(f faultTest, m move, startWaiter func() func() error) {
		_, _, err := f.other.CancelDetached(f.Context(), "run", "x")
		require.NoError(f, err)
		start := m.block(f)
		result := startWaiter()
		start()
		require.NoError(f, result())
	})
}

// The old entry is gone, as if it had lapsed, and the waiter's role may not read the cancellations.
func TestDetachedWaiterMovesWithoutAccessToCancellations(t *testing.T) {
	simulate(t, func(f faultTest) {
		time.AfterFunc(time.Second, freezeX(f))
		f.store.Intercept(func(r hookstore.Request) hookstore.Hook {
			switch parked := f.list(driver.SpaceWait); {
			case r.Space == driver.SpaceCanceled:
				return hookstore.Fail(driver.ErrDenied)
			case r.Method == "Enter" && r.Space == driver.SpaceLock && len(parked) > 0:
				assert.NoError(f, f.otherStore.Remove(f.Context(), parked[0]))
			}
			return nil
		})
		ctx := detach.WithWait(f.Context(), &detach.Wait{Since: time.Now(), Until: time.Now().Add(time.Hour)})
		_, err := f.client.AcquireDetached(ctx, "x", time.Hour, &recipes.DetachedOptions{ID: "run"})
		require.NoError(f, err)
		require.NotZero(f, f.store.Sent("List", driver.SpaceCanceled))
	})
}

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

// A release by key leaves no record of the ID.
func TestHoldThatIsReleasedByKeyBeforeItsReplyStaysReleased(t *testing.T) {
	simulate(t, func(f faultTest) {
		f.store.Once(f, "Extend", driver.SpaceLock, hookstore.After(func() {
			hold, err := f.other.FindDetached(f.Context(), "run", "x")
			assert.NoError(f, err)
			_, err = f.other.ReleaseDetached(f.Context(), hold.Key)
			assert.NoError(f, err)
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
