package jobtest

import (
	"context"
	"errors"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/quiet"
	"github.com/lockctl/lockctl/internal/testing/suite"
	"github.com/lockctl/lockctl/internal/testing/testwait"
	"github.com/lockctl/lockctl/internal/testing/tier"
	"github.com/lockctl/lockctl/job"
	"github.com/lockctl/lockctl/job/internal/clock"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/recipetest"
)

// startOperable starts a process that notices a probe quickly, even on stores that deliver it with a renewal.
func (f *fleet) startOperable(label string, o job.Options, work workFunc) *process {
	f.t.Helper()
	return f.startWith(f.env.Client(f.t, recipetest.Options{Label: label, TTL: quiet.PromptTTL(f.t, f.env.Server)}), label, 0, o, work)
}

// runNow requests a manual run and waits for its outcome.
func runNow(t *testing.T, c *recipes.Client, opts *job.RunOptions) job.Attempt {
	t.Helper()
	a, err := job.RunNow(testwait.Context(t), c, name, opts)
	require.NoError(t, err)
	a, err = job.Await(testwait.Context(t), c, name, a)
	require.NoError(t, err)
	return a
}

func testPause(t *testing.T, env *suite.Env) {
	f, operator := newFleet(t, env), env.Client(t, recipetest.Options{Label: "operator"})
	require.ErrorIs(t, job.Pause(testwait.Context(t), operator, name, nil), job.ErrNoJob)
	o := job.Options{Missed: job.RunOnce}
	a := f.startOperable("a", o, nil).waitHolding(1)
	b := f.startOperable("b", o, nil).waitQueued(2)
	require.NoError(t, job.Pause(testwait.Context(t), operator, name, &job.PauseOptions{Reason: "migration"}))
	f.advanceMinutes(1)
	require.Equal(t, "migration", a.lastEvent(job.Suspended).Pause.Reason)
	a.stop()
	require.Equal(t, "operator", b.lastEvent(job.Suspended).Pause.By.Label, "the pause outlasts a takeover")
	f.advanceMinutes(1)
	require.NotNil(t, b.state().Pause)
	require.Empty(t, f.calls())

	ended, err := job.Resume(testwait.Context(t), operator, name)
	require.NoError(t, err)
	require.Equal(t, "migration", ended.Reason)
	f.waitRuns(1)
	require.Equal(t, call{"b", tick(2), 1, 1, f.calls()[0].token}, f.calls()[0])
	ended, err = job.Resume(testwait.Context(t), operator, name)
	require.NoError(t, err)
	require.Nil(t, ended)
}

func testFrozen(t *testing.T, env *suite.Env) {
	f, operator := newFleet(t, env), env.Client(t, recipetest.Options{Label: "operator"})
	a := f.startOperable("a", job.Options{}, nil).waitHolding(1)
	_, err := operator.Freeze(testwait.Context(t), "jobs/", &recipes.FreezeOptions{Reason: "month end"})
	require.NoError(t, err)
	f.advanceMinutes(1)
	require.Equal(t, "month end", a.lastEvent(job.Suspended).Freeze.Reason)
	testwait.Eventually(t, "the state to show the freeze", func() bool { return a.state().Frozen != nil })
	_, err = job.RunNow(testwait.Context(t), operator, name, nil)
	require.ErrorIs(t, err, recipes.ErrFrozen)
	require.Empty(t, f.calls())

	require.Equal(t, job.Completed, runNow(t, operator, &job.RunOptions{OverrideFreeze: "payroll"}).Outcome)
	acts, err := operator.Acts(testwait.Context(t))
	require.NoError(t, err)
	require.Equal(t, []any{recipes.ActOverride, "payroll", "operator"}, []any{acts[0].Do, acts[0].Reason, acts[0].By.Label})
	f.waitRuns(1)

	_, err = operator.Unfreeze(testwait.Context(t), "jobs/", "")
	require.NoError(t, err)
	f.waitRuns(2)
	require.Equal(t, tick(1), f.calls()[1].tick)
	require.Nil(t, a.state().Frozen)
}

// testSuspendedTickIsSkipped checks that, by default, a tick does not run long after a pause or a freeze has kept it from starting.
func testSuspendedTickIsSkipped(t *testing.T, env *suite.Env) {
	f, operator := newFleet(t, env), env.Client(t, recipetest.Options{Label: "operator"})
	a := f.start("a", job.Options{Every: time.Hour}, nil).waitHolding(1)
	require.NoError(t, job.Pause(testwait.Context(t), operator, name, nil))
	f.advanceMinutes(70)
	a.waitEvents(job.Skipped, 1)
	_, err := job.Resume(clock.With(testwait.Context(t), a.clock), operator, name)
	require.NoError(t, err)
	a.stop()

	_, err = operator.Freeze(testwait.Context(t), "jobs/", nil)
	require.NoError(t, err)
	b := f.start("b", job.Options{Every: time.Hour}, nil).waitHolding(1)
	f.advanceMinutes(60)
	b.waitEvents(job.Skipped, 1)
	require.Empty(t, f.calls())
	require.Nil(t, b.state().Skipped, "the operator wanted these ticks to be skipped")
}

func testRunNow(t *testing.T, env *suite.Env) {
	f, operator := newFleet(t, env), env.Client(t, recipetest.Options{Label: "operator"})
	work := func(_ context.Context, run *job.Run) error {
		if run.Manual == nil {
			return nil
		}
		run.Report(3, strings.Repeat("x", 5000)+"disk full\n")
		return errors.New("exit code 3")
	}
	o := job.Options{Delivery: job.AtLeastOnce}
	a := f.startOperable("a", o, work).waitHolding(1)
	f.startOperable("b", o, work).waitQueued(2)
	require.NoError(t, job.Pause(testwait.Context(t), operator, name, nil))
	run := runNow(t, operator, &job.RunOptions{Reason: "try it"})
	require.Equal(t, []any{job.Failed, 3, "a", "try it"}, []any{run.Outcome, *run.ExitCode, run.By.Label, run.Manual.Reason})
	require.Len(t, run.Output, 2048)
	require.True(t, strings.HasSuffix(run.Output, "disk full\n"))
	require.False(t, a.lastEvent(job.Ended).Again, "a manual run is not retried")
	require.Nil(t, a.state().Last, "a manual run is not a tick")
	acts, err := operator.Acts(testwait.Context(t))
	require.NoError(t, err)
	require.Equal(t, []any{1, recipes.ActRun, "try it", "operator"}, []any{len(acts), acts[0].Do, acts[0].Reason, acts[0].By.Label})

	_, err = job.Resume(testwait.Context(t), operator, name)
	require.NoError(t, err)
	f.advanceMinutes(1)
	f.waitRuns(2)
	recent := a.state().Recent()
	require.Equal(t, []any{2, tick(1), run}, []any{len(recent), recent[0].Tick, recent[1]})
}

// testRunNowRaces checks that every accepted request runs exactly once and no other does, while requests compete,
// time out, and the lock changes hands.
func testRunNowRaces(t *testing.T, env *suite.Env) {
	f := newFleet(t, env)
	var mu sync.Mutex
	ran, started := map[string]int{}, map[string]int{}
	work := func(_ context.Context, run *job.Run) error {
		mu.Lock()
		defer mu.Unlock()
		if run.Manual == nil { // the cleanup advances the clock
			return nil
		}
		ran[run.Manual.ID]++
		return nil
	}
	a := f.startOperable("a", job.Options{}, work).waitHolding(1)
	f.startOperable("b", job.Options{}, work).waitQueued(2)
	var wg sync.WaitGroup
	var accepted atomic.Int64
	for i := range 3 {
		c, outer := env.Client(t, recipetest.Options{}), testwait.Context(t)
		wg.Go(func() {
			for n := 0; accepted.Load() < 4 && outer.Err() == nil; n++ {
				timeout := testwait.Timeout
				if n%2 == 0 {
					timeout = time.Duration(1+i+n%8) * 2 * time.Millisecond
				}
				ctx, cancel := context.WithTimeout(outer, timeout)
				run, err := job.RunNow(ctx, c, name, nil) // the attempt shows whether the run has started
				if outer.Err() != nil {
					t.Errorf("a request stalled until the test's timeout: %v", err)
				}
				cancel()
				if run.Manual == nil {
					time.Sleep(20 * time.Millisecond) // limits the load on a server that other tests share
					continue
				}
				mu.Lock()
				started[run.Manual.ID]++
				mu.Unlock()
				if accepted.Add(1) == 2 {
					_ = c.Ask(outer, name, "take turns") // at worst, the holder stays
				}
			}
		})
	}
	wg.Wait()
	testwait.Eventually(t, "the last run to end", func() bool { s := a.state(); return s.Manual == nil && s.Requested == nil })
	mu.Lock()
	defer mu.Unlock()
	require.GreaterOrEqual(t, len(started), 4)
	require.Equal(t, started, ran)
}

// testRunNowInterrupted checks a request that is withdrawn during a long run, and a run whose process loses the lock.
func testRunNowInterrupted(t *testing.T, env *suite.Env) {
	f, operator := newFleet(t, env), env.Client(t, recipetest.Options{})
	o := job.Options{Delivery: job.AtLeastOnce}
	a := f.startOperable("a", o, func(ctx context.Context, _ *job.Run) error {
		<-ctx.Done()
		return ctx.Err()
	}).waitHolding(1)
	b := f.startOperable("b", o, nil).waitQueued(2)
	run, err := job.RunNow(testwait.Context(t), operator, name, nil)
	require.NoError(t, err)
	a.waitEvents(job.Started, 1)

	ctx, cancel := context.WithCancel(t.Context())
	second, err := job.RunNow(ctx, operator, name, &job.RunOptions{Delayed: func(job.State) { cancel() }})
	require.ErrorIs(t, err, context.Canceled)
	require.Nil(t, second.Manual)
	require.Nil(t, a.state().Requested)

	a.expire()
	require.Equal(t, job.Abandoned, b.lastEvent(job.Ended).Attempt.Outcome)
	run, err = job.Await(testwait.Context(t), operator, name, run)
	require.NoError(t, err)
	require.Equal(t, job.Abandoned, run.Outcome)
	require.Len(t, f.calls(), 1)

	a.stop()
	b.stop()
	_, err = job.RunNow(testwait.Context(t), operator, name, nil)
	require.ErrorIs(t, err, recipes.ErrConflict)
}

// testRunNowAbandoned checks that a request whose requester is gone neither blocks another request nor runs.
func testRunNowAbandoned(t *testing.T, env *suite.Env) {
	tier.RealTime(t)
	f, finish := newFleet(t, env), make(chan struct{})
	a := f.startOperable("a", job.Options{}, func(ctx context.Context, _ *job.Run) error {
		select {
		case <-finish:
		case <-ctx.Done():
		}
		return nil
	}).waitHolding(1)
	_, err := job.RunNow(testwait.Context(t), env.Client(t, recipetest.Options{}), name, nil)
	require.NoError(t, err)
	for _, reason := range []string{"first", "second"} {
		requester := env.Client(t, recipetest.Options{})
		die := func(job.State) { require.NoError(t, requester.Close()) }
		_, err = job.RunNow(testwait.Context(t), requester, name, &job.RunOptions{Reason: reason, Delayed: die})
		require.ErrorIs(t, err, recipes.ErrClosed)
		require.Equal(t, reason, a.state().Requested.Reason)
	}
	close(finish)
	testwait.Eventually(t, "the request to be dropped", func() bool { s := a.state(); return s.Manual == nil && s.Requested == nil })
	require.Len(t, f.calls(), 1)
}
