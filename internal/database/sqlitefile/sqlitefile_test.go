package sqlitefile

import (
	"context"
	"database/sql"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

// lockedFile returns a pool that enables WAL on a new file, and the transaction that holds the file's write lock.
func lockedFile(t *testing.T) (*sql.DB, *sql.Tx) {
	t.Helper()
	file := filepath.Join(t.TempDir(), "test.db")
	open := func(parameters string) *sql.DB {
		db, err := DB(file, parameters)
		require.NoError(t, err)
		t.Cleanup(func() { require.NoError(t, db.Close()) })
		return db
	}
	writer, err := open("mode=rwc").BeginTx(t.Context(), nil)
	require.NoError(t, err)
	return open("_pragma=journal_mode(WAL)"), writer
}

func TestEnablingWALWaitsForWriter(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		db, writer := lockedFile(t)
		var mode string
		done := make(chan error, 1)
		go func() { done <- db.QueryRowContext(t.Context(), "PRAGMA journal_mode").Scan(&mode) }()
		synctest.Wait()
		require.NoError(t, writer.Commit())
		require.NoError(t, <-done)
		require.Equal(t, "wal", mode)
	})
}

func TestEnablingWALStopsWaiting(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		db, writer := lockedFile(t)
		defer func() { require.NoError(t, writer.Rollback()) }()
		start := time.Now()
		require.ErrorContains(t, db.PingContext(t.Context()), "SQLITE_BUSY")
		require.InEpsilon(t, busyTimeout, time.Since(start), 0.1)

		ctx, cancel := context.WithTimeout(t.Context(), busyTimeout/2)
		defer cancel()
		start = time.Now()
		err := db.PingContext(ctx)
		require.ErrorIs(t, err, context.DeadlineExceeded)
		require.ErrorContains(t, err, "SQLITE_BUSY")
		require.Equal(t, busyTimeout/2, time.Since(start))
	})
}
