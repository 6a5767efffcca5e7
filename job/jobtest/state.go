package jobtest

import (
	"context"
	"encoding/json"
	"errors"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/suite"
	"github.com/lockctl/lockctl/internal/testing/testwait"
	"github.com/lockctl/lockctl/job"
	"github.com/lockctl/lockctl/job/internal/clock"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/driver"
	"github.com/lockctl/lockctl/recipes/recipetest"
)

func testState(t *testing.T, env *suite.Env) {
	f := newFleet(t, env)
	observer := env.Client(t, recipetest.Options{})
	s, err := job.Inspect(testwait.Context(t), observer, name)
	require.NoError(t, err)
	require.Zero(t, s)
	proceed := make(chan struct{})
	a := f.start("a", job.Options{Missed: job.RunOnce}, untilClosed(proceed)).waitHolding(1)
	require.Equal(t, name, a.job.Name())
	require.Equal(t, tick(1), a.lastEvent(job.Holding).Next)
	f.start("b", job.Options{Missed: job.RunOnce}, nil).waitQueued(2)
	s = a.state()
	require.Equal(t, "@every 1m0s", s.Schedule)
	require.Equal(t, tick(1), s.Next)
	require.Equal(t, 1, s.Waiting)
	require.Equal(t, a.lastEvent(job.Holding).Token>>10, s.Holder.Token>>10)
	require.False(t, s.Running)
	require.True(t, s.Last == nil && s.Current == nil && s.Completed.IsZero())
	f.advanceMinutes(2)
	a.waitEvents(job.Started, 1)
	s, err = job.Inspect(testwait.Context(t), observer, name)
	require.NoError(t, err)
	require.True(t, s.Running)
	require.Equal(t, tick(2), s.Current.Tick)
	require.Equal(t, 1, s.Current.Missed)
	require.Equal(t, 1, s.Current.Attempt)
	require.Equal(t, a.client.SessionID(), s.Current.Session)
	require.Equal(t, startTime.Add(2*time.Minute), s.Current.Started)
	require.Equal(t, a.lastEvent(job.Started).Attempt, *s.Current)
	require.Equal(t, tick(3), s.Next)
	seen, err := observer.Objects(testwait.Context(t), recipes.Filter{Kinds: []recipes.Kind{recipes.KindJob}})
	require.NoError(t, err)
	require.Len(t, seen, 1)
	listed, err := job.StateOf(seen[0])
	require.NoError(t, err)
	require.Equal(t, s, listed, "StateOf should match Inspect")
	require.Equal(t, "running tick "+tick(2).Format(time.RFC3339)+" on "+s.Current.By.Host+", next tick "+tick(3).Format(time.RFC3339), job.Summary(seen[0]))
	close(proceed)
	require.Equal(t, job.Completed, a.lastEvent(job.Ended).Attempt.Outcome)
	s = a.state()
	require.False(t, s.Running)
	require.Nil(t, s.Current)
	require.Equal(t, tick(2), s.Completed)
	require.Equal(t, a.lastEvent(job.Ended).Attempt, *s.Last)
	require.Equal(t, tick(3), s.Next)
}

// testReset records a future tick while every clock is a year ahead, which blocks the job until it is reset.
func testReset(t *testing.T, env *suite.Env) {
	f := newFleet(t, env)
	ctx := clock.With(testwait.Context(t), f.time.Clock(0))
	observer := env.Client(t, recipetest.Options{})
	require.NoError(t, job.Reset(ctx, observer, name), "resetting an unused job should succeed")
	a := f.start("a", job.Options{}, nil).waitHolding(1)
	f.time.Advance(365 * 24 * time.Hour)
	a.waitEvents(job.Ended, 1)
	f.time.Advance(-365 * 24 * time.Hour)
	f.waitRuns(1)
	f.advanceMinutes(1)
	suite.FlushRequests(t, a.client)
	f.waitRuns(1)
	require.NoError(t, job.Reset(ctx, observer, name))
	require.Contains(t, a.lastEvent(job.Asked).Request.Why, "reset")
	a.waitHolding(2)
	s := a.state()
	require.Equal(t, tick(2), s.Next)
	require.True(t, s.Last == nil && s.Completed.IsZero())
	f.advanceMinutes(1)
	f.waitRuns(2)
	require.Equal(t, tick(2), f.calls()[1].tick)
}

// testNewerToken stores a state with a larger fencing token than any holder's, as after a restore from another
// backend's backup. The job must not run until it is reset.
func testNewerToken(t *testing.T, env *suite.Env) {
	f := newFleet(t, env)
	c := env.Client(t, recipetest.Options{})
	stored, err := recipes.NewRegisterIn[json.RawMessage](c, driver.SpaceJob, name)
	require.NoError(t, err)
	old := json.RawMessage(`{"schedule":"@every 1m0s","settled":"2026-03-01T12:00:00Z","token":"9223372036854775807","write":0}`)
	_, err = stored.CompareAndSwap(testwait.Context(t), 0, old)
	require.NoError(t, err)
	a := f.start("a", job.Options{}, nil)
	require.Contains(t, a.lastEvent(job.Lost).Err.Error(), "reset the job")
	require.NoError(t, job.Reset(clock.With(testwait.Context(t), f.time.Clock(0)), c, name))
	a.waitHolding(1)
	f.advanceMinutes(1)
	f.expect("a 1")
}

func testInvalid(t *testing.T, env *suite.Env) {
	c := env.Client(t, recipetest.Options{})
	for field, o := range map[string]job.Options{
		"Options.Every":       {},
		"Options.Cron":        {Cron: "* * *"},
		"Options.Location":    {Every: time.Minute, Location: time.UTC},
		"Options.Delivery":    {Every: time.Minute, Delivery: 3},
		"Options.MaxAttempts": {Every: time.Minute, MaxAttempts: -1},
		"Options.RetryPause":  {Every: time.Minute, RetryPause: -1},
		"Options.Missed":      {Every: time.Minute, Missed: -1},
		"Options.MaxMissed":   {Every: time.Minute, MaxMissed: 1001},
		"Options.Grace":       {Every: time.Minute, Grace: -1},
		"Options.MinHold":     {Every: time.Minute, MinHold: -1},
	} {
		_, err := job.New(c, name, &o)
		var invalid *recipes.InvalidError
		require.ErrorAs(t, err, &invalid, field)
		require.Equal(t, field, invalid.Field)
		require.ErrorIs(t, o.Validate(), recipes.ErrInvalid)
	}
	_, err := job.New(c, name, nil)
	require.ErrorIs(t, err, recipes.ErrInvalid)
	ctx := testwait.Context(t)
	good := job.Options{Every: time.Minute}
	require.NoError(t, good.Validate())
	_, err = job.New(c, "", &good)
	require.ErrorIs(t, err, recipes.ErrInvalid)
	_, err = job.Inspect(ctx, c, "")
	require.ErrorIs(t, err, recipes.ErrInvalid)
	require.ErrorIs(t, job.Reset(ctx, c, "\x00"), recipes.ErrInvalid)
	j, err := job.New(c, name, &good)
	require.NoError(t, err)
	require.ErrorIs(t, j.Run(ctx, nil), recipes.ErrInvalid)

	stored, err := recipes.NewRegisterIn[string](c, driver.SpaceJob, name)
	require.NoError(t, err)
	_, err = stored.CompareAndSwap(ctx, 0, "something else")
	require.NoError(t, err)
	noop := func(context.Context, *job.Run) error { return nil }
	require.ErrorIs(t, j.Run(ctx, noop), recipes.ErrConflict)
	_, err = j.State(ctx)
	require.ErrorIs(t, err, recipes.ErrConflict)
	suite.WaitForEntries(t, c, name, 0)
}

func testClosed(t *testing.T, env *suite.Env) {
	c := env.Open(t, recipetest.Options{})
	j, err := job.New(c, name, &job.Options{Every: time.Hour})
	require.NoError(t, err)
	mutex, err := c.Mutex(name, nil)
	require.NoError(t, err)
	noop := func(context.Context, *job.Run) error { return nil }
	require.ErrorIs(t, mutex.Do(testwait.Context(t), func(ctx context.Context, _ *recipes.Hold) error {
		return j.Run(ctx, noop)
	}), recipes.ErrDeadlock, "Run would wait for its caller's own lock")
	ended, cancel := context.WithCancelCause(context.Background())
	upgrade := errors.New("upgrade")
	cancel(upgrade)
	err = j.Run(ended, noop)
	require.ErrorIs(t, err, upgrade)
	require.NotContains(t, err.Error(), "\n")
	require.NoError(t, c.Close())
	require.ErrorIs(t, j.Run(testwait.Context(t), noop), recipes.ErrClosed)
	_, err = j.State(testwait.Context(t))
	require.ErrorIs(t, err, recipes.ErrClosed)
}
