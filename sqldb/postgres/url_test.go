package postgres_test

import (
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/pgserver"
	"github.com/lockctl/lockctl/internal/testing/testwait"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/sqldb/postgres"
)

// try takes a lock in the database and releases it, if the URL is one to connect by.
func try(t *testing.T, database string) error {
	c, err := postgres.Dial(testwait.Within(t), database, nil)
	if err != nil {
		return err
	}
	defer func() { require.NoError(t, c.Close()) }()
	m, err := c.Mutex("' OR ''='"+t.Name(), nil)
	require.NoError(t, err)
	h, err := m.TryLock(testwait.Within(t))
	require.NoError(t, err)
	_, err = m.TryLock(testwait.Within(t))
	require.ErrorIs(t, err, recipes.ErrHeld)
	return h.Unlock(testwait.Within(t))
}

// TestParameters has parameters of pgx, of the server, and of this package: each works, or is
// refused by its name.
func TestParameters(t *testing.T) {
	t.Parallel()
	database, _, _ := strings.Cut(pgserver.Start(t).Database(t), "?")
	for _, p := range []string{
		"", "sslmode=disable", "sslmode=prefer", "connect_timeout=30", "application_name=an application", "search_path=public", "timezone=Asia/Tokyo",
		"target_session_attrs=any", "target_session_attrs=read-write", "options=-c statement_timeout=30s", "default_query_exec_mode=simple_protocol",
		"default_query_exec_mode=exec", "statement_cache_capacity=0", "default_transaction_isolation=serializable", "client_encoding=LATIN1",
		"standard_conforming_strings=off", "krbsrvname=x", "min_protocol_version=3.0", "ttl=20s", "poll=2s", "listen=false", "listen=true", "table=others",
	} {
		t.Run(p, func(t *testing.T) {
			t.Parallel()
			require.NoError(t, try(t, database+"?"+strings.ReplaceAll(p, " ", "%20")))
		})
	}
	for _, p := range []string{
		"sslmode=x", "connect_timeout=x", "target_session_attrs=x", "default_query_exec_mode=x", "unknown=1", "timezone=x", "pool_max_conns=4", "listen=x", "ttl=x", "table=a-b",
	} {
		t.Run(p, func(t *testing.T) {
			t.Parallel()
			err := try(t, database+"?"+p)
			require.ErrorIs(t, err, recipes.ErrInvalid)
			name, _, _ := strings.Cut(p, "=")
			require.Contains(t, strings.ToLower(err.Error()), name)
		})
	}
	t.Run("no database", func(t *testing.T) {
		require.ErrorIs(t, try(t, database+"x"), recipes.ErrInvalid)
		require.ErrorContains(t, try(t, database+"?search_path=none"), "create the schema")
	})
}

// TestUser has the user in every place in which pgx finds one, and the password in a file.
func TestUser(t *testing.T) {
	direct := pgserver.Start(t).Database(t)
	admin, err := pgx.Connect(testwait.Within(t), direct)
	require.NoError(t, err)
	_, err = admin.Exec(testwait.Within(t), "CREATE ROLE "+pgserver.WithPassword+"; CREATE ROLE ann SUPERUSER LOGIN PASSWORD 'secret' IN ROLE "+pgserver.WithPassword)
	require.NoError(t, err)
	require.NoError(t, admin.Close(testwait.Within(t)))
	file := filepath.Join(t.TempDir(), "password")
	require.NoError(t, os.WriteFile(file, []byte("secret\n"), 0o600))
	u, err := url.Parse(direct)
	require.NoError(t, err)
	where := u.Host + u.Path + "?password-file=" + file
	require.NoError(t, try(t, "postgres://ann@"+where))
	require.NoError(t, try(t, "postgres://"+where+"&user=ann"))
	t.Setenv("PGUSER", "ann")
	require.NoError(t, try(t, "postgres://"+where))
}
