package recipetest

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/detach"
	"github.com/lockctl/lockctl/internal/testing/detachtest"
	"github.com/lockctl/lockctl/internal/testing/locktest"
	"github.com/lockctl/lockctl/internal/testing/tier"
	"github.com/lockctl/lockctl/recipes"
)

// These tests cover waits that span calls; see detach.Wait. They are real-time tests, because a waiter's TTL is fixed.

const briefPoll = 50 * time.Millisecond

// resumeWait makes one call for the waiter with the given ID. If poll is 0, the call blocks until the wait ends.
func resumeWait(ctx context.Context, c *recipes.Client, id string, wait, poll time.Duration) (recipes.DetachedHold, error) {
	w := &detach.Wait{Since: time.Now(), Until: time.Now().Add(wait)}
	if poll > 0 {
		w.Poll = time.Now().Add(poll)
	}
	return c.AcquireDetached(detach.WithWait(ctx, w), "deploy", time.Hour, &recipes.DetachedOptions{ID: id})
}

func requireWaiting(t *testing.T, c *recipes.Client, id string) {
	t.Helper()
	_, err := resumeWait(testContext(t), c, id, time.Hour, briefPoll)
	require.ErrorIs(t, err, detach.ErrWaiting)
}

// pollAsync polls through the clients in turn until the wait ends.
func pollAsync(t *testing.T, id string, clients ...*recipes.Client) *locktest.Attempt[recipes.DetachedHold] {
	return locktest.Async(t.Context(), func(ctx context.Context) (recipes.DetachedHold, error) {
		for i := 0; ; i++ {
			if hold, err := resumeWait(ctx, clients[i%len(clients)], id, time.Hour, 10*briefPoll); !errors.Is(err, detach.ErrWaiting) {
				return hold, err
			}
		}
	})
}

func awaitAsync(t *testing.T, c *recipes.Client, id string) *locktest.Attempt[recipes.DetachedHold] {
	return locktest.Async(t.Context(), func(ctx context.Context) (recipes.DetachedHold, error) {
		return resumeWait(ctx, c, id, time.Hour, 0)
	})
}

func releaseDetached(t *testing.T, c *recipes.Client, hold recipes.DetachedHold) {
	t.Helper()
	released, err := c.ReleaseDetached(testContext(t), hold.Key)
	require.NoError(t, err)
	require.True(t, released)
}

func holdIDs(t *testing.T, c *recipes.Client) (ids []string) {
	for _, lock := range listObjects(t, c, recipes.Filter{Name: "deploy", Kinds: []recipes.Kind{recipes.KindLock}}) {
		for _, e := range lock.Entries {
			ids = append(ids, e.HoldID())
		}
	}
	return ids
}

// waitForDetachedWaiter waits until the entry at index i can be resumed.
func waitForDetachedWaiter(t *testing.T, c *recipes.Client, i int) {
	t.Helper()
	eventually(t, "a detached waiter", func() bool {
		entries := inspect(t, c, "deploy").Entries
		return len(entries) > i && entries[i].IsDetachedWaiter()
	})
}

func testDetachedWaitersKeepTheirOrder(t *testing.T, env *testEnv) {
	tier.RealTime(t)
	ctx := testContext(t)
	stopped, a, b := env.client(t, Options{}), env.client(t, Options{}), env.client(t, Options{})
	holder := lock(t, mutex(t, a, "deploy"))
	requireWaiting(t, stopped, "first")
	require.NoError(t, stopped.Close())
	ordinary := lockAsync(ctx, mutex(t, a, "deploy"))
	env.waitForEntries(t, a, "deploy", 3)
	disconnected, disconnect := context.WithCancel(ctx)
	interrupted := locktest.Async(disconnected, func(ctx context.Context) (recipes.DetachedHold, error) {
		return resumeWait(ctx, a, "last", time.Hour, 0)
	})
	waitForDetachedWaiter(t, a, 3)
	disconnect()
	require.ErrorIs(t, interrupted.Wait(t).Err, context.Canceled)
	before := env.entries(t, a, "deploy")
	require.False(t, before[1].IsDetached(), "a waiter must not look like a hold")

	last, first := awaitAsync(t, a, "last"), pollAsync(t, "first", b, a)
	unlock(t, holder)
	hold := first.Granted(t)
	require.Equal(t, before[1].ID, env.entry(t, a, "deploy", 0).ID)
	require.False(t, hold.Reused)
	require.Greater(t, hold.Key.Token(), holder.Token())
	again, err := resumeWait(ctx, b, "first", time.Hour, briefPoll)
	require.NoError(t, err)
	require.Equal(t, []any{hold.Key, true}, []any{again.Key, again.Reused})
	_, err = a.RenewDetached(ctx, hold.Key, time.Hour)
	require.NoError(t, err)
	require.True(t, ordinary.Waiting())

	releaseDetached(t, a, hold)
	second := ordinary.Granted(t)
	require.True(t, last.Waiting())
	unlock(t, second)
	require.Greater(t, last.Granted(t).Key.Token(), second.Token())
	require.Equal(t, before[3].ID, env.entry(t, a, "deploy", 0).ID)
	releaseDetached(t, b, last.Hold)
	env.waitForEntries(t, a, "deploy", 0)
}

func testDetachedWaitersAcrossAFreeze(t *testing.T, env *testEnv) {
	tier.RealTime(t)
	ctx := testContext(t)
	a, b := env.client(t, Options{}), env.client(t, Options{})
	holder := lock(t, mutex(t, a, "deploy"))
	first := pollAsync(t, "first", a, b)
	env.waitForEntries(t, a, "deploy", 2)
	second := lockAsync(ctx, mutex(t, b, "deploy"))
	env.waitForEntries(t, a, "deploy", 3)
	freeze(t, a, "deploy", nil)
	unlock(t, holder)
	waitForParked(t, a, "deploy", 2)
	third := pollAsync(t, "third", b, a)
	waitForParked(t, a, "deploy", 3)
	_, err := resumeWait(ctx, a, "impatient", briefPoll, 0)
	require.ErrorIs(t, err, recipes.ErrFrozen)
	unlock(t, lock(t, mutexWith(t, a, "deploy", &recipes.MutexOptions{OverrideFreeze: "hotfix"})))
	waitForParked(t, a, "deploy", 3)
	require.Equal(t, []string{"first", "", "third"}, holdIDs(t, a))

	unfreeze(t, a, "deploy")
	releaseDetached(t, a, first.Granted(t))
	unlock(t, second.Granted(t))
	releaseDetached(t, a, third.Granted(t))
	env.waitForEntries(t, a, "deploy", 0)
}

func testDetachedWaiterLeaves(t *testing.T, env *testEnv) {
	tier.RealTime(t)
	ctx := testContext(t)
	a, operator := env.client(t, Options{}), env.client(t, Options{Label: "operator"})
	holder := detachtest.First(t, a, "deploy")

	requireWaiting(t, a, "timeout")
	_, err := resumeWait(ctx, operator, "timeout", briefPoll, time.Hour)
	require.ErrorIs(t, err, recipes.ErrHeld)
	require.ErrorIs(t, err, context.DeadlineExceeded)
	require.Len(t, holdIDs(t, a), 1)

	requireWaiting(t, a, "canceled")
	canceled := awaitAsync(t, a, "canceled")
	requireWaiting(t, a, "canceled")
	released, evicted, err := operator.CancelDetached(ctx, "canceled", "deploy")
	require.NoError(t, err)
	require.Equal(t, []int{0, 1}, []int{len(released), evicted})
	locktest.RequireLost(t, canceled.Wait(t).Err, recipes.LostBroken)
	requireWaiting(t, a, "canceled") // a new wait

	require.NoError(t, operator.Break(ctx, "deploy", env.entry(t, a, "deploy", 1), "not today"))
	_, err = resumeWait(ctx, a, "canceled", time.Hour, briefPoll)
	lost, ok := errors.AsType[*recipes.LostError](err)
	require.True(t, ok, "an eviction between two calls must end the wait: %v", err)
	require.Equal(t, []string{"operator", "not today"}, []string{lost.By.Label, lost.Why})
	releaseDetached(t, a, holder)
	require.Empty(t, holdIDs(t, a))
}

// testDetachedWaiterLapses has a caller leave during a poll, which the server does not notice.
func testDetachedWaiterLapses(t *testing.T, env *testEnv) {
	tier.RealTime(t)
	ctx := testContext(t)
	replica, c := env.client(t, Options{}), env.client(t, Options{})
	holder := lock(t, mutex(t, c, "deploy"))
	history, _ := Follow(t, c, recipes.Position{})
	left := locktest.Async(ctx, func(ctx context.Context) (recipes.DetachedHold, error) {
		return resumeWait(ctx, replica, "left", time.Hour, time.Hour)
	})
	waitForDetachedWaiter(t, c, 1)
	stayed := awaitAsync(t, env.client(t, Options{}), "stayed")
	waitForDetachedWaiter(t, c, 2)
	next := lockAsync(ctx, mutex(t, c, "deploy"))
	env.waitForEntries(t, c, "deploy", 4)
	requireWaiting(t, replica, "left") // a later renewal than the first one of "stayed"
	unlock(t, holder)
	require.ErrorIs(t, left.Wait(t).Err, detach.ErrWaiting)
	require.NoError(t, replica.Close())

	releaseDetached(t, c, stayed.Granted(t))
	unlock(t, next.Granted(t))
	eventually(t, "the history to catch up", func() bool { return len(history.Holds("deploy")) > 3 && history.Holds("deploy")[2].End != "" })
	holds := history.Holds("deploy")
	require.Equal(t, []bool{true, false}, []bool{holds[1].Granted.IsZero(), holds[2].Granted.IsZero()}, "a lapse is no lost lock")
}

// testParkedWaiterLapses leaves the record of a parked waiter behind, which no other waiter would remove.
func testParkedWaiterLapses(t *testing.T, env *testEnv) {
	tier.RealTime(t)
	replica, c := env.client(t, Options{}), env.client(t, Options{})
	freeze(t, c, "deploy", nil)
	requireWaiting(t, replica, "left")
	require.NoError(t, replica.Close())
	require.Equal(t, []string{"left"}, holdIDs(t, c))
	eventually(t, "the waiter to lapse", func() bool { return len(holdIDs(t, c)) == 0 })
	unfreeze(t, c, "deploy")
}

// testDetachedWaiterTwins races a grant against another one, or against the timeout of another call with the ID.
func testDetachedWaiterTwins(t *testing.T, env *testEnv) {
	tier.RealTime(t)
	ctx := testContext(t)
	a, b := env.client(t, Options{}), env.client(t, Options{})
	for round := range 10 {
		id, holder := fmt.Sprint(round), lock(t, mutex(t, a, "deploy"))
		wait := time.Hour
		if round%2 == 1 {
			wait = 2*briefPoll + time.Duration(round)*time.Millisecond
		}
		twin := locktest.Async(ctx, func(ctx context.Context) (recipes.DetachedHold, error) { return resumeWait(ctx, b, id, wait, 0) })
		patient := locktest.Async(ctx, func(ctx context.Context) (hold recipes.DetachedHold, err error) {
			for err = recipes.ErrLost; errors.Is(err, recipes.ErrLost); {
				hold, err = resumeWait(ctx, a, id, time.Hour, 0)
			}
			return hold, err
		})
		time.Sleep(2 * briefPoll)
		unlock(t, holder)
		hold := patient.Granted(t)
		if twin.Wait(t).Err == nil {
			require.Equal(t, hold.Key, twin.Hold.Key)
		} else {
			require.ErrorIs(t, twin.Err, recipes.ErrHeld)
		}
		_, err := b.RenewDetached(ctx, hold.Key, time.Hour)
		require.NoError(t, err)
		releaseDetached(t, a, hold)
		_, _, err = a.CancelDetached(ctx, id, "deploy") // a duplicate may have to lapse
		require.NoError(t, err)
	}
}

func testDetachedWaiterLostReplies(t *testing.T, env *testEnv) {
	tier.RealTime(t)
	link := env.server.Link(t)
	a, b := env.client(t, Options{Link: link}), env.client(t, Options{})
	holder := lock(t, mutex(t, b, "deploy"))
	requireWaiting(t, a, "run")
	entry := env.entry(t, b, "deploy", 1)
	link.LoseReply()
	waiter := awaitAsync(t, a, "run")
	unlock(t, holder)
	hold := waiter.Granted(t)
	require.Equal(t, entry.ID, env.entry(t, b, "deploy", 0).ID)
	releaseDetached(t, b, hold)
	require.Empty(t, holdIDs(t, b))
}
