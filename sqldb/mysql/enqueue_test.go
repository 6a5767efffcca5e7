package mysql_test

import (
	"database/sql"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/enqueuetest"
	"github.com/lockctl/lockctl/internal/testing/mariaserver"
	"github.com/lockctl/lockctl/internal/txstore"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/sqldb/mysql"
)

func TestEnqueue(t *testing.T) {
	t.Parallel()
	server, other := mariaserver.Start(t), mariaserver.Start(t)
	database := server.Database(t)
	url := func(user string) string { return "mysql://" + user + "@" + server.Addr() + "/" + database }
	enqueuetest.Run(t, enqueuetest.Database{
		Open:    func(t *testing.T) *sql.DB { return openAsRoot(t, server, database) },
		Client:  func(db *sql.DB) (*recipes.Client, error) { return mysql.OpenRecipes(db, nil) },
		Migrate: func(db *sql.DB) error { return mysql.MigrateRecipes(t.Context(), db, nil) },
		Backend: func() (txstore.Backend, error) { return mysql.Backend(url("root"), "") },
		Other:   openAsRoot(t, other, other.Database(t)),
	})
	// A user with grants on the tables of version 1 keeps working, and an upgrade grants the new table.
	t.Run("Grants", func(t *testing.T) {
		db := openAsRoot(t, server, database)
		exec(t, db, "CREATE USER app", "GRANT EXECUTE ON "+database+".* TO app")
		for _, suffix := range []string{"", "_sessions", "_lanes", "_entries", "_members", "_changes", "_revision"} {
			exec(t, db, "GRANT SELECT, INSERT, UPDATE, DELETE ON distributed_locks"+suffix+" TO app")
		}
		client, err := mysql.DialRecipes(t.Context(), url("app"), nil)
		require.NoError(t, err)
		e := enqueuetest.NewEnv(t, openAsRoot(t, server, server.Database(t)), client) // with another default database
		e.Put("a")
		require.Equal(t, []string{"a"}, e.Drain())
		require.NoError(t, mysql.MigrateRecipes(t.Context(), db, nil))
		require.NoError(t, e.Commit("b"))
		require.Equal(t, []string{"b"}, e.Drain())
	})
}
