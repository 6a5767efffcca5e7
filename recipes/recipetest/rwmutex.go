package recipetest

import (
	"context"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/locktest"
	"github.com/lockctl/lockctl/internal/testing/tier"
	"github.com/lockctl/lockctl/recipes"
)

func rwmutex(t testing.TB, c *recipes.Client, name string) *recipes.RWMutex {
	t.Helper()
	m, err := c.RWMutex(name, nil)
	require.NoError(t, err)
	return m
}

func rlock(t testing.TB, m *recipes.RWMutex) *recipes.Hold {
	t.Helper()
	return locktest.Lock(t, m.RLock)
}

func wlock(t testing.TB, m *recipes.RWMutex) *recipes.Hold {
	t.Helper()
	return locktest.Lock(t, m.Lock)
}

// testRWExclusion checks that a writer never overlaps with a reader or another writer.
func testRWExclusion(t *testing.T, env *testEnv) {
	const clients, cycles = 4, 10
	var readers, writers atomic.Int32
	var wg sync.WaitGroup
	for range clients {
		m := rwmutex(t, env.client(t, Options{}), "rw")
		wg.Go(func() {
			for range cycles {
				hold, err := m.RLock(context.Background())
				if !assert.NoError(t, err) {
					return
				}
				readers.Add(1)
				if n := writers.Load(); n != 0 {
					t.Errorf("a reader overlaps with %d writers", n)
				}
				readers.Add(-1)
				unlock(t, hold)
			}
		})
		wg.Go(func() {
			for range cycles {
				hold, err := m.Lock(context.Background())
				if !assert.NoError(t, err) {
					return
				}
				if n, r := writers.Add(1), readers.Load(); n != 1 || r != 0 {
					t.Errorf("a writer overlaps with %d writers and %d readers", n-1, r)
				}
				writers.Add(-1)
				unlock(t, hold)
			}
		})
	}
	wg.Wait()
}

func testRWOrder(t *testing.T, env *testEnv) {
	ctx := context.Background()
	a, b := env.client(t, Options{Label: "a"}), env.client(t, Options{Label: "b"})
	ma, mb := rwmutex(t, a, "order"), rwmutex(t, b, "order")

	r1, r2 := rlock(t, ma), rlock(t, mb)
	require.NotEqual(t, r1.Token(), r2.Token())
	_, err := mb.TryLock(ctx)
	require.ErrorIs(t, err, recipes.ErrHeld)
	_, err = mutex(t, b, "order").TryLock(ctx)
	require.ErrorIs(t, err, recipes.ErrHeld, "a mutex of the same name is a writer")
	r3, err := mb.TryRLock(ctx)
	require.NoError(t, err)
	unlock(t, r3)

	writer := lockAsync(ctx, ma)
	env.waitForEntries(t, a, "order", 3)
	late1, late2 := lockAsync(ctx, mb.RLocker()), lockAsync(ctx, ma.RLocker())
	env.waitForEntries(t, a, "order", 5)
	_, err = mb.TryRLock(ctx)
	require.ErrorIs(t, err, recipes.ErrHeld, "a waiting writer blocks later readers")
	view := inspect(t, a, "order")
	require.Len(t, view.Holders(), 2)
	require.Len(t, view.Waiters(), 3)
	require.True(t, view.Holders()[0].Shared)

	unlock(t, r1)
	require.True(t, writer.Waiting())
	unlock(t, r2)
	require.NoError(t, writer.Wait(t).Err)
	require.Greater(t, writer.Hold.Token(), max(r1.Token(), r2.Token()))
	require.True(t, late1.Waiting() && late2.Waiting())
	unlock(t, writer.Hold)
	require.NoError(t, late1.Wait(t).Err)
	require.NoError(t, late2.Wait(t).Err, "both readers hold the lock together")
	unlock(t, late1.Hold)
	unlock(t, late2.Hold)
	env.waitForEntries(t, a, "order", 0)
}

// testRWReaderAheadOfWriter checks that a reader ignores writers behind it. Waiting for one would deadlock.
func testRWReaderAheadOfWriter(t *testing.T, env *testEnv) {
	ctx := context.Background()
	a, b := env.client(t, Options{}), env.client(t, Options{})
	first := wlock(t, rwmutex(t, a, "ahead"))
	reader := lockAsync(ctx, rwmutex(t, b, "ahead").RLocker())
	env.waitForEntries(t, a, "ahead", 2)
	writer := lockAsync(ctx, rwmutex(t, a, "ahead"))
	env.waitForEntries(t, a, "ahead", 3)
	unlock(t, first)
	require.NoError(t, reader.Wait(t).Err)
	require.True(t, writer.Waiting())
	unlock(t, reader.Hold)
	unlock(t, writer.Granted(t))
}

func testRWDowngrade(t *testing.T, env *testEnv) {
	ctx := context.Background()
	a, b := env.client(t, Options{}), env.client(t, Options{})
	ma, mb := rwmutex(t, a, "down"), rwmutex(t, b, "down")
	hold := wlock(t, ma)
	token := hold.Token()
	reader := lockAsync(ctx, mb.RLocker())
	env.waitForEntries(t, a, "down", 2)
	writer := lockAsync(ctx, mb)
	env.waitForEntries(t, a, "down", 3)
	require.NoError(t, ma.Downgrade(ctx, hold))
	require.NoError(t, reader.Wait(t).Err, "Downgrade admits waiting readers")
	require.True(t, writer.Waiting(), "Downgrade does not admit writers")
	require.NoError(t, hold.Context().Err())
	require.Equal(t, token, hold.Token())
	unlock(t, reader.Hold)
	require.True(t, writer.Waiting())
	unlock(t, hold)
	unlock(t, writer.Granted(t))
	require.ErrorIs(t, ma.Downgrade(ctx, hold), recipes.ErrLost)
	require.ErrorIs(t, ma.Downgrade(ctx, nil), recipes.ErrInvalid)
	other := wlock(t, rwmutex(t, a, "other"))
	require.ErrorIs(t, ma.Downgrade(ctx, other), recipes.ErrInvalid)
	unlock(t, other)
}

// testRWWatch checks that upgrades and downgrades reach three watches: one that started before the entry was created,
// one that started after it, and one that started after another watch on its connection was canceled.
func testRWWatch(t *testing.T, env *testEnv) {
	ctx := context.Background()
	observer := env.client(t, Options{})
	m := rwmutex(t, env.client(t, Options{}), "seen")
	early := env.watchPrefix(t, observer, "")
	hold := wlock(t, m)
	waitForShared := func(v *watcher, want bool) {
		t.Helper()
		eventually(t, "the watch to show the mode", func() bool {
			q := v.object("lock/seen").Entries
			return len(q) == 1 && q[0].Shared == want && q[0].Token == hold.Token()
		})
	}
	waitForShared(early, false)
	late := env.watchPrefix(t, env.client(t, Options{}), "seen")
	require.NoError(t, m.Downgrade(ctx, hold))
	waitForShared(early, true)
	waitForShared(late, true)
	shortLived, cancel := context.WithCancel(ctx)
	defer cancel()
	for _, err := range observer.Watch(shortLived, recipes.Filter{}) {
		require.NoError(t, err)
		cancel()
	}
	again := env.watchPrefix(t, observer, "seen")
	for _, write := range []bool{true, false, true} {
		change := m.Downgrade
		if write {
			change = m.Upgrade
		}
		require.NoError(t, change(ctx, hold))
		for _, v := range []*watcher{early, late, again} {
			waitForShared(v, !write)
		}
	}
	unlock(t, hold)
	early.waitFor(t, "seen", "")
	again.waitFor(t, "seen", "")
}

func testRWUpgrade(t *testing.T, env *testEnv) {
	ctx := context.Background()
	a, b := env.client(t, Options{Label: "a"}), env.client(t, Options{Label: "b"})
	ma, mb := rwmutex(t, a, "up"), rwmutex(t, b, "up")
	mine, other := rlock(t, ma), rlock(t, mb)

	locktest.RequireHeldBy(t, ma.Upgrade(ctx, mine), "b")
	require.ErrorIs(t, mb.Upgrade(ctx, other), recipes.ErrHeld)
	third, err := mb.TryRLock(ctx)
	require.NoError(t, err, "a failed Upgrade leaves the hold shared")
	unlock(t, third)

	_, err = ma.Lock(mine.Context())
	require.ErrorIs(t, err, recipes.ErrDeadlock)

	unlock(t, other)
	waiter := lockAsync(ctx, mb)
	env.waitForEntries(t, a, "up", 2)
	require.NoError(t, ma.Upgrade(ctx, mine), "a waiting writer does not block Upgrade")
	late := lockAsync(ctx, mb.RLocker())
	env.waitForEntries(t, a, "up", 3)
	_, err = ma.TryRLock(ctx)
	require.ErrorIs(t, err, recipes.ErrHeld)
	unlock(t, mine)
	require.NoError(t, waiter.Wait(t).Err)
	require.NoError(t, mb.Upgrade(ctx, waiter.Hold), "Upgrade of a write hold does nothing")
	require.False(t, env.entries(t, a, "up")[0].Shared)
	unlock(t, waiter.Hold)
	require.ErrorIs(t, mb.Upgrade(ctx, waiter.Hold), recipes.ErrLost)
	unlock(t, late.Granted(t))
}

// testRWUpgradeRace checks that concurrent upgrades never leave a writer overlapping with another holder.
func testRWUpgradeRace(t *testing.T, env *testEnv) {
	var readers, writers atomic.Int32
	var wg sync.WaitGroup
	for range 3 {
		m := rwmutex(t, env.client(t, Options{}), "race")
		wg.Go(func() {
			for range 8 {
				hold, err := m.RLock(context.Background())
				if !assert.NoError(t, err) {
					return
				}
				readers.Add(1)
				if err := m.Upgrade(context.Background(), hold); err == nil {
					if n, r := writers.Add(1), readers.Load(); n != 1 || r != 1 {
						t.Errorf("an upgraded hold overlaps with %d writers and %d readers", n-1, r-1)
					}
					writers.Add(-1)
				}
				readers.Add(-1)
				unlock(t, hold)
			}
		})
	}
	wg.Wait()
}

func testReentry(t *testing.T, env *testEnv) {
	a, b := env.client(t, Options{}), env.client(t, Options{})
	m := mutex(t, a, "again")
	hold := lock(t, m)
	other := lockAsync(hold.Context(), mutex(t, a, "another")).Wait(t)
	require.NoError(t, other.Err, "the context of a hold can be used to acquire another lock")
	for _, ctx := range []context.Context{hold.Context(), other.Hold.Context()} {
		_, err := m.Lock(ctx)
		require.ErrorIs(t, err, recipes.ErrDeadlock)
		_, err = mutex(t, a, "again").TryLock(ctx)
		require.ErrorIs(t, err, recipes.ErrDeadlock, "reentry is detected across Mutex values")
	}
	ctx, cancel := context.WithTimeout(hold.Context(), 50*time.Millisecond)
	defer cancel()
	_, err := mutex(t, b, "again").Lock(ctx)
	require.ErrorIs(t, err, context.DeadlineExceeded)
	require.NotErrorIs(t, err, recipes.ErrDeadlock, "another client is another owner")
	unlock(t, hold)
	again := lockAsync(context.WithoutCancel(hold.Context()), m).Wait(t)
	require.NoError(t, again.Err, "the context of a released hold is not a reentry")
	unlock(t, again.Hold)
	unlock(t, other.Hold)
}

func testMinHold(t *testing.T, env *testEnv) {
	tier.RealTime(t)
	const minHold = 400 * time.Millisecond
	a, b := env.client(t, Options{}), env.client(t, Options{})
	m := mutexWith(t, a, "min", &recipes.MutexOptions{MinHold: minHold})
	start := time.Now()
	hold := lock(t, m)
	require.ErrorIs(t, hold.Unlock(canceledContext()), context.Canceled, "the release continues in the background")
	require.ErrorIs(t, context.Cause(hold.Context()), context.Canceled)
	next := lock(t, mutex(t, b, "min"))
	require.GreaterOrEqual(t, time.Since(start), minHold)
	unlock(t, hold)
	unlock(t, next)
}

func testMaxHold(t *testing.T, env *testEnv) {
	tier.RealTime(t)
	const maxHold = 300 * time.Millisecond
	a, b := env.client(t, Options{TTL: shortTTL}), env.client(t, Options{})
	m := mutexWith(t, a, "max", &recipes.MutexOptions{MaxHold: maxHold})
	hold := lock(t, m)
	require.WithinDuration(t, time.Now(), hold.Deadline(), maxHold)
	next := lockAsync(context.Background(), mutex(t, b, "max"))
	await(t, hold.Context().Done(), "MaxHold to pass")
	require.True(t, next.Waiting(), "the holder has the margin to stop its work")
	locktest.RequireLost(t, context.Cause(hold.Context()), recipes.LostMaxHold)
	require.NoError(t, next.Wait(t).Err)
	require.ErrorIs(t, hold.Unlock(context.Background()), recipes.ErrLost)
	require.NoError(t, next.Hold.Context().Err())
	unlock(t, next.Hold)
	require.NotEmpty(t, a.SessionID(), "the session stays open")

	unlock(t, lock(t, m))
	for _, o := range []recipes.MutexOptions{{MinHold: -1}, {MaxHold: -1}, {MinHold: 2, MaxHold: 1}} {
		_, err := a.Mutex("max", &o)
		require.ErrorIs(t, err, recipes.ErrInvalid)
	}
}

// testRWExpireWhileWaiting expires the session of waiting readers while their link is stalled, and then releases the
// writer. The readers find their entries missing, and must not report that as a break.
func testRWExpireWhileWaiting(t *testing.T, env *testEnv) {
	link := env.server.Link(t)
	a, b := env.client(t, Options{}), env.client(t, Options{Link: link})
	hold := wlock(t, rwmutex(t, a, "expire"))
	var readers []*attempt
	for range 4 {
		readers = append(readers, lockAsync(context.Background(), rwmutex(t, b, "expire").RLocker()))
	}
	env.waitForEntries(t, a, "expire", 1+len(readers))
	env.flushRequests(t, b)
	id := b.SessionID()
	link.StallBoth()
	env.server.Expire(t, id)
	env.waitForEntries(t, a, "expire", 1)
	unlock(t, hold)
	link.Resume()
	for _, r := range readers {
		var lost *recipes.LostError
		require.ErrorAs(t, r.Wait(t).Err, &lost)
		require.NotEqual(t, recipes.LostBroken, lost.Reason, "%v", r.Err)
	}
	unlock(t, rlock(t, rwmutex(t, b, "expire")))
}
