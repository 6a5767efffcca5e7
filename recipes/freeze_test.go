package recipes_test

import (
	"context"
	"fmt"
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

// A distantStore delays the replies to reads and to new entries, and counts the reads of the freezes.
type distantStore struct {
	driver.Store
	delay       time.Duration
	denyFreezes bool
	freezeReads atomic.Int64
}

func (s *distantStore) List(ctx context.Context, scope driver.Scope) ([]driver.Entry, error) {
	entries, err := s.Store.List(ctx, scope)
	time.Sleep(s.delay)
	if scope.Space == driver.SpaceFreeze {
		s.freezeReads.Add(1)
		if s.denyFreezes {
			return nil, driver.ErrDenied
		}
	}
	return entries, err
}

func (s *distantStore) Connect(ctx context.Context) (driver.Session, error) {
	session, err := s.Store.Connect(ctx)
	time.Sleep(s.delay)
	return distantSession{session, s.delay}, err
}

type distantSession struct {
	driver.Session
	delay time.Duration
}

func (s distantSession) Enter(ctx context.Context, q driver.Queue, value []byte) (driver.Entry, *driver.Entry, error) {
	defer time.Sleep(s.delay)
	return s.Session.Enter(ctx, q, value)
}

func newDistantStore(t *testing.T, server *memory.Server, delay time.Duration) *distantStore {
	t.Helper()
	inner, err := memory.NewStore(server, nil)
	require.NoError(t, err)
	return &distantStore{Store: inner, delay: delay}
}

func TestFreezeCheckAddsNoRoundTrip(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const roundTrip = 100 * time.Millisecond
		store := newDistantStore(t, memory.NewServer(), roundTrip)
		c := newClient(t, store)
		defer c.Close()
		timeToLock := func(m *recipes.Mutex) time.Duration {
			start := time.Now()
			hold := locktest.Lock(t, m.Lock)
			defer locktest.Unlock(t, hold)
			return time.Since(start)
		}
		m := newMutex(t, c, "a", nil)
		require.Equal(t, 2*roundTrip, timeToLock(m), "the session and the entry")
		for range 10 {
			require.Equal(t, roundTrip, timeToLock(m))
		}
		time.Sleep(time.Hour)
		require.EqualValues(t, 1, store.freezeReads.Load(), "a burst shares one read, and an idle client makes none")
		require.Equal(t, roundTrip, timeToLock(m))

		retained := newMutex(t, c, "b", &recipes.MutexOptions{Retain: time.Hour})
		timeToLock(retained)
		time.Sleep(time.Minute)
		require.Zero(t, timeToLock(retained))
	})
}

// A read can take longer than its result is valid.
func TestFreezeCheckOnSlowLink(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newClient(t, newDistantStore(t, memory.NewServer(), 4200*time.Millisecond))
		defer c.Close()
		locktest.Unlock(t, locktest.Lock(t, newMutex(t, c, "a", nil).Lock))
	})
}

func TestLockWithoutAccessToFreezes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store := newDistantStore(t, memory.NewServer(), 0)
		store.denyFreezes = true
		c := newClient(t, store)
		defer c.Close()
		m := newMutex(t, c, "a", nil)
		for _, acquire := range []func(context.Context) (*recipes.Hold, error){m.Lock, m.TryLock} {
			_, err := acquire(t.Context())
			require.ErrorIs(t, err, recipes.ErrDenied)
		}
		_, err := c.Frozen(t.Context(), recipes.KindJob, "a")
		require.ErrorIs(t, err, recipes.ErrDenied)
		require.Empty(t, noError(c.Inspect(t.Context(), "a")).Entries)

		store.denyFreezes = false
		locktest.Unlock(t, locktest.Lock(t, m.Lock))
		time.Sleep(time.Minute)
		store.denyFreezes = true
		_, err = m.Lock(t.Context())
		require.ErrorIs(t, err, recipes.ErrDenied, "an earlier read no longer counts")
	})
}

func TestFreezeNamesOlderVersions(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		server := memory.NewServer()
		old := newDistantStore(t, server, 0)
		defer func() { require.NoError(t, old.Close()) }()
		session, err := old.Connect(t.Context())
		require.NoError(t, err)
		defer func() { require.NoError(t, session.Close(t.Context())) }()
		value := `{"kind":"mutex","program":"old","since":"2026-01-01T00:00:00Z"}`
		_, _, err = session.Enter(t.Context(), driver.Queue{Space: driver.SpaceLock, Name: "deploy/a"}, []byte(value))
		require.NoError(t, err)
		c := newClient(t, newDistantStore(t, server, 0))
		defer c.Close()
		locktest.Lock(t, newMutex(t, c, "deploy/b", nil).Lock)

		result, err := c.Freeze(t.Context(), "deploy/", nil)
		require.NoError(t, err)
		require.Len(t, result.Held, 2)
		require.Equal(t, []recipes.Owner{{Program: "old"}}, result.IgnoredBy)
	})
}

func TestFreezeLimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newClient(t, newDistantStore(t, memory.NewServer(), 0))
		defer c.Close()
		freeze := func(i int) error {
			_, err := c.Freeze(t.Context(), fmt.Sprint(i), &recipes.FreezeOptions{Until: time.Now().Add(time.Hour)})
			return err
		}
		for i := range 100 {
			require.NoError(t, freeze(i))
		}
		require.ErrorIs(t, freeze(100), recipes.ErrFull)
		require.NoError(t, freeze(99), "a freeze can be replaced")
		_, err := c.Freeze(t.Context(), "*", nil)
		require.NoError(t, err, "everything can always be frozen")
		time.Sleep(time.Hour)
		require.NoError(t, freeze(100), "expired freezes do not count")
	})
}

func TestDeadlockEndsWithinTwoSeconds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newClient(t, newDistantStore(t, memory.NewServer(), 10*time.Millisecond))
		defer c.Close()
		a, b := newMutex(t, c, "a", &recipes.MutexOptions{FailOnDeadlock: true}), newMutex(t, c, "b", nil)
		holdsA, holdsB := locktest.Lock(t, a.Lock), locktest.Lock(t, b.Lock)
		yields := locktest.Async(holdsB.Context(), a.Lock)
		time.Sleep(time.Minute)
		start := time.Now()
		locktest.Async(holdsA.Context(), b.Lock)
		require.ErrorIs(t, yields.Wait(t).Err, recipes.ErrDeadlock)
		require.Less(t, time.Since(start), 2*time.Second)
	})
}

func TestMalformedFreezeFailsClosed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store := noError(memory.NewStore(memory.NewServer(), nil))
		noError(store.Swap(t.Context(), driver.Entry{Queue: driver.Queue{Space: driver.SpaceFreeze, Name: "freezes"}},
			[]byte(`{"value": [{"target": "good"}, 7, {"until": "2090-01-01", "target": "bad"}]}`)))
		var warnings atomic.Int64
		c := noError(recipes.NewClient(store, &recipes.ClientOptions{Trace: &recipes.Trace{Warned: func(context.Context, error) { warnings.Add(1) }}}))
		defer c.Close()
		for name, want := range map[string]error{"good": recipes.ErrFrozen, "bad": recipes.ErrFrozen, "other": recipes.ErrFrozen} {
			_, err := newMutex(t, c, name, nil).TryLock(t.Context())
			require.ErrorIs(t, err, want, name)
		}
		require.EqualValues(t, 1, warnings.Load())
		_, err := c.Freezes(t.Context())
		require.ErrorIs(t, err, recipes.ErrConflict)
		require.NotNil(t, noError(c.Unfreeze(t.Context(), "bad", "")))
		require.NotNil(t, noError(c.Unfreeze(t.Context(), "*", "")))
		require.Equal(t, []recipes.Freeze{{Target: "good"}}, noError(c.Freezes(t.Context())))
		locktest.Unlock(t, locktest.Lock(t, newMutex(t, c, "other", nil).TryLock))
		_, err = newMutex(t, c, "good", nil).TryLock(t.Context())
		require.ErrorIs(t, err, recipes.ErrFrozen)
	})
}

type listCountingStore struct {
	driver.Store
	listed *atomic.Int64
}

func (s listCountingStore) List(ctx context.Context, scope driver.Scope) ([]driver.Entry, error) {
	entries, err := s.Store.List(ctx, scope)
	s.listed.Add(int64(len(entries)))
	return entries, err
}

func TestUnfreezeServesWaitersInOrderAtLinearCost(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const n = 100
		server := memory.NewServer()
		operator := open(t, server, nil)
		defer operator.Close()
		noError(operator.Freeze(t.Context(), "x", nil))
		var listed atomic.Int64
		var waiters []*locktest.Attempt[*recipes.Hold]
		for range n {
			c := newClient(t, listCountingStore{noError(memory.NewStore(server, nil)), &listed})
			defer c.Close()
			waiters = append(waiters, locktest.Async(t.Context(), newMutex(t, c, "x", nil).Lock))
			synctest.Wait()
		}
		listed.Store(0)
		reads := server.Counts().Reads
		noError(operator.Unfreeze(t.Context(), "x", ""))
		for _, w := range waiters {
			locktest.Unlock(t, w.Granted(t))
		}
		require.LessOrEqual(t, listed.Load(), int64(2*n))
		require.LessOrEqual(t, server.Counts().Reads-reads, 6*n)
	})
}
