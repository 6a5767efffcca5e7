package row_test

import (
	"database/sql"
	"errors"
	"path/filepath"
	"sync/atomic"
	"testing"

	_ "github.com/jackc/pgx/v5/stdlib" // registers the "pgx" driver
	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"
	_ "modernc.org/sqlite" // registers the "sqlite" driver

	"github.com/lockctl/lockctl/examples/fencing/row"
	"github.com/lockctl/lockctl/internal/testing/pgserver"
	"github.com/lockctl/lockctl/internal/testing/testwait"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

const maxToken = 1<<63 - 1

func TestPostgreSQL(t *testing.T) {
	t.Parallel()
	server := pgserver.Start(t)
	run(t, func(t *testing.T) *sql.DB { return open(t, "pgx", server.Database(t)) })
}

func TestSQLite(t *testing.T) {
	t.Parallel()
	run(t, func(t *testing.T) *sql.DB {
		return open(t, "sqlite", filepath.Join(t.TempDir(), "test.db")+"?_pragma=busy_timeout(60000)")
	})
}

func open(t *testing.T, driver, dsn string) *sql.DB {
	t.Helper()
	db, err := sql.Open(driver, dsn)
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, db.Close()) })
	_, err = db.Exec(row.Schema)
	require.NoError(t, err)
	return db
}

func run(t *testing.T, database func(t *testing.T) *sql.DB) {
	for name, test := range map[string]func(*testing.T, *sql.DB){
		"Write": testWrite, "Read": testRead, "Do": testDo, "ConcurrentDo": testConcurrentDo,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			test(t, database(t))
		})
	}
}

func testWrite(t *testing.T, db *sql.DB) {
	ctx := testwait.Context(t)
	for _, token := range []uint64{9, 9, 10, maxToken, maxToken} {
		require.NoError(t, row.Write(ctx, db, "daily", "current holder", token))
	}
	for _, token := range []uint64{0, 9, maxToken - 1} {
		err := row.Write(ctx, db, "daily", "former holder", token)
		require.ErrorIs(t, err, row.ErrStale)
		require.ErrorContains(t, err, `write row "daily" with token`)
	}
	require.NoError(t, row.Write(ctx, db, "weekly", "other row", 1))
	value, err := row.Read(ctx, db, "daily", maxToken)
	require.NoError(t, err)
	require.Equal(t, "current holder", value)
}

func testRead(t *testing.T, db *sql.DB) {
	ctx := testwait.Context(t)
	value, err := row.Read(ctx, db, "daily", 5)
	require.NoError(t, err)
	require.Empty(t, value, "the row does not exist yet")
	require.ErrorIs(t, row.Write(ctx, db, "daily", "former holder", 4), row.ErrStale, "a read fences out earlier holders")
	_, err = row.Read(ctx, db, "daily", 4)
	require.ErrorIs(t, err, row.ErrStale)
	require.NoError(t, row.Write(ctx, db, "daily", "current holder", 5))
	value, err = row.Read(ctx, db, "daily", 5)
	require.NoError(t, err)
	require.Equal(t, "current holder", value)
}

func testDo(t *testing.T, db *sql.DB) {
	ctx := testwait.Context(t)
	lines := func() (n int) {
		require.NoError(t, db.QueryRow(`SELECT count(*) FROM journal`).Scan(&n))
		return n
	}
	add := func(tx *sql.Tx) error {
		_, err := tx.ExecContext(ctx, `INSERT INTO journal (number, line) SELECT count(*), '' FROM journal`)
		return err
	}
	for _, token := range []uint64{9, 9, maxToken} {
		require.NoError(t, row.Do(ctx, db, "report", token, add))
	}
	require.Equal(t, 3, lines())
	require.ErrorIs(t, row.Do(ctx, db, "report", maxToken-1, add), row.ErrStale)
	failure := errors.New("injected failure")
	require.ErrorIs(t, row.Do(ctx, db, "report", maxToken, func(tx *sql.Tx) error {
		require.NoError(t, add(tx))
		return failure
	}), failure)
	require.Equal(t, 3, lines(), "the stale and the failed transaction changed nothing")
	require.NoError(t, row.Do(ctx, db, "other", 1, add), "each lock has its own tokens")
}

// testConcurrentDo starts the next holder's transaction while the former holder's is still open. The next holder must
// wait, and then see the former holder's write.
func testConcurrentDo(t *testing.T, db *sql.DB) {
	ctx := testwait.Context(t)
	require.NoError(t, row.Do(ctx, db, "report", 1, func(*sql.Tx) error { return nil }))
	var inside atomic.Bool
	next := make(chan error, 1)
	err := row.Do(ctx, db, "report", 2, func(tx *sql.Tx) error {
		inside.Store(true)
		defer inside.Store(false)
		go func() {
			next <- row.Do(ctx, db, "report", 3, func(tx *sql.Tx) error {
				if inside.Load() {
					return errors.New("the two transactions overlap")
				}
				var line string
				return tx.QueryRowContext(ctx, `SELECT line FROM journal WHERE number = 1`).Scan(&line)
			})
		}()
		_, err := tx.ExecContext(ctx, `INSERT INTO journal (number, line) VALUES (1, 'former holder')`)
		return err
	})
	require.NoError(t, err)
	require.NoError(t, <-next)
	require.ErrorIs(t, row.Do(ctx, db, "report", 2, func(*sql.Tx) error { return nil }), row.ErrStale)
}
