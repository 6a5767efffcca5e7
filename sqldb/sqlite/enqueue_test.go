package sqlite_test

import (
	"database/sql"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/enqueuetest"
	"github.com/lockctl/lockctl/internal/txstore"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/sqldb"
	"github.com/lockctl/lockctl/sqldb/sqlite"
)

func TestEnqueue(t *testing.T) {
	t.Parallel()
	file := filepath.Join(t.TempDir(), "app.db")
	open := func(t *testing.T, file string) *sql.DB {
		db, err := sql.Open("sqlite", "file:"+escape(file)+"?_pragma=busy_timeout(30000)&_pragma=journal_mode(wal)")
		require.NoError(t, err)
		t.Cleanup(func() { require.NoError(t, db.Close()) })
		return db
	}
	enqueuetest.Run(t, enqueuetest.Database{
		Open:    func(t *testing.T) *sql.DB { return open(t, file) },
		Client:  func(db *sql.DB) (*recipes.Client, error) { return sqlite.Open(db, patient()) },
		Migrate: func(db *sql.DB) error { return sqlite.Migrate(t.Context(), db, nil) },
		Backend: func() (txstore.Backend, error) { return sqlite.Backend(file, &sqldb.Options{}) },
		Other:   open(t, file+"2"), SingleWriter: true,
	})
	t.Run("Dialed", func(t *testing.T) {
		require.NoError(t, os.Symlink(file, file+".link"))
		client, err := sqlite.Dial(t.Context(), "sqlite:"+escape(file), patient())
		require.NoError(t, err)
		e := enqueuetest.NewEnv(t, open(t, file+".link"), client)
		require.NoError(t, e.Commit("a"))
		require.Equal(t, []string{"a"}, e.Drain())
	})
}
