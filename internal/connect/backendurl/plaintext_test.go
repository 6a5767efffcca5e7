package backendurl_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/connect/backendurl"
)

func TestPlaintextWarningOnlyForRemoteServers(t *testing.T) {
	t.Parallel()
	for server, want := range map[string]int{
		"127.0.0.1:1": 0, "127.1.2.3:1": 0, "[::1]:1": 0, "[::ffff:127.0.0.1]:1": 0, "0.0.0.0:1": 0, "localhost:1": 0, "LOCALHOST.:1": 0,
		"db.localhost:1": 0, "/run/db/.s.PGSQL.5432": 0,
		"10.0.0.1:1": 1, "[2001:db8::1]:1": 1, "db:1": 1, "localhost.example:1": 1, "db": 1,
	} {
		warnings := 0
		backendurl.WarnPlaintext(func(string) { warnings++ }, []string{"localhost:1", server, server}, "tls=true")
		require.Equal(t, want, warnings, server)
	}
	backendurl.WarnPlaintext(nil, []string{"db:1"}, "tls=true")
}
