package jobtest

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/quiet"
	"github.com/lockctl/lockctl/internal/testing/suite"
	"github.com/lockctl/lockctl/internal/testing/testwait"
	"github.com/lockctl/lockctl/job"
	"github.com/lockctl/lockctl/job/internal/clock"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/recipetest"
)

// testOncePerTick checks that each tick runs exactly once while processes with skewed clocks start, stop and crash.
func testOncePerTick(t *testing.T, env *suite.Env) {
	quiet.AwaitsNotice(t, env.Server)
	f := newFleet(t, env)
	var procs []*process
	for i, skew := range []time.Duration{0, 12 * time.Second, -7 * time.Second, 3 * time.Second} {
		c := env.Client(t, recipetest.Options{Label: string(rune('a' + i))})
		p := f.startWith(c, string(rune('a'+i)), skew, job.Options{}, nil)
		p.waitQueued(i + 1)
		procs = append(procs, p)
	}
	procs[0].waitHolding(1)
	want := []string{}
	next := func(by string) {
		f.advanceMinutes(1)
		want = append(want, fmt.Sprintf("%s %d", by, len(want)+1))
		f.expect(want...)
	}
	next("a")
	next("a")
	procs[0].stop()
	procs[1].waitHolding(1)
	next("b")
	procs[1].expire()
	procs[2].waitHolding(1)
	procs[1].waitEvents(job.Lost, 1)
	procs[2].waitQueued(3) // b has rejoined the wait queue
	next("c")
	require.NoError(t, procs[2].client.Close())
	procs[3].waitHolding(1)
	next("d")
	next("d")
	procs[3].stop()
	procs[1].waitHolding(2)
	next("b")
	last := uint64(0)
	for _, s := range f.calls() {
		require.GreaterOrEqual(t, s.token, last)
		last = s.token
	}
	testwait.Await(t, procs[2].done, "Run to return after the client was closed")
	require.ErrorIs(t, procs[2].err, recipes.ErrClosed)
}

// testSkew checks that a process with a slow clock does not repeat a tick that a process with a fast clock has already
// run, and that setting a clock back repeats no tick.
func testSkew(t *testing.T, env *suite.Env) {
	f := newFleet(t, env)
	a := f.startWith(env.Client(t, recipetest.Options{Label: "a"}), "a", 25*time.Second, job.Options{}, nil)
	a.waitHolding(1)
	f.advanceMinutes(0.2) // 12:00:42
	f.advanceMinutes(0)
	b := f.startWith(env.Client(t, recipetest.Options{Label: "b"}), "b", -25*time.Second, job.Options{}, nil)
	b.waitQueued(2)
	f.expect("a 1") // at 12:01:07 on a's clock
	a.waitEvents(job.Ended, 1)
	a.stop()
	b.waitHolding(1)
	require.Equal(t, tick(2), b.lastEvent(job.Holding).Next)
	f.advanceMinutes(1) // 12:01:17 on b's clock
	f.advanceMinutes(1) // 12:02:17
	f.expect("a 1", "b 2")
	b.waitEvents(job.Ended, 1)
	b.clock.SetSkew(-time.Hour)
	f.advanceMinutes(30)
	f.advanceMinutes(30) // 12:02:17 on b's clock, again
	b.clock.SetSkew(-time.Hour + 45*time.Second)
	f.expect("a 1", "b 2", "b 3")
}

// testClockSetDuringWork sets the clock forward during a run. The jump must not count toward the run's duration, or the
// next holder would skip ticks.
func testClockSetDuringWork(t *testing.T, env *suite.Env) {
	f := newFleet(t, env)
	o := job.Options{Rotate: true}
	proceed := make(chan struct{})
	a := f.start("a", o, untilClosed(proceed)).waitHolding(1)
	b := f.start("b", o, nil).waitQueued(2)
	f.advanceMinutes(1)
	a.waitEvents(job.Started, 1)
	a.clock.SetSkew(24 * time.Hour)
	f.advanceMinutes(0.25)
	close(proceed)
	b.waitHolding(1)
	a.clock.SetSkew(0) // before a holds the lock again
	s := b.state()
	require.Equal(t, 15*time.Second, s.Last.Ended.Sub(s.Last.Started))
	f.advanceMinutes(0.5)
	f.expect("a 1", "b 2")
}

// testBackendClock checks the reading that a holder compares its own clock with. The servers share this host's clock.
func testBackendClock(t *testing.T, env *suite.Env) {
	ctx, before := testwait.Context(t), time.Now()
	reading, err := clock.From(ctx).Reference(ctx, env.Client(t, recipetest.Options{}).ReadClock)
	require.NoError(t, err)
	if !reading.IsZero() {
		require.WithinRange(t, reading, before.Add(-2*time.Second), time.Now().Add(time.Second))
	}
}

// testRotate checks that processes take turns with Options.Rotate.
func testRotate(t *testing.T, env *suite.Env) {
	f := newFleet(t, env)
	o := job.Options{Rotate: true}
	procs := []*process{f.start("a", o, nil).waitHolding(1)}
	f.advanceMinutes(1)
	procs[0].waitEvents(job.Ended, 1)
	f.advanceMinutes(1) // no other process is waiting, so a keeps the lock
	procs[0].waitEvents(job.Ended, 2)
	testwait.Eventually(t, "a to wait for its third tick", func() bool { return f.time.Waiting() == 1 })
	procs = append(procs, f.start("b", o, nil).waitQueued(2), f.start("c", o, nil).waitQueued(3))
	want := []string{"a 1", "a 2"}
	for i := range 7 {
		p := procs[i%3]
		testwait.Eventually(t, p.label+" to hold the lock", func() bool {
			s := p.state()
			return s.Holder != nil && s.Holder.Owner.Label == p.label && s.Waiting == 2
		})
		f.advanceMinutes(1)
		want = append(want, fmt.Sprintf("%s %d", p.label, i+3))
		f.expect(want...)
	}
}

// testMinHold checks that a process that shuts down right after a run keeps the lock for MinHold.
func testMinHold(t *testing.T, env *suite.Env) {
	f := newFleet(t, env)
	o := job.Options{MinHold: 40 * time.Second}
	a := f.start("a", o, nil).waitHolding(1)
	b := f.start("b", o, nil).waitQueued(2)
	f.advanceMinutes(1)
	f.expect("a 1")
	a.waitEvents(job.Ended, 1)
	a.cancel()
	f.time.Advance(39 * time.Second)
	suite.FlushRequests(t, b.client)
	require.Equal(t, "a", b.state().Holder.Owner.Label)
	f.time.Advance(2 * time.Second)
	a.stop()
	b.waitHolding(1)
	f.expect("a 1", "b 2") // tick 2 came due during MinHold
}

// testMissed checks each policy for ticks that pass while no process is running, and that the job's state persists.
func testMissed(t *testing.T, env *suite.Env) {
	f := newFleet(t, env)
	a := f.start("a", job.Options{}, nil).waitHolding(1)
	f.advanceMinutes(1)
	f.expect("a 1")
	a.waitEvents(job.Ended, 1)
	a.stop()
	require.ErrorIs(t, a.err, context.Canceled)
	before := a.state()
	require.NoError(t, a.client.Close())
	f.advanceMinutes(5)
	other := env.Client(t, recipetest.Options{})
	after, err := job.Inspect(testwait.Context(t), other, name)
	require.NoError(t, err)
	require.Equal(t, before, after)
	require.Equal(t, tick(1), after.Completed)
	require.Equal(t, tick(2), after.Next, "the next tick should be overdue")

	b := f.start("b", job.Options{Grace: 10 * time.Second}, nil).waitHolding(1)
	skipped := b.lastEvent(job.Skipped)
	require.Equal(t, 5, skipped.Skipped)
	require.Equal(t, tick(6), skipped.Tick)
	require.Equal(t, 5, b.state().Skipped.Count)
	b.stop()
	f.expect("a 1")
	f.advanceMinutes(5)
	c := f.start("c", job.Options{Missed: job.RunOnce}, nil)
	f.expect("a 1", "c 11 missed 4")
	c.waitEvents(job.Ended, 1)
	c.stop()
	f.advanceMinutes(5)
	d := f.start("d", job.Options{Missed: job.RunEach, MaxMissed: 3}, nil)
	f.expect("a 1", "c 11 missed 4", "d 14", "d 15", "d 16")
	require.Equal(t, tick(13), d.lastEvent(job.Skipped).Tick)
	d.waitEvents(job.Ended, 3)
	require.Equal(t, tick(17), d.state().Next)
}

// testLongWork checks that ticks that come due during a run are skipped and reported as an overrun.
func testLongWork(t *testing.T, env *suite.Env) {
	f := newFleet(t, env)
	proceed := make(chan struct{})
	a := f.start("a", job.Options{}, untilClosed(proceed)).waitHolding(1)
	f.advanceMinutes(1)
	a.waitEvents(job.Started, 1)
	f.advanceMinutes(1)
	overrun := a.lastEvent(job.Overrun)
	require.Equal(t, tick(1), overrun.Attempt.Tick)
	require.Equal(t, tick(2), overrun.Next)
	require.Equal(t, name, overrun.Name)
	f.advanceMinutes(1)
	close(proceed)
	skipped := a.lastEvent(job.Skipped)
	require.Equal(t, 2, skipped.Skipped)
	require.Equal(t, tick(3), skipped.Tick)
	f.advanceMinutes(1)
	f.expect("a 1", "a 4")
	require.Len(t, a.waitEvents(job.Overrun, 1), 1, "an overrun should be reported once per attempt")
}

// testScheduleChange checks a rolling update to a new schedule.
func testScheduleChange(t *testing.T, env *suite.Env) {
	f := newFleet(t, env)
	a := f.start("a", job.Options{Missed: job.RunEach}, nil).waitHolding(1)
	b := f.start("b", job.Options{Cron: "CRON_TZ=Europe/Berlin */5 * * * *", Missed: job.RunEach}, nil).waitQueued(2)
	f.advanceMinutes(1)
	f.expect("a 1")
	require.Equal(t, "@every 1m0s", b.state().Schedule)
	a.waitEvents(job.Ended, 1)
	a.stop()
	testwait.Eventually(t, "the new schedule to be stored", func() bool {
		return b.state().Schedule == "CRON_TZ=Europe/Berlin */5 * * * *"
	})
	s := b.state()
	require.Equal(t, tick(5), s.Next)
	require.Equal(t, tick(1), s.Completed)
	f.advanceMinutes(3) // 12:04:30
	f.advanceMinutes(1)
	f.expect("a 1", "b 5")
}

// testAttempts checks how failed runs are recorded and retried.
func testAttempts(t *testing.T, env *suite.Env) {
	f := newFleet(t, env)
	failure := errors.New("no disk\xff")
	fails := func(context.Context, *job.Run) error { return failure }
	a := f.start("a", job.Options{}, fails).waitHolding(1)
	f.advanceMinutes(1)
	e := a.lastEvent(job.Ended)
	require.Equal(t, job.Failed, e.Attempt.Outcome)
	require.False(t, e.Again, "AtMostOnce should not retry")
	require.ErrorIs(t, e.Err, failure)
	require.Equal(t, "no disk", a.state().Last.Error)
	a.stop()

	b := f.start("b", job.Options{Delivery: job.AtLeastOnce, MaxAttempts: 2, RetryPause: 5 * time.Second}, fails).waitHolding(1)
	f.advanceMinutes(1)
	require.True(t, b.lastEvent(job.Ended).Again)
	s := b.state()
	require.Equal(t, job.Failed, s.Current.Outcome)
	require.False(t, s.Running)
	require.Equal(t, tick(3), s.Next)
	f.time.Advance(5 * time.Second)
	require.False(t, b.waitEvents(job.Ended, 2)[1].Again)
	f.expect("a 1", "b 2", "b 2 attempt 2")
	s = b.state()
	require.Nil(t, s.Current)
	require.Zero(t, s.Completed)
	f.advanceMinutes(1)
	f.expect("a 1", "b 2", "b 2 attempt 2", "b 3")
	b.waitEvents(job.Ended, 3)
	b.stop()

	c := f.start("c", job.Options{MaxRun: time.Millisecond}, untilCanceled).waitHolding(1)
	f.advanceMinutes(1)
	e = c.lastEvent(job.Ended)
	require.Equal(t, job.Failed, e.Attempt.Outcome, "exceeding MaxRun should fail even if the work returns nil")
	require.ErrorIs(t, e.Err, job.ErrMaxRun)
	require.Equal(t, "the run exceeded MaxRun (1ms)", e.Attempt.Error)
}
