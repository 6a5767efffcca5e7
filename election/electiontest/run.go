package electiontest

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/election"
	"github.com/lockctl/lockctl/internal/testing/locktest"
	"github.com/lockctl/lockctl/internal/testing/quiet"
	"github.com/lockctl/lockctl/internal/testing/suite"
	"github.com/lockctl/lockctl/internal/testing/testwait"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/recipetest"
)

func testRun(t *testing.T, env *suite.Env) {
	ca, a := newCandidate(t, env, "a")
	_, b := newCandidate(t, env, "b")
	failure := errors.New("work failed")
	for _, want := range []error{nil, failure} {
		err := election.Run(testwait.Context(t), a, func(ctx context.Context, lead *election.Lead) error {
			require.NoError(t, ctx.Err())
			leader := currentLeader(t, b)
			require.Equal(t, "here", leader.Value)
			require.Equal(t, lead.Term(), leader.Term)
			return want
		}, &election.RunOptions{Value: "here"})
		require.ErrorIs(t, err, want)
		suite.WaitForEntries(t, ca, name, 0)
	}
	require.PanicsWithValue(t, "work", func() {
		_ = election.Run(testwait.Context(t), a, func(context.Context, *election.Lead) error { panic("work") }, nil)
	})
	suite.WaitForEntries(t, ca, name, 0)

	ctx, cancel := context.WithCancelCause(testwait.Context(t))
	stopping := errors.New("stopping")
	err := election.Run(ctx, a, func(ctx context.Context, _ *election.Lead) error {
		cancel(stopping)
		testwait.Await(t, ctx.Done(), "the work's context to be canceled")
		require.ErrorIs(t, context.Cause(ctx), stopping)
		return nil
	}, nil)
	require.NoError(t, err, "Run should return nil after a clean shutdown")
	lead := elect(t, b, "")
	waiting, stop := context.WithTimeout(testwait.Context(t), 20*time.Millisecond)
	defer stop()
	err = election.Run(waiting, a, func(context.Context, *election.Lead) error { return failure }, nil)
	require.ErrorIs(t, err, context.DeadlineExceeded)
	resign(t, lead)
}

// testRunAgain checks that Run campaigns again after losing leadership and after the work returns nil.
func testRunAgain(t *testing.T, env *suite.Env) {
	quiet.AwaitsNotice(t, env.Server)
	ca, a := newCandidate(t, env, "a")
	ctx, cancel := context.WithCancel(testwait.Context(t))
	var terms []uint64
	var views []election.View
	options := &election.RunOptions{
		Again: true, Pause: time.Millisecond, Value: "x",
		Observe: func(v election.View) { views = append(views, v) },
	}
	err := election.Run(ctx, a, func(ctx context.Context, lead *election.Lead) error {
		terms = append(terms, lead.Term())
		switch len(terms) {
		case 1:
			env.Server.Expire(t, ca.SessionID())
			testwait.Await(t, ctx.Done(), "leadership to be lost")
			return ctx.Err()
		case 2:
			return nil
		case 3:
			env.Server.Remove(t, env.Root, name)
			return nil // the leader has not noticed the removal
		}
		cancel()
		return nil
	}, options)
	require.ErrorIs(t, err, context.Canceled)
	require.Len(t, terms, 4)
	require.IsIncreasing(t, terms)
	for _, v := range views {
		require.True(t, v.State != election.Led || v.Leader.Value == "x", describe(views...))
	}
	failure := errors.New("work failed")
	err = election.Run(testwait.Context(t), a, func(context.Context, *election.Lead) error { return failure }, options)
	require.ErrorIs(t, err, failure)
	suite.WaitForEntries(t, ca, name, 0)
}

// testRunDrains cancels Run's context. No other candidate may be elected until the work and the goroutines that it
// started have returned.
func testRunDrains(t *testing.T, env *suite.Env) {
	ca, a := newCandidate(t, env, "a")
	_, b := newCandidate(t, env, "b")
	ctx, cancel := context.WithCancel(testwait.Context(t))
	leading, returned, stop := make(chan struct{}), make(chan struct{}), make(chan struct{})
	ended := make(chan error, 1)
	go func() {
		ended <- election.Run(ctx, a, func(ctx context.Context, lead *election.Lead) error {
			lead.Go(func(context.Context) { <-stop })
			close(leading)
			<-ctx.Done()
			close(returned)
			return nil
		}, nil)
	}()
	testwait.Await(t, leading, "the election")
	next := startCampaign(testwait.Context(t), b, "")
	suite.WaitForEntries(t, ca, name, 2)
	cancel()
	testwait.Await(t, returned, "the work's context to be canceled")
	suite.FlushRequests(t, ca)
	require.True(t, next.Waiting())
	close(stop)
	require.NoError(t, <-ended)
	resign(t, next.Granted(t))
}

func testRunLost(t *testing.T, env *suite.Env) {
	quiet.AwaitsNotice(t, env.Server)
	ca, a := newCandidate(t, env, "a")
	err := election.Run(testwait.Context(t), a, func(ctx context.Context, _ *election.Lead) error {
		env.Server.Expire(t, ca.SessionID())
		testwait.Await(t, ctx.Done(), "leadership to be lost")
		require.ErrorIs(t, context.Cause(ctx), recipes.ErrLost)
		return nil
	}, nil)
	require.ErrorIs(t, err, recipes.ErrLost, "Run should report the loss even if the work returns nil")
	require.NoError(t, ca.Close())
	work := func(context.Context, *election.Lead) error { return nil }
	require.ErrorIs(t, election.Run(testwait.Context(t), a, work, &election.RunOptions{Again: true}), recipes.ErrClosed)
	for _, err := range a.Observe(testwait.Context(t)) {
		require.ErrorIs(t, err, recipes.ErrClosed)
	}
	_, err = a.Leader(testwait.Context(t))
	require.ErrorIs(t, err, recipes.ErrClosed)
}

// testRunUnhealthy checks that the history has the reason why a leader resigned.
func testRunUnhealthy(t *testing.T, env *suite.Env) {
	e := newElection(t, env.Client(t, recipetest.Options{Trace: &recipes.Trace{Warned: func(context.Context, error) {}}}), nil)
	ctx := testwait.Context(t)
	var sick atomic.Bool
	var run *locktest.Attempt[any]
	for event, err := range env.Client(t, recipetest.Options{}).Follow(ctx, recipes.Position{}) {
		require.NoError(t, err)
		switch h := event.Hold; {
		case event.Type == recipes.EventSynced && run == nil:
			run = locktest.Async(ctx, func(ctx context.Context) (any, error) {
				return nil, election.Run(ctx, e, func(ctx context.Context, _ *election.Lead) error {
					sick.Store(true)
					<-ctx.Done()
					return nil
				}, &election.RunOptions{HealthInterval: 10 * time.Millisecond, HealthRetries: 1, HealthCheck: func(context.Context) error {
					if sick.Load() {
						return errors.New("disk\nfull")
					}
					return nil
				}})
			})
		case event.Type == recipes.EventHold && !h.Ended.IsZero():
			require.Equal(t, []any{recipes.EndFailed, `unhealthy: disk\nfull`}, []any{h.End, h.Reason})
			require.ErrorIs(t, run.Wait(t).Err, election.ErrUnhealthy)
			return
		}
	}
	t.Fatal("the term did not end")
}
