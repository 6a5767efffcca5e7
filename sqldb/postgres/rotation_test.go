package postgres_test

import (
	"net/url"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/locktest"
	"github.com/lockctl/lockctl/internal/testing/pgserver"
	"github.com/lockctl/lockctl/internal/testing/testwait"
	"github.com/lockctl/lockctl/internal/testing/tlsfront"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/sqldb/postgres"
)

func dial(t *testing.T, url string) *recipes.LeaseClient {
	t.Helper()
	c, err := postgres.Dial(testwait.Context(t), url, nil)
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, c.Close()) })
	return c
}

func lock(t *testing.T, c *recipes.LeaseClient, name string) *recipes.Hold {
	t.Helper()
	m, err := c.Mutex(name, nil)
	require.NoError(t, err)
	return locktest.Lock(t, m.Lock)
}

// TestRotatedCredentialsAreUsed replaces certificates and passwords on disk while a lock is held.
func TestRotatedCredentialsAreUsed(t *testing.T) {
	t.Parallel()
	server := pgserver.Start(t)
	direct := server.Database(t)
	u, err := url.Parse(direct)
	require.NoError(t, err)
	t.Run("certificates", func(t *testing.T) {
		t.Parallel()
		front := tlsfront.Start(t, server.Addr())
		through := *u
		through.Host = front.Addr()
		through.RawQuery = url.Values{
			"ttl": {"8s"}, "sslmode": {"verify-full"}, "sslnegotiation": {"direct"},
			"sslrootcert": {front.CA}, "sslcert": {front.Cert}, "sslkey": {front.Key},
		}.Encode()
		c := dial(t, through.String())
		front.RequireSurvivesRotation(t, lock(t, c, "certificates"))
		front.RequireLostWithStaleCert(t, lock(t, c, "certificates"))
		front.Rotate(t) // lets the client close cleanly
	})
	t.Run("password", func(t *testing.T) {
		t.Parallel()
		file := filepath.Join(t.TempDir(), "password")
		require.NoError(t, os.WriteFile(file, []byte("secret\n"), 0o600))
		admin := openDB(t, direct)
		_, err := admin.Exec("CREATE ROLE " + pgserver.PasswordRole + "; CREATE ROLE ann SUPERUSER LOGIN PASSWORD 'secret' IN ROLE " + pgserver.PasswordRole)
		require.NoError(t, err)
		mine := *u
		mine.User = url.User("ann")
		mine.RawQuery = url.Values{"password-file": {file}}.Encode()
		h := lock(t, dial(t, mine.String()), "password")
		require.NoError(t, os.WriteFile(file, []byte("another\n"), 0o600))
		_, err = admin.Exec("ALTER ROLE ann PASSWORD 'another'")
		require.NoError(t, err)
		_, err = admin.Exec("SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE usename = 'ann'")
		require.NoError(t, err)
		require.NoError(t, h.Unlock(testwait.Context(t)))
	})
}
