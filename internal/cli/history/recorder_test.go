package history

import (
	"context"
	"net"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/cli/cmdutil"
)

// TestSilentRecord has a database that takes connections and says nothing: who asks how the record does need not wait for it.
func TestSilentRecord(t *testing.T) {
	t.Parallel()
	silent, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	defer func() { _ = silent.Close() }() // it has said nothing
	asked := make(chan net.Conn, 1)
	go func() {
		if conn, err := silent.Accept(); err == nil {
			asked <- conn
		}
	}()
	ctx, cancel := context.WithCancel(t.Context())
	k := &Recorder{env: &cmdutil.Env{}, url: "postgres://" + silent.Addr().String() + "/x?sslmode=disable"}
	opened := make(chan error, 1)
	go func() {
		_, err := k.open(ctx)
		opened <- err
	}()
	conn := <-asked
	require.NoError(t, k.Problem())
	require.Empty(t, opened, "it was waited for")
	cancel()
	require.Error(t, <-opened)
	require.NoError(t, conn.Close())
}
