package postgres_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/pgserver"
	"github.com/lockctl/lockctl/internal/testing/txtest"
	"github.com/lockctl/lockctl/internal/txstore"
	"github.com/lockctl/lockctl/recipes/driver"
	"github.com/lockctl/lockctl/sqldb/postgres"
)

func TestRecipesUnderLoad(t *testing.T) {
	t.Parallel()
	url, ctx := pgserver.Start(t).Database(t), t.Context()
	db := openDB(t, url)
	require.NoError(t, postgres.Migrate(ctx, db, nil))
	b, err := postgres.Backend(url, "distributed_locks")
	require.NoError(t, err)
	defer func() { require.NoError(t, b.Leaser.Close()) }()
	require.NoError(t, b.Ops.OpenSession(ctx, "s", time.Minute))
	combine := func(calls ...txstore.Call) ([]txstore.Result, error) {
		return b.Ops.(txstore.Combiner).Combine(ctx, calls)
	}
	count := func(query string) (n int) {
		require.NoError(t, db.QueryRow(query).Scan(&n))
		return n
	}

	_, err = combine(txtest.EnterCall("s", 0, "a"), txtest.EnterCall("s", 1, "b"))
	require.NoError(t, err)
	require.Equal(t, 1, count("SELECT count(DISTINCT xid) FROM distributed_locks_changes"), "the calls should share a commit")
	require.Equal(t, 2, count("SELECT count(*) FROM distributed_locks WHERE ctid <= '(0,2)'"), "a new name should write its row once")

	write := txstore.Write{Register: driver.Queue{Space: driver.SpaceRate, Name: "b"}, Value: []byte("1")}
	written, err := b.Ops.Swap(ctx, write)
	require.NoError(t, err)
	tx, err := db.Begin()
	require.NoError(t, err)
	_, err = tx.Exec("SELECT distributed_locks_v1_lock(distributed_locks_v1_stripe('b')) FROM distributed_locks WHERE name = 'a' FOR UPDATE")
	require.NoError(t, err)
	results, err := combine(txtest.EnterCall("s", 2, "a"), txtest.EnterCall("s", 3, "b"), txtest.EnterCall("s", 4, "c"))
	require.NoError(t, err)
	require.ErrorIs(t, results[0].Err, txstore.ErrDeclined, "the row is locked")
	require.ErrorIs(t, results[1].Err, txstore.ErrDeclined, "the name is locked")
	require.NoError(t, results[2].Err)
	current, err := b.Ops.Swap(ctx, write)
	require.ErrorIs(t, err, driver.ErrConflict, "a stale write should not wait for the name")
	require.Equal(t, written.Version, current.Version)
	require.NoError(t, tx.Rollback())

	for _, statement := range []string{"ALTER TABLE distributed_locks ADD CHECK (name <> 'e')", "DROP FUNCTION distributed_locks_v1_combine"} {
		exec(t, db, statement)
		_, err = combine(txtest.EnterCall("s", 5, "d"), txtest.EnterCall("s", 6, "e"))
		require.ErrorIs(t, err, txstore.ErrDeclined, statement)
		require.Equal(t, 3, count("SELECT count(*) FROM distributed_locks"), statement)
	}
}
