package sqlite_test

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	modernc "modernc.org/sqlite"

	"github.com/lockctl/lockctl/internal/testing/locktest"
	"github.com/lockctl/lockctl/internal/testing/suite"
	"github.com/lockctl/lockctl/internal/testing/testwait"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/sqldb"
	"github.com/lockctl/lockctl/sqldb/sqlite"
)

func newFile(t *testing.T) string { return filepath.Join(t.TempDir(), "locks.db") }

func dialRecipes(t *testing.T, file string, o *sqldb.Options) *recipes.Client {
	t.Helper()
	c, err := sqlite.Dial(testwait.Context(t), "sqlite:"+escape(file), quietly(t, o))
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, c.Close()) })
	return c
}

// openRecipes creates the tables, and returns a client of db.
func openRecipes(t *testing.T, db *sql.DB, o *sqldb.Options) *recipes.Client {
	t.Helper()
	require.NoError(t, sqlite.Migrate(testwait.Context(t), db, o))
	c, err := sqlite.Open(db, quietly(t, o))
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, c.Close()) })
	return c
}

func queued(t *testing.T, c *recipes.Client, name string) *recipes.Mutex {
	t.Helper()
	m, err := c.Mutex(name, nil)
	require.NoError(t, err)
	return m
}

// rawPool opens the file with the given parameters, and creates nothing.
func rawPool(t *testing.T, file, parameters string) *sql.DB {
	t.Helper()
	db, err := sql.Open("sqlite", "file:"+escape(file)+"?"+parameters)
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, db.Close()) })
	return db
}

func execute(t *testing.T, db *sql.DB, statement string, args ...any) {
	t.Helper()
	_, err := db.ExecContext(testwait.Context(t), statement, args...)
	require.NoError(t, err)
}

func count(t *testing.T, db *sql.DB, from string) (n int) {
	t.Helper()
	require.NoError(t, db.QueryRowContext(testwait.Context(t), "SELECT count(*) FROM "+from).Scan(&n))
	return n
}

// useRecipes passes a lock and a work item from a to b, which may be the same client.
func useRecipes(t *testing.T, a, b *recipes.Client) {
	t.Helper()
	ctx := testwait.Context(t)
	hold := locktest.Lock(t, queued(t, a, "job").Lock)
	require.NoError(t, hold.Publish(ctx, "address"))
	waiter := locktest.Async(ctx, queued(t, b, "job").Lock)
	suite.WaitForEntries(t, a, "job", 2)
	require.True(t, waiter.Waiting())
	locktest.Unlock(t, hold)
	require.Greater(t, waiter.Granted(t).Token(), hold.Token())
	locktest.Unlock(t, waiter.Hold)

	producer, err := recipes.NewQueue[int](a, "work", nil)
	require.NoError(t, err)
	worker, err := recipes.NewQueue[int](b, "work", nil)
	require.NoError(t, err)
	taken := locktest.Async(ctx, worker.Take)
	_, err = producer.Put(ctx, 7, nil)
	require.NoError(t, err)
	require.Equal(t, 7, taken.Granted(t).Value)
	require.NoError(t, taken.Hold.Ack(ctx))
}

func TestDialRecipesRejectsBadInput(t *testing.T) {
	t.Parallel()
	for _, u := range []string{"", "sqlite:", "sqlite:f?x=1", "sqlite:f?ttl=-1s", "sqlite:f?table=a-b", "mysql:f"} {
		_, err := sqlite.Dial(t.Context(), u, nil)
		require.ErrorIs(t, err, recipes.ErrInvalid, u)
	}
	for file, problem := range map[string]string{t.TempDir(): "is a directory", filepath.Join(newFile(t), "locks.db"): "does not exist"} {
		for _, o := range []*sqldb.Options{nil, {Existing: true}} {
			_, err := sqlite.Dial(t.Context(), "sqlite:"+escape(file), o)
			require.ErrorIs(t, err, recipes.ErrUnavailable)
			require.ErrorContains(t, err, problem)
		}
	}
	_, err := sqlite.Open(nil, nil)
	require.ErrorIs(t, err, recipes.ErrInvalid)
}

func TestDialRecipesLeavesUnrelatedTableAlone(t *testing.T) {
	t.Parallel()
	file := newFile(t)
	db := openPool(t, file, "WAL")
	execute(t, db, "CREATE TABLE app_sessions (id TEXT, cookie TEXT)")
	_, err := sqlite.Dial(t.Context(), "sqlite:"+escape(file)+"?table=app", nil)
	require.ErrorIs(t, err, recipes.ErrInvalid)
	require.ErrorContains(t, err, "set table=")
	require.Zero(t, count(t, db, "sqlite_master WHERE name = 'app_entries'"))
}

func TestExistingRecipes(t *testing.T) {
	t.Parallel()
	file, existing := newFile(t), &sqldb.Options{Existing: true, AllowMissing: true}
	_, err := sqlite.Dial(t.Context(), "sqlite:"+escape(file), existing)
	require.ErrorIs(t, err, recipes.ErrNoStore)
	require.NoFileExists(t, file)
	require.NoError(t, dial(t, file, nil).Close())
	_, err = sqlite.Dial(t.Context(), "sqlite:"+escape(file), existing)
	require.ErrorIs(t, err, recipes.ErrNoStore, "only the lock table exists")
	require.ErrorContains(t, err, sqldb.SchemaAdvice)

	writer := dialRecipes(t, file, nil)
	counter, err := writer.Counter("visits")
	require.NoError(t, err)
	_, err = counter.Add(t.Context(), 1)
	require.NoError(t, err)
	require.NoError(t, writer.Close())
	c := dialRecipes(t, file, existing)
	objects, err := c.Objects(t.Context(), recipes.Filter{})
	require.NoError(t, err)
	require.Len(t, objects, 1)
	require.NoFileExists(t, file+"-wal", "listing creates no files")
	useRecipes(t, c, dialRecipes(t, file, existing))
}

func TestRecipesDDL(t *testing.T) {
	t.Parallel()
	describe := func(db *sql.DB) (all string) {
		require.NoError(t, db.QueryRowContext(t.Context(), "SELECT group_concat(sql) FROM (SELECT sql FROM sqlite_master ORDER BY name)").Scan(&all))
		return all
	}
	file, o := newFile(t), &sqldb.Options{Table: "main.locks", Existing: true}
	scripted, migrated := rawPool(t, file, "_pragma=busy_timeout(10000)"), rawPool(t, newFile(t), "")
	execute(t, scripted, sqlite.RecipesDDL(o.Table))
	require.NoError(t, sqlite.Migrate(t.Context(), migrated, o))
	require.Equal(t, describe(migrated), describe(scripted))
	c := dialRecipes(t, file, o)
	hold := locktest.Lock(t, queued(t, c, "kept").Lock)
	execute(t, scripted, sqlite.RecipesDDL(o.Table))
	useRecipes(t, c, dialRecipes(t, file, o))
	locktest.Unlock(t, hold)
}

func TestConcurrentFirstUse(t *testing.T) {
	t.Parallel()
	for range 5 {
		file := newFile(t)
		var wg sync.WaitGroup
		for i := range 8 {
			wg.Go(func() {
				c, err := sqlite.Dial(t.Context(), "sqlite:"+escape(file), patient())
				if !assert.NoError(t, err) {
					return
				}
				m, _ := c.Mutex(fmt.Sprint(i), nil) // the name is valid
				_, err = m.TryLock(t.Context())
				assert.NoError(t, err)
				assert.NoError(t, c.Close())
			})
		}
		wg.Wait()
	}
}

func TestConcurrentFirstDial(t *testing.T) {
	t.Parallel()
	for range 50 {
		file := newFile(t)
		var wg sync.WaitGroup
		for range 4 {
			wg.Go(func() {
				if c, err := sqlite.DialLeases(t.Context(), "sqlite:"+escape(file), patient()); assert.NoError(t, err) {
					assert.NoError(t, c.Close())
				}
			})
		}
		wg.Wait()
	}
}

func TestRecipesInMemory(t *testing.T) {
	t.Parallel()
	var warnings []string
	c := dialRecipes(t, ":memory:", &sqldb.Options{Warn: func(problem string) { warnings = append(warnings, problem) }})
	require.Len(t, warnings, 1)
	useRecipes(t, c, c)
	locktest.Lock(t, queued(t, c, "private").Lock)
	locktest.Lock(t, queued(t, dialRecipes(t, ":memory:", nil), "private").TryLock)
	_, err := os.Stat(":memory:")
	require.ErrorIs(t, err, os.ErrNotExist)
}

func TestOpenRecipes(t *testing.T) {
	t.Parallel()
	for name, pool := range map[string]struct {
		parameters string
		size       int
	}{
		"one connection":   {"_pragma=busy_timeout(10000)&_pragma=journal_mode(WAL)", 1},
		"no busy_timeout":  {"_pragma=journal_mode(WAL)", 0},
		"rollback journal": {"_pragma=busy_timeout(10000)&_txlock=exclusive", 2},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			db := rawPool(t, newFile(t), pool.parameters)
			db.SetMaxOpenConns(pool.size)
			early, err := sqlite.Open(db, nil)
			require.NoError(t, err)
			_, err = queued(t, early, "job").TryLock(t.Context())
			require.ErrorIs(t, err, recipes.ErrNoStore)
			require.NoError(t, early.Close())

			a, b := openRecipes(t, db, nil), openRecipes(t, db, nil)
			useRecipes(t, a, b)
			hold := locktest.Lock(t, queued(t, a, "job").Lock)
			require.NoError(t, a.Close())
			require.NoError(t, b.Close())
			require.ErrorIs(t, guard(t, db, hold), recipes.ErrLost, "the pool is still open")
		})
	}
}

// An attacher opens connections to the file app, and attaches the file other to each. Attaching it once is not enough even in
// a pool of one, which replaces its connection after a canceled statement.
type attacher struct{ app, other string }

func (attacher) Driver() driver.Driver { return &modernc.Driver{} }

func (a attacher) Connect(ctx context.Context) (driver.Conn, error) {
	conn, err := a.Driver().Open("file:" + escape(a.app) + "?_pragma=journal_mode(WAL)&_pragma=busy_timeout(10000)")
	if err != nil {
		return nil, err
	}
	_, err = conn.(driver.ExecerContext).ExecContext(ctx, "ATTACH ? AS other", []driver.NamedValue{{Ordinal: 1, Value: a.other}})
	if err != nil {
		return nil, errors.Join(err, conn.Close())
	}
	return conn, nil
}

// TestRecipesInAttachedFile checks that a transaction in the application's own file does not block the locks.
func TestRecipesInAttachedFile(t *testing.T) {
	t.Parallel()
	app, o := newFile(t), &sqldb.Options{Table: "other.locks"}
	db := sql.OpenDB(attacher{app, newFile(t)})
	t.Cleanup(func() { require.NoError(t, db.Close()) })
	db.SetMaxOpenConns(1)
	c := openRecipes(t, db, o)
	blocker, err := rawPool(t, app, "_txlock=immediate").BeginTx(t.Context(), nil)
	require.NoError(t, err)
	defer func() { require.NoError(t, blocker.Rollback()) }()
	db.SetMaxIdleConns(0) // replace the connection, as a cancellation can
	useRecipes(t, c, c)
	hold := locktest.Lock(t, queued(t, c, "job").Lock)
	tx, err := db.BeginTx(t.Context(), nil)
	require.NoError(t, err)
	require.NoError(t, sqlite.Guard(t.Context(), tx, hold, o))
	require.NoError(t, tx.Commit())
}

func TestRecipesReportRefusedWrites(t *testing.T) {
	t.Parallel()
	file := newFile(t)
	db := openPool(t, file, "WAL")
	db.SetMaxOpenConns(1) // the pragmas apply to one connection
	c := openRecipes(t, db, nil)
	register, err := recipes.NewRegister[[]byte](c, "large")
	require.NoError(t, err)
	write := func() error {
		_, err := register.CompareAndSwap(testwait.Context(t), 0, make([]byte, 20_000))
		return err
	}
	execute(t, db, "PRAGMA max_page_count = 1")
	require.ErrorContains(t, write(), "is full")
	execute(t, db, "PRAGMA max_page_count = 1000; PRAGMA query_only = true")
	require.ErrorIs(t, write(), recipes.ErrDenied)
	execute(t, db, "PRAGMA query_only = false")
	require.NoError(t, write(), "the failed transactions were rolled back")
}

// TestRecipesTolerateForeignLeases checks the rows that other programs may have left in the lock table.
func TestRecipesTolerateForeignLeases(t *testing.T) {
	t.Parallel()
	file := newFile(t)
	db := rawPool(t, file, "_pragma=busy_timeout(10000)")
	execute(t, db, `CREATE TABLE distributed_locks (name PRIMARY KEY, id, token, locked_by, locked_at, expires_at);
INSERT INTO distributed_locks VALUES ('nulls', NULL, NULL, NULL, NULL, NULL), ('negative', '', -5, '', '', ''),
	('float', 'x', 1e300, '{', 1e300, '0000-00-00'), ('held', 'x', 'text', 7, 'soon', NULL), ('full', '', 9223372036854775807, '', '', '')`)
	c := dialRecipes(t, file, nil)
	for name, want := range map[string]error{"nulls": nil, "negative": nil, "float": nil, "held": recipes.ErrHeld, "full": recipes.ErrInvalid} {
		_, err := queued(t, c, name).TryLock(testwait.Context(t))
		require.ErrorIs(t, err, want, name)
	}
}
