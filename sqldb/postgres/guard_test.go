package postgres_test

import (
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/locktest"
	"github.com/lockctl/lockctl/internal/testing/testwait"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/sqldb/postgres"
)

// testGuardPgx guards transactions from a pgx pool at each isolation level.
func testGuardPgx(t *testing.T, url string) {
	client := dial(t, url)
	pool, err := pgxpool.New(t.Context(), url)
	require.NoError(t, err)
	t.Cleanup(pool.Close)
	_, err = pool.Exec(t.Context(), "CREATE TABLE report (value text)")
	require.NoError(t, err)
	for _, level := range []pgx.TxIsoLevel{pgx.ReadCommitted, pgx.RepeatableRead, pgx.Serializable} {
		t.Run(string(level), func(t *testing.T) { testGuardPgxAtLevel(t, pool, level, mutex(t, client, string(level))) })
	}
}

func testGuardPgxAtLevel(t *testing.T, pool *pgxpool.Pool, level pgx.TxIsoLevel, m *recipes.LeaseMutex) {
	lock := func() *recipes.Hold { return locktest.Lock(t, m.Lock) }
	begin := func() pgx.Tx {
		tx, err := pool.BeginTx(t.Context(), pgx.TxOptions{IsoLevel: level})
		require.NoError(t, err)
		_, err = tx.Exec(t.Context(), "INSERT INTO report VALUES ('late')") // takes the transaction's snapshot
		require.NoError(t, err)
		return tx
	}
	guard := func(tx pgx.Tx, hold *recipes.Hold) error { return postgres.GuardPgx(t.Context(), tx, hold, nil) }
	former := lock()
	require.NoError(t, former.Unlock(t.Context()))
	tx := begin()
	require.ErrorIs(t, guard(tx, former), recipes.ErrLost, "released")
	require.NoError(t, tx.Rollback(t.Context()))

	former, tx = lock(), begin()
	require.NoError(t, former.Unlock(t.Context()))
	hold := lock()
	err := guard(tx, former)
	if level != pgx.ReadCommitted {
		var failure *pgconn.PgError
		require.ErrorAs(t, err, &failure)
		require.Equal(t, "40001", failure.Code, "expected a serialization failure")
		require.NoError(t, tx.Rollback(t.Context()))
		tx = begin()
		err = guard(tx, former)
	}
	require.ErrorIs(t, err, recipes.ErrLost, "acquired by another holder")
	require.NoError(t, tx.Rollback(t.Context()))

	tx = begin()
	require.NoError(t, guard(tx, hold))
	next := make(chan error, 1)
	go func() {
		if err := hold.Unlock(t.Context()); err != nil {
			next <- err
			return
		}
		hold, err := m.Lock(t.Context())
		if err == nil {
			err = hold.Unlock(t.Context())
		}
		next <- err
	}()
	testwait.Eventually(t, "the next holder to wait for the transaction", func() bool {
		var waits bool
		require.NoError(t, pool.QueryRow(t.Context(),
			"SELECT EXISTS (SELECT FROM pg_stat_activity WHERE datname = current_database() AND wait_event_type = 'Lock')").Scan(&waits))
		return waits
	})
	require.Empty(t, next)
	require.NoError(t, tx.Commit(t.Context()))
	require.NoError(t, <-next)
	require.ErrorIs(t, guard(tx, hold), pgx.ErrTxClosed)
}
