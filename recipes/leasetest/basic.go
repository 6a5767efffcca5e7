package leasetest

import (
	"context"
	"errors"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/locktest"
	"github.com/lockctl/lockctl/internal/testing/quiet"
	"github.com/lockctl/lockctl/internal/testing/soak"
	"github.com/lockctl/lockctl/internal/testing/testwait"
	"github.com/lockctl/lockctl/internal/testing/tier"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/recipetest"
)

// testExclusion checks that goroutines of several clients hold a lock one at a time, with increasing fencing tokens.
func testExclusion(t *testing.T, env *testEnv) {
	clients, goroutines, each := soak.Or(3, 4), soak.Or(3, 4), soak.Or(4, 8)
	var inside atomic.Int32
	var last uint64 // guarded by the lock
	var wg sync.WaitGroup
	for range clients {
		m := env.mutex(t, env.client(t, Options{Poll: 20 * time.Millisecond}), "one")
		for range goroutines {
			wg.Go(func() {
				for range each {
					err := m.Do(testwait.Context(t), func(ctx context.Context, h Hold) error {
						if n := inside.Add(1); n != 1 {
							t.Errorf("%d holders at once", n)
						}
						if current, ok := token(h); ok && current <= last {
							t.Errorf("token %d after %d", current, last)
						} else {
							last = current
						}
						inside.Add(-1)
						return ctx.Err()
					})
					if !assert.NoError(t, err) {
						return
					}
				}
			})
		}
	}
	wg.Wait()
}

// testContenders increments a counter under the lock from many independent mutexes: 100 of them in a soak test, for a
// total of 1,000 cycles.
func testContenders(t *testing.T, env *testEnv) {
	const clients = 5
	contenders, each := soak.Or(20, 100), soak.Or(3, 10)
	locks := make([]Mutex, contenders)
	for i := range clients {
		c := env.client(t, Options{Poll: 50 * time.Millisecond})
		for j := i; j < contenders; j += clients {
			locks[j] = env.mutex(t, c, "counter")
		}
	}
	var mu sync.Mutex // only satisfies the race detector; it does not make increments atomic
	counter := 0
	read := func() int { mu.Lock(); defer mu.Unlock(); return counter }
	write := func(n int) { mu.Lock(); defer mu.Unlock(); counter = n }
	var last uint64
	var wg sync.WaitGroup
	ctx, cancel := context.WithTimeout(context.Background(), 8*waitTimeout) // other tests share the SQLite file
	defer cancel()
	for _, m := range locks {
		wg.Go(func() {
			for range each {
				err := m.Do(ctx, func(_ context.Context, h Hold) error {
					n := read()
					if current, ok := token(h); ok {
						mu.Lock()
						stale := current <= last
						last = max(last, current)
						mu.Unlock()
						if stale {
							return errors.New("a stale token")
						}
					}
					write(n + 1)
					return nil
				})
				if !assert.NoError(t, err) {
					return
				}
			}
		})
	}
	wg.Wait()
	require.Equal(t, contenders*each, counter)
}

func testTryLock(t *testing.T, env *testEnv) {
	a := env.mutex(t, env.client(t, Options{Label: "first"}), "try")
	b := env.mutex(t, env.client(t, Options{}), "try")
	h, err := tryLock(t, a)
	require.NoError(t, err)
	_, err = tryLock(t, b)
	require.ErrorIs(t, err, recipes.ErrHeld)
	held := locktest.RequireHeldBy(t, err, "first")
	require.WithinDuration(t, time.Now(), held.Since, waitTimeout)
	unlock(t, h)
	h, err = tryLock(t, b)
	require.NoError(t, err)
	unlock(t, h)
}

// testWakes checks that a release wakes a waiter, both on the same client and on another.
func testWakes(t *testing.T, env *testEnv) {
	c := env.client(t, Options{})
	here := env.mutex(t, c, "wakes")
	for _, other := range []Mutex{env.mutex(t, c, "wakes"), env.mutex(t, env.client(t, Options{}), "wakes")} {
		h := lock(t, here)
		waiter := lockAsync(testwait.Context(t), other)
		select {
		case <-waiter.Done():
			t.Fatal("two holders")
		case <-time.After(100 * time.Millisecond): // long enough for an incorrect grant to return
		}
		unlock(t, h)
		unlock(t, waiter.Granted(t))
	}
}

// testTokens checks that fencing tokens increase with each hold, even after the lock has been free.
func testTokens(t *testing.T, env *testEnv) {
	last := uint64(0)
	for range 3 {
		c := env.server.Open(t, Options{TTL: quiet.TTL})
		m := env.mutex(t, c, "tokens")
		for range 3 {
			h := lock(t, m)
			current, ok := token(h)
			if !ok {
				require.NoError(t, c.Close())
				t.Skip("the store has no fencing tokens")
			}
			require.Greater(t, current, last)
			require.Less(t, current, uint64(1)<<63)
			last = current
			unlock(t, h)
		}
		require.NoError(t, c.Close())
	}
}

func testNames(t *testing.T, env *testEnv) {
	c := env.client(t, Options{})
	names := []string{
		"a", "a/b", "a/", "A", "a ", " a", "%2F", "a%b", "\u00fc", "u\u0308", "雪", `"'\`, "a_b", "a*b", "[a]", "{a}", ":", "$1", "?", "--", "; DROP TABLE x",
		strings.Repeat("n", 512-len(env.prefix)),
	}
	var holds []Hold
	for _, name := range names {
		h, err := tryLock(t, env.mutex(t, c, name))
		require.NoError(t, err, "%q collides with an earlier name", name)
		require.Equal(t, env.prefix+name, h.Name())
		holds = append(holds, h)
	}
	objects, err := c.Objects(testwait.Context(t), recipes.Filter{Prefix: env.prefix})
	require.NoError(t, err)
	var seen []string
	for _, o := range objects {
		seen = append(seen, strings.TrimPrefix(o.Name, env.prefix))
	}
	require.ElementsMatch(t, names, seen)
	for _, h := range holds {
		unlock(t, h)
	}
}

func testInvalidInput(t *testing.T, env *testEnv) {
	c := env.client(t, Options{})
	for _, name := range []string{"", "a\nb", "a\x00b", "\xff", strings.Repeat("n", 513)} {
		_, err := c.Mutex(name, nil)
		require.ErrorIs(t, err, recipes.ErrInvalid, "%q", name)
	}
	for _, o := range []recipes.LeaseMutexOptions{
		{MinHold: -1}, {MaxHold: -1}, {MinHold: 2, MaxHold: 1}, {Kind: "a b"}, {Publish: make(chan int)},
	} {
		_, err := c.Mutex("name", &o)
		require.ErrorIs(t, err, recipes.ErrInvalid, "%+v", o)
	}
	require.ErrorIs(t, c.Break(testwait.Context(t), "", recipes.Entry{ID: "x"}), recipes.ErrInvalid)
	require.ErrorIs(t, c.Break(testwait.Context(t), "name", recipes.Entry{}), recipes.ErrInvalid)
}

func testCancelWhileWaiting(t *testing.T, env *testEnv) {
	c := env.client(t, Options{Label: "holder"})
	h := lock(t, env.mutex(t, c, "cancel"))
	other := env.client(t, Options{})
	ctx, cancel := context.WithCancel(context.Background())
	waiter := lockAsync(ctx, env.mutex(t, other, "cancel"))
	var held *recipes.HeldError
	for wait := 300 * time.Millisecond; held == nil; wait *= 2 { // until the store replies before the timeout
		short, cancelShort := context.WithTimeout(context.Background(), wait)
		_, err := env.mutex(t, other, "cancel").Lock(short)
		cancelShort()
		require.ErrorIs(t, err, context.DeadlineExceeded)
		if !errors.As(err, &held) {
			require.ErrorIs(t, err, recipes.ErrUnavailable)
			require.Less(t, wait, waitTimeout, "the store does not reply")
		}
	}
	require.ErrorIs(t, held, recipes.ErrHeld)
	require.Equal(t, "holder", held.Holder.Label)
	cancel()
	require.ErrorIs(t, waiter.Wait(t).Err, context.Canceled)
	unlock(t, h)
	env.waitUntilFree(t, c, "cancel")
}

func testEndedContext(t *testing.T, env *testEnv) {
	c := env.client(t, Options{})
	m := env.mutex(t, c, "ended")
	canceled, cancel := context.WithCancel(context.Background())
	cancel()
	_, err := m.Lock(canceled)
	require.ErrorIs(t, err, context.Canceled)
	env.waitUntilFree(t, c, "ended")
	h := lock(t, m)
	err = h.Unlock(canceled)
	if err != nil { // the release can win the race with the cancellation
		require.ErrorIs(t, err, context.Canceled)
	}
	unlock(t, h)
	env.waitUntilFree(t, c, "ended")
}

func testDeadlock(t *testing.T, env *testEnv) {
	c := env.client(t, Options{})
	m := env.mutex(t, c, "again")
	require.NoError(t, m.Do(testwait.Context(t), func(ctx context.Context, _ Hold) error {
		_, err := m.Lock(ctx)
		require.ErrorIs(t, err, recipes.ErrDeadlock)
		_, err = m.TryLock(ctx)
		require.ErrorIs(t, err, recipes.ErrDeadlock)
		return nil
	}))
}

func testUnlockTwice(t *testing.T, env *testEnv) {
	c := env.client(t, Options{})
	m := env.mutex(t, c, "twice")
	h := lock(t, m)
	unlock(t, h)
	require.ErrorIs(t, h.Context().Err(), context.Canceled)
	next := lock(t, m)
	unlock(t, h) // must not release the new hold
	require.NoError(t, next.Context().Err())
	require.Len(t, env.object(t, c, "twice").Entries, 1)
	unlock(t, next)
}

func testHoldTimes(t *testing.T, env *testEnv) {
	tier.RealTime(t)
	c := env.client(t, Options{TTL: quiet.TTL})
	withMin, err := c.Mutex(env.prefix+"min-hold", &recipes.LeaseMutexOptions{MinHold: 300 * time.Millisecond})
	require.NoError(t, err)
	start := time.Now()
	unlock(t, lock(t, withMin))
	require.GreaterOrEqual(t, time.Since(start), 300*time.Millisecond)
	withMax, err := c.Mutex(env.prefix+"max-hold", &recipes.LeaseMutexOptions{MaxHold: 200 * time.Millisecond})
	require.NoError(t, err)
	h := lock(t, withMax)
	testwait.Await(t, h.Context().Done(), "MaxHold to pass")
	locktest.RequireLost(t, context.Cause(h.Context()), recipes.LostMaxHold)
	require.ErrorIs(t, h.Unlock(testwait.Context(t)), recipes.ErrLost)
	env.waitUntilFree(t, c, "max-hold")
}

func testPublish(t *testing.T, env *testEnv) {
	tier.RealTime(t)
	c := env.client(t, Options{TTL: keptTTL})
	published := func() string {
		entries := env.object(t, c, "published").Entries
		if len(entries) == 0 {
			return ""
		}
		return string(entries[0].Published)
	}
	h := lock(t, env.mutex(t, c, "published"))
	require.NoError(t, h.Publish(testwait.Context(t), "step 1"))
	testwait.Eventually(t, "the value to be visible, even on lagging servers", func() bool {
		return published() == `"step 1"` || h.Context().Err() != nil
	})
	waitForRenewal(t, h, h.Deadline())
	require.JSONEq(t, `"step 1"`, published(), "renewals preserve the value")
	unlock(t, h)
	require.ErrorIs(t, h.Publish(testwait.Context(t), "step 2"), recipes.ErrLost)
}

// testFollow checks the history of a store that is polled. The time of each event is bounded by two polls.
func testFollow(t *testing.T, env *testEnv) {
	c := env.client(t, Options{Label: "a", Poll: 20 * time.Millisecond})
	follower, ok := c.(recipetest.Follower)
	require.True(t, ok)
	history, _ := recipetest.Follow(t, follower, recipes.Position{})
	h := lock(t, env.mutex(t, c, "history"))
	history.Shows(t, env.prefix+"history", "mutex a holds since some time")
	unlock(t, h)
	history.Shows(t, env.prefix+"history", "mutex a holds since some time, unknown some time")
	hold := history.Holds(env.prefix + "history")[0]
	require.True(t, hold.Granted.After.Before(hold.Granted.At))
	require.False(t, hold.Ended.After.Before(hold.Granted.After))
	require.Equal(t, h.SessionID(), hold.ID)
}

func testObjects(t *testing.T, env *testEnv) {
	c := env.client(t, Options{Label: "shown", Poll: 20 * time.Millisecond})
	watching, stop := context.WithCancel(context.Background())
	changes := make(chan recipes.Change, 100)
	var watcher sync.WaitGroup
	watcher.Go(func() {
		for change, err := range c.Watch(watching, recipes.Filter{Prefix: env.prefix}) {
			assert.NoError(t, err)
			changes <- change
		}
	})
	defer watcher.Wait()
	defer stop()
	next := func(kind recipes.ChangeKind) recipes.Object {
		t.Helper()
		select {
		case change := <-changes:
			require.Equal(t, kind, change.Kind)
			return change.Object
		case <-time.After(waitTimeout):
			t.Fatal("no change was reported")
			return recipes.Object{}
		}
	}
	next(recipes.WatchSynced)
	h := lock(t, env.mutex(t, c, "object"))
	o := env.object(t, c, "object")
	require.Equal(t, 1, o.Holding)
	require.Equal(t, "shown", o.Entries[0].Owner.Label)
	require.Equal(t, h.SessionID(), o.Entries[0].ID)
	if want, ok := token(h); ok {
		require.Equal(t, want, o.Entries[0].Token)
	}
	seen := next(recipes.ObjectChanged)
	require.Equal(t, env.prefix+"object", seen.Name)
	require.Equal(t, recipes.KindMutex, seen.Kind)
	unlock(t, h)
	require.True(t, next(recipes.ObjectChanged).Gone())
	require.True(t, env.object(t, c, "object").Gone())
}

func testClose(t *testing.T, env *testEnv) {
	c := env.server.Open(t, Options{TTL: quiet.TTL})
	other := env.client(t, Options{})
	h := lock(t, env.mutex(t, c, "mine"))
	foreign := lock(t, env.mutex(t, other, "theirs"))
	waiter := lockAsync(testwait.Context(t), env.mutex(t, c, "theirs"))
	require.NoError(t, c.Close())
	require.NoError(t, c.Close())
	require.ErrorIs(t, waiter.Wait(t).Err, recipes.ErrClosed)
	require.ErrorIs(t, context.Cause(h.Context()), recipes.ErrClosed)
	require.ErrorIs(t, h.Unlock(testwait.Context(t)), recipes.ErrLost)
	_, err := env.mutex(t, c, "mine").Lock(testwait.Context(t))
	require.ErrorIs(t, err, recipes.ErrClosed)
	_, err = c.Lock(testwait.Context(t), "mine")
	require.ErrorIs(t, err, recipes.ErrClosed)
	require.True(t, env.object(t, other, "mine").Gone(), "Close releases the client's locks")
	unlock(t, foreign)
}

// testHeldSinceExcludesWait checks that a listing counts a hold from the acquisition, not from the start of the wait.
func testHeldSinceExcludesWait(t *testing.T, env *testEnv) {
	tier.RealTime(t)
	c := env.client(t, Options{})
	h := lock(t, env.mutex(t, c, "since"))
	waiter := lockAsync(testwait.Context(t), env.mutex(t, env.client(t, Options{}), "since"))
	time.Sleep(3 * time.Second) // the wait under test
	released := time.Now()
	unlock(t, h)
	next := waiter.Granted(t)
	held := env.object(t, c, "since")
	require.WithinRange(t, held.HeldSince, released.Add(-2*time.Second), time.Now())
	unlock(t, next)
}
