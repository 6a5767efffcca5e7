package recipes_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/locktest"
	"github.com/lockctl/lockctl/recipes"
)

// acrossFreeze returns the hold that lock acquires after it has waited for a freeze of "b" for an hour.
func acrossFreeze[H any](f faultTest, lock func(context.Context) (H, error), meanwhile func()) H {
	_, err := f.other.Freeze(f.Context(), "b", nil)
	require.NoError(f, err)
	waiter := locktest.Async(f.Context(), lock)
	time.Sleep(time.Hour)
	require.True(f, waiter.Waiting())
	meanwhile()
	_, err = f.other.Unfreeze(f.Context(), "b", "")
	require.NoError(f, err)
	time.Sleep(time.Second)
	require.False(f, waiter.Waiting())
	return waiter.Granted(f)
}

func (f faultTest) holders(name string) []recipes.Entry {
	synctest.Wait()
	lock, err := f.other.Inspect(f.Context(), name)
	require.NoError(f, err)
	return lock.Holders()
}

func TestOptionsSurviveAFreeze(t *testing.T) {
	mutex := func(f faultTest, opts recipes.MutexOptions) *recipes.Hold {
		return acrossFreeze(f, newMutex(f.T, f.client, "b", &opts).Lock, func() {})
	}
	for name, test := range map[string]func(faultTest){
		"Label, Kind and Publish": func(f faultTest) {
			mutex(f, recipes.MutexOptions{Label: "release", Kind: "deploy", Publish: 7})
			e := f.holders("b")[0]
			require.Equal(f, "release deploy 7", e.Owner.Label+" "+string(e.Kind)+" "+string(e.Published))
		},
		"MinHold": func(f faultTest) {
			hold, start := mutex(f, recipes.MutexOptions{MinHold: time.Minute}), time.Now()
			locktest.Unlock(f, hold)
			require.Equal(f, 59*time.Second, time.Since(start))
		},
		"MaxHold": func(f faultTest) {
			hold, start := mutex(f, recipes.MutexOptions{MaxHold: time.Minute}), time.Now()
			<-hold.Context().Done()
			require.Equal(f, 59*time.Second, time.Since(start))
		},
		"Retain": func(f faultTest) {
			m := newMutex(f.T, f.client, "b", &recipes.MutexOptions{Retain: time.Minute})
			locktest.Unlock(f, acrossFreeze(f, m.Lock, func() {})) // an entry that has recorded a long wait is never retained
			synctest.Wait()                                        // nor is one whose watch lags behind
			locktest.Unlock(f, locktest.Lock(f, m.Lock))
			require.Len(f, f.holders("b"), 1)
		},
		"Build": func(f faultTest) {
			locktest.Unlock(f, mutex(f, recipes.MutexOptions{Build: 2}))
			_, err := newMutex(f.T, f.other, "b", &recipes.MutexOptions{Build: 1}).Lock(f.Context())
			require.ErrorIs(f, err, recipes.ErrSuperseded)
		},
		"Rollback": func(f faultTest) {
			locktest.Unlock(f, locktest.Lock(f, newMutex(f.T, f.other, "b", &recipes.MutexOptions{Build: 2}).Lock))
			mutex(f, recipes.MutexOptions{Build: 1, Rollback: "bad release"})
		},
		"Shared": func(f faultTest) {
			rw, err := f.client.RWMutex("b", nil)
			require.NoError(f, err)
			acrossFreeze(f, rw.RLock, func() {})
			require.True(f, f.holders("b")[0].Shared)
		},
		"Permits": func(f faultTest) {
			s, err := f.client.Semaphore("b", 5, nil)
			require.NoError(f, err)
			acrossFreeze(f, func(ctx context.Context) (*recipes.Hold, error) { return s.Acquire(ctx, 3) }, func() {})
			require.Equal(f, 3, f.holders("b")[0].Permits)
		},
	} {
		t.Run(name, func(t *testing.T) { simulate(t, test) })
	}
}

func TestMinHoldAppliesOnlyToACompleteMulti(t *testing.T) {
	simulate(t, func(f faultTest) {
		opts := &recipes.MutexOptions{MinHold: 2 * time.Hour, MaxHold: 3 * time.Hour}
		multi, err := recipes.NewMulti(map[string]recipes.Locker[*recipes.Hold]{"a": newMutex(f.T, f.client, "a", opts), "b": newMutex(f.T, f.client, "b", opts)})
		require.NoError(f, err)
		rival := locktest.Lock(f, newMutex(f.T, f.other, "b", nil).Lock)
		_, err = multi.TryLock(f.Context())
		require.ErrorIs(f, err, recipes.ErrHeld)
		require.Empty(f, f.holders("a"))
		locktest.Unlock(f, rival)

		hold := acrossFreeze(f, multi.Lock, func() { require.Empty(f, f.holders("a")) })
		require.ErrorIs(f, hold.Unlock(f.within(time.Hour)), context.DeadlineExceeded)
		require.Len(f, f.holders("a"), 1)
	})
}
