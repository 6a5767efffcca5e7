package jobtest

import (
	"context"
	"errors"
	"math"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/locktest"
	"github.com/lockctl/lockctl/internal/testing/quiet"
	"github.com/lockctl/lockctl/internal/testing/suite"
	"github.com/lockctl/lockctl/internal/testing/testwait"
	"github.com/lockctl/lockctl/internal/testing/tier"
	"github.com/lockctl/lockctl/job"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/driver"
	"github.com/lockctl/lockctl/recipes/recipetest"
)

// untilCanceled is a work function that blocks until its context is done, and then reports success.
func untilCanceled(ctx context.Context, _ *job.Run) error {
	<-ctx.Done()
	return nil
}

// untilClosed returns a work function that blocks until proceed is closed, and then reports success.
func untilClosed(proceed <-chan struct{}) workFunc {
	return func(context.Context, *job.Run) error {
		<-proceed
		return nil
	}
}

// sendCause returns a work function that blocks until its context is done, and then sends and returns the cause.
func sendCause(cause chan<- error) workFunc {
	return func(ctx context.Context, _ *job.Run) error {
		<-ctx.Done()
		cause <- context.Cause(ctx)
		return context.Cause(ctx)
	}
}

func testAtMostOnceCrash(t *testing.T, env *suite.Env) {
	quiet.AwaitsNotice(t, env.Server)
	f := newFleet(t, env)
	a := f.start("a", job.Options{}, untilCanceled).waitHolding(1)
	b := f.start("b", job.Options{}, nil).waitQueued(2)
	f.advanceMinutes(1)
	a.waitEvents(job.Started, 1)
	s := b.state()
	require.True(t, s.Running)
	require.Equal(t, "a", s.Current.By.Label)
	require.Equal(t, tick(1), s.Current.Tick)
	a.expire()
	e := b.lastEvent(job.Ended)
	require.Equal(t, job.Abandoned, e.Attempt.Outcome)
	require.Equal(t, "a", e.Attempt.By.Label)
	require.False(t, e.Again)
	require.ErrorIs(t, a.lastEvent(job.Unrecorded).Err, recipes.ErrLost)
	a.waitEvents(job.Lost, 1)
	b.waitQueued(2)
	f.advanceMinutes(1)
	f.expect("a 1", "b 2")
	b.waitEvents(job.Ended, 2)
	s = b.state()
	require.Equal(t, tick(2), s.Completed)
	require.Equal(t, "b", s.Last.By.Label)
}

func testAtLeastOnceCrash(t *testing.T, env *suite.Env) {
	f := newFleet(t, env)
	o := job.Options{Delivery: job.AtLeastOnce, MaxAttempts: 2}
	a := f.start("a", o, untilCanceled).waitHolding(1)
	b := f.start("b", o, untilCanceled).waitQueued(2)
	c := f.start("c", o, nil).waitQueued(3)
	f.advanceMinutes(1)
	a.waitEvents(job.Started, 1)
	a.expire()
	b.waitEvents(job.Started, 1)
	require.True(t, b.lastEvent(job.Ended).Again)
	b.expire()
	e := c.lastEvent(job.Ended)
	require.Equal(t, job.Abandoned, e.Attempt.Outcome)
	require.Equal(t, "b", e.Attempt.By.Label)
	require.False(t, e.Again, "only two attempts are allowed")
	f.advanceMinutes(1)
	f.expect("a 1", "b 1 attempt 2", "c 2")
	calls := f.calls()
	require.Greater(t, calls[1].token, calls[0].token)
	require.Greater(t, calls[2].token, calls[1].token)
	c.waitEvents(job.Ended, 2)
	require.Equal(t, tick(2), c.state().Completed, "results returned after a loss should not be recorded")
}

// testPanic checks that a panic is recorded as a failure with its stack trace, and that the same holder retries the tick.
func testPanic(t *testing.T, env *suite.Env) {
	f := newFleet(t, env)
	a := f.start("a", job.Options{Delivery: job.AtLeastOnce}, func(_ context.Context, run *job.Run) error {
		if run.Attempt == 1 {
			panic("out of ideas")
		}
		return nil
	}).waitHolding(1)
	f.advanceMinutes(1)
	a.waitEvents(job.Ended, 1)
	s := a.state()
	require.Equal(t, job.Failed, s.Last.Outcome)
	require.Equal(t, "the run panicked: out of ideas", s.Last.Error)
	require.Contains(t, s.Recent()[0].Output, "jobtest.testPanic")
	f.advanceMinutes(0.5)
	f.expect("a 1", "a 1 attempt 2")
}

// testLossPrecedesTakeover stalls the holder's link during a run. The run's context must be canceled before another
// process starts the tick.
func testLossPrecedesTakeover(t *testing.T, env *suite.Env) {
	tier.RealTime(t)
	f := newFleet(t, env)
	link := env.Server.Link(t)
	o := job.Options{Delivery: job.AtLeastOnce}
	lost := make(chan time.Time, 1)
	a := f.startWith(env.Client(t, recipetest.Options{Label: "a", TTL: suite.ShortTTL, Link: link}), "a", 0, o,
		func(ctx context.Context, run *job.Run) error {
			link.StallBoth()
			lost <- testwait.LossTime(ctx, run.Deadline)
			return context.Cause(ctx)
		}).waitHolding(1)
	started := make(chan time.Time, 1)
	b := f.start("b", o, func(context.Context, *job.Run) error {
		started <- time.Now()
		return nil
	}).waitQueued(2)
	f.advanceMinutes(1)
	b.waitEvents(job.Ended, 2)
	require.True(t, (<-started).After(<-lost))
	link.Resume()
	require.ErrorIs(t, a.lastEvent(job.Unrecorded).Err, recipes.ErrLost)
	f.expect("a 1", "b 1 attempt 2")
}

// testLateRecord loses the lock after a run has completed but before its outcome is recorded. The process must record
// the outcome later, and must not run the tick again.
func testLateRecord(t *testing.T, env *suite.Env) {
	tier.RealTime(t)
	f := newFleet(t, env)
	link := env.Server.Link(t)
	c := env.Client(t, recipetest.Options{Label: "a", TTL: suite.ShortTTL, Link: link})
	a := f.startWith(c, "a", 0, job.Options{Delivery: job.AtLeastOnce}, func(context.Context, *job.Run) error {
		link.StallBoth()
		return nil
	}).waitHolding(1)
	f.advanceMinutes(1)
	e := a.lastEvent(job.Unrecorded)
	require.Equal(t, job.Completed, e.Attempt.Outcome)
	link.Resume()
	e = a.lastEvent(job.Ended)
	require.Equal(t, job.Completed, e.Attempt.Outcome)
	require.Equal(t, tick(1), a.state().Completed)
	f.expect("a 1")
}

// testLostReplies drops replies and connections as ticks start and end. Each tick must still run once and be recorded.
func testLostReplies(t *testing.T, env *suite.Env) {
	f := newFleet(t, env)
	link := env.Server.Link(t)
	round := 0
	injectFault := func() {
		if round%3 == 2 {
			link.Cut()
		} else {
			link.LoseReply()
		}
	}
	a := f.startWith(env.Client(t, recipetest.Options{Label: "a", Link: link}), "a", 0, job.Options{},
		func(context.Context, *job.Run) error {
			injectFault()
			return nil
		}).waitHolding(1)
	for round = range 8 {
		injectFault()
		f.advanceMinutes(1)
		f.waitRuns(round + 1)
		a.waitEvents(job.Ended, round+1)
	}
	for i, s := range f.calls() {
		require.Equal(t, tick(i+1), s.tick)
		require.Equal(t, 1, s.attempt)
	}
	require.Equal(t, tick(8), a.state().Completed)
}

// testWaiterExpires checks that a waiter whose session expires rejoins the wait queue, and does not act as the holder.
func testWaiterExpires(t *testing.T, env *suite.Env) {
	quiet.AwaitsNotice(t, env.Server)
	f := newFleet(t, env)
	a := f.start("a", job.Options{}, nil).waitHolding(1)
	b := f.start("b", job.Options{}, nil).waitQueued(2)
	suite.FlushRequests(t, b.client)
	b.expire()
	require.ErrorIs(t, b.lastEvent(job.Lost).Err, recipes.ErrLost)
	a.waitQueued(2)
	f.advanceMinutes(1)
	f.expect("a 1")
	a.waitEvents(job.Ended, 1)
	a.stop()
	b.waitHolding(1)
	f.advanceMinutes(1)
	f.expect("a 1", "b 2")
}

// testEntryDeleted deletes the holder's entry directly in the store, which does not notify the holder. Two processes
// then act as the holder, so runs of different ticks can overlap, but no tick may run twice.
func testEntryDeleted(t *testing.T, env *suite.Env) {
	f := newFleet(t, env)
	f.twoHolders = true
	a := f.start("a", job.Options{}, nil).waitHolding(1)
	b := f.start("b", job.Options{}, nil).waitQueued(2)
	env.Server.Remove(t, env.Root, name)
	b.waitHolding(1)
	last := func() string {
		calls := f.calls()
		if len(calls) == 0 { // b abandoned a tick that a had claimed but not yet started
			return ""
		}
		return slices.MaxFunc(calls, func(x, y call) int { return x.tick.Compare(y.tick) }).by
	}
	run := func(n int) {
		f.advanceMinutes(1)
		testwait.Eventually(t, "the tick to be settled", func() bool {
			s := b.state()
			return s.Next.Equal(tick(n+1)) && s.Current == nil
		})
	}
	n := 1
	for run(n); last() != "b"; run(n) { // until the newer holder has written the state
		n++
		require.Less(t, n, 100, "the newer holder never ran a tick")
	}
	for range 3 {
		n++
		run(n)
		require.Equal(t, "b", last(), "the older holder should be fenced off after the newer one's write")
	}
	seen := map[time.Time]bool{}
	for _, s := range f.calls() {
		require.False(t, seen[s.tick], "%v was run twice", s.tick)
		seen[s.tick] = true
	}
	var lost *recipes.LostError
	require.ErrorAs(t, a.lastEvent(job.Lost).Err, &lost)
	if lost.Reason != recipes.LostBroken { // a renewal may find the entry missing before a write is fenced off
		require.ErrorContains(t, lost, "newer fencing token")
	}
}

// testFencedOff checks that a holder that still has its entry starts no run after a write with a newer fencing token.
func testFencedOff(t *testing.T, env *suite.Env) {
	f := newFleet(t, env)
	a := f.start("a", job.Options{}, nil).waitHolding(1)
	f.advanceMinutes(1)
	f.expect("a 1")
	stored, err := recipes.NewRegisterIn[map[string]any](a.client, driver.SpaceJob, name)
	require.NoError(t, err)
	state, err := stored.Get(testwait.Context(t))
	require.NoError(t, err)
	state.Value["token"] = strconv.FormatInt(math.MaxInt64, 10)
	_, err = stored.CompareAndSwap(testwait.Context(t), state.Version, state.Value)
	require.NoError(t, err)
	f.advanceMinutes(1)
	err = a.lastEvent(job.Lost).Err
	require.ErrorIs(t, err, recipes.ErrLost)
	require.ErrorContains(t, err, "newer fencing token")
	f.expect("a 1")
}

func testBroken(t *testing.T, env *suite.Env) {
	f := newFleet(t, env)
	cause := make(chan error, 1)
	a := f.start("a", job.Options{}, sendCause(cause)).waitHolding(1)
	b := f.start("b", job.Options{}, nil).waitQueued(2)
	f.advanceMinutes(1)
	a.waitEvents(job.Started, 1)
	lock, err := b.client.Inspect(testwait.Context(t), name)
	require.NoError(t, err)
	require.Equal(t, recipes.KindJob, lock.Entries[0].Kind)
	require.NoError(t, b.client.Break(testwait.Context(t), name, lock.Entries[0], "hangs"))
	lost := locktest.RequireLost(t, <-cause, recipes.LostBroken)
	require.Equal(t, "hangs", lost.Why)
	b.waitHolding(1)
	a.waitQueued(2)
	f.advanceMinutes(1)
	f.expect("a 1", "b 2")
}

// testReleaseRequest checks that a release request passes the lock to the next waiter after the current run ends.
func testReleaseRequest(t *testing.T, env *suite.Env) {
	f := newFleet(t, env)
	proceed := make(chan struct{})
	a := f.start("a", job.Options{}, untilClosed(proceed)).waitHolding(1)
	b := f.start("b", job.Options{}, nil).waitQueued(2)
	f.advanceMinutes(1)
	a.waitEvents(job.Started, 1)
	asked := make(chan error, 1)
	go func() { asked <- b.client.Ask(testwait.Context(t), name, "upgrade") }()
	suite.FlushRequests(t, a.client)
	require.Equal(t, "a", b.state().Holder.Owner.Label)
	close(proceed)
	require.NoError(t, <-asked)
	require.Equal(t, "upgrade", a.lastEvent(job.Asked).Request.Why)
	b.waitHolding(1)
	a.waitQueued(2)
	require.NoError(t, a.client.Ask(testwait.Context(t), name, "back"))
	a.waitHolding(2)
	f.advanceMinutes(1)
	f.expect("a 1", "a 2")
}

// testShutdown cancels Run during a run. The process must keep the lock until the work function returns.
func testShutdown(t *testing.T, env *suite.Env) {
	quiet.AwaitsNotice(t, env.Server)
	f := newFleet(t, env)
	canceled, proceed := make(chan struct{}), make(chan struct{})
	a := f.start("a", job.Options{Delivery: job.AtLeastOnce, Finish: -1}, func(ctx context.Context, _ *job.Run) error {
		<-ctx.Done()
		close(canceled)
		<-proceed
		return nil
	}).waitHolding(1)
	b := f.start("b", job.Options{Delivery: job.AtLeastOnce}, nil).waitQueued(2)
	f.advanceMinutes(1)
	a.waitEvents(job.Started, 1)
	a.cancel()
	testwait.Await(t, canceled, "the run's context to be canceled")
	suite.FlushRequests(t, b.client)
	require.Equal(t, "a", b.state().Holder.Owner.Label)
	close(proceed)
	a.stop()
	require.ErrorIs(t, a.err, context.Canceled)
	require.NotErrorIs(t, a.err, recipes.ErrLost)
	b.waitHolding(1)
	require.Equal(t, job.Failed, b.state().Last.Outcome, "a canceled run should not count as completed")
	f.advanceMinutes(0.25)
	f.expect("a 1", "b 1 attempt 2")
	b.stop()

	cause := make(chan error, 1)
	c := f.start("c", job.Options{Finish: time.Hour}, sendCause(cause)).waitHolding(1)
	f.advanceMinutes(1)
	c.waitEvents(job.Started, 1)
	c.cancel()
	c.expire()
	require.ErrorIs(t, <-cause, recipes.ErrLost, "a loss should cancel the run despite Options.Finish")
}

// testShutdownUsesNoAttempt interrupts a tick's only attempt twice. A failure must then still exhaust the attempts.
func testShutdownUsesNoAttempt(t *testing.T, env *suite.Env) {
	f := newFleet(t, env)
	opts := job.Options{Delivery: job.AtLeastOnce, MaxAttempts: 1, RetryPause: time.Second, Finish: -1}
	for _, label := range []string{"a", "b"} {
		p := f.start(label, opts, func(ctx context.Context, _ *job.Run) error {
			<-ctx.Done()
			return ctx.Err()
		}).waitHolding(1)
		f.advanceMinutes(1)
		p.waitEvents(job.Started, 1)
		p.stop()
	}
	c := f.start("c", opts, func(context.Context, *job.Run) error { return errors.New("declined") }).waitHolding(1)
	f.advanceMinutes(1)
	ended := c.waitEvents(job.Ended, 1)[0]
	require.Equal(t, []any{tick(1), 3, 2, false}, []any{ended.Attempt.Tick, ended.Attempt.Attempt, ended.Attempt.Interrupted, ended.Again})
}

// testShutdownAtTheTick cancels Run while a tick's claim is being written. The claim must be withdrawn, so that the
// next process runs the tick even with AtMostOnce.
func testShutdownAtTheTick(t *testing.T, env *suite.Env) {
	f := newFleet(t, env)
	link := env.Server.Link(t)
	a := f.startWith(env.Client(t, recipetest.Options{Label: "a", Link: link}), "a", 0, job.Options{}, nil).waitHolding(1)
	b := f.start("b", job.Options{}, nil).waitQueued(2)
	link.StallReplies()
	f.advanceMinutes(1)
	suite.FlushRequests(t, b.client)
	a.cancel()
	link.Resume()
	a.stop()
	b.waitHolding(1)
	f.expect("b 1")
	require.Nil(t, b.lastEvent(job.Ended).Err)
}
