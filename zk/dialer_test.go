package zk

import (
	"io"
	"net"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// TestHandshakeTime has servers that accept connections and don't answer: with a session to
// keep, the first attempts are short, whatever its timeout.
func TestHandshakeTime(t *testing.T) {
	t.Parallel()
	d := newDialer([]string{"a", "b"}, time.Minute, nil)
	require.Equal(t, 10*time.Second, d.handshakeTime(), "a new session")
	d.greeted(greeting{session: 1, timeout: time.Minute}, time.Now())
	for _, want := range []time.Duration{1, 1, 2, 2, 4, 4, 8, 8, 10, 10} {
		require.Equal(t, want*time.Second, d.handshakeTime())
		d.unanswered(errShut)
	}
	d.Connected()
	for range 10 {
		require.Equal(t, time.Second, d.handshakeTime())
		d.unanswered(noGreeting("a", io.EOF)) // as a server that is being started
	}
}

func TestDialerAbandonsUnresponsiveServer(t *testing.T) {
	t.Parallel()
	silent, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	defer func() { require.NoError(t, silent.Close()) }()
	const timeout = 6 * time.Second // without Dialer, the second attempt comes after 40 s
	start := time.Now()
	connect(t, []string{silent.Addr().String()}, timeout)
	for range 2 {
		conn, err := silent.Accept()
		require.NoError(t, err)
		defer conn.Close()
	}
	require.Less(t, time.Since(start), 4*timeout)
}
