package recipetest

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/locktest"
	"github.com/lockctl/lockctl/internal/testing/quiet"
	"github.com/lockctl/lockctl/recipes"
)

const faultRounds = 10 // repetitions of a fault whose effect depends on timing

func testLostReplyToLock(t *testing.T, env *testEnv) {
	link := env.server.Link(t)
	c, observer := env.client(t, Options{Link: link}), env.client(t, Options{})
	m := mutex(t, c, "lost-reply")
	unlock(t, lock(t, m))
	var last uint64
	for range faultRounds {
		link.LoseReply()
		hold := lock(t, m)
		require.Len(t, env.entries(t, observer, "lost-reply"), 1, "retries create only one entry")
		require.Greater(t, hold.Token(), last)
		last = hold.Token()
		unlock(t, hold)
		require.Empty(t, env.entries(t, observer, "lost-reply"))
	}
}

func testLostReplyToUnlock(t *testing.T, env *testEnv) {
	link := env.server.Link(t)
	c, observer := env.client(t, Options{Link: link}), env.client(t, Options{})
	m := mutex(t, c, "lost-reply")
	for range faultRounds {
		hold := lock(t, m)
		link.LoseReply()
		unlock(t, hold)
		require.Empty(t, env.entries(t, observer, "lost-reply"))
	}
}

func testLostReplyThenCancel(t *testing.T, env *testEnv) {
	link := env.server.Link(t)
	c, observer := env.client(t, Options{Link: link}), env.client(t, Options{})
	m := mutex(t, c, "lost-reply")
	unlock(t, lock(t, m))
	for i := range faultRounds {
		link.LoseReply()
		ctx, cancel := context.WithTimeout(context.Background(), time.Duration(i)*10*time.Millisecond)
		hold, err := m.Lock(ctx)
		cancel()
		if err == nil {
			unlock(t, hold)
		} else {
			require.ErrorIs(t, err, context.DeadlineExceeded)
		}
		env.waitForEntries(t, observer, "lost-reply", 0)
	}
	unlock(t, lock(t, m))
}

// testCancelOnStalledLink cancels waits while the link is stalled. The calls must return immediately, and their
// entries must be removed once the link recovers.
func testCancelOnStalledLink(t *testing.T, env *testEnv) {
	link := env.server.Link(t)
	a, b := env.client(t, Options{}), env.client(t, Options{Link: link})
	hold := lock(t, mutex(t, a, "stalled"))
	unlock(t, lock(t, mutex(t, b, "other"))) // b has a session

	ctx, cancel := context.WithCancel(context.Background())
	waiter := lockAsync(ctx, mutex(t, b, "stalled"))
	env.waitForEntries(t, a, "stalled", 2)
	env.flushRequests(t, b)
	link.StallBoth()
	early := lockAsync(ctx, mutex(t, b, "stalled")) // its Enter request is stalled
	cancel()
	require.ErrorIs(t, waiter.Wait(t).Err, context.Canceled)
	require.ErrorIs(t, early.Wait(t).Err, context.Canceled)
	require.ErrorIs(t, early.Err, recipes.ErrUnavailable)
	link.Resume()
	env.waitForEntries(t, a, "stalled", 1)
	unlock(t, hold)
	unlock(t, lock(t, mutex(t, b, "stalled")))
	env.waitForEntries(t, a, "stalled", 0)
}

func testCutWhileWaiting(t *testing.T, env *testEnv) {
	link := env.server.Link(t)
	a, b := env.client(t, Options{}), env.client(t, Options{Link: link})
	for range 3 {
		hold := lock(t, mutex(t, a, "cut"))
		waiter := lockAsync(context.Background(), mutex(t, b, "cut"))
		env.waitForEntries(t, a, "cut", 2)
		link.Cut()
		unlock(t, hold)
		unlock(t, waiter.Granted(t))
	}
}

func testRestartWhileWaiting(t *testing.T, env *testEnv) {
	a, b := env.client(t, Options{}), env.client(t, Options{})
	hold := lock(t, mutex(t, a, "restart"))
	waiter := lockAsync(context.Background(), mutex(t, b, "restart"))
	env.waitForEntries(t, a, "restart", 2)
	env.server.Restart(t)
	require.NoError(t, hold.Context().Err(), "the hold survives the restart")
	require.True(t, waiter.Waiting(), "the wait survives the restart")
	unlock(t, hold)
	require.NoError(t, waiter.Wait(t).Err)
	require.Greater(t, waiter.Hold.Token(), hold.Token())
	unlock(t, waiter.Hold)
}

// testParentReaped keeps removing the store's node for an empty wait queue while clients use the lock.
func testParentReaped(t *testing.T, env *testEnv) {
	a, b := env.client(t, Options{}), env.client(t, Options{})
	ctx, stop := context.WithCancel(context.Background())
	var reaping sync.WaitGroup
	reaping.Go(func() {
		for ctx.Err() == nil {
			env.server.Reap(t, env.root, "reaped")
		}
	})
	var working sync.WaitGroup
	for _, c := range []*recipes.Client{a, b} {
		m := mutex(t, c, "reaped")
		working.Go(func() {
			for range 25 {
				hold, err := m.Lock(context.Background())
				if !assert.NoError(t, err) {
					return
				}
				assert.NoError(t, hold.Unlock(context.Background()))
			}
		})
	}
	working.Wait()
	stop()
	reaping.Wait()
}

func testForeignSiblings(t *testing.T, env *testEnv) {
	a, b := env.client(t, Options{}), env.client(t, Options{})
	unlock(t, lock(t, mutex(t, a, "foreign")))
	env.server.Foreign(t, env.root, "foreign")
	hold := lock(t, mutex(t, a, "foreign"))
	waiter := lockAsync(context.Background(), mutex(t, b, "foreign"))
	env.waitForEntries(t, a, "foreign", 2)
	env.server.Foreign(t, env.root, "foreign")
	unlock(t, hold)
	unlock(t, waiter.Granted(t))
	hold, err := mutex(t, a, "foreign").TryLock(context.Background())
	require.NoError(t, err)
	unlock(t, hold)
}

// testRemovedByHand deletes entries directly in the store, without notifying their owners.
func testRemovedByHand(t *testing.T, env *testEnv) {
	a, b := env.client(t, Options{}), env.client(t, Options{})
	hold := lock(t, mutex(t, a, "removed"))
	next := lockAsync(context.Background(), mutex(t, b, "removed"))
	env.waitForEntries(t, a, "removed", 2)
	env.server.Remove(t, env.root, "removed")
	require.NoError(t, next.Wait(t).Err)
	err := hold.Unlock(context.Background())
	require.ErrorIs(t, err, recipes.ErrLost)
	locktest.RequireLost(t, err, recipes.LostBroken)
	require.Len(t, env.entries(t, b, "removed"), 1)

	waiter := lockAsync(context.Background(), mutex(t, a, "removed"))
	env.waitForEntries(t, b, "removed", 2)
	env.flushRequests(t, a)
	env.server.Remove(t, env.root, "removed") // b's entry
	env.server.Remove(t, env.root, "removed") // a's entry, which may hold the lock by now
	waiter.Wait(t)
	if waiter.Err == nil {
		require.ErrorIs(t, waiter.Hold.Unlock(context.Background()), recipes.ErrLost)
	} else {
		require.ErrorIs(t, waiter.Err, recipes.ErrLost)
	}
	require.Empty(t, env.entries(t, b, "removed"))
	require.ErrorIs(t, next.Hold.Unlock(context.Background()), recipes.ErrLost)
}

// testNothingLeft checks that Close leaves no data under the root after holds, waits and releases.
func testNothingLeft(t *testing.T, env *testEnv) {
	link := env.server.Link(t)
	clients := []*recipes.Client{
		env.server.Open(t, Options{Root: env.root, TTL: quiet.SessionTTL(t, 0)}),
		env.server.Open(t, Options{Root: env.root, TTL: quiet.SessionTTL(t, 0), Link: link}),
	}
	for i, c := range clients {
		for j := range 5 {
			lock(t, mutex(t, c, fmt.Sprintf("left/%d/%d", i, j)))
		}
		lockAsync(context.Background(), mutex(t, c, "left/0/0"))
		unlock(t, lock(t, mutex(t, c, "left/released")))
	}
	require.NotEmpty(t, env.server.Left(t, env.root))
	for _, c := range clients {
		require.NoError(t, c.Close())
	}
	eventually(t, "everything to be gone", func() bool { return len(env.server.Left(t, env.root)) == 0 })
}
