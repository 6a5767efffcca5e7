package recipes_test

import (
	"context"
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/detachtest"
	"github.com/lockctl/lockctl/internal/testing/locktest"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/memory"
)

func buildMutex(t *testing.T, c *recipes.Client, name string, build uint64) *recipes.Mutex {
	t.Helper()
	m, err := c.Mutex(name, &recipes.MutexOptions{Build: build})
	require.NoError(t, err)
	return m
}

func buildPool(t *testing.T, c *recipes.Client, build uint64) *recipes.Pool[*recipes.Hold] {
	t.Helper()
	p, err := recipes.NewPool(buildMutex(t, c, "a", build), buildMutex(t, c, "b", build))
	require.NoError(t, err)
	return p
}

func TestPoolRecordsTheBuildOnOneMember(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		server := memory.NewServer()
		owner, c := openMemory(t, server), openMemory(t, server)
		outer := locktest.Lock(t, buildPool(t, owner, 0).Lock)
		inner, err := buildPool(t, owner, 0).Lock(outer.Context())
		require.NoError(t, err, "the pool skips the member that the caller holds")
		_, err = buildPool(t, owner, 0).Lock(inner.Context())
		require.ErrorIs(t, err, recipes.ErrDeadlock)

		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		_, err = buildPool(t, c, 0).Lock(ctx)
		require.ErrorIs(t, err, recipes.ErrHeld)
		require.ErrorIs(t, err, context.DeadlineExceeded)

		waiter := locktest.Async(t.Context(), buildPool(t, c, 7).Lock)
		synctest.Wait()
		require.NoError(t, owner.Close()) // frees both at once
		locktest.Unlock(t, waiter.Granted(t))
		synctest.Wait()
		older := locktest.Lock(t, buildPool(t, c, 6).Lock)
		require.NotEqual(t, waiter.Hold.Name(), older.Name())
		_, err = buildPool(t, c, 5).Lock(t.Context())
		require.ErrorIs(t, err, recipes.ErrSuperseded)
	})
}

func TestBuildIsSupersededAtTheFrontAndWhileFrozen(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := openMemory(t, memory.NewServer())
		wait := func(build uint64) *locktest.Attempt[*recipes.Hold] {
			defer synctest.Wait()
			return locktest.Async(t.Context(), buildMutex(t, c, "a", build).Lock)
		}
		holder, older, newer := wait(1), wait(2), wait(3)
		require.True(t, older.Waiting(), "its watch has not started")
		locktest.Unlock(t, holder.Granted(t))
		require.ErrorIs(t, older.Wait(t).Err, recipes.ErrSuperseded)
		locktest.Unlock(t, newer.Granted(t))

		_, err := c.Freeze(t.Context(), "a", nil)
		require.NoError(t, err)
		older, newer = wait(4), wait(5)
		require.ErrorIs(t, older.Wait(t).Err, recipes.ErrSuperseded)
		latest, err := c.LatestBuild(t.Context(), "a")
		require.NoError(t, err)
		require.EqualValues(t, 3, latest.Value)
		_, err = c.Unfreeze(t.Context(), "a", "")
		require.NoError(t, err)
		locktest.Unlock(t, newer.Granted(t))
	})
}

func TestAttachedHoldIsRenewedUntilItsClientCloses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		server := memory.NewServer()
		step, other := openMemory(t, server), openMemory(t, server)
		hold, err := step.AcquireDetached(t.Context(), "a", time.Minute, nil)
		require.NoError(t, err)
		attached, err := step.AttachDetached(t.Context(), hold.Key, 0)
		require.NoError(t, err)
		require.ErrorIs(t, attached.Publish(t.Context(), 1), recipes.ErrInvalid)
		waiter := locktest.Async(t.Context(), buildMutex(t, other, "a", 0).Lock)
		time.Sleep(time.Hour)
		require.NoError(t, attached.Context().Err())

		require.NoError(t, step.Close())
		locktest.RequireLost(t, context.Cause(attached.Context()), recipes.LostClosed)
		time.Sleep(time.Until(attached.Deadline()))
		require.True(t, waiter.Waiting())
		locktest.Unlock(t, waiter.Granted(t))
	})
}

func TestPoolWaiterReadsAtAConstantRate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		server := memory.NewServer()
		c := openMemory(t, server)
		var names []string
		for i := range 50 {
			names = append(names, strconv.Itoa(i))
			locktest.Lock(t, buildMutex(t, c, names[i], 0).Lock)
		}
		waiter := detachtest.AcquireAs(t, c, "run", names...)
		time.Sleep(time.Minute)
		before := server.Counts()
		time.Sleep(time.Minute)
		require.LessOrEqual(t, server.Counts().Reads-before.Reads, 70)
		require.True(t, waiter.Waiting())
	})
}
