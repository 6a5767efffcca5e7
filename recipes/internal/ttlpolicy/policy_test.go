package ttlpolicy

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

func TestTargetRisesAfterDelayAndDecaysInSteps(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := New(time.Second, time.Minute)
		p.Observe(1100 * time.Millisecond)
		ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
		defer cancel()
		var seconds []float64
		p.Monitor(ctx, func(_, to time.Duration) { seconds = append(seconds, to.Seconds()) })
		require.Equal(t, []float64{12, 8, 6, 4, 3, 2, 1}, seconds)
	})
}

func TestTargetNoticesStallBeforeMonitor(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := New(time.Second, time.Minute)
		time.Sleep(2 * time.Second)
		require.Equal(t, 16*time.Second, p.Target())
	})
}

func TestSetTargetRoundsUpWithinRange(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := New(time.Second, time.Minute)
		for ttl, want := range map[time.Duration]time.Duration{0: time.Second, 5 * time.Second: 6 * time.Second, time.Hour: time.Minute} {
			p.SetTarget(ttl)
			require.Equal(t, want, p.Target())
		}
	})
}
