package postgres_test

import (
	"database/sql"
	"net/url"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/pgserver"
	"github.com/lockctl/lockctl/internal/testing/testwait"
	"github.com/lockctl/lockctl/internal/testing/tier"
	"github.com/lockctl/lockctl/internal/testing/tlsfront"
)

// createPasswordUser creates the user "ann", who must log in with a password. It returns the password file's path.
func createPasswordUser(t *testing.T, admin *sql.DB) string {
	t.Helper()
	exec(t, admin, "CREATE ROLE "+pgserver.PasswordRole, "CREATE ROLE ann SUPERUSER LOGIN PASSWORD 'secret' IN ROLE "+pgserver.PasswordRole)
	file := filepath.Join(t.TempDir(), "password")
	require.NoError(t, os.WriteFile(file, []byte("secret\n"), 0o600))
	return file
}

// TestRotatedCredentialsAreUsed replaces certificates and passwords on disk while a lock is held.
func TestRotatedCredentialsAreUsed(t *testing.T) {
	t.Parallel()
	server := pgserver.Start(t)
	direct := server.Database(t)
	u, err := url.Parse(direct)
	require.NoError(t, err)
	t.Run("certificates", func(t *testing.T) {
		tier.RealTime(t)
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
		admin := openDB(t, direct)
		file := createPasswordUser(t, admin)
		mine := *u
		mine.User = url.User("ann")
		mine.RawQuery = url.Values{"password-file": {file}}.Encode()
		h := lock(t, dial(t, mine.String()), "password")
		require.NoError(t, os.WriteFile(file, []byte("another\n"), 0o600))
		exec(t, admin, "ALTER ROLE ann PASSWORD 'another'", "SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE usename = 'ann'")
		require.NoError(t, h.Unlock(testwait.Context(t)))
	})
}
