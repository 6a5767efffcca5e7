package pgbouncer_test

import (
	"testing"

	"github.com/jackc/pgx/v5/pgconn"
	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/pgbouncer"
	"github.com/lockctl/lockctl/internal/testing/pgserver"
	"github.com/lockctl/lockctl/internal/testing/testwait"
)

func TestClientsShareServerConnections(t *testing.T) {
	server := pgserver.Start(t)
	url := pgbouncer.Start(t, server, "default_pool_size = 1").URL(server.Database(t))
	ctx := testwait.Context(t)
	var backends []string
	for range 2 {
		conn, err := pgconn.Connect(ctx, url)
		require.NoError(t, err)
		t.Cleanup(func() { require.NoError(t, conn.Close(ctx)) })
		results, err := conn.Exec(ctx, "SELECT pg_backend_pid()").ReadAll()
		require.NoError(t, err)
		backends = append(backends, string(results[0].Rows[0][0]))
	}
	require.Equal(t, backends[0], backends[1])
}
