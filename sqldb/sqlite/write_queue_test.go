package sqlite

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

func TestWriteQueuePausesOnlyWhenBusy(t *testing.T) {
	for name, c := range map[string]struct {
		gap            time.Duration // between writes, which take 10 ms
		urgent, shared bool
		pauses         bool
	}{
		"busy":      {shared: true, pauses: true},
		"half idle": {gap: 10 * time.Millisecond, shared: true},
		"renewals":  {urgent: true, shared: true},
		"in memory": {},
	} {
		synctest.Test(t, func(t *testing.T) {
			q := newWriteQueue()
			var longest time.Duration
			for start := time.Now(); time.Since(start) < 3*time.Second; time.Sleep(c.gap) {
				queued := time.Now()
				require.NoError(t, q.do(t.Context(), c.urgent, func() bool {
					longest = max(longest, time.Since(queued))
					time.Sleep(10 * time.Millisecond)
					return c.shared
				}))
			}
			if c.pauses {
				require.Greater(t, longest, 100*time.Millisecond, "SQLite's busy handler sleeps for 100 ms")
			} else {
				require.Zero(t, longest, name)
			}
		})
	}
}
