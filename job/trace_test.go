package job

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/memory"
)

// However a run ends, the Trace receives one start and one end, with the reason for any failure.
func TestTraceReportsEachRunOnce(t *testing.T) {
	failure := errors.New("no disk")
	type span struct{}
	for name, tc := range map[string]struct {
		work func(ctx context.Context, lose func()) error
		err  []error
		text string
	}{
		"Done":   {work: func(context.Context, func()) error { return nil }},
		"Failed": {work: func(context.Context, func()) error { return failure }, err: []error{failure}, text: "no disk"},
		"Panic": {
			work: func(context.Context, func()) error { panic(failure) },
			err:  []error{errPanicked, failure}, text: "the run panicked: no disk",
		},
		"MaxRun": {
			work: func(ctx context.Context, _ func()) error {
				<-ctx.Done()
				return nil
			},
			err: []error{ErrMaxRun}, text: "the run exceeded MaxRun (10s)",
		},
		"LostAndDone": {
			work: func(ctx context.Context, lose func()) error {
				lose()
				<-ctx.Done()
				return nil
			},
			err: []error{recipes.ErrLost}, text: `lock "reports" lost: the backend ended the session`,
		},
		"Lost": {
			work: func(ctx context.Context, lose func()) error {
				lose()
				<-ctx.Done()
				return fmt.Errorf("report: %w", ctx.Err())
			},
			err: []error{recipes.ErrLost, context.Canceled}, text: `report: context canceled; lock "reports" lost: the backend ended the session`,
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var started, ended []recipes.TickInfo
				server := memory.NewServer()
				client, err := memory.Open(server, &memory.Options{Client: recipes.ClientOptions{Trace: &recipes.Trace{
					TickStarted: func(ctx context.Context, tick recipes.TickInfo) context.Context {
						started = append(started, tick)
						ctx, cancel := context.WithCancel(context.WithValue(ctx, span{}, tick.Tick))
						cancel() // must not cancel the run
						return ctx
					},
					TickEnded: func(ctx context.Context, tick recipes.TickInfo) {
						require.Equal(t, tick.Tick, ctx.Value(span{}))
						ended = append(ended, tick)
					},
				}}})
				require.NoError(t, err)
				defer client.Close()
				j, err := New(client, "reports", &Options{Every: time.Minute, MaxRun: 10 * time.Second})
				require.NoError(t, err)
				run, stop := context.WithCancel(t.Context())
				defer stop()
				_ = j.Run(run, func(ctx context.Context, run *Run) error {
					defer stop()
					require.NoError(t, ctx.Err())
					require.Equal(t, run.Tick, ctx.Value(span{}))
					time.Sleep(time.Second)
					return tc.work(ctx, func() { server.Expire(client.SessionID()) })
				})

				require.Len(t, started, 1)
				require.Len(t, ended, 1)
				want, got := started[0], ended[0]
				require.Equal(t, recipes.TickInfo{
					Engine: "memory", Name: "reports", Tick: want.Tick, Attempt: 1, Owner: client.Owner(), Token: want.Token,
				}, want)
				require.NotZero(t, want.Token)
				require.GreaterOrEqual(t, got.Took, time.Second)
				if tc.text == "" {
					require.NoError(t, got.Err)
					return
				}
				require.EqualError(t, got.Err, tc.text)
				for _, err := range tc.err {
					require.ErrorIs(t, got.Err, err)
				}
			})
		})
	}
}

func TestTraceReportsAnotherSchedule(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		server, changes := memory.NewServer(), make(chan recipes.ScheduleInfo, 10)
		start := func(every time.Duration) (stop func()) {
			client, err := memory.Open(server, &memory.Options{Client: recipes.ClientOptions{Trace: recipes.JoinTraces(&recipes.Trace{
				ScheduleChanged: func(_ context.Context, s recipes.ScheduleInfo) { changes <- s },
			})}})
			require.NoError(t, err)
			j, err := New(client, "reports", &Options{Every: every})
			require.NoError(t, err)
			go func() { _ = j.Run(t.Context(), func(context.Context, *Run) error { return nil }) }()
			time.Sleep(time.Minute)
			return func() { require.NoError(t, client.Close()) }
		}
		stopHourly := start(time.Hour)
		defer start(time.Minute)()
		require.Len(t, changes, 1)
		s := <-changes
		require.Equal(t, recipes.ScheduleInfo{
			Engine: "memory", Name: "reports", Schedule: "@every 1m0s", Holder: s.Holder, HolderSchedule: "@every 1h0m0s", Differs: true,
		}, s)
		stopHourly()
		require.False(t, (<-changes).Differs)
	})
}
