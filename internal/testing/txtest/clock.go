package txtest

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// testClock relies on the server sharing this machine's clock.
func testClock(t *testing.T, e env) {
	b, start := e.Backend(t, e.name, nil), time.Now()
	defer func() { require.NoError(t, b.Leaser.Close()) }()
	if b.Clock == nil {
		require.Nil(t, b.Failovers, "only a database without a server may lack a clock")
		return
	}
	now, err := b.Clock(t.Context())
	require.NoError(t, err)
	require.WithinRange(t, now, start.Truncate(time.Millisecond), time.Now())
}
