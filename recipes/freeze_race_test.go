package recipes_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/hookstore"
	"github.com/lockctl/lockctl/internal/testing/locktest"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/driver"
	"github.com/lockctl/lockctl/recipes/memory"
)

// TestNoGrantAfterFreezeHasReturned completes a freeze while the reply to each request of an acquisition is in flight.
func TestNoGrantAfterFreezeHasReturned(t *testing.T) {
	t.Parallel()
	freeze := fault{name: "freeze", hook: func(f faultTest, r hookstore.Request) hookstore.Hook {
		if r.Space == driver.SpaceFreeze || r.Method == "Leave" { // the grant does not wait for these, or overlaps with the freeze
			return nil
		}
		return unlessWatch(r, hookstore.After(func() { freezeX(f) }))
	}}
	for kind, newLock := range lockKinds {
		if kind == "override" {
			continue
		}
		t.Run(kind, func(t *testing.T) {
			require.Positive(t, injectEverywhere(t, freeze, func(in injection) {
				acquire := newLock(in.faultTest)
				in.during(func() {
					if _, err := acquire(in.within(ttl), false); in.fired.Load() > 0 {
						require.ErrorIs(in, err, recipes.ErrHeld)
					} else {
						require.NoError(in, err)
					}
				})
			}))
		})
	}
}

func TestGrantIgnoresAReadFromBeforeTheFreeze(t *testing.T) {
	simulate(t, func(f faultTest) {
		lock(f.T, f.client, "y")
		time.Sleep(3 * time.Second)
		f.store.Once(f, "List", driver.SpaceFreeze, hookstore.After(func() { time.Sleep(6 * time.Second) }))
		lock(f.T, f.client, "z") // starts the slow read
		time.Sleep(time.Millisecond)
		freezeX(f)
		_, err := newMutex(f, f.client, "x", nil).Lock(f.within(time.Minute))
		require.ErrorIs(f, err, recipes.ErrFrozen)
	})
}

func TestExpiredFreezeCacheGrantsNothing(t *testing.T) {
	simulate(t, func(f faultTest) {
		lock(f.T, f.client, "y")
		f.store.Always("List", driver.SpaceFreeze, hookstore.Hang)
		freezeX(f)
		_, err := newMutex(f, f.client, "x", nil).Lock(f.within(time.Minute))
		require.ErrorIs(f, err, recipes.ErrUnavailable)
	})
}

// TestMissingSchemaDoesNotLiftAFreeze fails the read as a database does during a restore.
func TestMissingSchemaDoesNotLiftAFreeze(t *testing.T) {
	for _, readBefore := range []bool{false, true} {
		simulate(t, func(f faultTest) {
			if readBefore {
				require.Nil(f, noError(f.client.Frozen(f.Context(), recipes.KindLock, "x")))
			}
			freezeX(f)
			f.store.Always("List", driver.SpaceFreeze, hookstore.Fail(errors.Join(recipes.ErrNoStore, driver.ErrDenied)))
			for _, try := range []bool{false, true} {
				_, err := lockKinds["mutex"](f)(f.within(time.Minute), try)
				require.ErrorIs(f, err, recipes.ErrNoStore)
			}
		})
	}
}

func TestConcurrentFreezesAreBothStored(t *testing.T) {
	simulate(t, func(f faultTest) {
		f.store.Once(f, "Swap", driver.SpaceFreeze, hookstore.Before(func() { freezeX(f) }))
		noError(f.client.Freeze(f.Context(), "y", nil))
		require.Len(f, noError(f.other.Freezes(f.Context())), 2)

		f.store.Once(f, "List", driver.SpaceFreeze, hookstore.Fail(driver.ErrDenied))
		_, err := f.client.Unfreeze(f.Context(), "x", "")
		require.ErrorIs(f, err, recipes.ErrDenied)
	})
}

// TestFreezeAdmitsOnlyCallersThatAreFinishing checks the exception for a caller that holds another lock under the freeze.
func TestFreezeAdmitsOnlyCallersThatAreFinishing(t *testing.T) {
	session := func(f faultTest) context.Context {
		return recipes.WithEnclosingSessions(f.Context(), f.other.SessionID())
	}
	for name, tc := range map[string]struct {
		enclose  func(faultTest) context.Context
		admitted bool
	}{
		"own_hold":     {func(f faultTest) context.Context { return lock(f.T, f.client, "app/a").Context() }, true},
		"other_client": {func(f faultTest) context.Context { return lock(f.T, f.other, "app/a").Context() }, true},
		"session":      {func(f faultTest) context.Context { lock(f.T, f.other, "app/a"); return session(f) }, true},
		"uncovered":    {func(f faultTest) context.Context { return lock(f.T, f.client, "a").Context() }, false},
		"released": {func(f faultTest) context.Context {
			hold := lock(f.T, f.client, "app/a")
			locktest.Unlock(f, hold)
			return context.WithoutCancel(hold.Context())
		}, false},
		"other_backend": {func(f faultTest) context.Context {
			lock(f.T, f.client, "app/a")
			return lock(f.T, hookstore.New(f, f.server, &memory.Options{Root: "/other"}).Open(f, nil), "app/a").Context()
		}, false},
		"work_item": {func(f faultTest) context.Context {
			q := noError(recipes.NewQueue[int](f.client, "app/mail", nil))
			noError(q.Put(f.Context(), 1, nil))
			return locktest.Lock(f, q.Take).Context()
		}, false},
		"same_lock": {func(f faultTest) context.Context {
			locktest.Lock(f, noError(f.other.RWMutex("app/b", nil)).RLock)
			return session(f)
		}, false},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(f faultTest) {
				ctx := tc.enclose(f)
				noError(f.other.Freeze(f.Context(), "app/", nil))
				_, err := noError(f.client.RWMutex("app/b", nil)).TryRLock(ctx)
				if tc.admitted {
					require.NoError(f, err)
				} else {
					require.ErrorIs(f, err, recipes.ErrFrozen)
				}
			})
		})
	}
}

func TestUnauditedOverrideAdmitsNoBuild(t *testing.T) {
	simulate(t, func(f faultTest) {
		freezeX(f)
		f.store.Always("Swap", driver.SpaceAct, hookstore.Fail(driver.ErrDenied))
		_, err := newMutex(f, f.client, "x", &recipes.MutexOptions{Build: 1, OverrideFreeze: "hotfix"}).Lock(f.Context())
		require.ErrorIs(f, err, recipes.ErrDenied)
		require.Zero(f, noError(f.other.LatestBuild(f.Context(), "x")).Value)
	})
}

func TestUpgradeFailsIfItCannotCheckForAFreeze(t *testing.T) {
	for name, opts := range map[string]*recipes.MutexOptions{"plain": nil, "override": {OverrideFreeze: "hotfix"}} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(f faultTest) {
				rw := noError(f.client.RWMutex("x", opts))
				hold := locktest.Lock(f, rw.RLock)
				f.store.Always("List", driver.SpaceFreeze, hookstore.Fail(errReset))
				freezeX(f)
				require.ErrorIs(f, rw.Upgrade(f.within(time.Minute), hold), recipes.ErrUnavailable)
				require.True(f, f.entries("x")[0].Shared)
			})
		})
	}
}
