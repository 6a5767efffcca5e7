package zk

import (
	"net"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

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
