package parallel

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

func TestEachVisitsEveryElementWithinTheLimit(t *testing.T) {
	for n, rounds := range map[int]time.Duration{0: 0, 1: 1, 4: 1, 5: 2, 12: 3} {
		synctest.Test(t, func(t *testing.T) {
			visits := make([]*atomic.Int32, n)
			for i := range visits {
				visits[i] = new(atomic.Int32)
			}
			start := time.Now()
			Each(visits, 4, func(count *atomic.Int32) {
				count.Add(1)
				time.Sleep(time.Second)
			})
			require.Equal(t, rounds*time.Second, time.Since(start))
			for _, count := range visits {
				require.EqualValues(t, 1, count.Load())
			}
		})
	}
}

func TestForStopsAtTheFirstError(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		failure := errors.New("failure")
		var calls atomic.Int32
		err := For(t.Context(), 100, 4, func(ctx context.Context, i int) error {
			calls.Add(1)
			if i == 2 {
				time.Sleep(time.Second)
				return failure
			}
			<-ctx.Done()
			return ctx.Err()
		})
		require.Equal(t, failure, err)
		require.EqualValues(t, 4, calls.Load())
	})
}

func TestForReportsACancellationOnlyIfItSkippedAnIndex(t *testing.T) {
	cause := errors.New("cause")
	for last, want := range []error{cause, cause, nil} {
		ctx, cancel := context.WithCancelCause(t.Context())
		err := For(ctx, 3, 1, func(_ context.Context, i int) error {
			require.LessOrEqual(t, i, last)
			if i == last {
				cancel(cause)
			}
			return nil
		})
		cancel(nil)
		require.Equal(t, want, err)
	}
}
