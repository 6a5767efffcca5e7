package main

import (
	"context"
	"database/sql"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/examples/fencing/internal/pausetest"
	"github.com/lockctl/lockctl/examples/fencing/row"
	"github.com/lockctl/lockctl/recipes"
)

func TestMain(m *testing.M) { pausetest.Main(m, main) }

func TestPausedHolderIsRejected(t *testing.T) {
	t.Parallel()
	_, backend := pausetest.Etcd(t)
	file := filepath.Join(t.TempDir(), "fencing.db")
	db, err := open(file)
	require.NoError(t, err)
	defer db.Close()
	_, err = db.Exec(row.Schema)
	require.NoError(t, err)
	pausetest.PausedHolder(t, pausetest.Resource{
		Backend: backend,
		Lock:    "report",
		Args:    []string{"-backend", pausetest.WithShortTTL(backend), "-file", file},
		Write: func(ctx context.Context, hold *recipes.Hold, value string) error {
			_, err := appendLine(ctx, db, hold.Name(), hold.Token(), value)
			return err
		},
		Fence: func(ctx context.Context, hold *recipes.Hold) error {
			return row.Do(ctx, db, hold.Name(), hold.Token(), func(*sql.Tx) error { return nil })
		},
		Read: func() (line string) {
			require.NoError(t, db.QueryRow(`SELECT line FROM journal ORDER BY number DESC LIMIT 1`).Scan(&line))
			return line
		},
		WantErr: row.ErrStale,
	})
}

func TestInvalidInputFails(t *testing.T) {
	t.Parallel()
	_, backend := pausetest.Etcd(t)
	pausetest.RequireFailure(t, 2, "expected one VALUE to write, got 2", "two", "values")
	pausetest.RequireFailure(t, 1, "create tables: unable to open", "-backend", backend,
		"-file", filepath.Join(t.TempDir(), "missing", "fencing.db"), "value")
}
