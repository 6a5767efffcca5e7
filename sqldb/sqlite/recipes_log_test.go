package sqlite_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/locktest"
	"github.com/lockctl/lockctl/internal/testing/testwait"
	"github.com/lockctl/lockctl/internal/txstore"
	"github.com/lockctl/lockctl/recipes/driver"
	"github.com/lockctl/lockctl/sqldb"
	"github.com/lockctl/lockctl/sqldb/sqlite"
)

var everything = driver.Scope{Prefix: true}

func openOps(t *testing.T, file string) txstore.Ops {
	t.Helper()
	b, err := sqlite.Backend(file, &sqldb.Options{})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, b.Leaser.Close()) })
	return b.Ops
}

// write creates a register, and returns the cursor after that change.
func write(t *testing.T, ops txstore.Ops, name string) string {
	t.Helper()
	_, err := ops.Swap(t.Context(), txstore.Write{Register: driver.Queue{Space: driver.SpaceRegister, Name: name}, Value: []byte("{}")})
	require.NoError(t, err)
	snapshot, err := ops.Read(t.Context(), everything)
	require.NoError(t, err)
	return snapshot.Cursor
}

// TestTablesStaySmall checks that ordinary use prunes the log, and that nothing else is left behind.
func TestTablesStaySmall(t *testing.T) {
	t.Parallel()
	file := newFile(t)
	db, a, b := openPool(t, file, "WAL"), dialRecipes(t, file, nil), dialRecipes(t, file, nil)
	for range 10 {
		useRecipes(t, a, b)
	}
	require.NoError(t, a.Close())
	require.NoError(t, b.Close())
	execute(t, db, "UPDATE distributed_locks_changes SET logged_at = 0")
	const old = "distributed_locks_changes WHERE logged_at = 0"
	require.Greater(t, count(t, db, old), 50)
	testwait.Eventually(t, "a short-lived client to prune", func() bool {
		c := dialRecipes(t, file, nil)
		for range 10 {
			locktest.Unlock(t, locktest.Lock(t, queued(t, c, "job").Lock))
		}
		require.NoError(t, c.Close())
		return count(t, db, old) == 1
	})
	for _, table := range []string{"_sessions", "_lanes", "_entries", " WHERE id <> ''"} {
		require.Zero(t, count(t, db, "distributed_locks"+table), table)
	}
}

func TestPruneKeepsValidCursors(t *testing.T) {
	t.Parallel()
	file := newFile(t)
	db, ops := openPool(t, file, "WAL"), openOps(t, file)
	outdated, valid := write(t, ops, "a"), write(t, ops, "b")
	execute(t, db, `WITH RECURSIVE n (i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < ?)
INSERT INTO distributed_locks_changes (position, kind, logged_at) SELECT i, '', 0 FROM n`, 2*sqlite.PruneBatchSize+1)
	execute(t, db, "UPDATE distributed_locks_changes SET logged_at = logged_at - ?", sqlite.LogRetention.Microseconds())
	write(t, ops, "c")
	require.NoError(t, ops.Prune(t.Context()))
	require.Equal(t, 2, count(t, db, "distributed_locks_changes"))
	batch, err := ops.Changes(t.Context(), everything, valid)
	require.NoError(t, err)
	require.Len(t, batch.Changes, 1)
	_, err = ops.Changes(t.Context(), everything, outdated)
	require.ErrorIs(t, err, txstore.ErrCursorExpired)

	// The clock is set back. Revisions still increase, and the log is still pruned.
	execute(t, db, "UPDATE distributed_locks_changes SET logged_at = logged_at + ?1, position = position + ?1 / 10", time.Hour.Microseconds())
	require.NoError(t, ops.Prune(t.Context()))
	require.Equal(t, 1, count(t, db, "distributed_locks_changes"))
	write(t, ops, "d")
	require.Equal(t, 1, count(t, db, "distributed_locks_entries WHERE version > (SELECT min(position) FROM distributed_locks_changes)"))
}

func TestCursorExpiresAfterRestore(t *testing.T) {
	t.Parallel()
	file := newFile(t)
	db, ops := openPool(t, file, "WAL"), openOps(t, file)
	saved, lost := write(t, ops, "a"), write(t, ops, "b")
	execute(t, db, "DELETE FROM distributed_locks_changes WHERE position > ?", saved)
	write(t, ops, "c")
	_, err := ops.Changes(t.Context(), everything, lost)
	require.ErrorIs(t, err, txstore.ErrCursorExpired)
	_, err = ops.Changes(t.Context(), everything, saved)
	require.NoError(t, err)
}
