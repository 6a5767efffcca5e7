package retry

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func TestBackoff(t *testing.T) {
	b := Backoff{Initial: 100 * time.Millisecond, Max: 300 * time.Millisecond}
	for range 2 {
		for _, longest := range []time.Duration{100, 200, 300, 300} {
			delay := b.Next()
			require.LessOrEqual(t, delay, longest*time.Millisecond)
			require.GreaterOrEqual(t, delay, longest*time.Millisecond/2)
		}
		b.Reset()
	}
	var zero Backoff
	require.LessOrEqual(t, zero.Next(), DefaultInitial)
}

func TestSleep(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
		defer cancel()
		start := time.Now()
		require.NoError(t, Sleep(ctx, time.Second))
		require.Equal(t, time.Second, time.Since(start))
		require.ErrorIs(t, Sleep(ctx, time.Hour), context.DeadlineExceeded)
		require.Equal(t, time.Minute, time.Since(start))
	})
}
