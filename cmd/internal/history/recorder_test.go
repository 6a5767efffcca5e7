package history

import (
	"context"
	"net"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/cmd/internal/cmdutil"
)

// The database accepts connections but never responds.
func TestProblemDoesNotBlockWhileOpening(t *testing.T) {
	t.Parallel()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	defer func() { _ = listener.Close() }()
	accepted := make(chan net.Conn, 1)
	go func() {
		if conn, err := listener.Accept(); err == nil {
			accepted <- conn
		}
	}()
	ctx, cancel := context.WithCancel(t.Context())
	r := &Recorder{env: &cmdutil.Env{}, url: "postgres://" + listener.Addr().String() + "/x?sslmode=disable"}
	opened := make(chan error, 1)
	go func() {
		_, err := r.open(ctx)
		opened <- err
	}()
	conn := <-accepted
	require.NoError(t, r.Problem())
	require.Empty(t, opened, "Problem waited for open to return")
	cancel()
	require.Error(t, <-opened)
	require.NoError(t, conn.Close())
}
