package postgres_test

import (
	"database/sql"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/permission"
	"github.com/lockctl/lockctl/internal/testing/enqueuetest"
	"github.com/lockctl/lockctl/internal/testing/pgbouncer"
	"github.com/lockctl/lockctl/internal/testing/pgserver"
	"github.com/lockctl/lockctl/internal/testing/testwait"
	"github.com/lockctl/lockctl/internal/txstore"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/sqldb/postgres"
)

func TestEnqueue(t *testing.T) {
	t.Parallel()
	server := pgserver.Start(t)
	url := server.Database(t)
	enqueuetest.Run(t, enqueuetest.Database{
		Open:    func(t *testing.T) *sql.DB { return openDB(t, url) },
		Client:  func(db *sql.DB) (*recipes.Client, error) { return postgres.Open(db, nil) },
		Migrate: func(db *sql.DB) error { return postgres.Migrate(t.Context(), db, nil) },
		Backend: func() (txstore.Backend, error) { return postgres.Backend(url, "") },
		Other:   openDB(t, server.Database(t)),
	})
	t.Run("Pgx", func(t *testing.T) { testEnqueuePgx(t, url, url) })
	t.Run("PgBouncer", func(t *testing.T) {
		pooled := pgbouncer.Start(t, server, "default_pool_size = 1").URL(url)
		testEnqueuePgx(t, url, pooled+"&default_query_exec_mode=exec")
		testEnqueuePgx(t, url, pooled+"&default_query_exec_mode=simple_protocol")
	})
	t.Run("Settings", func(t *testing.T) { testEnqueueSettings(t, url) })
	t.Run("Role", func(t *testing.T) { testEnqueueRole(t, url) })
	t.Run("Restart", func(t *testing.T) {
		db := openDB(t, url)
		db.SetMaxIdleConns(0)
		client, err := postgres.Open(db, nil)
		require.NoError(t, err)
		e := enqueuetest.NewEnv(t, db, client)
		require.NoError(t, e.Commit("a"))
		server.Restart(t)
		testwait.Eventually(t, "a commit", func() bool { return e.Commit("b") == nil })
		require.Equal(t, []string{"a", "b"}, e.Drain())
	})
}

func enqueueEnv(t *testing.T, clientURL, txURL string) *enqueuetest.Env {
	client, err := postgres.Dial(t.Context(), clientURL, nil)
	require.NoError(t, err)
	return enqueuetest.NewEnv(t, openDB(t, txURL), client)
}

func testEnqueuePgx(t *testing.T, url, txURL string) {
	e, ctx := enqueueEnv(t, url, url), testwait.Context(t)
	connect := func(url string) *pgx.Conn {
		conn, err := pgx.Connect(ctx, url)
		require.NoError(t, err)
		t.Cleanup(func() { _ = conn.Close(ctx) })
		return conn
	}
	listener := connect(url)
	_, err := listener.Exec(ctx, "LISTEN "+pgx.Identifier{postgres.HintChannel("distributed_locks")}.Sanitize())
	require.NoError(t, err)
	require.NoError(t, pgx.BeginFunc(ctx, connect(txURL), func(tx pgx.Tx) error {
		nested, err := tx.Begin(ctx)
		require.NoError(t, err)
		_, err = postgres.EnqueuePgx(ctx, nested, e.Queue, enqueuetest.Items("x")...)
		require.NoError(t, err)
		require.NoError(t, nested.Rollback(ctx))
		_, err = postgres.EnqueuePgx(ctx, tx, e.Queue, enqueuetest.Items(`é\'`, "b")...)
		return err
	}))
	for added := false; !added; {
		hint, err := listener.WaitForNotification(ctx)
		require.NoError(t, err)
		added = strings.HasPrefix(hint.Payload, "+ ")
	}
	require.Equal(t, []string{`é\'`, "b"}, e.Drain())
}

// testEnqueueSettings checks that no setting diverts the items, or makes the open transaction block a producer or a migration.
func testEnqueueSettings(t *testing.T, url string) {
	e, db := enqueueEnv(t, url, url), openDB(t, url)
	exec(t, db, "CREATE SCHEMA tenant", postgres.RecipesDDL("tenant.distributed_locks"))
	for _, setting := range []string{"CONSTRAINTS ALL IMMEDIATE", "LOCAL search_path = tenant", "LOCAL session_replication_role = replica"} {
		tx := e.Begin(sql.LevelDefault)
		for _, value := range []string{"a'", "c", "b"} {
			e.Enqueue(tx, value)
			e.Exec(tx, "SET "+setting)
		}
		e.Put("a")
		exec(t, db, postgres.RecipesDDL("distributed_locks"))
		require.NoError(t, tx.Commit())
		require.Equal(t, []string{"a", "c", "b"}, e.Drain(), setting)
	}
	exec(t, db, "DROP SCHEMA tenant CASCADE")
}

// testEnqueueRole also checks that an upgrade needs no new grant, and no new table on subscribers.
func testEnqueueRole(t *testing.T, url string) {
	db := openDB(t, url)
	exec(t, db, "CREATE ROLE app LOGIN", "CREATE PUBLICATION everything FOR ALL TABLES")
	e := enqueueEnv(t, url, strings.Replace(url, "://postgres@", "://app@", 1))
	require.ErrorIs(t, e.Commit("x"), recipes.ErrDenied)
	exec(t, db, documentedGrants("app", permission.Enqueue)...)
	require.NoError(t, e.Commit("a"))
	for _, damage := range []string{"DROP TABLE distributed_locks_staged", "ALTER TABLE distributed_locks_staged DISABLE TRIGGER ALL"} {
		exec(t, db, damage)
		require.ErrorIs(t, e.Commit("x"), recipes.ErrInvalid)
		require.NoError(t, postgres.Migrate(t.Context(), db, nil))
	}
	require.NoError(t, e.Commit("b"))
	require.Equal(t, []string{"a", "b"}, e.Drain())
	require.Zero(t, count(t, db, "pg_publication_tables WHERE tablename LIKE '%staged'"))
}
