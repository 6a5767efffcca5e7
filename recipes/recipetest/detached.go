package recipetest

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/detachtest"
	"github.com/lockctl/lockctl/internal/testing/locktest"
	"github.com/lockctl/lockctl/internal/testing/tier"
	"github.com/lockctl/lockctl/recipes"
)

func (env *testEnv) detachingClients(t *testing.T, o Options) func() detachtest.Client {
	return func() detachtest.Client { return env.client(t, o) }
}

func testDetached(t *testing.T, env *testEnv) {
	detachtest.Lifecycle(t, "deploy", env.detachingClients(t, Options{}))
}

func testDetachedExpiry(t *testing.T, env *testEnv) {
	tier.RealTime(t)
	detachtest.Expiry(t, "deploy/", env.detachingClients(t, Options{TTL: detachtest.TTL}))
}

func testDetachedLostReplies(t *testing.T, env *testEnv) {
	link := env.server.Link(t)
	detachtest.LostReplies(t, "deploy", env.client(t, Options{Link: link}), link.LoseReply)
}

// testDetachedAmongOthers checks that detached and ordinary holds share one queue and one history, and that detaching does
// not affect the client's other holds.
func testDetachedAmongOthers(t *testing.T, env *testEnv) {
	tier.RealTime(t)
	ctx := testContext(t)
	a, operator := env.client(t, Options{Label: "a"}), env.client(t, Options{Label: "operator"})
	other := lock(t, mutex(t, a, "other"))
	first := detachtest.First(t, a, "deploy")
	p, _ := Follow(t, operator, recipes.Position{})
	ordinary := lockAsync(ctx, mutex(t, a, "deploy"))
	env.waitForEntries(t, operator, "deploy", 2)
	last := locktest.Async(ctx, func(ctx context.Context) (recipes.DetachedHold, error) {
		return a.AcquireDetached(ctx, "deploy", time.Hour, nil)
	})
	env.waitForEntries(t, operator, "deploy", 3)
	session := env.entry(t, operator, "deploy", 2).Session
	eventually(t, "the history to start", func() bool { return len(p.Holds("deploy")) == 3 })

	require.NoError(t, operator.BreakNow(ctx, "deploy", env.entry(t, operator, "deploy", 0), "stuck"))
	_, err := operator.RenewDetached(ctx, first.Key, time.Hour)
	require.ErrorIs(t, err, recipes.ErrLost)
	unlock(t, ordinary.Granted(t))
	require.NoError(t, last.Wait(t).Err)
	require.Greater(t, last.Hold.Key.Token(), ordinary.Hold.Token())
	_, err = operator.RenewDetached(ctx, last.Hold.Key, 2*time.Hour)
	require.NoError(t, err)
	require.Equal(t, session, env.entry(t, operator, "deploy", 0).Session, "a history database identifies a hold by its session")
	released, err := operator.ReleaseDetached(ctx, last.Hold.Key)
	require.NoError(t, err)
	require.True(t, released)

	expiring, err := env.client(t, Options{TTL: detachtest.TTL}).AcquireDetached(ctx, "deploy", 2*time.Second, nil)
	require.NoError(t, err)
	unlock(t, lock(t, mutex(t, a, "deploy")))
	unlock(t, other)
	if env.hasJournal(p) {
		eventually(t, "the last hold to be reported", func() bool { return len(p.Holds("deploy")) == 5 && !p.Holds("deploy")[3].Ended.IsZero() })
		holds := p.Holds("deploy")
		require.Equal(t, []any{recipes.EndBroken, "stuck"}, []any{holds[0].End, holds[0].Reason})
		require.Equal(t, recipes.EndReleased, holds[2].End)
		require.Equal(t, []any{recipes.EndSession, recipes.ReasonDetached + expiring.Expires.Format(time.RFC3339)}, []any{holds[3].End, holds[3].Reason})
	}
}

// testDetachedBreakEndsAtExpiry checks that a break neither shortens a detached hold, nor keeps it from expiring.
func testDetachedBreakEndsAtExpiry(t *testing.T, env *testEnv) {
	tier.RealTime(t)
	c := env.client(t, Options{TTL: detachtest.TTL})
	hold, err := c.AcquireDetached(testContext(t), "deploy", detachtest.TTL, nil)
	require.NoError(t, err)
	require.NoError(t, c.Break(testContext(t), "deploy", env.entry(t, c, "deploy", 0), "stuck"))
	require.True(t, time.Now().After(hold.Expires), "the lock was free before the hold had expired")
	require.Empty(t, env.entries(t, c, "deploy"))
}

// testDetachedLateRelease checks that a hold has ended at its expiry, even if no client has come across it since.
func testDetachedLateRelease(t *testing.T, env *testEnv) {
	tier.RealTime(t)
	c := env.client(t, Options{TTL: detachtest.TTL})
	hold, err := c.AcquireDetached(testContext(t), "deploy", time.Second, nil)
	require.NoError(t, err)
	time.Sleep(time.Until(hold.Expires) + 5*time.Second) // any read could remove it
	released, err := c.ReleaseDetached(testContext(t), hold.Key)
	require.NoError(t, err)
	require.False(t, released)
}

func testDetachedIDs(t *testing.T, env *testEnv) {
	detachtest.IDs(t, "", env.detachingClients(t, Options{}))
}

// testDetachedCancel checks that a cleanup step evicts its run's waiter from a wait queue and from among the parked waiters.
func testDetachedCancel(t *testing.T, env *testEnv) {
	a, b := env.client(t, Options{}), env.client(t, Options{})
	blocker := detachtest.First(t, a, "held")
	freeze(t, a, "frozen", nil)
	canceled := detachtest.AcquireAs(t, b, "run-1", "frozen", "held")
	env.waitForEntries(t, a, "held", 2)
	waitForParked(t, a, "frozen", 1)
	next := detachtest.AcquireAs(t, b, "run-2", "held")
	env.waitForEntries(t, a, "held", 3)

	released, evicted, err := a.CancelDetached(testContext(t), "run-1", "frozen", "held")
	require.NoError(t, err)
	require.Empty(t, released)
	require.Equal(t, 1, evicted)
	locktest.RequireLost(t, canceled.Wait(t).Err, recipes.LostBroken)
	require.True(t, next.Waiting())
	_, err = a.ReleaseDetached(testContext(t), blocker.Key)
	require.NoError(t, err)
	_, err = a.ReleaseDetached(testContext(t), next.Granted(t).Key)
	require.NoError(t, err)
	unfreeze(t, a, "frozen")
}

func testDetachedAttach(t *testing.T, env *testEnv) {
	a, step := env.client(t, Options{Label: "a"}), env.client(t, Options{})
	attach := func(hold recipes.DetachedHold) *recipes.Hold {
		h, err := step.AttachDetached(testContext(t), hold.Key, 0)
		require.NoError(t, err)
		require.Equal(t, hold.Key.Token(), h.Token())
		context.AfterFunc(h.Context(), func() { _ = h.Unlock(context.Background()) }) // the test checks the result of a later call
		return h
	}
	first := detachtest.First(t, a, "deploy")
	waiter := lockAsync(t.Context(), mutex(t, a, "deploy"))
	env.waitForEntries(t, a, "deploy", 2)
	unlock(t, attach(first))

	h := attach(first)
	require.True(t, waiter.Waiting())
	var pending *recipes.BreakPendingError
	require.ErrorAs(t, a.Break(testContext(t), "deploy", env.entry(t, a, "deploy", 0), "stuck"), &pending)
	require.WithinDuration(t, time.Now().Add(time.Hour), pending.Until, time.Minute)
	await(t, h.Context().Done(), "the work to stop")
	require.Equal(t, "stuck", locktest.RequireLost(t, h.Unlock(testContext(t)), recipes.LostBroken).Why)
	_, err := step.AttachDetached(testContext(t), first.Key, 0)
	require.ErrorIs(t, err, recipes.ErrLost)
	_, err = step.RenewDetached(testContext(t), first.Key, time.Hour)
	require.Equal(t, "stuck", locktest.RequireLost(t, err, recipes.LostBroken).Why)
	require.True(t, env.entry(t, a, "deploy", 0).IsEnding(), "other work may rely on the hold until it is released")
	require.True(t, waiter.Waiting())
	_, err = step.ReleaseDetached(testContext(t), first.Key)
	require.NoError(t, err)
	unlock(t, waiter.Granted(t))

	second := detachtest.First(t, a, "deploy")
	h = attach(second)
	_, err = a.ReleaseDetached(testContext(t), second.Key)
	require.NoError(t, err)
	require.Error(t, h.Context().Err(), "the work must stop before the lock is free")
	require.ErrorIs(t, h.Unlock(testContext(t)), recipes.ErrLost)
}

func testDetachedStopsWork(t *testing.T, env *testEnv) {
	tier.RealTime(t)
	link := env.server.Link(t)
	worker := env.client(t, Options{Link: link, TTL: detachtest.TTL})
	detachtest.StopsWork(t, "deploy", env.client(t, Options{}), detachtest.Attacher(worker.AttachDetached), link.StallBoth)
}

// testDetachedOwners checks that work under one hold gains nothing from the other holds that the same server has acquired.
func testDetachedOwners(t *testing.T, env *testEnv) {
	server, step := env.client(t, Options{}), env.client(t, Options{})
	within := func(name string) context.Context {
		work, err := step.AttachDetached(testContext(t), detachtest.First(t, server, name).Key, 0)
		require.NoError(t, err)
		require.Equal(t, env.entry(t, step, name, 0).OwnerID(), work.SessionID())
		return recipes.WithEnclosingSessions(testContext(t), work.SessionID())
	}
	inProd, inTest := within("prod/a"), within("test/a")
	lock(t, mutex(t, server, "prod/c"))

	ctx, cancel := context.WithCancel(inTest)
	waiter := lockAsync(ctx, mutex(t, step, "prod/a"))
	waitForNested(t, step, 1)
	require.Empty(t, deadlocks(t, step), "another owner holds prod/a")
	cancel()
	waiter.Wait(t)

	freeze(t, step, "prod/*", &recipes.FreezeOptions{Reason: "incident"})
	_, err := mutex(t, step, "prod/b").TryLock(inTest)
	requireFrozen(t, err, "incident")
	_, err = step.AcquireDetached(inTest, "prod/b", time.Hour, &recipes.DetachedOptions{Try: true})
	requireFrozen(t, err, "incident")
	_, err = step.AcquireDetached(inProd, "prod/b", time.Hour, &recipes.DetachedOptions{Try: true})
	require.NoError(t, err, "work that the freeze covers may finish")
}

// testDetachedCancelUnlisted cancels the ID of a waiter that does not know yet that its session has expired.
func testDetachedCancelUnlisted(t *testing.T, env *testEnv) {
	tier.RealTime(t)
	link := env.server.Link(t)
	a, b := env.client(t, Options{}), env.client(t, Options{Link: link, TTL: detachtest.TTL})
	detachtest.First(t, a, "deploy")
	waiter := detachtest.AcquireAs(t, b, "run-1", "deploy")
	env.waitForEntries(t, a, "deploy", 2)
	link.StallBoth()
	env.server.Expire(t, env.entry(t, a, "deploy", 1).Session)
	_, _, err := a.CancelDetached(testContext(t), "run-1", "deploy")
	require.NoError(t, err)
	link.Resume()
	locktest.RequireLost(t, waiter.Wait(t).Err, recipes.LostBroken)
}

// stallTwin starts a call with the ID "run-1", and stops it between its grant and its first extension, while its session stays alive.
func (env *testEnv) stallTwin(t *testing.T, other *recipes.Client, link Link) (_ *locktest.Attempt[recipes.DetachedHold], resume func()) {
	t.Helper()
	stalled := make(chan struct{})
	paused, resume := context.WithCancel(t.Context())
	c := env.client(t, Options{Link: link, Trace: &recipes.Trace{Granted: func(ctx context.Context, _ recipes.HoldInfo) context.Context {
		close(stalled)
		<-paused.Done()
		return ctx
	}}})
	blocker := lock(t, mutex(t, other, "deploy"))
	twin := detachtest.AcquireAs(t, c, "run-1", "deploy")
	env.waitForEntries(t, other, "deploy", 2)
	unlock(t, blocker)
	await(t, stalled, "the grant")
	return twin, resume
}

func testDetachedSilentTwin(t *testing.T, env *testEnv) {
	if env.limits.Detached == nil {
		t.Skip("the retry waits for the session to expire")
	}
	tier.RealTime(t)
	a := env.client(t, Options{})
	for _, try := range []bool{false, true} {
		link := env.server.Link(t)
		first, resume := env.stallTwin(t, a, link)
		link.StallBoth()

		hold, err := a.AcquireDetached(testContext(t), "deploy", time.Hour, &recipes.DetachedOptions{ID: "run-1", Try: try})
		require.NoError(t, err)
		link.Resume()
		resume()
		require.Equal(t, hold.Key, first.Granted(t).Key, "the evicted call must reuse the hold of its twin")
		released, err := a.ReleaseDetached(testContext(t), hold.Key)
		require.NoError(t, err)
		require.True(t, released)
	}
}

// testDetachedSlowTwin checks that a call that responds keeps its entry, however long it takes to detach its hold.
func testDetachedSlowTwin(t *testing.T, env *testEnv) {
	if env.limits.Detached == nil {
		t.Skip("no call evicts a twin")
	}
	tier.RealTime(t)
	a := env.client(t, Options{})
	first, resume := env.stallTwin(t, a, nil)
	entry := env.entry(t, a, "deploy", 0)

	ctx, cancel := context.WithTimeout(t.Context(), 4*time.Second) // a silent twin is evicted after 2.5 s
	defer cancel()
	_, err := a.AcquireDetached(ctx, "deploy", time.Hour, &recipes.DetachedOptions{ID: "run-1", Try: true})
	require.ErrorIs(t, err, recipes.ErrHeld)
	resume()
	require.Equal(t, entry.Token, first.Granted(t).Key.Token())
}
