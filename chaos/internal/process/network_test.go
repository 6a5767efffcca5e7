//go:build linux

package process

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/server/freeport"
	"github.com/lockctl/lockctl/internal/testing/testwait"
)

func TestNamesFollowTheServer(t *testing.T) {
	t.Parallel()
	port, err := freeport.Port()
	require.NoError(t, err)
	backend, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1), Port: port})
	require.NoError(t, err)
	defer func() { _ = backend.Close() }()
	n, err := newNetwork([]string{backend.Addr().String()}, 2)
	require.NoError(t, err)
	defer n.close()
	dialer := &net.Dialer{Resolver: resolver(n.names.addr())}
	dial := func(ctx context.Context, host string) (netip.Addr, error) {
		conn, err := dialer.DialContext(ctx, "tcp", fmt.Sprintf("%s:%d", host, port))
		if err != nil {
			return netip.Addr{}, err
		}
		defer conn.Close()
		require.NoError(t, backend.SetDeadline(time.Now().Add(testwait.Timeout)))
		forwarded, err := backend.Accept()
		require.NoError(t, err)
		return netip.MustParseAddrPort(conn.RemoteAddr().String()).Addr(), forwarded.Close()
	}
	name := hostName(0, 0)

	require.NoError(t, n.publish(0, uint16(port)))
	before, err := dial(t.Context(), name)
	require.NoError(t, err)
	require.NoError(t, n.publish(0, uint16(port)))
	after, err := dial(t.Context(), name)
	require.NoError(t, err)
	require.NotEqual(t, before, after)
	testwait.Refused(t, fmt.Sprintf("%s:%d", before, port))

	n.setResolvable(0, false)
	_, err = dial(t.Context(), name)
	var lookup *net.DNSError
	require.ErrorAs(t, err, &lookup)
	require.True(t, lookup.IsNotFound, err)

	n.setResolvable(0, true)
	n.setDNSReachable(0, false)
	ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
	defer cancel()
	_, err = dial(ctx, name)
	require.ErrorAs(t, err, &lookup)
	require.True(t, lookup.IsTimeout, err)
	_, err = dial(t.Context(), hostName(0, 1))
	require.NoError(t, err, "the other client is unaffected")

	n.setDNSReachable(0, true)
	_, err = dial(t.Context(), name)
	require.NoError(t, err)
}
