package postgres_test

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/locktest"
	"github.com/lockctl/lockctl/internal/testing/pgbouncer"
	"github.com/lockctl/lockctl/internal/testing/pgserver"
	"github.com/lockctl/lockctl/internal/testing/soak"
	"github.com/lockctl/lockctl/internal/testing/suite"
	"github.com/lockctl/lockctl/internal/testing/testwait"
	"github.com/lockctl/lockctl/internal/testing/txtest"
	"github.com/lockctl/lockctl/internal/txstore"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/driver"
	"github.com/lockctl/lockctl/recipes/recipetest"
	"github.com/lockctl/lockctl/sqldb/postgres"
)

// These tests check what the recipes cost the database's other users.

func count(t *testing.T, db *sql.DB, from string) (n int) {
	t.Helper()
	require.NoError(t, db.QueryRowContext(t.Context(), "SELECT count(*) FROM "+from).Scan(&n))
	return n
}

func TestRecipesUseFewConnections(t *testing.T) {
	t.Parallel()
	const locks = 100
	url := pgserver.Start(t).Database(t)
	db := openDB(t, url)
	holder, waiter := dialRecipes(t, url+"&application_name=holder", nil), dialRecipes(t, url+"&application_name=waiter", nil)
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	for i := range locks {
		locktest.Lock(t, queuedMutex(t, holder, fmt.Sprint(i)).Lock)
		locktest.Async(ctx, queuedMutex(t, waiter, fmt.Sprint(i)).Lock)
	}
	const listening = "pg_stat_activity WHERE query LIKE 'LISTEN %'"
	testwait.Eventually(t, "every wait", func() bool {
		return count(t, db, "distributed_locks_entries") == 2*locks && count(t, db, listening) > 0
	})
	require.Equal(t, 1, count(t, db, listening), "only the waiter listens")
	require.LessOrEqual(t, count(t, db, "pg_stat_activity WHERE application_name = 'holder'"), 5)
	require.LessOrEqual(t, count(t, db, "pg_stat_activity WHERE application_name = 'waiter'"), 6)
	cancel()
	testwait.Eventually(t, "the idle client to stop listening", func() bool { return count(t, db, listening) == 0 })
}

// TestPruneKeepsTablesSmall also checks that a change survives while its transaction is open, and for a cursor's lifetime
// after it commits.
func TestPruneKeepsTablesSmall(t *testing.T) {
	t.Parallel()
	url := pgserver.Start(t).Database(t)
	db, c := openDB(t, url), dialRecipes(t, url, nil)
	backend, err := postgres.Backend(url, "")
	require.NoError(t, err)
	defer func() { require.NoError(t, backend.Leaser.Close()) }()
	pruneLater := func() {
		exec(t, db, "UPDATE distributed_locks_pruning SET taken_at = taken_at - interval '31 seconds'")
		require.NoError(t, backend.Ops.Prune(t.Context()))
	}
	slow, err := db.BeginTx(t.Context(), nil)
	require.NoError(t, err)
	_, err = slow.ExecContext(t.Context(), "SELECT txid_current()")
	require.NoError(t, err)
	for range 20 {
		useEveryFunction(t, c, c)
	}
	require.NoError(t, c.Close())
	// Write last, because the write locks a stripe that a work item's random name may share.
	_, err = slow.ExecContext(t.Context(), "SELECT distributed_locks_v1_swap('register', 'slow', 0, '{}', true)")
	require.NoError(t, err)
	pruneLater()
	require.Positive(t, count(t, db, "distributed_locks_changes"))
	snapshot, err := backend.Ops.Read(t.Context(), driver.Scope{Prefix: true})
	require.NoError(t, err)
	require.NoError(t, slow.Commit())
	pruneLater()
	require.Equal(t, 1, count(t, db, "distributed_locks_changes"))
	batch, err := backend.Ops.Changes(t.Context(), driver.Scope{Prefix: true}, snapshot.Cursor)
	require.NoError(t, err)
	require.Len(t, batch.Changes, 1)
	pruneLater()
	for _, table := range []string{"changes", "sessions", "lanes", "entries WHERE name <> 'slow'"} {
		require.Zero(t, count(t, db, "distributed_locks_"+table), table)
	}
}

func TestCursorExpiresInRestart(t *testing.T) {
	t.Parallel()
	server := pgserver.Start(t)
	url := server.Database(t)
	dialRecipes(t, url, nil)
	backend, err := postgres.Backend(url, "")
	require.NoError(t, err)
	defer func() { require.NoError(t, backend.Leaser.Close()) }()
	snapshot, err := backend.Ops.Read(t.Context(), driver.Scope{Prefix: true})
	require.NoError(t, err)
	server.Restart(t)
	testwait.Eventually(t, "a reply", func() bool {
		_, err = backend.Ops.Changes(t.Context(), driver.Scope{Prefix: true}, snapshot.Cursor)
		return err == nil || errors.Is(err, txstore.ErrCursorExpired)
	})
	require.Error(t, err)
}

// TestDeletedSessionIsReaped checks that an operator who deletes a session's row does not leave its locks held forever.
func TestDeletedSessionIsReaped(t *testing.T) {
	t.Parallel()
	url := pgserver.Start(t).Database(t)
	db := openDB(t, url)
	a, b := dialRecipes(t, url+"&ttl=1h", nil), dialRecipes(t, url, nil)
	hold := locktest.Lock(t, queuedMutex(t, a, "job").Lock)
	waiter := locktest.Async(t.Context(), queuedMutex(t, b, "job").Lock)
	testwait.Eventually(t, "the waiter", func() bool { return count(t, db, "distributed_locks_entries") == 2 })
	exec(t, db, "DELETE FROM distributed_locks_sessions WHERE id = '"+hold.SessionID()+"'")
	require.Greater(t, waiter.Granted(t).Token(), hold.Token())
}

// A plain statement does not take the session's advisory lock, so only the row lock orders it with a renewal.
func TestRenewalSeesConcurrentEndOfSession(t *testing.T) {
	t.Parallel()
	ctx := t.Context()
	db := openDB(t, pgserver.Start(t).Database(t))
	require.NoError(t, postgres.Migrate(ctx, db, nil))
	for _, tc := range []struct{ statement, want string }{
		{"UPDATE distributed_locks_sessions SET expires_at = 'epoch'", "over"},
		{"DELETE FROM distributed_locks_sessions", "over"},
		{"UPDATE distributed_locks_sessions SET ttl = ttl", "renewed"},
	} {
		exec(t, db, "DELETE FROM distributed_locks_sessions", "SELECT distributed_locks_v1_open('s', 600000000)")
		tx, err := db.BeginTx(ctx, nil)
		require.NoError(t, err)
		_, err = tx.ExecContext(ctx, tc.statement)
		require.NoError(t, err)

		var got string
		done := make(chan error, 1)
		go func() {
			done <- db.QueryRowContext(ctx, "SELECT tag FROM distributed_locks_v1_renew('s', 600000000) LIMIT 1").Scan(&got)
		}()
		testwait.Eventually(t, "the renewal to wait for the transaction", func() bool {
			return count(t, db, "pg_stat_activity WHERE datname = current_database() AND wait_event_type = 'Lock'") == 1
		})
		require.NoError(t, tx.Commit())
		require.NoError(t, <-done)
		require.Equal(t, tc.want, got, tc.statement)
	}
}

func TestRecipesOnStandby(t *testing.T) {
	t.Parallel()
	primary := pgserver.Start(t)
	url := primary.Database(t)
	c := dialRecipes(t, url, nil)
	locktest.Lock(t, queuedMutex(t, c, "job").Lock)
	standby := primary.StartReplica(t)
	viewer := dialRecipes(t, strings.Replace(url, primary.Addr(), standby.Addr(), 1), existing)
	suite.WaitForEntries(t, viewer, "job", 1)
	for change, err := range viewer.Watch(testwait.Context(t), recipes.Filter{}) {
		require.NoError(t, err)
		if change.Kind == recipes.ObjectChanged && change.Object.Gone() {
			return
		}
		require.NoError(t, c.Close())
	}
	t.Fatal("the watch did not report the release")
}

// TestRecipesThroughPgBouncer uses transaction mode, with the URL parameters that the documentation recommends.
func TestRecipesThroughPgBouncer(t *testing.T) {
	t.Parallel()
	server := pgserver.Start(t)
	pooler := pgbouncer.Start(t, server)
	url := pooler.URL(server.Database(t))
	start := txtest.Start(func(t testing.TB) txtest.Database {
		return describeRecipes(t, pooler.Addr(), url+"&default_query_exec_mode=exec", "&listen=false")
	})
	names := soak.Or([]string{"Exclusion", "FIFO", "Watch", "Guard", "RWOrder", "SemaphoreOrder", "QueueWorkers", "RegisterUpdate"},
		slices.DeleteFunc(recipetest.Names(), func(name string) bool { return strings.Contains(name, "Restart") }))
	recipetest.RunSome(t, txtest.Limits(txstore.DefaultPoll/2), start, names...)
}

// TestPoolerThatDropsNotifications checks that a client that was not told about the pooler does not rely on LISTEN.
func TestPoolerThatDropsNotifications(t *testing.T) {
	t.Parallel()
	server := pgserver.Start(t)
	direct := server.Database(t)
	for url, want := range map[string]bool{direct: true, pgbouncer.Start(t, server).URL(direct) + "&default_query_exec_mode=exec": false} {
		backend, err := postgres.Backend(url, "")
		require.NoError(t, err)
		timeout := time.Second
		if want {
			timeout = testwait.Timeout
		}
		ctx, cancel := context.WithTimeout(t.Context(), timeout)
		ready := false
		_ = backend.Notifier.Listen(ctx, "job", func() { ready = true; cancel() }, func(txstore.Hint) {}) // ends with ctx
		cancel()
		require.Equal(t, want, ready)
		require.NoError(t, backend.Leaser.Close())
	}
}
