package drivertest

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// testClock relies on the server sharing this machine's clock.
func testClock(t *testing.T, server Server) {
	f, start := newFixture(t, server), time.Now()
	now, err := f.subject.store.ReadClock(f.ctx)
	require.NoError(t, err)
	require.WithinRange(t, now, start.Add(-time.Minute), time.Now())
}
