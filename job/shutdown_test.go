package job

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/concurrency/retry"
)

func TestShutdownWithDefaults(t *testing.T) {
	for name, c := range map[string]struct {
		delivery Delivery
		runTime  time.Duration
		want     Outcome
		retried  bool
	}{
		"finishes in time":      {runTime: 6 * time.Second, want: Completed},
		"canceled":              {runTime: time.Minute, want: Failed},
		"canceled, AtLeastOnce": {delivery: AtLeastOnce, runTime: time.Minute, want: Failed, retried: true},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				j, _ := stallableJob(t, 0, &Options{Every: time.Hour, Delivery: c.delivery, Notify: func(Event) {}})
				ctx, stop := context.WithCancel(t.Context())
				var stopped time.Time
				require.ErrorIs(t, j.Run(ctx, func(ctx context.Context, _ *Run) error {
					stop()
					stopped = time.Now()
					_ = retry.Sleep(ctx, c.runTime)
					return nil
				}), context.Canceled)
				require.Less(t, time.Since(stopped), 8*time.Second)
				s, err := j.State(t.Context())
				require.NoError(t, err)
				require.Equal(t, c.want, s.Last.Outcome)
				require.Equal(t, c.want == Failed, s.Last.Interrupted == 1)
				require.Equal(t, c.retried, s.Current != nil)
			})
		})
	}
}
