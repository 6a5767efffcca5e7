package postgres_test

import (
	"net/url"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/locktest"
	"github.com/lockctl/lockctl/internal/testing/pgserver"
	"github.com/lockctl/lockctl/internal/testing/testwait"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/sqldb/postgres"
)

// dialAndLock acquires and releases a lock in the database. It returns the error from Dial or Unlock.
func dialAndLock(t *testing.T, database string) error {
	c, err := postgres.DialLeases(testwait.Context(t), database, nil)
	if err != nil {
		return err
	}
	defer func() { require.NoError(t, c.Close()) }()
	m := mutex(t, c, "' OR ''='"+t.Name())
	h := locktest.Lock(t, m.TryLock)
	_, err = m.TryLock(testwait.Context(t))
	require.ErrorIs(t, err, recipes.ErrHeld)
	return h.Unlock(testwait.Context(t))
}

// TestURLParameters checks that parameters for pgx, the server and this package either work or are rejected with an
// error that names them.
func TestURLParameters(t *testing.T) {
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
			require.NoError(t, dialAndLock(t, database+"?"+strings.ReplaceAll(p, " ", "%20")))
		})
	}
	for _, p := range []string{
		"sslmode=x", "connect_timeout=x", "target_session_attrs=x", "default_query_exec_mode=x", "unknown=1", "timezone=x", "listen=x", "ttl=x", "table=a-b",
	} {
		t.Run(p, func(t *testing.T) {
			t.Parallel()
			err := dialAndLock(t, database+"?"+p)
			require.ErrorIs(t, err, recipes.ErrInvalid)
			name, _, _ := strings.Cut(p, "=")
			require.Contains(t, strings.ToLower(err.Error()), name)
		})
	}
	t.Run("no database", func(t *testing.T) {
		require.ErrorIs(t, dialAndLock(t, database+"x"), recipes.ErrInvalid)
		require.ErrorContains(t, dialAndLock(t, database+"?search_path=none"), "create the schema")
	})
}

// TestPasswordFileWithEveryUserSource takes the user from the userinfo, a parameter and the environment.
func TestPasswordFileWithEveryUserSource(t *testing.T) {
	direct := pgserver.Start(t).Database(t)
	file := createPasswordUser(t, openDB(t, direct))
	u, err := url.Parse(direct)
	require.NoError(t, err)
	target := u.Host + u.Path + "?password-file=" + file
	require.NoError(t, dialAndLock(t, "postgres://ann@"+target))
	require.NoError(t, dialAndLock(t, "postgres://"+target+"&user=ann"))
	t.Setenv("PGUSER", "ann")
	require.NoError(t, dialAndLock(t, "postgres://"+target))
}
