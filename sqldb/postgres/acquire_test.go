package postgres

import (
	"database/sql"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/locktest"
	"github.com/lockctl/lockctl/internal/testing/pgserver"
	"github.com/lockctl/lockctl/internal/testing/testwait"
	"github.com/lockctl/lockctl/recipes/driver"
	"github.com/lockctl/lockctl/sqldb"
)

// openMigrated starts a server and returns a database that has the lock table.
func openMigrated(t *testing.T) *sql.DB {
	t.Helper()
	db, err := sql.Open("pgx", pgserver.Start(t).Database(t))
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, db.Close()) })
	require.NoError(t, MigrateLeases(testwait.Context(t), db, nil))
	return db
}

// TestReacquireDuringTakeoverFails reacquires an expired lease while another client's takeover is uncommitted, so the
// statement's snapshot still shows the caller's own lease.
func TestReacquireDuringTakeoverFails(t *testing.T) {
	t.Parallel()
	db, ctx := openMigrated(t), testwait.Context(t)
	store, err := sqldb.NewStore(db, dialect(), nil, false)
	require.NoError(t, err)
	mine := driver.Lease{Name: "a", ID: "mine", Value: []byte("{}")}
	_, err = store.Acquire(ctx, mine, time.Millisecond)
	require.NoError(t, err)
	queryTrue := func(condition string) func() bool {
		return func() bool {
			var yes bool
			require.NoError(t, db.QueryRowContext(ctx, "SELECT "+condition).Scan(&yes))
			return yes
		}
	}
	testwait.Eventually(t, "the lease to expire", queryTrue("expires_at <= clock_timestamp() FROM "+store.Table()))
	tx, err := db.BeginTx(ctx, nil)
	require.NoError(t, err)
	_, err = tx.ExecContext(ctx, acquire(store.Table()), mine.Name, "another's", "{}", time.Hour.Microseconds())
	require.NoError(t, err)
	acquired := make(chan error, 1)
	go func() {
		_, err := store.Acquire(ctx, mine, time.Hour)
		acquired <- err
	}()
	testwait.Eventually(t, "the request to wait for the transaction", queryTrue("EXISTS (SELECT FROM pg_stat_activity WHERE wait_event_type = 'Lock')"))
	require.NoError(t, tx.Commit())
	require.ErrorIs(t, <-acquired, driver.ErrTaken)
}

// TestOnlyGrantsAreFlushed checks synchronous_commit after each kind of attempt, with custom and generic plans.
func TestOnlyGrantsAreFlushed(t *testing.T) {
	t.Parallel()
	db, ctx := openMigrated(t), testwait.Context(t)
	db.SetMaxOpenConns(1)
	const table = "distributed_locks"
	commit := func(name, id string, ttl time.Duration) (synchronous string) {
		tx, err := db.BeginTx(ctx, nil)
		require.NoError(t, err)
		_, err = tx.ExecContext(ctx, acquire(table), name, id, "{}", ttl.Microseconds())
		require.NoError(t, err)
		require.NoError(t, tx.QueryRowContext(ctx, "SHOW synchronous_commit").Scan(&synchronous))
		require.NoError(t, tx.Commit())
		return synchronous
	}
	for _, plan := range []string{"force_custom_plan", "force_generic_plan"} {
		_, err := db.ExecContext(ctx, "SET synchronous_commit = on; SET plan_cache_mode = "+plan)
		require.NoError(t, err)
		require.Equal(t, "on", commit(plan, "first", -time.Hour), "a new lock")
		require.Equal(t, "on", commit(plan, "second", time.Hour), "an expired lease")
		require.Equal(t, "off", commit(plan, "third", time.Hour), "another client's lease")
		require.Equal(t, "on", commit(plan, "second", time.Hour), "the caller's own lease")
		_, err = db.ExecContext(ctx, release(table), plan, "second", 0)
		require.NoError(t, err)
		require.Equal(t, "on", commit(plan, "third", time.Hour), "a released lease")
	}
}

func TestAcquireWithoutSetConfigPrivilege(t *testing.T) {
	t.Parallel()
	db, ctx := openMigrated(t), testwait.Context(t)
	db.SetMaxOpenConns(1)
	_, err := db.ExecContext(ctx, `REVOKE EXECUTE ON FUNCTION set_config FROM PUBLIC;
		CREATE ROLE app; GRANT SELECT, INSERT, UPDATE ON distributed_locks TO app; SET ROLE app`)
	require.NoError(t, err)
	s, err := newStore(db, dialect(), nil, false)
	require.NoError(t, err)
	_, err = s.Acquire(ctx, driver.Lease{Name: "a", ID: "first"}, time.Hour)
	require.NoError(t, err)
	require.True(t, s.setConfigDenied.Load())
	holder, err := s.Acquire(ctx, driver.Lease{Name: "a", ID: "second"}, time.Hour)
	require.ErrorIs(t, err, driver.ErrTaken)
	require.Equal(t, "first", holder.ID)
}

// TestLongestTableName uses a table name that is too long to be part of a NOTIFY channel's name.
func TestLongestTableName(t *testing.T) {
	t.Parallel()
	db, ctx := openMigrated(t), testwait.Context(t)
	schema := strings.Repeat("s", 48)
	_, err := db.ExecContext(ctx, "CREATE SCHEMA "+schema)
	require.NoError(t, err)
	o := &Options{Options: sqldb.Options{Table: schema + "." + strings.Repeat("t", 48)}}
	require.NoError(t, MigrateLeases(ctx, db, o))
	client, err := OpenLeases(db, o)
	require.NoError(t, err)
	m, err := client.Mutex("a", nil)
	require.NoError(t, err)
	locktest.Unlock(t, locktest.Lock(t, m.Lock))
	require.NoError(t, client.Close())
}
