package cli

import (
	"database/sql"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/cmd/internal/cmdutil"
	"github.com/lockctl/lockctl/internal/testing/pgserver"
	"github.com/lockctl/lockctl/sqldb/postgres"
)

// TestPostgresSchemas checks what a user sees when another login's schema has a lock table.
func TestPostgresSchemas(t *testing.T) {
	t.Parallel()
	database := pgserver.Start(t).Database(t)
	db, err := sql.Open("pgx", database)
	require.NoError(t, err)
	defer db.Close()
	_, err = db.Exec("CREATE ROLE batch LOGIN; CREATE SCHEMA AUTHORIZATION batch; CREATE SCHEMA web; " + postgres.DDL("web.distributed_locks"))
	require.NoError(t, err)
	batch := strings.Replace(database, "://postgres@", "://batch@", 1)
	hold := []string{"hold", "deploy", "--", "true"}

	code, stderr := runSubprocess(t, batch, hold...)
	require.Equal(t, cmdutil.ExitUsage, code)
	require.Contains(t, stderr, "table=web.distributed_locks")

	code, stderr = runSubprocess(t, batch, "ls")
	require.Equal(t, cmdutil.ExitUsage, code)
	require.Contains(t, stderr, "table=web.distributed_locks")
	require.NotContains(t, stderr, "creates them", "acquiring a lock would not create the table")

	_, stderr = runSubprocess(t, batch+"&search_path=batch", "ls")
	require.Contains(t, stderr, "creates them")

	code, stderr = runSubprocess(t, batch+"&table=web.other", hold...)
	require.Equal(t, cmdutil.ExitDenied, code)
	require.Contains(t, stderr, "permission denied for schema web")

	_, err = db.Exec("REVOKE CREATE ON SCHEMA public FROM PUBLIC; CREATE TABLE batch.orders (id int); GRANT ALL ON batch.orders TO batch")
	require.NoError(t, err)
	code, stderr = runSubprocess(t, batch+"&table=public.locks", hold...)
	require.Equal(t, cmdutil.ExitDenied, code)
	require.Regexp(t, `cannot create the tables and functions for public\.locks: permission denied for schema public: .*"lockctl schema"`, stderr)

	code, stderr = runSubprocess(t, batch+"&table=batch.orders", "ls")
	require.Equal(t, cmdutil.ExitUsage, code)
	require.Contains(t, stderr, "not a lock table")

	code, stderr = runSubprocess(t, batch+"&table=batch.distributed_locks", hold...)
	require.Equal(t, cmdutil.ExitOK, code)
	require.Empty(t, stderr)

	for _, args := range [][]string{hold, {"ls"}} {
		code, stderr = runSubprocess(t, batch, args...)
		require.Equal(t, cmdutil.ExitUsage, code)
		require.Contains(t, stderr, "locks in batch.distributed_locks do not exclude locks in web.distributed_locks")
	}
}
