package recipetest

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/locktest"
	"github.com/lockctl/lockctl/internal/testing/quiet"
	"github.com/lockctl/lockctl/internal/testing/tier"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/driver"
)

// entry returns the entry at index i of the named lock's wait queue.
func (env *testEnv) entry(t testing.TB, c *recipes.Client, name string, i int) recipes.Entry {
	t.Helper()
	queue := env.entries(t, c, name)
	require.Greater(t, len(queue), i)
	return queue[i]
}

// requireBrokenBy checks that err reports a break of the named lock by the owner "operator", with the given reason.
func requireBrokenBy(t testing.TB, err error, name, why string) {
	t.Helper()
	lost := locktest.RequireLost(t, err, recipes.LostBroken)
	require.Equal(t, name, lost.Name)
	require.Equal(t, "operator", lost.By.Label)
	require.Equal(t, why, lost.Why)
	require.ErrorIs(t, err, recipes.ErrLost)
}

func testBreak(t *testing.T, env *testEnv) {
	holder, next := env.client(t, Options{TTL: quiet.PromptTTL(t, env.server)}), env.client(t, Options{})
	operator := env.client(t, Options{Label: "operator"})
	other := lock(t, mutex(t, holder, "break/other"))
	hold := lock(t, mutex(t, holder, "break"))
	waiter := lockAsync(context.Background(), mutex(t, next, "break"))
	env.waitForEntries(t, operator, "break", 2)

	lost := make(chan time.Time, 1)
	context.AfterFunc(hold.Context(), func() { lost <- time.Now() })
	seen := env.entry(t, operator, "break", 0)
	require.NoError(t, operator.Break(context.Background(), "break", seen, "it hangs"))
	require.NoError(t, waiter.Wait(t).Err)
	require.True(t, (<-lost).Before(waiter.At), "the holder loses the lock before the waiter acquires it")
	requireBrokenBy(t, context.Cause(hold.Context()), "break", "it hangs")
	requireBrokenBy(t, hold.Unlock(context.Background()), "break", "it hangs")
	require.Greater(t, waiter.Hold.Token(), hold.Token())

	require.NoError(t, other.Context().Err(), "the session's other hold is unaffected")
	unlock(t, other)
	unlock(t, waiter.Hold)
	unlock(t, lock(t, mutex(t, holder, "break")))
	env.waitForEntries(t, operator, "break", 0)
}

func testBreakChangedHands(t *testing.T, env *testEnv) {
	ctx := context.Background()
	a, b := env.client(t, Options{}), env.client(t, Options{})
	m := mutex(t, a, "break")
	hold := lock(t, m)
	seen := env.entry(t, b, "break", 0)
	unlock(t, hold)
	require.ErrorIs(t, b.Break(ctx, "break", seen, "too late"), recipes.ErrConflict, "the lock is free")
	hold = lock(t, m)
	require.ErrorIs(t, b.Break(ctx, "break", seen, "too late"), recipes.ErrConflict, "the same holder has a new hold")
	require.NoError(t, hold.Context().Err())
	require.Len(t, env.entries(t, b, "break"), 1)

	now := env.entry(t, b, "break", 0)
	require.ErrorIs(t, b.Break(ctx, "another", now, "wrong lock"), recipes.ErrConflict)
	require.ErrorIs(t, b.Break(ctx, "break", now, ""), recipes.ErrInvalid)
	require.ErrorIs(t, b.Break(ctx, "break", recipes.Entry{}, "no entry"), recipes.ErrInvalid)
	require.ErrorIs(t, b.Break(ctx, "", now, "no name"), recipes.ErrInvalid)
	require.NoError(t, hold.Context().Err())
	unlock(t, hold)
}

// startBreak calls Break for the holder of a lock in the background, and returns once the break is stored.
func (env *testEnv) startBreak(ctx context.Context, t testing.TB, operator *recipes.Client, name, why string) *locktest.Attempt[any] {
	t.Helper()
	seen := env.entry(t, operator, name, 0)
	call := locktest.Async(ctx, func(ctx context.Context) (any, error) { return nil, operator.Break(ctx, name, seen, why) })
	eventually(t, "the break to be audited", func() bool {
		acts, err := operator.Acts(testContext(t))
		return err == nil && len(acts) > 0 && acts[0].Part == seen.ID
	})
	return call
}

// testBreakOutlivesOperator reconnects a holder, whose session is still alive, after the operator has exited.
func testBreakOutlivesOperator(t *testing.T, env *testEnv) {
	link := env.server.Link(t)
	holder, next := env.client(t, Options{Link: link, TTL: quiet.PromptTTL(t, env.server)}), env.client(t, Options{})
	operator := env.client(t, Options{Label: "operator"})
	hold := lock(t, mutex(t, holder, "break"))
	waiter := lockAsync(t.Context(), mutex(t, next, "break"))
	env.waitForEntries(t, operator, "break", 2)
	link.StallBoth()
	ctx, exit := context.WithCancel(t.Context())
	defer exit()
	broken := env.startBreak(ctx, t, operator, "break", "it is cut off")
	exit()
	require.ErrorAs(t, broken.Wait(t).Err, new(*recipes.BreakPendingError))
	require.NoError(t, operator.Close())
	require.Len(t, env.entries(t, next, "break"), 2)
	require.True(t, waiter.Waiting())

	link.Cut()
	link.Resume()
	await(t, hold.Context().Done(), "the holder to notice the break")
	requireBrokenBy(t, hold.Unlock(t.Context()), "break", "it is cut off")
	unlock(t, waiter.Granted(t))
}

func testBreakWaitsForSession(t *testing.T, env *testEnv) {
	link := env.server.Link(t)
	holder, operator := env.client(t, Options{Link: link}), env.client(t, Options{})
	hold := lock(t, mutex(t, holder, "break"))
	require.Greater(t, env.entry(t, operator, "break", 0).BreakDelay(time.Now()), time.Until(hold.Deadline()))
	link.StallBoth()
	broken := env.startBreak(t.Context(), t, operator, "break", "it is cut off")
	require.Len(t, env.entries(t, operator, "break"), 1)
	require.True(t, broken.Waiting())
	env.server.Expire(t, hold.SessionID())
	broken.Granted(t)
	unlock(t, lock(t, mutex(t, operator, "break")))
}

// testBreakNow checks that BreakNow succeeds even if the holder cannot be notified.
func testBreakNow(t *testing.T, env *testEnv) {
	link := env.server.Link(t)
	holder, operator := env.client(t, Options{Link: link}), env.client(t, Options{})
	hold := lock(t, mutex(t, holder, "break"))
	seen := env.entry(t, operator, "break", 0)
	link.StallBoth()
	require.NoError(t, operator.BreakNow(context.Background(), "break", seen, "it is cut off"))
	require.Empty(t, env.entries(t, operator, "break"))
	next := lock(t, mutex(t, operator, "break"))
	require.Greater(t, next.Token(), hold.Token())
	link.Resume()
	require.ErrorIs(t, hold.Unlock(context.Background()), recipes.ErrLost)
	require.Len(t, env.entries(t, operator, "break"), 1, "the next holder's entry was not touched")
	unlock(t, next)
}

// testHolderNoticesMissedBreak breaks a lock with a client that is gone, along with its notice, before the holder
// reconnects.
func testHolderNoticesMissedBreak(t *testing.T, env *testEnv) {
	tier.RealTime(t)
	link := env.server.Link(t)
	holder, operator := env.client(t, Options{Link: link}), env.open(t)
	hold := lock(t, mutex(t, holder, "break"))
	seen := env.entry(t, operator, "break", 0)
	link.StallBoth()
	require.NoError(t, operator.BreakNow(testContext(t), "break", seen, "it is cut off"))
	require.NoError(t, operator.Close())
	link.Cut()
	link.Resume()
	await(t, hold.Context().Done(), "the holder to notice the break")
	require.ErrorIs(t, context.Cause(hold.Context()), recipes.ErrLost)
}

// testHolderNoticesRemoval removes entries without a notice. By the time of the second removal, the client has verified
// its holds, and there are enough of them for a driver to rely on a watch.
func testHolderNoticesRemoval(t *testing.T, env *testEnv) {
	tier.RealTime(t)
	c := env.client(t, Options{TTL: 2 * mediumTTL})
	holds := make([]*recipes.Hold, driver.MaxBatch+10)
	for i := range holds {
		holds[i] = lock(t, mutex(t, c, fmt.Sprint("removed", i)))
	}
	for _, hold := range []*recipes.Hold{holds[len(holds)-1], holds[0]} {
		env.server.Remove(t, env.root, hold.Name())
		await(t, hold.Context().Done(), "the holder to notice the removal")
		locktest.RequireLost(t, context.Cause(hold.Context()), recipes.LostBroken)
	}
	for _, hold := range holds[1 : len(holds)-1] {
		require.NoError(t, hold.Context().Err(), "the other holds are unaffected")
	}
}

func testBreakWaiter(t *testing.T, env *testEnv) {
	a, b := env.client(t, Options{}), env.client(t, Options{})
	operator := env.client(t, Options{Label: "operator"})
	hold := lock(t, mutex(t, a, "break/waiting"))
	waiter := lockAsync(context.Background(), mutex(t, b, "break/waiting"))
	env.waitForEntries(t, operator, "break/waiting", 2)
	seen := env.entry(t, operator, "break/waiting", 1)
	require.NoError(t, operator.Break(context.Background(), "break/waiting", seen, "not now"))
	requireBrokenBy(t, waiter.Wait(t).Err, "break/waiting", "not now")
	require.NoError(t, hold.Context().Err())
	env.waitForEntries(t, operator, "break/waiting", 1)
	unlock(t, hold)
}

func testAsk(t *testing.T, env *testEnv) {
	ctx := testContext(t)
	a, b := env.client(t, Options{}), env.client(t, Options{Label: "please"})
	require.NoError(t, b.Ask(ctx, "ask", "the lock is free"))

	hold := lock(t, mutex(t, a, "ask"))
	asked := make(chan error, 1)
	go func() { asked <- b.Ask(ctx, "ask", "a deployment") }()
	select {
	case r := <-hold.Asked():
		require.Equal(t, "please", r.By.Label)
		require.Equal(t, "a deployment", r.Why)
		require.WithinDuration(t, time.Now(), r.At, waitTimeout)
	case <-ctx.Done():
		t.Fatal("the holder received no release request")
	}
	require.NoError(t, hold.Context().Err(), "a release request does not end the hold")
	require.Empty(t, asked, "Ask blocks until the release")
	unlock(t, hold)
	require.NoError(t, <-asked)
	require.ErrorIs(t, b.Ask(ctx, "ask", ""), recipes.ErrInvalid)
}

// testAskTwice sends two release requests to two readers. A reader that missed the first receives only the second.
func testAskTwice(t *testing.T, env *testEnv) {
	a, b := env.client(t, Options{Label: "alpha"}), env.client(t, Options{})
	m := rwmutex(t, a, "ask")
	holds := []*recipes.Hold{rlock(t, m), rlock(t, m)}
	early, cancel := context.WithCancel(context.Background())
	first := make(chan error, 1)
	go func() { first <- b.Ask(early, "ask", "first") }()
	require.Equal(t, "first", (<-holds[1].Asked()).Why)
	env.flushRequests(t, b)
	cancel()
	err := <-first
	require.ErrorIs(t, err, context.Canceled)
	require.ErrorIs(t, err, recipes.ErrHeld)
	locktest.RequireHeldBy(t, err, "alpha")

	second := make(chan error, 1)
	go func() { second <- b.Ask(context.Background(), "ask", "second") }()
	require.Equal(t, "second", (<-holds[1].Asked()).Why)
	require.Equal(t, "second", (<-holds[0].Asked()).Why, "the latest request is kept")
	unlock(t, holds[0])
	require.Empty(t, second, "Ask blocks while one reader remains")
	unlock(t, holds[1])
	require.NoError(t, <-second)
}
