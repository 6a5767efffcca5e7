package watchloop

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/concurrency/retry"
	"github.com/lockctl/lockctl/recipes/driver"
)

var errBroken = errors.New("broken")

func isDenied(err error) bool { return errors.Is(err, driver.ErrDenied) }

func TestRunReportsOnlyTemporaryErrors(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var events []driver.Event
		results := []error{errBroken, nil, errBroken, driver.ErrDenied}
		err := Run(t.Context(), retry.Backoff{}, isDenied, func(ev driver.Event) { events = append(events, ev) }, func() error {
			result := results[0]
			results = results[1:]
			return result
		})
		require.ErrorIs(t, err, driver.ErrDenied)
		lost := driver.Event{Type: driver.Lost, Err: errBroken}
		require.Equal(t, []driver.Event{lost, lost}, events)
	})
}

func TestRunStopsWithItsContext(t *testing.T) {
	t.Parallel()
	for name, tc := range map[string]struct {
		attemptTime time.Duration
		reports     int
	}{
		"during an attempt": {2 * time.Millisecond, 0},
		"during a delay":    {0, 1},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				ctx, cancel := context.WithTimeout(t.Context(), time.Millisecond)
				defer cancel()
				attempts, reports := 0, 0
				err := Run(ctx, retry.Backoff{}, isDenied, func(driver.Event) { reports++ }, func() error {
					attempts++
					time.Sleep(tc.attemptTime)
					return errBroken
				})
				require.ErrorIs(t, err, context.DeadlineExceeded)
				require.Equal(t, 1, attempts)
				require.Equal(t, tc.reports, reports)
			})
		})
	}
}

func TestOnlyAStableAttemptResetsTheBackoff(t *testing.T) {
	t.Parallel()
	const warmUp, maxDelay = 10, 400 * time.Millisecond
	for _, result := range []error{nil, errBroken} {
		synctest.Test(t, func(t *testing.T) {
			durations := append(make([]time.Duration, warmUp), stableAfter-1, stableAfter)
			var delays []time.Duration // before each attempt
			ended := time.Now()
			err := Run(t.Context(), retry.Backoff{Max: maxDelay}, isDenied, func(driver.Event) {}, func() error {
				delays = append(delays, time.Since(ended))
				if len(delays) > len(durations) {
					return driver.ErrDenied
				}
				time.Sleep(durations[len(delays)-1])
				ended = time.Now()
				return result
			})
			require.ErrorIs(t, err, driver.ErrDenied)
			for _, delay := range delays[warmUp : warmUp+2] {
				require.GreaterOrEqual(t, delay, maxDelay/2)
				require.LessOrEqual(t, delay, maxDelay)
			}
			require.Positive(t, delays[warmUp+2])
			require.LessOrEqual(t, delays[warmUp+2], retry.DefaultInitial)
		})
	}
}
