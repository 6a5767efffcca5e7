package mysql_test

import (
	"cmp"
	"context"
	"database/sql"
	"errors"
	"fmt"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/locktest"
	"github.com/lockctl/lockctl/internal/testing/mariaserver"
	"github.com/lockctl/lockctl/internal/testing/quiet"
	"github.com/lockctl/lockctl/internal/testing/suite"
	"github.com/lockctl/lockctl/internal/testing/testwait"
	"github.com/lockctl/lockctl/internal/testing/tier"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/sqldb"
	"github.com/lockctl/lockctl/sqldb/mysql"
	"github.com/lockctl/lockctl/sqldb/sqldbtest"
)

func TestMain(m *testing.M) { sqldbtest.Main(m, mysql.DialLeases) }

// openAsRoot opens a database, whose name may be followed by DSN parameters.
func openAsRoot(t testing.TB, server *mariaserver.Server, database string) *sql.DB {
	t.Helper()
	db, err := sql.Open("mysql", "root@tcp("+server.Addr()+")/"+database)
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, db.Close()) })
	return db
}

func exec(t testing.TB, db *sql.DB, statements ...string) {
	t.Helper()
	for _, statement := range statements {
		_, err := db.Exec(statement)
		require.NoError(t, err)
	}
}

// quietly returns a copy of o with the timers of package quiet.
func quietly(t testing.TB, url string, o *sqldb.Options) *sqldb.Options {
	t.Helper()
	copied := *cmp.Or(o, &sqldb.Options{})
	copied.Lease = quiet.Lease(t, url, copied.Lease)
	return &copied
}

func dial(t testing.TB, url string) *recipes.LeaseClient {
	t.Helper()
	c, err := mysql.DialLeases(testwait.Context(t), url, quietly(t, url, nil))
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, c.Close()) })
	return c
}

func newMutex(t testing.TB, c *recipes.LeaseClient, name string) *recipes.LeaseMutex {
	t.Helper()
	m, err := c.Mutex(name, nil)
	require.NoError(t, err)
	return m
}

func TestConformance(t *testing.T) {
	t.Parallel()
	server := mariaserver.Start(t)
	name := server.Database(t)
	session := ""
	if mariaserver.IsMariaDB(t) {
		session = "?innodb_snapshot_isolation=1" // the default since MariaDB 11.6
	}
	// The tests of lost replies need the write to be the first request, and an administrator's client checks read_only before it.
	require.NoError(t, server.CreateUser("conformance", name))
	sqldbtest.Run(t, sqldbtest.Database{
		Addr: server.Addr(),
		Dial: func(ctx context.Context, addr string, o *sqldb.Options) (*recipes.LeaseClient, error) {
			return mysql.DialLeases(ctx, "mysql://conformance@"+addr+"/"+name, o)
		},
		URL:            "mysql://root@" + server.Addr() + "/" + name,
		Restart:        server.Restart,
		Open:           func(t testing.TB) *sql.DB { return openAsRoot(t, server, name+session) },
		Client:         mysql.OpenLeases,
		Migrate:        mysql.MigrateLeases,
		Guard:          mysql.Guard,
		GuardTx:        mysql.GuardTx,
		Unindex:        "ALTER TABLE old DROP KEY holder",
		GuardStatement: mysql.Dialect().Guard,
		Listing: sqldbtest.Listing{
			Page: "mysql.md", Unindex: "ALTER TABLE listed DROP KEY held",
			Examined: func(t *testing.T) int { return rowsExamined(t, openAsRoot(t, server, name)) },
		},
		Rights: sqldbtest.Rights{
			User: "CREATE USER %s", OnTable: "GRANT %s ON %s TO %s",
			Open: func(user string) (*sql.DB, error) { return sql.Open("mysql", user+"@tcp("+server.Addr()+")/"+name) },
		},
		Rubbish: []string{
			`SET SESSION sql_mode = ''`,
			`ALTER TABLE rubbish MODIFY id VARCHAR(64), MODIFY token BIGINT, MODIFY locked_by MEDIUMTEXT, MODIFY locked_at DATETIME(6), MODIFY expires_at DATETIME(6)`,
			`INSERT INTO rubbish VALUES
				('held late', 'x', 5, 'by hand', '9999-12-31', '9999-12-31'), ('held zeros', 'x', 5, '', '0000-00-00', '9999-12-31'),
				('held nulls', 'x', NULL, NULL, NULL, NULL), ('held long', 'x', -5, REPEAT('x', 300000), '0001-01-01', '9999-12-31'),
				(CONCAT('held ', 0xFF00), 'x', 1, '', NOW(), '9999-12-31'), (REPEAT('held', 128), 'x', 1, '', NOW(), '9999-12-31'),
				('free nulls', NULL, NULL, NULL, NULL, NULL), ('free negative', '', -5, '', NOW(), '0000-00-00'),
				('free zeros', 'x', 0, '{"kind":', '0000-00-00', '0000-00-00'), ('full', '', 9223372036854775807, '', '2000-01-01', '2000-01-01')`,
		},
	})
}

// rowsExamined implements sqldbtest.Listing.Examined.
func rowsExamined(t *testing.T, db *sql.DB) (examined int) {
	db.SetMaxOpenConns(1)               // the counters belong to the session
	exec(t, db, "ANALYZE TABLE listed") // as InnoDB would within seconds
	exec(t, db, "FLUSH STATUS")
	c, err := mysql.OpenLeases(db, &sqldb.Options{Table: "listed"})
	require.NoError(t, err)
	defer func() { require.NoError(t, c.Close()) }()
	_, err = c.Objects(t.Context(), recipes.Filter{})
	require.NoError(t, err)
	rows, err := db.QueryContext(t.Context(), "SHOW SESSION STATUS LIKE 'Handler_read%'")
	require.NoError(t, err)
	defer rows.Close()
	for rows.Next() {
		var n int
		require.NoError(t, rows.Scan(new(string), &n))
		examined += n
	}
	require.NoError(t, rows.Err())
	return examined
}

func TestPruneInEverySQLMode(t *testing.T) {
	t.Parallel()
	server := mariaserver.Start(t)
	for _, mode := range sqlModes(t) {
		database := server.Database(t)
		c := dial(t, "mysql://root@"+server.Addr()+"/"+database+"?table="+database+".locks&sql_mode="+url.QueryEscape("'"+mode+"'"))
		exec(t, openAsRoot(t, server, database), `INSERT INTO locks VALUES ('released', '', 7, '', '2001-01-01', '2001-01-01'),
			(CONCAT('crashed', 0xFF), 'x', 7, '', '2001-01-01', '2001-01-01'), ('held', 'x', 7, '', '2001-01-01', '2999-01-01')`)
		_, err := c.Prune(testwait.Context(t), nil)
		require.ErrorIs(t, err, recipes.ErrInvalid, "the trigger must not be added automatically")
		_, trigger, _ := strings.Cut(err.Error(), "CREATE TRIGGER")
		exec(t, openAsRoot(t, server, database), "CREATE TRIGGER"+trigger)
		removed, err := c.Prune(testwait.Context(t), nil)
		require.NoError(t, err, mode)
		require.Equal(t, 2, removed, mode)
	}
}

func TestTriggerWithoutDefinerIsDenied(t *testing.T) {
	t.Parallel()
	server := mariaserver.Start(t)
	database := server.Database(t)
	m, err := dial(t, "mysql://root@"+server.Addr()+"/"+database).Mutex("orphaned", nil)
	require.NoError(t, err)
	exec(t, openAsRoot(t, server, database),
		"CREATE DEFINER = dropped TRIGGER orphan BEFORE INSERT ON distributed_locks FOR EACH ROW SET NEW.token = NEW.token")
	_, err = m.Lock(testwait.Context(t))
	require.ErrorIs(t, err, recipes.ErrDenied)
}

// sqlModes returns the server's modes that could change the meaning of the driver's statements.
func sqlModes(t *testing.T) []string {
	modes := []string{"ANSI", "TRADITIONAL", "NO_BACKSLASH_ESCAPES", "PAD_CHAR_TO_FULL_LENGTH", ""}
	if mariaserver.IsMariaDB(t) {
		modes = append(modes, "ORACLE", "SIMULTANEOUS_ASSIGNMENT", "EMPTY_STRING_IS_NULL")
	}
	return modes
}

func TestReacquireInEverySQLMode(t *testing.T) {
	t.Parallel()
	server := mariaserver.Start(t)
	for _, mode := range sqlModes(t) {
		t.Run(mode, func(t *testing.T) {
			t.Parallel()
			dbURL := "mysql://root@" + server.Addr() + "/" + server.Database(t) + "?sql_mode=" + url.QueryEscape("'"+mode+"'")
			a, b := newMutex(t, dial(t, dbURL), "job"), newMutex(t, dial(t, dbURL), "job")
			for range 2 {
				for _, m := range []struct{ holder, other *recipes.LeaseMutex }{{a, b}, {b, a}} {
					hold := locktest.Lock(t, m.holder.Lock)
					_, err := m.other.TryLock(testwait.Context(t))
					require.ErrorIs(t, err, recipes.ErrHeld)
					require.NoError(t, hold.Unlock(testwait.Context(t)))
				}
			}
		})
	}
}

// TestRotatedPasswordIsUsed changes the password, in its file and on the server, while a lock is held.
func TestRotatedPasswordIsUsed(t *testing.T) {
	t.Parallel()
	server := mariaserver.Start(t)
	name := server.Database(t)
	admin := openAsRoot(t, server, name)
	file := filepath.Join(t.TempDir(), "password")
	set := func(password string, statements ...string) {
		require.NoError(t, os.WriteFile(file, []byte(password+"\n"), 0o600))
		exec(t, admin, statements...)
	}
	set("secret", "CREATE USER ann IDENTIFIED BY 'secret'", "GRANT ALL ON *.* TO ann")
	c := dial(t, "mysql://ann@"+server.Addr()+"/"+name+"?password-file="+file)
	h := locktest.Lock(t, newMutex(t, c, "job").Lock)
	set("another", "ALTER USER ann IDENTIFIED BY 'another'")
	var connections string
	require.NoError(t, admin.QueryRow("SELECT GROUP_CONCAT(id) FROM information_schema.processlist WHERE user = 'ann'").Scan(&connections))
	for id := range strings.SplitSeq(connections, ",") {
		exec(t, admin, "KILL "+id)
	}
	require.NoError(t, h.Unlock(testwait.Context(t)))
}

func TestClientFollowsFailover(t *testing.T) {
	t.Parallel()
	former, next := mariaserver.Start(t), mariaserver.Start(t)
	name := former.Database(t)
	require.Equal(t, name, next.Database(t))
	for _, server := range []*mariaserver.Server{former, next} {
		exec(t, openAsRoot(t, server, name), "CREATE USER ann", "GRANT ALL ON "+name+".* TO ann") // root is exempt from read_only
	}
	sqldbtest.Failover{
		Old: former.Addr(), New: next.Addr(),
		Dial: func(t testing.TB, addr string) *recipes.LeaseClient {
			return dial(t, "mysql://ann@"+addr+"/"+name)
		},
		Open: func(t testing.TB, addr string) *recipes.LeaseClient {
			db, err := sql.Open("mysql", "ann@tcp("+addr+")/"+name)
			require.NoError(t, err)
			c, err := mysql.OpenLeases(db, nil)
			require.NoError(t, err)
			t.Cleanup(func() { require.NoError(t, errors.Join(c.Close(), db.Close())) })
			return c
		},
		Demote: func(t testing.TB) { exec(t, openAsRoot(t, former, name), "SET GLOBAL read_only = ON") },
	}.Run(t)
}

// A cluster is a database on two writable nodes.
type cluster struct {
	urls    []string
	dbs     []*sql.DB
	clients []*recipes.LeaseClient
}

func startCluster(t *testing.T) *cluster {
	t.Helper()
	nodes := mariaserver.StartCluster(t, 2)
	name := nodes[0].Database(t)
	c := &cluster{}
	for _, node := range nodes {
		db := openAsRoot(t, node, name)
		testwait.Eventually(t, "the database on each node", func() bool { return db.Ping() == nil })
		c.urls, c.dbs = append(c.urls, "mysql://root@"+node.Addr()+"/"+name), append(c.dbs, db)
	}
	exec(t, c.dbs[0], "CREATE TABLE work (value INTEGER PRIMARY KEY)")
	return c
}

// withClients returns a copy of the cluster with a new client on each node.
func (c cluster) withClients(t *testing.T, ttl time.Duration) *cluster {
	t.Helper()
	c.clients = nil
	for _, url := range c.urls {
		client, err := mysql.DialLeases(testwait.Context(t), url+"?ttl="+quiet.SessionTTL(t, ttl).String(), nil)
		require.NoError(t, err)
		t.Cleanup(func() { _ = client.Close() }) // fails for a client that is blocked
		c.clients = append(c.clients, client)
	}
	return &c
}

// lock acquires the named lock on a node.
func (c *cluster) lock(t *testing.T, node int, name string) *recipes.Hold {
	t.Helper()
	return locktest.Lock(t, newMutex(t, c.clients[node], name).Lock)
}

// beginWrite starts a transaction on a node and inserts a value.
func (c *cluster) beginWrite(t *testing.T, node, value int) *sql.Tx {
	t.Helper()
	tx, err := c.dbs[node].Begin()
	require.NoError(t, err)
	_, err = tx.Exec("INSERT INTO work VALUES (?)", value)
	require.NoError(t, err)
	return tx
}

func TestMultiPrimaryCluster(t *testing.T) {
	t.Parallel()
	c := startCluster(t)
	t.Run("takeover aborts guarded transaction", func(t *testing.T) {
		tier.RealTime(t)
		testTakeoverAbortsGuardedTx(t, c.withClients(t, suite.ShortTTL))
	})
	t.Run("guard on lagging node", func(t *testing.T) { testGuardOnLaggingNode(t, c.withClients(t, quiet.TTL)) })
	t.Run("recipes are refused", func(t *testing.T) { requireOnlyLeases(t, c.urls[0], c.dbs[0], "Galera") })
	t.Run("conflicts", func(t *testing.T) {
		var clients []*recipes.LeaseClient
		sqldbtest.Conflicts(t, func(testing.TB) *recipes.LeaseClient {
			if len(clients) == 0 {
				clients = c.withClients(t, quiet.TTL).clients // one on each node
			}
			next := clients[0]
			clients = clients[1:]
			return next
		})
	})
}

// testTakeoverAbortsGuardedTx checks that a guarded transaction cannot commit after another node has granted the lock
// to a different client.
func testTakeoverAbortsGuardedTx(t *testing.T, c *cluster) {
	hold := c.lock(t, 0, "job")
	tx := c.beginWrite(t, 0, 1)
	require.NoError(t, mysql.Guard(testwait.Context(t), tx, hold, nil))
	next := c.lock(t, 1, "job") // the first holder's renewals are blocked by its own transaction
	require.Greater(t, next.Token(), hold.Token())
	require.Error(t, tx.Commit())

	tx = c.beginWrite(t, 1, 1)
	require.NoError(t, mysql.Guard(testwait.Context(t), tx, next, nil))
	require.NoError(t, tx.Commit())
	require.NoError(t, next.Unlock(testwait.Context(t)))
}

// testGuardOnLaggingNode checks that a former holder cannot commit a guarded transaction on a node that has not applied
// the takeover yet. An earlier, large transaction makes the node lag.
func testGuardOnLaggingNode(t *testing.T, c *cluster) {
	exec(t, c.dbs[1], "CREATE TABLE large (n INTEGER PRIMARY KEY, text TEXT)")
	for value, rows := 10, 100_000; ; value, rows = value+1, 2*rows {
		name := fmt.Sprint("job ", value)
		hold := c.lock(t, 0, name)
		var entry recipes.Entry
		testwait.Eventually(t, "the other node to replicate the lock", func() bool {
			object, err := c.clients[1].Inspect(testwait.Context(t), name)
			require.NoError(t, err)
			if object.Gone() {
				return false
			}
			entry = object.Entries[0]
			return true
		})
		exec(t, c.dbs[1], "REPLACE INTO large SELECT seq, REPEAT('x', 100) FROM seq_1_to_"+fmt.Sprint(rows))
		require.NoError(t, c.clients[1].BreakNow(testwait.Context(t), name, entry))
		next := c.lock(t, 1, name)

		tx := c.beginWrite(t, 0, value)
		guardErr := mysql.Guard(testwait.Context(t), tx, hold, nil)
		if guardErr == nil { // the node was lagging
			require.Error(t, tx.Commit(), "another client held the lock")
			require.NoError(t, next.Unlock(testwait.Context(t)))
			return
		}
		t.Logf("%d rows were too few: %v", rows, guardErr)
		_ = tx.Rollback()
		require.Less(t, rows, 10_000_000)
	}
}

func TestDocsShowDDL(t *testing.T) {
	t.Parallel()
	sqldbtest.Page(t, "mysql.md", mysql.DDL)
}
