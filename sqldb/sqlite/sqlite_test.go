package sqlite_test

import (
	"cmp"
	"context"
	"database/sql"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/testwait"
	"github.com/lockctl/lockctl/internal/testing/tier"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/sqldb"
	"github.com/lockctl/lockctl/sqldb/sqldbtest"
	"github.com/lockctl/lockctl/sqldb/sqlite"
)

func TestMain(m *testing.M) { sqldbtest.Main(m, sqlite.DialLeases) }

func TestConformance(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	file := filepath.Join(t.TempDir(), "a file?&%.db")
	sqldbtest.Run(t, sqldbtest.Database{
		URL: "sqlite:" + escape(file),
		Dial: func(ctx context.Context, _ string, o *sqldb.Options) (*recipes.LeaseClient, error) {
			return sqlite.DialLeases(ctx, "sqlite:"+escape(file), o)
		},
		Open: func(t testing.TB) *sql.DB {
			t.Helper()
			db, err := sql.Open("sqlite", "file:"+escape(file)+"?_pragma=busy_timeout(10000)&_txlock=immediate")
			require.NoError(t, err)
			t.Cleanup(func() { require.NoError(t, db.Close()) })
			return db
		},
		Client:  sqlite.OpenLeases,
		Migrate: sqlite.MigrateLeases,
		Guard:   sqlite.Guard,
		GuardTx: sqlite.GuardTx,
		Listing: sqldbtest.Listing{
			Page: "sqlite.md", Unindex: "DROP INDEX listed_held",
			Examined: func(t *testing.T) int { return rowsExamined(t, file) },
		},
		Rubbish: []string{
			`DROP TABLE rubbish`, `CREATE TABLE rubbish (name PRIMARY KEY, id, token, locked_by, locked_at, expires_at)`,
			`INSERT INTO rubbish VALUES
				('held late', 'x', 5, 'by hand', '9999-12-31', '9999-12-31'), ('held text', 'x', 'text', 7, 'soon', 'tomorrow'),
				('held nulls', 'x', NULL, NULL, NULL, NULL), ('held long', printf('%.*c', 300000, 'x'), 1e300, zeroblob(300000), -1e300, '9999-12-31'),
				('held ' || CAST(x'ff00' AS TEXT), x'ff', x'ff', x'ff', x'ff', '9999-12-31'), (printf('held%.*c', 300000, 'x'), 'x', 1, '', '', '9999-12-31'),
				('free nulls', NULL, NULL, NULL, NULL, NULL), ('free negative', '', -5, '', '', ''), ('free text', '', 'text', '', '', ''),
				('free float', 'x', 1e300, '{"kind":', 1e300, '0000-00-00'), ('full', '', 9223372036854775807, '', '', '2000-01-01')`,
		},
	})
}

// rowsExamined implements sqldbtest.Listing.Examined. The driver does not expose SQLite's counters, so it counts the
// entries of the index that the query plan scans, or else the rows of the table.
func rowsExamined(t *testing.T, file string) (examined int) {
	db, err := sql.Open("sqlite", "file:"+escape(file)+"?_pragma=busy_timeout(10000)")
	require.NoError(t, err)
	defer func() { require.NoError(t, db.Close()) }()
	var plan string
	err = db.QueryRowContext(t.Context(), "EXPLAIN QUERY PLAN "+sqlite.Dialect().List("listed"), "").Scan(new(int), new(int), new(int), &plan)
	require.NoError(t, err)
	_, index, _ := strings.Cut(plan, " INDEX ")
	require.NoError(t, db.QueryRowContext(t.Context(), "SELECT SUM(ncell) FROM dbstat WHERE name = ?", cmp.Or(index, "listed")).Scan(&examined))
	return examined
}

func TestDialRejectsBadURLs(t *testing.T) {
	t.Parallel()
	for _, u := range []string{
		"", "sqlite:", "sqlite://host/file", "sqlite:f?x=1", "sqlite:f?ttl=x", "sqlite:f?ttl=-1s", "sqlite:f?poll=0s", "sqlite:f?table=a-b", "mysql:f",
		"sqlite:/x/C# apps/locks.db", "sqlite:f#", "sqlite:f?ttl=5s;poll=1s", "sqlite:f?user=ann",
	} {
		_, err := sqlite.DialLeases(t.Context(), u, nil)
		require.ErrorIs(t, err, recipes.ErrInvalid, u)
	}
	_, err := sqlite.DialLeases(t.Context(), "sqlite:"+filepath.Join(t.TempDir(), "no", "such", "dir"), nil)
	require.ErrorIs(t, err, recipes.ErrUnavailable)
}

// TestTryLockDuringWriteTransaction checks that TryLock reports the holder while a transaction blocks all writers.
func TestTryLockDuringWriteTransaction(t *testing.T) {
	t.Parallel()
	ctx, file := testwait.Context(t), filepath.Join(t.TempDir(), "locks.db")
	holder, other := dial(t, file, nil), dial(t, file, nil)
	hold := mustLock(t, holder, "job")
	db, err := sql.Open("sqlite", "file:"+escape(file)+"?_txlock=immediate")
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, db.Close()) })
	tx, err := db.BeginTx(ctx, nil)
	require.NoError(t, err)
	_, err = tryLock(t, other, "job")
	require.ErrorIs(t, err, recipes.ErrHeld)
	require.NoError(t, tx.Rollback())
	require.NoError(t, hold.Unlock(ctx))
}

func TestInMemoryDatabaseExcludesGoroutines(t *testing.T) {
	t.Parallel()
	c, err := sqlite.DialLeases(t.Context(), "sqlite::memory:?poll=10ms", nil)
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, c.Close()) })
	var wg sync.WaitGroup
	counter := 0
	for range 10 {
		m, err := c.Mutex("job", nil)
		require.NoError(t, err)
		wg.Go(func() {
			assert.NoError(t, m.Do(testwait.Context(t), func(context.Context, *recipes.Hold) error {
				counter++
				return nil
			}))
		})
	}
	wg.Wait()
	require.Equal(t, 10, counter)
}

func TestExistingCreatesNothing(t *testing.T) {
	t.Parallel()
	file := filepath.Join(t.TempDir(), "locks.db")
	existing := &sqldb.Options{Existing: true}
	_, err := sqlite.DialLeases(t.Context(), "sqlite:"+escape(file), existing)
	require.ErrorIs(t, err, recipes.ErrUnavailable)
	require.ErrorIs(t, err, recipes.ErrNoStore)
	require.NoFileExists(t, file)
	require.NoError(t, os.WriteFile(file, nil, 0o600))
	_, err = sqlite.DialLeases(t.Context(), "sqlite:"+escape(file), existing)
	require.ErrorIs(t, err, recipes.ErrInvalid) // there is no table
	require.ErrorIs(t, err, recipes.ErrNoStore)
	for _, o := range []*sqldb.Options{nil, existing} {
		require.NoError(t, dial(t, file, o).Close())
	}
}

// TestListingModifiesNothing checks that listing locks works while another connection has the file open, and on a
// read-only file, which must stay unchanged and get no side files.
func TestListingModifiesNothing(t *testing.T) {
	t.Parallel()
	for _, mode := range []string{"DELETE", "WAL"} {
		t.Run(mode, func(t *testing.T) {
			t.Parallel()
			dir := t.TempDir()
			file := filepath.Join(dir, "app.db")
			db, err := sql.Open("sqlite", "file:"+escape(file)+"?_pragma=journal_mode("+mode+")")
			require.NoError(t, err)
			require.NoError(t, sqlite.MigrateLeases(t.Context(), db, nil))
			insertLock := func(name string) {
				_, err := db.ExecContext(t.Context(), "INSERT INTO distributed_locks VALUES (?, 'x', 1, '', '2000-01-01', '9999-12-31')", name)
				require.NoError(t, err)
			}
			insertLock("a")
			client, err := sqlite.DialLeases(t.Context(), "sqlite:"+escape(file), &sqldb.Options{Existing: true})
			require.NoError(t, err)
			requireLocks := func(n int) {
				t.Helper()
				objects, err := client.Objects(t.Context(), recipes.Filter{})
				require.NoError(t, err)
				require.Len(t, objects, n)
			}
			requireLocks(1)
			insertLock("b") // may still be in the WAL
			requireLocks(2)
			require.NoError(t, db.Close())
			require.NoError(t, os.Chmod(file, 0o400))
			require.NoError(t, os.Chmod(dir, 0o500))
			t.Cleanup(func() { _ = os.Chmod(dir, 0o700) }) // so that it can be removed
			before, err := os.ReadFile(file)
			require.NoError(t, err)
			requireLocks(2)
			require.NoError(t, client.Close())
			after, err := os.ReadFile(file)
			require.NoError(t, err)
			require.Equal(t, before, after)
			files, err := os.ReadDir(dir)
			require.NoError(t, err)
			require.Len(t, files, 1)
		})
	}
}

func escape(file string) string {
	u := url.URL{Path: file}
	return u.EscapedPath()
}

func TestDocsShowDDL(t *testing.T) {
	t.Parallel()
	sqldbtest.Page(t, "sqlite.md", sqlite.DDL)
}
