package detach_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/detach"
)

func TestTimeoutMakesRoomForAWait(t *testing.T) {
	for _, wait := range []time.Duration{0, time.Minute} {
		synctest.Test(t, func(t *testing.T) {
			ctx, cancel := detach.WithTimeout(t.Context(), time.Second, nil)
			defer cancel()
			derived, stop := context.WithCancel(ctx)
			defer stop()
			start := time.Now()
			detach.AllowWait(derived, wait)
			detach.ReportWait(derived, "ignored")
			<-derived.Done()
			require.Equal(t, wait+time.Second, time.Since(start))
			require.ErrorIs(t, derived.Err(), context.DeadlineExceeded)
		})
	}
}

func TestTimeoutEndsWithItsParent(t *testing.T) {
	parent, stop := context.WithCancelCause(t.Context())
	ctx, cancel := detach.WithTimeout(parent, time.Hour, nil)
	defer cancel()
	require.NoError(t, ctx.Err())
	stop(context.DeadlineExceeded)
	<-ctx.Done()
	require.ErrorIs(t, ctx.Err(), context.Canceled)
	require.ErrorIs(t, context.Cause(ctx), context.DeadlineExceeded)
}
