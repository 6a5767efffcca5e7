package mysql_test

import (
	"database/sql"
	"fmt"
	"net/url"
	"regexp"
	"strings"
	"sync"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/permission"
	"github.com/lockctl/lockctl/internal/testing/locktest"
	"github.com/lockctl/lockctl/internal/testing/mariaserver"
	"github.com/lockctl/lockctl/internal/testing/soak"
	"github.com/lockctl/lockctl/internal/testing/suite"
	"github.com/lockctl/lockctl/internal/testing/testwait"
	"github.com/lockctl/lockctl/internal/txstore"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/sqldb"
	"github.com/lockctl/lockctl/sqldb/mysql"
)

var existing = &sqldb.Options{Existing: true}

// A testDB is an empty database for one test.
type testDB struct {
	server *mariaserver.Server
	name   string
	admin  *sql.DB
}

func newTestDB(t *testing.T, server *mariaserver.Server) testDB {
	name := server.Database(t)
	return testDB{server, name, openAsRoot(t, server, name)}
}

// runEach runs tests in parallel, each with its own database on one server.
func runEach(t *testing.T, tests map[string]func(*testing.T, testDB)) {
	server := mariaserver.Start(t, largeServer...)
	for name, test := range tests {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			test(t, newTestDB(t, server))
		})
	}
}

func (d testDB) url(user string, params ...string) string {
	return "mysql://" + user + "@" + d.server.Addr() + "/" + d.name + "?" + strings.Join(params, "&")
}

func (d testDB) count(t *testing.T, from string) (n int) {
	t.Helper()
	require.NoError(t, d.admin.QueryRowContext(t.Context(), "SELECT COUNT(*) FROM "+from).Scan(&n))
	return n
}

func (d testDB) ops(t *testing.T, user string) txstore.Ops {
	t.Helper()
	backend, err := mysql.Backend(d.url(user), "")
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, backend.Leaser.Close()) })
	return backend.Ops
}

// patient returns a copy of o that tolerates the creation of tables on a busy machine.
func patient(o *sqldb.Options) *sqldb.Options {
	var copied sqldb.Options
	if o != nil {
		copied = *o
	}
	copied.Lease.Client.ConnectTimeout = testwait.Timeout
	return &copied
}

func dialRecipes(t *testing.T, url string, o *sqldb.Options) *recipes.Client {
	t.Helper()
	c, err := mysql.Dial(t.Context(), url, quietly(t, url, patient(o)))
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

// useRecipes hands a lock from a to b, and passes work items between them.
func useRecipes(t *testing.T, a, b *recipes.Client) {
	t.Helper()
	const name, text = "é🔒'\\", "ü🔑'\\"
	ctx := testwait.Context(t)
	hold := locktest.Lock(t, queuedMutex(t, a, name).Lock)
	require.NoError(t, hold.Publish(ctx, text))
	waiter := locktest.Async(ctx, queuedMutex(t, b, name).Lock)
	suite.WaitForEntries(t, a, name, 2)
	objects, err := b.Objects(ctx, recipes.Filter{})
	require.NoError(t, err)
	require.NotEmpty(t, objects)
	locktest.Unlock(t, hold)
	locktest.Unlock(t, waiter.Granted(t))

	producer, err := recipes.NewQueue[string](a, "mail", nil)
	require.NoError(t, err)
	worker, err := recipes.NewQueue[string](b, "mail", nil)
	require.NoError(t, err)
	taken := locktest.Async(ctx, worker.Take)
	_, err = producer.Put(ctx, text, nil)
	require.NoError(t, err)
	require.Equal(t, text, taken.Granted(t).Value)
	require.NoError(t, taken.Granted(t).Ack(ctx))
}

func TestRecipesSetup(t *testing.T) {
	t.Parallel()
	runEach(t, map[string]func(*testing.T, testDB){
		"concurrent first use":     testConcurrentFirstUse,
		"interrupted first use":    testInterruptedFirstUse,
		"dropped tables":           testDroppedTables,
		"restore without routines": testRestoreWithoutRoutines,
		"printed DDL":              testPrintedDDL,
		"taken name":               testTakenName,
		"privileges":               testRecipePrivileges,
		"session settings":         testSessionSettings,
		"own pool":                 testOwnPool,
	})
}

func testConcurrentFirstUse(t *testing.T, d testDB) {
	_, err := mysql.Dial(t.Context(), d.url("root"), existing)
	require.ErrorIs(t, err, recipes.ErrNoStore)
	require.Zero(t, d.count(t, "information_schema.tables WHERE table_schema = DATABASE()"))
	var wg sync.WaitGroup
	for range 6 {
		wg.Go(func() {
			if c, err := mysql.Dial(t.Context(), d.url("root"), patient(nil)); assert.NoError(t, err) {
				m := queuedMutex(t, c, "first")
				if hold, err := m.Lock(t.Context()); assert.NoError(t, err) {
					assert.NoError(t, hold.Unlock(t.Context()))
				}
				assert.NoError(t, c.Close())
			}
		})
	}
	wg.Wait()
	c := dialRecipes(t, d.url("root"), existing)
	useRecipes(t, c, c)
}

// testInterruptedFirstUse checks that no incomplete set of procedures passes for a complete schema, and that Dial
// completes one.
func testInterruptedFirstUse(t *testing.T, d testDB) {
	d.admin.SetMaxOpenConns(1) // some statements depend on session variables
	for table, stop := range map[string]func(n int) int{"early": func(n int) int { return n / 3 }, "late": func(n int) int { return n - 2 }} {
		exec(t, d.admin, mysql.DDL(table))
		statements := mysql.RecipesStatements(table)
		for _, statement := range statements[:stop(len(statements))] {
			exec(t, d.admin, statement)
			_, err := mysql.Dial(t.Context(), d.url("root", "table="+table), patient(existing))
			require.ErrorIs(t, err, recipes.ErrNoStore, statement)
		}
		c := dialRecipes(t, d.url("root", "table="+table), nil)
		useRecipes(t, c, c)
	}
}

// testRestoreWithoutRoutines checks that a reader is not led to believe that there is no data.
func testRestoreWithoutRoutines(t *testing.T, d testDB) {
	register, err := recipes.NewRegister[int](dialRecipes(t, d.url("root"), nil), "kept")
	require.NoError(t, err)
	_, err = register.CompareAndSwap(t.Context(), 0, 42)
	require.NoError(t, err)
	exec(t, d.admin, "DROP PROCEDURE distributed_locks_v2_read")
	_, err = mysql.Dial(t.Context(), d.url("root"), patient(existing))
	require.ErrorContains(t, err, "--routines")
	require.NotErrorIs(t, err, recipes.ErrNoStore)
}

// testDroppedTables leaves only the procedures, and checks that fencing tokens keep increasing.
func testDroppedTables(t *testing.T, d testDB) {
	first := locktest.Lock(t, queuedMutex(t, dialRecipes(t, d.url("root", "ttl=1h"), nil), "job").Lock)
	for _, suffix := range []string{"", "_sessions", "_lanes", "_entries", "_members", "_changes", "_revision", "_staged"} {
		exec(t, d.admin, "DROP TABLE distributed_locks"+suffix)
	}
	require.Zero(t, d.count(t, "information_schema.tables WHERE table_schema = DATABASE()"))
	_, err := mysql.Dial(t.Context(), d.url("root"), existing)
	require.ErrorIs(t, err, recipes.ErrNoStore)
	second := locktest.Lock(t, queuedMutex(t, dialRecipes(t, d.url("root"), nil), "job").Lock)
	require.Greater(t, second.Token(), first.Token())
}

func testTakenName(t *testing.T, d testDB) {
	exec(t, d.admin, "CREATE TABLE app_sessions (id VARCHAR(64) PRIMARY KEY, data TEXT, expires BIGINT)")
	_, err := mysql.Dial(t.Context(), d.url("root", "table=app"), nil)
	require.ErrorIs(t, err, recipes.ErrInvalid)
	require.ErrorContains(t, err, "app_sessions already exists")
	require.ErrorContains(t, d.server.TryShell(t, d.name, mysql.RecipesDDL("app")), "app_sessions is not a table of lockctl")
	require.Zero(t, d.count(t, "information_schema.tables WHERE table_schema = DATABASE() AND table_name = 'app_entries'"))
}

func testPrintedDDL(t *testing.T, d testDB) {
	table := d.name + "." + strings.Repeat("x", 48)
	d.server.Shell(t, "mysql", mysql.RecipesDDL(table))
	c := dialRecipes(t, d.url("root", "table="+table), existing)
	hold := locktest.Lock(t, queuedMutex(t, c, "held").Lock)

	var version string
	var args []string
	require.NoError(t, d.admin.QueryRow("SELECT VERSION()").Scan(&version))
	if regexp.MustCompile(`^8\.0\.(1\d|2[0-8])\b`).MatchString(version) {
		args = []string{"--force"}
	}
	exec(t, d.admin, "ALTER TABLE "+table+" DROP KEY held, DROP KEY holder") // as in an older table
	d.server.Shell(t, d.name, mysql.RecipesDDL(table), args...)
	require.Equal(t, 2, d.count(t, "information_schema.statistics WHERE table_schema = DATABASE() "+
		"AND index_name IN ('held', 'holder') AND seq_in_index = 1"))
	useRecipes(t, c, c)
	locktest.Unlock(t, hold)
}

// watchRelease checks that a client's watch reports the release of a lock.
func watchRelease(t *testing.T, c *recipes.Client, release func()) {
	t.Helper()
	release = sync.OnceFunc(release)
	for change, err := range c.Watch(testwait.Context(t), recipes.Filter{}) {
		require.NoError(t, err)
		if change.Kind == recipes.ObjectChanged && change.Object.Gone() {
			return
		}
		release()
	}
	t.Fatal("the watch did not report the release")
}

func testRecipePrivileges(t *testing.T, d testDB) {
	require.NoError(t, mysql.MigrateLeases(t.Context(), d.admin, nil))
	exec(t, d.admin, "CREATE USER leases", "GRANT SELECT, INSERT, UPDATE ON distributed_locks TO leases")
	for user, use := range map[string]permission.Use{"app": permission.Locks, "viewer": permission.View, "installer": permission.Setup} {
		d.createUser(t, user, permission.MySQL(false).Needs(use))
	}
	requireDenied := func(user string, o *sqldb.Options) {
		_, err := mysql.Dial(t.Context(), d.url(user), o)
		require.ErrorIs(t, err, recipes.ErrDenied, user)
		require.ErrorIs(t, err, recipes.ErrNoStore, user)
		require.ErrorContains(t, err, sqldb.SchemaAdvice)
		require.ErrorContains(t, err, "leases=true")
		require.NotContains(t, err.Error(), "\n")
	}
	requireDenied("leases", nil)
	requireDenied("app", nil)
	dialRecipes(t, d.url("installer"), nil) // who cannot pass on the lock table's grants
	requireDenied("leases", nil)
	requireDenied("leases", existing)

	app := dialRecipes(t, d.url("app"), nil)
	useRecipes(t, app, dialRecipes(t, d.url("app"), nil))
	require.NoError(t, d.ops(t, "app").Prune(t.Context()))
	hold := locktest.Lock(t, queuedMutex(t, app, "job").Lock)
	plain := newMutex(t, dial(t, d.url("leases")), "job")
	_, err := plain.TryLock(t.Context())
	require.ErrorIs(t, err, recipes.ErrHeld)

	exec(t, d.admin, "INSERT INTO distributed_locks_sessions VALUES ('expired', 1, 1)") // which the viewer cannot remove
	viewer := dialRecipes(t, d.url("viewer"), existing)
	suite.WaitForEntries(t, viewer, "job", 1)
	_, err = queuedMutex(t, viewer, "other").Lock(t.Context())
	require.ErrorIs(t, err, recipes.ErrDenied)
	watchRelease(t, viewer, func() { locktest.Unlock(t, hold) })
	locktest.Unlock(t, locktest.Lock(t, plain.TryLock))
}

// testSessionSettings pairs a client that has unusual settings with one that has none. In a soak run, each also creates
// its own procedures.
func testSessionSettings(t *testing.T, d testDB) {
	isolation := "transaction_isolation"
	if mariaserver.IsMariaDB(t) {
		isolation = "tx_isolation"
	}
	cases := []string{
		"charset=latin1", "collation=utf8mb4_bin", "time_zone=-11:00", "sql_safe_updates=1", "completion_type=1", "clientFoundRows=true",
		"sql_select_limit=1", isolation + "=%27SERIALIZABLE%27", isolation + "=%27READ-UNCOMMITTED%27",
	}
	for _, mode := range sqlModes(t) {
		cases = append(cases, "sql_mode="+url.QueryEscape("'"+mode+"'"))
	}
	for i, setting := range cases {
		t.Run(setting, func(t *testing.T) {
			table := "table=" + soak.Or("shared", fmt.Sprint("own", i))
			if strings.Contains(setting, "EMPTY_STRING") { // the mode that would change the procedures the most
				table = "table=nulls"
			}
			unusual, plain := dialRecipes(t, d.url("root", table, setting), nil), dialRecipes(t, d.url("root", table), nil)
			useRecipes(t, unusual, plain)
			useRecipes(t, plain, unusual)
		})
	}
}

func testOwnPool(t *testing.T, d testDB) {
	db := openAsRoot(t, d.server, d.name+"?innodb_lock_wait_timeout=77&parseTime=true")
	db.SetMaxOpenConns(1)
	c, err := mysql.Open(db, nil)
	require.NoError(t, err)
	_, err = queuedMutex(t, c, "job").Lock(t.Context())
	require.ErrorIs(t, err, recipes.ErrNoStore)
	require.ErrorContains(t, err, "Migrate")
	settings := func() (s string) {
		require.NoError(t, db.QueryRow("SELECT CONCAT_WS(' ', @@innodb_lock_wait_timeout, @@lock_wait_timeout, @@sql_mode)").Scan(&s))
		return s
	}
	before := settings()
	require.NoError(t, mysql.Migrate(t.Context(), db, nil))
	useRecipes(t, c, c)
	require.NoError(t, c.Close())
	require.Equal(t, before, settings(), "the pool stays open and unchanged")
}

// requireOnlyLeases checks that a server is refused for recipes, with an error that names the reason.
func requireOnlyLeases(t *testing.T, url string, db *sql.DB, reason string) {
	t.Helper()
	_, dialErr := mysql.Dial(t.Context(), url, nil)
	c, err := mysql.Open(db, nil)
	require.NoError(t, err)
	defer func() { require.NoError(t, c.Close()) }()
	_, lockErr := queuedMutex(t, c, "refused").Lock(testwait.Context(t))
	for _, err := range []error{dialErr, lockErr, mysql.Migrate(t.Context(), db, nil)} {
		require.ErrorIs(t, err, recipes.ErrInvalid)
		require.ErrorContains(t, err, "leases=true")
		require.ErrorContains(t, err, reason)
	}
	locktest.Unlock(t, locktest.Lock(t, newMutex(t, dial(t, url), "refused").Lock))
}

// TestRecipesWithReplicationSettings changes global variables, so its parts run in sequence.
func TestRecipesWithReplicationSettings(t *testing.T) {
	t.Parallel()
	server := mariaserver.Start(t, "--log-bin=binlog", "--server-id=1", "--sync-binlog=0")
	server.Exec(t, "CREATE USER ann", "SET GLOBAL binlog_format = 'STATEMENT'") // root is exempt from read_only
	d := newTestDB(t, server)
	requireOnlyLeases(t, d.url("root"), d.admin, "binlog_format")

	for _, format := range []string{"MIXED", "ROW"} {
		server.Exec(t, "SET GLOBAL binlog_format = '"+format+"'")
		d = newTestDB(t, server)
		server.Exec(t, "GRANT ALL ON "+d.name+".* TO ann")
		c := dialRecipes(t, d.url("ann"), nil)
		useRecipes(t, c, c)
		require.NoError(t, c.Close())
	}

	hold := locktest.Lock(t, queuedMutex(t, dialRecipes(t, d.url("root"), nil), "job").Lock)
	server.Exec(t, "SET GLOBAL read_only = ON")
	exec(t, d.admin, "INSERT INTO distributed_locks_sessions VALUES ('expired', 1, 1)")
	viewer := dialRecipes(t, d.url("ann"), nil)
	suite.WaitForEntries(t, viewer, "job", 1)
	require.ErrorIs(t, d.ops(t, "ann").OpenSession(t.Context(), "refused", testwait.Timeout), sqldb.ErrReadOnly)
	watchRelease(t, viewer, func() { locktest.Unlock(t, hold) })
	_, err := mysql.Dial(t.Context(), d.url("ann", "table=missing"), nil)
	require.ErrorContains(t, err, "writable primary")
}
