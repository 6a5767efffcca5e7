package recipes_test

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/locktest"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/driver"
	"github.com/lockctl/lockctl/recipes/memory"
)

// An extendHookStore passes each extension through a hook.
type extendHookStore struct {
	driver.Store
	driver.Detacher
	sharesSession bool
	hook          func(extend func() error) error
}

func (s extendHookStore) DetachesEntries() bool { return s.sharesSession }

func (s extendHookStore) Extend(ctx context.Context, e driver.Entry, value []byte, ttl time.Duration, sequence uint64) error {
	return s.hook(func() error { return s.Detacher.Extend(ctx, e, value, ttl, sequence) })
}

// startAttempt starts to acquire the lock "a" with the ID "run", and returns when the call is blocked.
func startAttempt(t *testing.T, server *memory.Server, store extendHookStore) *locktest.Attempt[recipes.DetachedHold] {
	t.Helper()
	inner, err := memory.NewStore(server, nil)
	require.NoError(t, err)
	store.Store, store.Detacher = inner, inner.(driver.Detacher)
	c := newClient(t, store)
	t.Cleanup(func() { require.NoError(t, c.Close()) })
	defer synctest.Wait()
	return locktest.Async(t.Context(), func(ctx context.Context) (recipes.DetachedHold, error) {
		ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
		defer cancel()
		return c.AcquireDetached(ctx, "a", time.Hour, &recipes.DetachedOptions{ID: "run"})
	})
}

func TestFailedAttemptKeepsTheHoldOfItsRetry(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		server := memory.NewServer()
		attempt := startAttempt(t, server, extendHookStore{hook: func(extend func() error) error {
			_ = extend()
			return context.DeadlineExceeded
		}})
		c := openMemory(t, server)
		hold, err := c.AcquireDetached(t.Context(), "a", time.Hour, &recipes.DetachedOptions{ID: "run"})
		require.NoError(t, err)
		require.True(t, hold.Reused)

		require.ErrorIs(t, attempt.Wait(t).Err, recipes.ErrUnavailable)
		require.Zero(t, attempt.Hold.Key, "the caller would release it")
		time.Sleep(time.Minute)
		_, err = c.RenewDetached(t.Context(), hold.Key, time.Hour)
		require.NoError(t, err)
	})
}

func TestFailedAttemptExpiresIfItWasNeverExtended(t *testing.T) {
	for _, sharesSession := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			server, healed, extended := memory.NewServer(), atomic.Bool{}, atomic.Bool{}
			attempt := startAttempt(t, server, extendHookStore{sharesSession: sharesSession, hook: func(extend func() error) error {
				if !healed.Load() {
					return context.DeadlineExceeded
				}
				extended.Store(true)
				return extend()
			}})
			require.ErrorIs(t, attempt.Wait(t).Err, recipes.ErrUnavailable)
			healed.Store(true)
			time.Sleep(time.Minute)
			require.Equal(t, sharesSession, extended.Load())
			locktest.Unlock(t, locktest.Lock(t, newMutex(t, openMemory(t, server), "a", nil).TryLock))
		})
	}
}

// A call can take a slow twin for dead, and remove its entry just before that detaches the hold.
func TestEvictedTwinReusesTheHoldOfItsEvictor(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		server, resume := memory.NewServer(), make(chan struct{})
		attempt := startAttempt(t, server, extendHookStore{hook: func(extend func() error) error {
			<-resume
			return extend()
		}})
		store, err := memory.NewStore(server, nil)
		require.NoError(t, err)
		session, err := store.Connect(t.Context())
		require.NoError(t, err)
		defer func() { require.NoError(t, errors.Join(session.Close(t.Context()), store.Close())) }()
		entries, err := store.List(t.Context(), driver.Scope{Space: driver.SpaceLock, Name: "a"})
		require.NoError(t, err)
		require.NoError(t, session.Leave(t.Context(), entries[0]))
		hold, err := openMemory(t, server).AcquireDetached(t.Context(), "a", time.Hour, &recipes.DetachedOptions{ID: "run"})
		require.NoError(t, err)

		close(resume)
		require.Equal(t, hold.Key, attempt.Granted(t).Key)
		require.True(t, attempt.Hold.Reused)
	})
}

func TestTryGetsTheHoldOfAConcurrentCallWithItsID(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		server := memory.NewServer()
		attempt := startAttempt(t, server, extendHookStore{hook: func(extend func() error) error {
			time.Sleep(100 * time.Millisecond)
			return extend()
		}})
		c := openMemory(t, server)
		_, err := c.AcquireDetached(t.Context(), "a", time.Hour, &recipes.DetachedOptions{ID: "other", Try: true})
		require.ErrorIs(t, err, recipes.ErrHeld)
		require.True(t, attempt.Waiting())

		hold, err := c.AcquireDetached(t.Context(), "a", time.Hour, &recipes.DetachedOptions{ID: "run", Try: true})
		require.Equal(t, attempt.Granted(t).Key, hold.Key)
		require.NoError(t, err)
	})
}
