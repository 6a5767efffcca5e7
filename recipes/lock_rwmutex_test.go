package recipes_test

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/hookstore"
	"github.com/lockctl/lockctl/internal/testing/locktest"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/driver"
	"github.com/lockctl/lockctl/recipes/memory"
)

// TestUpgradeSurvivesAnyFault checks that an upgrade never succeeds beside another reader or during a freeze, and that a failed
// one does not keep readers out.
func TestUpgradeSurvivesAnyFault(t *testing.T) {
	t.Parallel()
	scenario := func(before, after func(faultTest) func()) func(injection) {
		return func(in injection) {
			rw := noError(in.client.RWMutex("x", nil))
			unblock := func() {}
			if before != nil {
				unblock = before(in.faultTest)
			}
			hold := locktest.Lock(in, rw.RLock)
			if after != nil {
				unblock = after(in.faultTest)
			}
			var err error
			in.during(func() { err = rw.Upgrade(in.within(outageTime/2), hold) })
			in.requireExplained(err, recipes.ErrHeld)
			if before != nil || after != nil && (!in.lasting || in.target.Space != driver.SpaceFreeze) {
				require.Error(in, err)
			}
			unblock()
			in.settle()
			_, readErr := noError(in.other.RWMutex("x", nil)).TryRLock(in.Context())
			require.Equal(in, err == nil && hold.Context().Err() == nil, readErr != nil, "Upgrade: %v; TryRLock: %v", err, readErr)
		}
	}
	read := func(f faultTest) func() {
		hold := locktest.Lock(f, noError(f.other.RWMutex("x", nil)).RLock)
		return func() { locktest.Unlock(f, hold) }
	}
	injectEachFault(t, map[string]func(injection){
		"alone": scenario(nil, nil), "reader ahead": scenario(read, nil), "reader behind": scenario(nil, read), "frozen": scenario(nil, freezeX),
	})
}

func TestUpgradeRacesWithRival(t *testing.T) {
	t.Parallel()
	t.Run("reader", func(t *testing.T) {
		interleave(t, func(f faultTest, race func(action, rival func())) {
			rw := noError(f.client.RWMutex("x", nil))
			hold := locktest.Lock(f, rw.RLock)
			var err error
			rivalErr := recipes.ErrHeld
			race(func() { err = rw.Upgrade(f.Context(), hold) }, func() { _, rivalErr = noError(f.other.RWMutex("x", nil)).TryRLock(f.Context()) })
			require.True(f, (err == nil) != (rivalErr == nil), "exactly one must win: got %v and %v", err, rivalErr)
		})
	})
	t.Run("upgrade", func(t *testing.T) { // the rival is the first reader, and the client's entry may look like a waiting writer's
		interleave(t, func(f faultTest, race func(action, rival func())) {
			first, second := noError(f.other.RWMutex("x", nil)), noError(f.client.RWMutex("x", nil))
			firstHold, secondHold := locktest.Lock(f, first.RLock), locktest.Lock(f, second.RLock)
			var err error
			rivalErr := recipes.ErrHeld
			race(func() { err = second.Upgrade(f.Context(), secondHold) }, func() { rivalErr = first.Upgrade(f.Context(), firstHold) })
			require.ErrorIs(f, err, recipes.ErrHeld)
			require.ErrorIs(f, rivalErr, recipes.ErrHeld)
		})
	})
	t.Run("freeze", func(t *testing.T) {
		simulate(t, func(f faultTest) {
			rw := noError(f.client.RWMutex("x", nil))
			hold := locktest.Lock(f, rw.RLock)
			f.store.Once(f, "Update", driver.SpaceLock, hookstore.After(func() { freezeX(f) }))
			require.ErrorIs(f, rw.Upgrade(f.Context(), hold), recipes.ErrFrozen)
		})
	})
}

// TestUpgradeSkipsNoStep fails the first write or read. The later ones alone would not exclude a concurrent reader.
func TestUpgradeSkipsNoStep(t *testing.T) {
	for _, method := range []string{"Update", "List"} {
		simulate(t, func(f faultTest) {
			rw := noError(f.client.RWMutex("x", nil))
			hold := locktest.Lock(f, rw.RLock)
			f.store.Once(f, method, driver.SpaceLock, hookstore.Fail(driver.ErrDenied))
			require.ErrorIs(f, rw.Upgrade(f.Context(), hold), recipes.ErrDenied)
		})
	}
}

func TestUnconfirmedDowngradeEndsTheWriteHold(t *testing.T) {
	simulate(t, func(f faultTest) {
		rw := noError(f.client.RWMutex("x", nil))
		hold := locktest.Lock(f, rw.Lock)
		f.store.Always("Update", driver.SpaceLock, hookstore.LoseReply(errReset))
		require.ErrorIs(f, rw.Downgrade(f.within(time.Second), hold), recipes.ErrUnavailable)
		f.store.Intercept(nil)
		locktest.Lock(f, noError(f.other.RWMutex("x", nil)).TryRLock)
		require.ErrorIs(f, rw.Upgrade(f.Context(), hold), recipes.ErrHeld)
	})
}

func TestUpgradeRejectsOtherHolds(t *testing.T) {
	simulate(t, func(f faultTest) {
		rw := noError(f.client.RWMutex("x", nil))
		foreign := locktest.Lock(f, noError(f.other.RWMutex("x", nil)).RLock)
		require.ErrorIs(f, rw.Upgrade(f.Context(), foreign), recipes.ErrInvalid)
		locktest.Unlock(f, foreign)

		s := noError(f.client.Semaphore("x", 2, nil))
		locktest.Lock(f, s.Lock)
		require.Error(f, rw.Upgrade(f.Context(), locktest.Lock(f, s.Lock)), "a permit is not a write hold")
	})
}

// TestReaderBehindOlderReaders puts a writer ahead of many readers without tags, as older versions create them.
func TestReaderBehindOlderReaders(t *testing.T) {
	t.Parallel()
	scenario := func(try bool) func(injection) {
		return func(in injection) {
			ctx := context.Background()
			sample := locktest.Lock(in, noError(in.other.RWMutex("sample", nil)).RLock)
			session := noError(noError(memory.NewStore(in.server, &memory.Options{TTL: time.Hour})).Connect(ctx))
			defer func() { _ = session.Close(ctx) }()
			start := time.Now()
			time.AfterFunc(time.Second, holdX(in.faultTest))
			for range 20 {
				_, _, err := session.Enter(ctx, driver.Queue{Space: driver.SpaceLock, Name: "x"}, noError(sample.Pin()).Value)
				require.NoError(in, err)
			}
			in.during(func() {
				_, err := lockKinds["reader"](in.faultTest)(in.within(outageTime/2), try)
				lockScenario{try: try}.checkError(in, err)
				require.True(in, err != nil || time.Since(start) >= time.Second, "granted beside the writer")
			})
			in.settle()
		}
	}
	injectEachFault(t, map[string]func(injection){"wait": scenario(false), "try": scenario(true)})
}
