package wire

import (
	"io"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"
)

func TestHandshakeTimeoutStartsShortAndBacksOff(t *testing.T) {
	t.Parallel()
	d := newDialer([]string{"a", "b"}, time.Minute, nil)
	require.Equal(t, 10*time.Second, d.handshakeTimeout(), "a new session gets the full timeout")
	d.handshakeDone(handshake{session: 1, timeout: time.Minute}, time.Now())
	for _, want := range []time.Duration{1, 1, 2, 2, 4, 4, 8, 8, 10, 10} {
		require.Equal(t, want*time.Second, d.handshakeTimeout())
		d.handshakeFailed(errShutdown)
	}
	d.Connected()
	for range 10 {
		require.Equal(t, time.Second, d.handshakeTimeout())
		d.handshakeFailed(handshakeError("a", io.EOF)) // a starting server hangs up, which must not extend the timeout
	}
}

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }
