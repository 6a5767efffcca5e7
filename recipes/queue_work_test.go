package recipes_test

import (
	"context"
	"errors"
	"math"
	"os"
	"runtime"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/concurrency/retry"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/memory"
)

// A workFixture is a queue that has the item "a".
type workFixture struct {
	*recipes.Queue[int]
	client   *recipes.Client
	link     memory.Link
	warnings chan error
}

func withWorkFixture(t *testing.T, test func(*testing.T, *workFixture)) {
	synctest.Test(t, func(t *testing.T) {
		f := &workFixture{warnings: make(chan error, 100)}
		trace := &recipes.Trace{Warned: func(_ context.Context, err error) { f.warnings <- err }}
		var err error
		f.client, err = memory.Open(memory.NewServer(), &memory.Options{Link: &f.link, TTL: time.Minute, Client: recipes.ClientOptions{Trace: trace}})
		require.NoError(t, err)
		defer f.client.Close()
		f.Queue, err = recipes.NewQueue[int](f.client, "work", nil)
		require.NoError(t, err)
		_, err = f.Put(t.Context(), 1, &recipes.PutOptions{ID: "a"})
		require.NoError(t, err)
		test(t, f)
	})
}

func TestWorkSurvivesBadHandlers(t *testing.T) {
	withWorkFixture(t, func(t *testing.T, f *workFixture) {
		require.NoError(t, f.Work(t.Context(), func(ctx context.Context, item *recipes.Item[int]) error {
			switch item.Attempt() {
			case 1:
				return retry.Sleep(ctx, time.Hour)
			case 2:
				runtime.Goexit()
			case 3:
				return item.Return(ctx, 0)
			case 4:
				return (*os.PathError)(nil)
			}
			time.Sleep(time.Minute)
			return nil
		}, &recipes.WorkOptions{Timeout: time.Second, Drain: true}))
		require.Len(t, f.warnings, 4)
		for _, want := range []string{"attempt 1 failed: timed out after 1s", "Goexit", "nil pointer", "still being processed"} {
			require.ErrorContains(t, <-f.warnings, want)
		}
	})
}

func TestWorkWarningsHaveTheirOwnLevels(t *testing.T) {
	withWorkFixture(t, func(t *testing.T, f *workFixture) {
		require.ErrorIs(t, f.Work(t.Context(), func(_ context.Context, item *recipes.Item[int]) error {
			if item.Attempt() == 1 {
				return errReset
			}
			return recipes.NoRetry(errReset)
		}, &recipes.WorkOptions{Drain: true}), recipes.ErrDeadLetters)
		for _, want := range []string{"INFO work item will be retried", "ERROR work item became a dead letter"} {
			var w *recipes.Warning
			require.ErrorAs(t, <-f.warnings, &w)
			require.ErrorIs(t, w, errReset)
			require.Equal(t, want, w.Level.String()+" "+w.Message)
		}
	})
}

func TestWorkReportsReplacedItem(t *testing.T) {
	withWorkFixture(t, func(t *testing.T, f *workFixture) {
		require.NoError(t, f.Work(t.Context(), func(ctx context.Context, item *recipes.Item[int]) error {
			if item.Value == 2 {
				return nil
			}
			_, err := f.Put(ctx, 2, &recipes.PutOptions{ID: "a", Replace: true})
			return recipes.NoRetry(errors.Join(err, errors.New("outdated")))
		}, &recipes.WorkOptions{Drain: true}))
		require.ErrorContains(t, <-f.warnings, "was replaced by a newer value: attempt 1 failed: outdated")
	})
}

func TestWorkBacksOff(t *testing.T) {
	withWorkFixture(t, func(t *testing.T, f *workFixture) {
		start := time.Now()
		err := f.Work(t.Context(), func(context.Context, *recipes.Item[int]) error { return errors.New("busy") }, &recipes.WorkOptions{Drain: true})
		require.ErrorIs(t, err, recipes.ErrDeadLetters)
		require.InDelta(t, 75, time.Since(start).Minutes(), 12)
		require.Len(t, f.warnings, 10)
	})
	require.InDelta(t, 52.5, recipes.ExponentialBackoff(time.Second, time.Hour)(math.MaxInt).Minutes(), 7.5)
}

func TestWorkShutdownTimeout(t *testing.T) {
	for work, left := range map[time.Duration]int{6 * time.Second: 0, 8 * time.Second: 1} {
		withWorkFixture(t, func(t *testing.T, f *workFixture) {
			ctx, cancel := context.WithCancel(t.Context())
			require.ErrorIs(t, f.Work(ctx, func(ctx context.Context, _ *recipes.Item[int]) error {
				cancel()
				_ = retry.Sleep(ctx, work)
				return nil
			}, nil), context.Canceled)
			n, err := f.Len(t.Context())
			require.NoError(t, err)
			require.Equal(t, left, n)
			require.Empty(t, f.warnings)
		})
	}
}

func TestWorkReportsEachOutageOnce(t *testing.T) {
	withWorkFixture(t, func(t *testing.T, f *workFixture) {
		events, result := make(chan recipes.WorkEventKind, 100), make(chan error, 1)
		go func() {
			result <- f.Work(t.Context(), func(context.Context, *recipes.Item[int]) error { return nil },
				&recipes.WorkOptions{Concurrency: 4, Notify: func(e recipes.WorkEvent) { events <- e.Kind }})
		}()
		expect := func(want recipes.WorkEventKind) {
			time.Sleep(5 * time.Minute)
			require.Len(t, events, 1)
			require.Equal(t, want, <-events)
		}
		expect(recipes.WorkDone)
		for range 2 {
			f.link.StallBoth()
			expect(recipes.WorkUnavailable)
			f.link.Resume()
			expect(recipes.WorkRecovered)
			_, err := f.Put(t.Context(), 2, nil)
			require.NoError(t, err)
			expect(recipes.WorkDone)
		}
		require.NoError(t, f.client.Close())
		require.ErrorIs(t, <-result, recipes.ErrClosed)
	})
}

func TestWorkAndCloseReportAnUnconfirmedAck(t *testing.T) {
	withWorkFixture(t, func(t *testing.T, f *workFixture) {
		ctx, cancel := context.WithCancel(t.Context())
		start := time.Now()
		require.ErrorIs(t, f.Work(ctx, func(context.Context, *recipes.Item[int]) error {
			f.link.StallBoth()
			cancel()
			return nil
		}, &recipes.WorkOptions{ShutdownTimeout: time.Millisecond}), context.Canceled)
		require.ErrorContains(t, <-f.warnings, "may be delivered again")
		err := f.client.Close()
		require.ErrorIs(t, err, recipes.ErrUnavailable)
		require.ErrorContains(t, err, "the outcome of 1 queue item was not confirmed")
		require.Less(t, time.Since(start), 3*f.client.CloseTimeout()+time.Second)
	})
}
