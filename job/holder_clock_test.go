package job

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/job/internal/clock"
)

// An aheadClock is the system clock, set forward by a year during a period.
type aheadClock struct {
	clock.Clock
	from, to time.Time
}

func (c aheadClock) lead() time.Duration {
	if now := time.Now(); now.Before(c.from) || now.After(c.to) {
		return 0
	}
	return 365 * 24 * time.Hour
}

func (c aheadClock) Now() time.Time { return time.Now().Add(c.lead()) }

func (aheadClock) Reference(context.Context, clock.Reader) (time.Time, error) { return time.Now(), nil }

func (c aheadClock) Until(deadline time.Time) (<-chan time.Time, func()) {
	return c.Clock.Until(deadline.Add(-c.lead()))
}

func TestClockThatIsFarAheadFollowsTheBackend(t *testing.T) {
	for _, from := range []time.Duration{0, 90 * time.Minute} {
		synctest.Test(t, func(t *testing.T) {
			j, _ := stallableJob(t, 0, &Options{Every: time.Hour})
			ctx, stop := context.WithCancel(t.Context())
			start, runs := time.Now(), 0
			ctx = clock.With(ctx, aheadClock{clock.From(ctx), start.Add(from), start.Add(150 * time.Minute)})
			defer time.AfterFunc(270*time.Minute, stop).Stop()
			require.ErrorIs(t, j.Run(ctx, func(_ context.Context, run *Run) error {
				runs++
				require.WithinDuration(t, time.Now(), run.Tick, time.Second)
				return nil
			}), context.Canceled)
			require.Equal(t, 4, runs)
		})
	}
}
