package postgres_test

import (
	"context"
	"strings"
	"sync"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/permission"
	"github.com/lockctl/lockctl/internal/testing/locktest"
	"github.com/lockctl/lockctl/internal/testing/pgserver"
	"github.com/lockctl/lockctl/internal/testing/suite"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/sqldb"
	"github.com/lockctl/lockctl/sqldb/postgres"
)

var existing = &postgres.Options{Options: sqldb.Options{Existing: true}}

func dialRecipes(t *testing.T, url string, o *postgres.Options) *recipes.Client {
	t.Helper()
	c, err := postgres.Dial(t.Context(), url, quietly(t, url, o))
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, c.Close()) })
	return c
}

func queuedMutex(t *testing.T, c *recipes.Client, name string) *recipes.Mutex {
	t.Helper()
	m, err := c.Mutex(name, nil)
	require.NoError(t, err)
	return m
}

// useEveryFunction hands a lock from a to b, and passes a work item between them.
func useEveryFunction(t *testing.T, a, b *recipes.Client) {
	t.Helper()
	hold := locktest.Lock(t, queuedMutex(t, a, "job").Lock)
	require.NoError(t, hold.Publish(t.Context(), "published"))
	waiter := locktest.Async(t.Context(), queuedMutex(t, b, "job").Lock)
	suite.WaitForEntries(t, a, "job", 2)
	locktest.Unlock(t, hold)
	locktest.Unlock(t, waiter.Granted(t))

	producer, err := recipes.NewQueue[string](a, "mail", nil)
	require.NoError(t, err)
	worker, err := recipes.NewQueue[string](b, "mail", nil)
	require.NoError(t, err)
	taken := locktest.Async(t.Context(), worker.Take)
	_, err = producer.Put(t.Context(), "hello", nil)
	require.NoError(t, err)
	require.NoError(t, taken.Granted(t).Ack(t.Context()))
}

func TestRecipesSetup(t *testing.T) {
	t.Parallel()
	server := pgserver.Start(t)
	for name, test := range map[string]func(t *testing.T, url string){
		"concurrent first use": testConcurrentFirstUse,
		"printed DDL":          testPrintedDDL,
		"taken names":          testTakenNames,
		"dropped table":        testDroppedTable,
		"privileges":           testRecipePrivileges,
		"two spellings":        testTwoSpellings,
		"strict isolation":     testStrictIsolation,
		"oldest lock table":    testOldestLockTable,
		"own pool":             testOwnPool,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			test(t, server.Database(t))
		})
	}
}

func testConcurrentFirstUse(t *testing.T, url string) {
	_, err := postgres.Dial(t.Context(), url, existing)
	require.ErrorIs(t, err, recipes.ErrNoStore)
	leases, err := postgres.DialLeases(t.Context(), url, nil)
	require.NoError(t, err)
	require.NoError(t, leases.Close())
	_, err = postgres.Dial(t.Context(), url, existing)
	require.ErrorIs(t, err, recipes.ErrNoStore, "Dial creates only the lock table")

	var wg sync.WaitGroup
	for range 4 {
		wg.Go(func() {
			if c, err := postgres.Dial(t.Context(), url, nil); assert.NoError(t, err) {
				assert.NoError(t, c.Close())
			}
		})
	}
	wg.Wait()
	c := dialRecipes(t, url, existing)
	useEveryFunction(t, c, c)
}

func testPrintedDDL(t *testing.T, url string) {
	table, db := "ops."+strings.Repeat("x", 48), openDB(t, url)
	exec(t, db, "CREATE SCHEMA ops", postgres.RecipesDDL(table))
	c := dialRecipes(t, url+"&table="+table, existing)
	hold := locktest.Lock(t, queuedMutex(t, c, "held").Lock)
	exec(t, db, postgres.RecipesDDL(table))
	useEveryFunction(t, c, c)
	locktest.Unlock(t, hold)
}

// testTakenNames uses a table whose rows look like expired sessions.
func testTakenNames(t *testing.T, url string) {
	db := openDB(t, url)
	exec(t, db, "CREATE TABLE app_sessions (id text PRIMARY KEY, data text, expires_at timestamptz)",
		"INSERT INTO app_sessions VALUES ('a', 'cart', 'yesterday')", "CREATE SEQUENCE doc_revision", "CREATE TABLE users (name text)")
	for table, message := range map[string]string{
		"app": "app_sessions already exists", "doc": "doc_revision already exists", "users": "not a lock table",
	} {
		err := postgres.Migrate(t.Context(), db, &postgres.Options{Options: sqldb.Options{Table: table}})
		require.ErrorIs(t, err, recipes.ErrInvalid)
		require.ErrorContains(t, err, message)
		_, err = postgres.Dial(t.Context(), url+"&table="+table, nil)
		require.ErrorIs(t, err, recipes.ErrInvalid)
		require.ErrorContains(t, err, message)
	}
	var untouched bool
	require.NoError(t, db.QueryRow(`SELECT to_regclass('app_entries') IS NULL AND (SELECT count(*) FROM app_sessions) = 1
		AND nextval('doc_revision') = 1`).Scan(&untouched))
	require.True(t, untouched)
	_, err := db.Exec(postgres.RecipesDDL("app"))
	require.ErrorContains(t, err, "app_sessions already exists")
}

func testDroppedTable(t *testing.T, url string) {
	c, db := dialRecipes(t, url, nil), openDB(t, url)
	for _, object := range []string{"TABLE distributed_locks_lanes", "TABLE distributed_locks_pruning", "SEQUENCE distributed_locks_revision"} {
		exec(t, db, "DROP "+object)
		_, err := postgres.Dial(t.Context(), url, existing)
		require.ErrorIs(t, err, recipes.ErrNoStore, object)
		require.NoError(t, postgres.Migrate(t.Context(), db, nil))
		locktest.Unlock(t, locktest.Lock(t, queuedMutex(t, c, "job").Lock))
	}
}

func testRecipePrivileges(t *testing.T, url string) {
	admin := openDB(t, url)
	as := func(role string) string { return strings.Replace(url, "://postgres@", "://"+role+"@", 1) }
	exec(t, admin, "REVOKE CREATE ON SCHEMA public FROM PUBLIC", "CREATE ROLE app LOGIN", "CREATE ROLE viewer LOGIN", "CREATE ROLE leases LOGIN")
	_, err := postgres.Dial(t.Context(), as("app"), nil)
	require.ErrorContains(t, err, "lockctl schema")
	require.NoError(t, postgres.MigrateLeases(t.Context(), admin, nil))
	exec(t, admin, "GRANT SELECT, INSERT, UPDATE ON distributed_locks TO leases")
	_, err = postgres.Dial(t.Context(), as("leases"), nil)
	require.ErrorIs(t, err, recipes.ErrDenied)
	require.ErrorIs(t, err, recipes.ErrNoStore)
	require.ErrorContains(t, err, "lockctl schema")
	require.NotContains(t, err.Error(), "\n")

	exec(t, admin, "REVOKE ALL ON distributed_locks FROM leases") // or the new tables would inherit the grants
	require.NoError(t, postgres.Migrate(t.Context(), admin, nil))
	exec(t, admin, "GRANT SELECT, INSERT, UPDATE ON distributed_locks TO leases")
	grants := documentedGrants("app", permission.Locks)
	exec(t, admin, grants[:len(grants)-1]...) // all but the sequence
	require.ErrorIs(t, dialRecipes(t, as("app"), nil).Connect(t.Context()), recipes.ErrDenied)
	exec(t, admin, grants...)
	exec(t, admin, documentedGrants("viewer", permission.View)...)
	app := dialRecipes(t, as("app"), nil)
	useEveryFunction(t, app, dialRecipes(t, as("app"), nil))
	exec(t, openDB(t, as("app")), "SELECT distributed_locks_v1_prune()")
	hold := locktest.Lock(t, queuedMutex(t, app, "job").Lock)

	viewer := dialRecipes(t, as("viewer"), existing)
	suite.WaitForEntries(t, viewer, "job", 1)
	_, err = queuedMutex(t, viewer, "other").Lock(t.Context())
	require.ErrorIs(t, err, recipes.ErrDenied)

	_, err = postgres.Dial(t.Context(), as("leases"), nil)
	require.ErrorIs(t, err, recipes.ErrDenied)
	leases, err := postgres.DialLeases(t.Context(), as("leases"), nil)
	require.NoError(t, err)
	defer func() { require.NoError(t, leases.Close()) }()
	m, err := leases.Mutex("job", nil)
	require.NoError(t, err)
	_, err = m.TryLock(t.Context())
	require.ErrorIs(t, err, recipes.ErrHeld)
	locktest.Unlock(t, hold)
	locktest.Unlock(t, locktest.Lock(t, m.TryLock))
}

// testTwoSpellings checks that the functions do not resolve tables through their caller's search_path.
func testTwoSpellings(t *testing.T, url string) {
	exec(t, openDB(t, url), "CREATE SCHEMA web")
	unqualified := dialRecipes(t, url+"&search_path=web", nil)
	tenant := dialRecipes(t, url+"&table=public.distributed_locks", nil)
	locktest.Lock(t, queuedMutex(t, tenant, "job").Lock)
	useEveryFunction(t, unqualified, dialRecipes(t, url+"&table=web.Distributed_Locks", existing))
}

// testOldestLockTable checks that a guard blocks a takeover on a table that was created without the unique index.
func testOldestLockTable(t *testing.T, url string) {
	db := openDB(t, url)
	exec(t, db, postgres.DDL("distributed_locks"), "ALTER TABLE distributed_locks DROP CONSTRAINT distributed_locks_name_token_key",
		postgres.RecipesDDL("distributed_locks"))
	hold := locktest.Lock(t, queuedMutex(t, dialRecipes(t, url, existing), "job").Lock)
	tx, err := db.BeginTx(t.Context(), nil)
	require.NoError(t, err)
	require.NoError(t, postgres.Guard(t.Context(), tx, hold, nil))
	_, err = db.ExecContext(t.Context(), "SET LOCAL lock_timeout = 10; UPDATE distributed_locks SET token = token + 1")
	require.ErrorContains(t, err, "lock timeout")
	require.NoError(t, tx.Commit())
}

func testStrictIsolation(t *testing.T, url string) {
	url += "&default_transaction_isolation=serializable"
	useEveryFunction(t, dialRecipes(t, url, nil), dialRecipes(t, url, nil))
}

func testOwnPool(t *testing.T, url string) {
	db := openDB(t, url)
	db.SetMaxOpenConns(1)
	c, err := postgres.Open(db, nil)
	require.NoError(t, err)
	_, err = queuedMutex(t, c, "job").Lock(t.Context())
	require.ErrorIs(t, err, recipes.ErrNoStore)
	require.ErrorContains(t, err, "Migrate")
	require.NoError(t, postgres.Migrate(t.Context(), db, nil))
	useEveryFunction(t, c, c)
	require.NoError(t, c.Close())
	require.NoError(t, db.PingContext(context.Background()), "the pool stays open")
}
