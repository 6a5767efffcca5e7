package mysql_test

import (
	"context"
	"database/sql"
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/checkup"
	"github.com/lockctl/lockctl/internal/testing/enqueuetest"
	"github.com/lockctl/lockctl/internal/testing/mariaserver"
	"github.com/lockctl/lockctl/internal/txstore"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/sqldb"
	"github.com/lockctl/lockctl/sqldb/mysql"
)

func TestEnqueue(t *testing.T) {
	t.Parallel()
	server, other := mariaserver.Start(t), mariaserver.Start(t)
	database := server.Database(t)
	url := func(user string) string { return "mysql://" + user + "@" + server.Addr() + "/" + database }
	enqueuetest.Run(t, enqueuetest.Database{
		Open:    func(t *testing.T) *sql.DB { return openAsRoot(t, server, database) },
		Client:  func(db *sql.DB) (*recipes.Client, error) { return mysql.Open(db, nil) },
		Migrate: func(db *sql.DB) error { return mysql.Migrate(t.Context(), db, nil) },
		Backend: func() (txstore.Backend, error) { return mysql.Backend(url("root"), "") },
		Other:   openAsRoot(t, other, other.Database(t)),
	})
	t.Run("ProducerExited", func(t *testing.T) {
		ctx, db := t.Context(), openAsRoot(t, server, database)
		exec(t, db, "CREATE USER viewer", "GRANT SELECT, EXECUTE ON "+database+".* TO viewer")
		open := func(user, name string) (*recipes.Client, *recipes.Queue[int]) {
			c, err := mysql.Dial(ctx, url(user), nil)
			require.NoError(t, err)
			t.Cleanup(func() { require.NoError(t, c.Close()) })
			q, err := recipes.NewQueue[int](c, name, nil)
			require.NoError(t, err)
			exec(t, db, fmt.Sprintf(`INSERT INTO distributed_locks_staged (queue, name, value) VALUES ('%[1]s', '%[1]s\0a', '{"write":"W","value":1}')`, name))
			return c, q
		}
		_, q := open("viewer", "viewed")
		_, err := q.Len(ctx)
		require.NoError(t, err)

		_, q = open("root", "paused")
		require.NoError(t, q.Pause(ctx, nil))
		_, err = q.TakeRemaining(ctx)
		require.ErrorIs(t, err, recipes.ErrPaused)

		_, q = open("root", "listed")
		items, err := q.List(ctx)
		require.NoError(t, err)
		require.Len(t, items, 1)

		c, q := open("root", "removed")
		require.NoError(t, c.Remove(ctx, recipes.KindQueue, q.Name()))
		_, err = q.TakeRemaining(ctx)
		require.ErrorIs(t, err, recipes.ErrDrained)
	})
	// A user with grants on the tables of version 1 keeps working with a warning, and an upgrade grants the new table.
	t.Run("Grants", func(t *testing.T) {
		db := openAsRoot(t, server, database)
		exec(t, db, "CREATE USER app", "GRANT EXECUTE ON "+database+".* TO app")
		for _, suffix := range []string{"", "_sessions", "_lanes", "_entries", "_members", "_changes", "_revision"} {
			exec(t, db, "GRANT SELECT, INSERT, UPDATE, DELETE ON distributed_locks"+suffix+" TO app")
		}
		const warning = "can miss items"
		diagnosis := func() string {
			var report checkup.Report
			require.NoError(t, mysql.Diagnose(t.Context(), url("app"), &report))
			return fmt.Sprint(&report)
		}
		var opts sqldb.Options
		warnings := make(chan error, 100)
		opts.Lease.Client.Trace = &recipes.Trace{Warned: func(_ context.Context, err error) { warnings <- err }}
		client, err := mysql.Dial(t.Context(), url("app"), &opts)
		require.NoError(t, err)
		e := enqueuetest.NewEnv(t, openAsRoot(t, server, server.Database(t)), client) // with another default database
		e.Put("a")
		require.Equal(t, []string{"a"}, e.Drain())
		require.Len(t, warnings, 1)
		require.ErrorContains(t, <-warnings, warning)
		require.Contains(t, diagnosis(), warning)

		require.NoError(t, mysql.Migrate(t.Context(), db, nil))
		require.NoError(t, e.Commit("b"))
		require.Equal(t, []string{"b"}, e.Drain())
		require.Empty(t, warnings)
		require.NotContains(t, diagnosis(), warning)
	})
}
