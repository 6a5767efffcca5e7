package backendurl_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/connect/backendurl"
)

func TestClearTextIsRefusedOnlyForRemoteServers(t *testing.T) {
	t.Parallel()
	allowed, err := backendurl.Parse("etcd://db?tls=false", "etcd", "1")
	require.NoError(t, err)
	for server, remote := range map[string]bool{
		"127.0.0.1:1": false, "127.1.2.3:1": false, "[::1]:1": false, "[::ffff:127.0.0.1]:1": false, "0.0.0.0:1": false, "localhost:1": false,
		"LOCALHOST.:1": false, "db.localhost:1": false, "/run/db/.s.PGSQL.5432": false,
		"10.0.0.1:1": true, "[2001:db8::1]:1": true, "db:1": true, "localhost.example:1": true, "db": true,
	} {
		require.Equal(t, remote, backendurl.URL{}.CheckClearText("localhost:1", server) != nil, server)
		require.NoError(t, allowed.CheckClearText(server))
	}
}
