package lifetime

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

func TestRepeatEndsWhenAsked(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var calls atomic.Int64
		stop := Repeat(t.Context(), time.Second, func(context.Context) (time.Duration, bool) { return time.Minute, calls.Add(1) < 3 })
		defer stop()
		time.Sleep(62 * time.Second)
		require.EqualValues(t, 2, calls.Load())
		time.Sleep(time.Hour)
		require.EqualValues(t, 3, calls.Load())
	})
}

func TestRepeatStopWaitsForTheCall(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var finished atomic.Int64
		stop := Repeat(t.Context(), 0, func(ctx context.Context) (time.Duration, bool) {
			<-ctx.Done()
			time.Sleep(time.Second)
			finished.Add(1)
			return 0, true
		})
		synctest.Wait()
		stop()
		require.EqualValues(t, 1, finished.Load())
		time.Sleep(time.Hour)
		require.EqualValues(t, 1, finished.Load())
	})
}
