package recipes

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/recipes/driver"
)

// TestPauseRemainingWithClockSkew observes a one-minute pause 20 seconds after it started, with various clock
// errors.
func TestPauseRemainingWithClockSkew(t *testing.T) {
	t.Parallel()
	const duration, elapsed = time.Minute, 20 * time.Second
	for _, tc := range []struct {
		name       string
		skew       time.Duration // how far the worker's clock is ahead
		without    time.Duration // how long ago the queue was last seen unpaused; 0 for never
		storeClock bool          // the store reports its time
		least      time.Duration
		most       time.Duration
	}{
		{"accurate", 0, 0, false, 40 * time.Second, 40 * time.Second},
		{"ahead", time.Hour, 0, false, -time.Hour, 0},
		{"behind", -time.Hour, 0, false, duration, duration},
		{"ahead, saw the start", time.Hour, 25 * time.Second, false, 35 * time.Second, 40 * time.Second},
		{"behind, saw the start", -time.Hour, 25 * time.Second, false, 40 * time.Second, duration},
		{"ahead, store clock", time.Hour, 0, true, 40 * time.Second, 40 * time.Second},
		{"behind, store clock", -time.Hour, 0, true, 40 * time.Second, 40 * time.Second},
	} {
		seen := time.Now()
		storeNow := seen.Add(-tc.skew)
		p := &observedPause{stored: driver.Entry{Created: storeNow.Add(-elapsed)}, duration: duration, startedAt: storeNow.Add(-elapsed), seenAt: seen}
		if tc.without > 0 {
			p.lastUnpaused = seen.Add(-tc.without)
		}
		if tc.storeClock {
			offset := -tc.skew
			p.clockOffset = &offset
		}
		left := p.remaining(seen)
		require.GreaterOrEqual(t, left, tc.least, tc.name)
		require.LessOrEqual(t, left, tc.most, tc.name)
		require.Equal(t, tc.storeClock, p.startKnown(), tc.name)
		require.Equal(t, tc.storeClock, p.certainlyExpired(seen.Add(duration-elapsed)), tc.name)
		require.True(t, p.certainlyExpired(seen.Add(duration)), tc.name)
		require.Equal(t, left-time.Second, p.remaining(seen.Add(time.Second)), tc.name)
	}
}
