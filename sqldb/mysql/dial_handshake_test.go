package mysql

import (
	"context"
	"net"
	"syscall"
	"testing"

	driversql "github.com/go-sql-driver/mysql"
	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/mariaserver"
)

type unwritableConn struct{ net.Conn }

func (unwritableConn) Write([]byte) (int, error) { return 0, syscall.EPIPE }

// A server that refuses a certificate can close the connection before a slow client has sent its login.
func TestConnectionClosedDuringHandshake(t *testing.T) {
	t.Parallel()
	config := driversql.NewConfig()
	config.Addr, config.Logger = mariaserver.Start(t).Addr(), &driversql.NopLogger{}
	config.DialFunc = func(ctx context.Context, network, addr string) (net.Conn, error) {
		conn, err := new(net.Dialer).DialContext(ctx, network, addr)
		return unwritableConn{conn}, err
	}
	connector, err := driversql.NewConnector(config)
	require.NoError(t, err)
	_, err = connector.Connect(t.Context())
	require.True(t, connectionClosed(err), "%v", err)
	require.False(t, connectionClosed(context.DeadlineExceeded))
}
