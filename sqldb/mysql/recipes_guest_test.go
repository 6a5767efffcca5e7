package mysql_test

import (
	"database/sql"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/locktest"
	"github.com/lockctl/lockctl/internal/testing/suite"
	"github.com/lockctl/lockctl/internal/testing/testwait"
	"github.com/lockctl/lockctl/internal/txstore"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/driver"
	"github.com/lockctl/lockctl/sqldb/mysql"
)

// TestRecipesAsGuest checks how the procedures share the database with each other and with other transactions.
func TestRecipesAsGuest(t *testing.T) {
	t.Parallel()
	runEach(t, map[string]func(*testing.T, testDB){
		"tables stay small":           testTablesStaySmall,
		"lost writes expire a cursor": testLostWritesExpireCursor,
		"deleted session":             testDeletedSessionIsReaped,
		"renewals skip the counter":   testRenewalsSkipCounter,
		"guard spares the counter":    testGuardSparesCounter,
		"release next to a guard":     testReleaseNextToGuard,
		"break of a guarded lock":     testBreakOfGuardedLock,
		"killed query":                testKilledQuery,
	})
}

var everything = driver.Scope{Prefix: true}

func cursorOf(t *testing.T, ops txstore.Ops) string {
	t.Helper()
	snapshot, err := ops.Read(t.Context(), everything)
	require.NoError(t, err)
	return snapshot.Cursor
}

func put(t *testing.T, ops txstore.Ops, name string) {
	t.Helper()
	_, err := ops.Swap(testwait.Context(t), txstore.Write{Register: driver.Queue{Space: driver.SpaceRegister, Name: name}, Value: []byte("1")})
	require.NoError(t, err)
}

func testTablesStaySmall(t *testing.T, d testDB) {
	c, ops := dialRecipes(t, d.url("root"), nil), d.ops(t, "root")
	empty := cursorOf(t, ops)
	useRecipes(t, c, c)
	early := cursorOf(t, ops)
	for range 5 {
		useRecipes(t, c, c)
	}
	require.NoError(t, c.Close())
	latest, logged := cursorOf(t, ops), d.count(t, "distributed_locks_changes")
	exec(t, d.admin, "UPDATE distributed_locks_changes, (SELECT MAX(logged) AS newest FROM distributed_locks_changes) m SET logged = newest")
	require.NoError(t, ops.Prune(t.Context()))
	require.Equal(t, logged, d.count(t, "distributed_locks_changes"), "recent changes are kept")

	exec(t, d.admin, "UPDATE distributed_locks_changes SET logged = logged - 31000000")
	put(t, ops, "recent")
	require.NoError(t, ops.Prune(t.Context()))
	require.Equal(t, 2, d.count(t, "distributed_locks_changes"), "the recent change and its predecessor")
	batch, err := ops.Changes(t.Context(), everything, latest)
	require.NoError(t, err)
	require.Len(t, batch.Changes, 1)
	for _, cursor := range []string{empty, early} {
		_, err = ops.Changes(t.Context(), everything, cursor)
		require.ErrorIs(t, err, txstore.ErrCursorExpired)
	}
	for _, table := range []string{"sessions", "lanes WHERE session <> ''", "members", "entries WHERE name <> 'recent' AND space <> 'loaded'"} {
		require.Zero(t, d.count(t, "distributed_locks_"+table), table)
	}
	require.Equal(t, 2, d.count(t, "distributed_locks"), "one row per lock name, and the marker")
}

// testLostWritesExpireCursor undoes a write as a failover would, and then lets the log grow past it.
func testLostWritesExpireCursor(t *testing.T, d testDB) {
	require.NoError(t, mysql.Migrate(t.Context(), d.admin, nil))
	ops := d.ops(t, "root")
	put(t, ops, "kept")
	kept := cursorOf(t, ops)
	put(t, ops, "lost")
	lost := cursorOf(t, ops)
	exec(t, d.admin, "DELETE FROM distributed_locks_changes WHERE name = 'lost'", "DELETE FROM distributed_locks_entries WHERE name = 'lost'",
		"UPDATE distributed_locks_revision SET revision = "+kept)
	put(t, ops, "later")
	_, err := ops.Changes(t.Context(), everything, lost)
	require.ErrorIs(t, err, txstore.ErrCursorExpired)
	_, err = ops.Changes(t.Context(), everything, kept)
	require.NoError(t, err)
}

// testDeletedSessionIsReaped checks that an operator who deletes a session's row does not leave its locks held forever.
func testDeletedSessionIsReaped(t *testing.T, d testDB) {
	a, b := dialRecipes(t, d.url("root", "ttl=1h"), nil), dialRecipes(t, d.url("root"), nil)
	hold := locktest.Lock(t, queuedMutex(t, a, "job").Lock)
	waiter := locktest.Async(t.Context(), queuedMutex(t, b, "job").Lock)
	suite.WaitForEntries(t, a, "job", 2)
	exec(t, d.admin, "DELETE FROM distributed_locks_sessions WHERE id = '"+hold.SessionID()+"'")
	require.Greater(t, waiter.Granted(t).Token(), hold.Token())
}

// begin starts a transaction that a cleanup rolls back.
func (d testDB) begin(t *testing.T) *sql.Tx {
	t.Helper()
	tx, err := d.admin.BeginTx(t.Context(), &sql.TxOptions{Isolation: sql.LevelRepeatableRead})
	require.NoError(t, err)
	t.Cleanup(func() { _ = tx.Rollback() }) // fails if it has ended
	return tx
}

func (d testDB) lockCounter(t *testing.T, option string) *sql.Tx {
	t.Helper()
	tx := d.begin(t)
	require.NoError(t, tx.QueryRow("SELECT id FROM distributed_locks_revision FOR UPDATE "+option).Scan(new(int)))
	return tx
}

func (d testDB) guard(t *testing.T, hold *recipes.Hold) *sql.Tx {
	t.Helper()
	tx := d.begin(t)
	require.NoError(t, mysql.Guard(t.Context(), tx, hold, nil))
	return tx
}

// awaitStatement returns the ID of a connection to the database that is executing a statement with the given prefix.
func (d testDB) awaitStatement(t *testing.T, prefix string) (id int) {
	t.Helper()
	testwait.Eventually(t, prefix, func() bool {
		return d.admin.QueryRow("SELECT id FROM information_schema.processlist WHERE db = DATABASE() AND info LIKE ?", prefix+"%").Scan(&id) == nil
	})
	return id
}

func testRenewalsSkipCounter(t *testing.T, d testDB) {
	hold := locktest.Lock(t, queuedMutex(t, dialRecipes(t, d.url("root", "ttl=1h"), nil), "job").Lock)
	other := dialRecipes(t, d.url("root"), nil)
	tx := d.lockCounter(t, "")
	blocked := locktest.Async(t.Context(), queuedMutex(t, other, "other").Lock)
	d.awaitStatement(t, "SELECT revision INTO io_revision")
	renewal, err := d.ops(t, "root").Renew(testwait.Context(t), hold.SessionID(), time.Hour)
	require.NoError(t, err)
	require.Empty(t, renewal.Lost)
	require.True(t, blocked.Waiting())
	require.NoError(t, tx.Commit())
	blocked.Granted(t)
}

// testGuardSparesCounter blocks an acquisition on a guard's gap lock, which SKIP LOCKED cannot detect.
func testGuardSparesCounter(t *testing.T, d testDB) {
	c, other := dialRecipes(t, d.url("root"), nil), dialRecipes(t, d.url("root"), nil)
	locktest.Unlock(t, locktest.Lock(t, queuedMutex(t, c, "a").Lock))
	hold := locktest.Lock(t, queuedMutex(t, c, "b").Lock)
	tx := d.guard(t, hold)
	neighbor := locktest.Async(t.Context(), queuedMutex(t, other, "a").Lock)
	d.awaitStatement(t, "INSERT INTO distributed_locks (%UPDATE id =")
	require.NoError(t, d.lockCounter(t, "NOWAIT").Commit())
	locktest.Unlock(t, locktest.Lock(t, queuedMutex(t, c, "c").Lock))
	require.NoError(t, hold.Publish(testwait.Context(t), "during the guard"))
	require.True(t, neighbor.Waiting())
	require.NoError(t, tx.Commit())
	neighbor.Granted(t)
}

// testReleaseNextToGuard uses a lease client's guard, which also locks the gap before the next name.
func testReleaseNextToGuard(t *testing.T, d testDB) {
	c, plain := dialRecipes(t, d.url("root"), nil), dial(t, d.url("root"))
	lease := locktest.Lock(t, newMutex(t, plain, "a").Lock)
	hold := locktest.Lock(t, queuedMutex(t, c, "b").Lock)
	tx := d.guard(t, lease)
	locktest.Unlock(t, hold)
	seen, err := plain.Inspect(t.Context(), "b")
	require.NoError(t, err)
	require.True(t, seen.Gone())
	require.NoError(t, tx.Commit())
	require.Greater(t, locktest.Lock(t, queuedMutex(t, c, "b").TryLock).Token(), hold.Token())
}

// testBreakOfGuardedLock checks that a lease client that holds a lease's row while it waits for a guard costs the holder's
// session only that lock.
func testBreakOfGuardedLock(t *testing.T, d testDB) {
	c, ops := dialRecipes(t, d.url("root", "ttl=1h"), nil), d.ops(t, "root")
	hold := locktest.Lock(t, queuedMutex(t, c, "a").Lock)
	locktest.Lock(t, queuedMutex(t, c, "z").Lock)
	exec(t, d.admin, "UPDATE distributed_locks SET expires_at = expires_at - INTERVAL 31 MINUTE") // renewals are overdue
	tx := d.guard(t, hold)
	broken := make(chan error, 1)
	go func() {
		_, err := d.admin.Exec("UPDATE distributed_locks SET id = '' WHERE name = 'a'") // as Break does, but without its timeout
		broken <- err
	}()
	testwait.Eventually(t, "the break to lock the row", func() bool {
		return d.count(t, "distributed_locks FORCE INDEX (PRIMARY) WHERE name = 'a' FOR UPDATE SKIP LOCKED") == 0
	})

	renewal, err := ops.Renew(testwait.Context(t), hold.SessionID(), time.Hour)
	require.NoError(t, err)
	require.Len(t, renewal.Lost, 1)
	require.Equal(t, "a", renewal.Lost[0].Queue.Name)
	require.Equal(t, 1, d.count(t, "distributed_locks WHERE name = 'z' AND expires_at > UTC_TIMESTAMP() + INTERVAL 50 MINUTE"))
	require.ErrorIs(t, ops.Leave(testwait.Context(t), hold.SessionID(), renewal.Lost[0].Key), txstore.ErrGuarded)
	require.NoError(t, tx.Commit())
	require.NoError(t, <-broken)
}

// testKilledQuery checks that an interrupted procedure does not leave its locks to a pooled connection.
func testKilledQuery(t *testing.T, d testDB) {
	require.NoError(t, mysql.Migrate(t.Context(), d.admin, nil))
	ops := d.ops(t, "root")
	require.NoError(t, ops.OpenSession(t.Context(), "killed", time.Hour))
	tx := d.lockCounter(t, "")
	failed := make(chan error, 1)
	go func() {
		_, err := ops.Enter(t.Context(), txstore.Enter{
			Session: "killed", Sequence: 1, ID: "killed-1", Queue: driver.Queue{Space: driver.SpaceLock, Name: "job"}, Value: []byte("{}"),
		})
		failed <- err
	}()
	exec(t, d.admin, fmt.Sprint("KILL QUERY ", d.awaitStatement(t, "SELECT revision INTO io_revision")))
	require.Error(t, <-failed)
	require.NoError(t, tx.Commit())
	locktest.Lock(t, newMutex(t, dial(t, d.url("root")), "job").Lock)
}
