package sqldbtest

import (
	"context"
	"database/sql"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/suite"
	"github.com/lockctl/lockctl/internal/testing/testwait"
	"github.com/lockctl/lockctl/internal/testing/tier"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/sqldb"
)

// testGuard checks guarded writes while the lock is held, after its release, and after another hold has started.
func testGuard(t *testing.T, d Database) {
	c, db := dial(t, d, nil), d.Open(t)
	_, err := db.ExecContext(t.Context(), "CREATE TABLE guarded (value INTEGER)")
	require.NoError(t, err)
	write := func(hold *recipes.Hold) error {
		tx, err := db.BeginTx(t.Context(), nil)
		require.NoError(t, err)
		defer func() { _ = tx.Rollback() }() // fails after Commit
		_, err = tx.ExecContext(t.Context(), "INSERT INTO guarded VALUES (1)")
		require.NoError(t, err)
		if err := d.Guard(t.Context(), tx, hold, nil); err != nil {
			return err
		}
		require.NoError(t, tx.Commit())
		return nil
	}
	rows := func() (n int) {
		require.NoError(t, db.QueryRowContext(t.Context(), "SELECT COUNT(*) FROM guarded").Scan(&n))
		return n
	}
	m := mutex(t, c, "guarded")
	first, err := m.Lock(t.Context())
	require.NoError(t, err)
	require.NoError(t, write(first))
	require.NoError(t, write(first))
	require.NoError(t, first.Unlock(t.Context()))
	require.ErrorIs(t, write(first), recipes.ErrLost)
	second, err := m.Lock(t.Context())
	require.NoError(t, err)
	require.ErrorIs(t, write(first), recipes.ErrLost)
	require.NoError(t, write(second))
	require.Equal(t, 3, rows())

	requireGuardBlocksTakeover(t, d, second, nil)
}

// testGuardTx guards the kinds of transaction that libraries built on database/sql provide.
func testGuardTx(t *testing.T, d Database) {
	if d.GuardTx == nil {
		t.Skip("the driver has no GuardTx")
	}
	db := d.Open(t)
	hold, err := mutex(t, dial(t, d, nil), "guarded elsewhere").Lock(t.Context())
	require.NoError(t, err)
	require.ErrorIs(t, d.GuardTx(t.Context(), db, hold, nil), recipes.ErrInvalid, "an *sql.DB is not a transaction")
	conn, err := db.Conn(t.Context())
	require.NoError(t, err)
	defer func() { require.NoError(t, conn.Close()) }()
	guard := func() error {
		_, err := conn.ExecContext(t.Context(), "BEGIN")
		require.NoError(t, err)
		defer func() {
			_, err := conn.ExecContext(t.Context(), "COMMIT")
			require.NoError(t, err)
		}()
		return d.GuardTx(t.Context(), conn, hold, nil)
	}
	require.NoError(t, guard())
	tx, err := db.BeginTx(t.Context(), nil)
	require.NoError(t, err)
	require.NoError(t, d.GuardTx(t.Context(), struct{ *sql.Tx }{tx}, hold, nil), "a library's wrapper type")
	require.NoError(t, tx.Commit())
	require.NoError(t, hold.Unlock(t.Context()))
	require.ErrorIs(t, guard(), recipes.ErrLost)
}

// requireGuardBlocksTakeover checks that the next holder has to wait for a guarded transaction. It releases the hold.
func requireGuardBlocksTakeover(t *testing.T, d Database, hold *recipes.Hold, o *sqldb.Options) {
	t.Helper()
	tx, err := d.Open(t).BeginTx(t.Context(), nil)
	require.NoError(t, err)
	require.NoError(t, d.Guard(t.Context(), tx, hold, o))
	next := mutex(t, dial(t, d, o), hold.Name())
	got := make(chan error, 1)
	go func() {
		ctx := context.WithoutCancel(t.Context())
		if err := hold.Unlock(ctx); err != nil { // the release can block too
			got <- err
			return
		}
		h, err := next.Lock(ctx)
		if err == nil {
			err = h.Unlock(ctx)
		}
		got <- err
	}()
	select {
	case err := <-got:
		t.Fatalf("another client acquired the lock during the guarded transaction: %v", err)
	case <-time.After(200 * time.Millisecond): // long enough for an unblocked takeover
	}
	require.NoError(t, tx.Commit())
	require.NoError(t, <-got)
}

// testGuardAllowsRenewals checks at each isolation level that a long transaction does not block renewals, before or
// after it calls Guard.
func testGuardAllowsRenewals(t *testing.T, d Database) {
	tier.RealTime(t)
	if d.Unindex == "" {
		t.Skip("the database has no row locks")
	}
	for _, level := range []sql.IsolationLevel{sql.LevelReadCommitted, sql.LevelRepeatableRead, sql.LevelSerializable} {
		t.Run(level.String(), func(t *testing.T) {
			t.Parallel()
			requireGuardAllowsRenewals(t, d, level, nil)
		})
	}
}

func requireGuardAllowsRenewals(t *testing.T, d Database, level sql.IsolationLevel, o *sqldb.Options) {
	t.Helper()
	options := sqldb.Options{Lease: recipes.LeaseOptions{TTL: 2 * suite.ShortTTL}}
	if o != nil {
		options.Table = o.Table
	}
	hold, err := mutex(t, dial(t, d, &options), "lasts "+level.String()).Lock(t.Context())
	require.NoError(t, err)
	awaitRenewals := func(n int) {
		for range n {
			before := hold.Deadline()
			testwait.Eventually(t, "a renewal", func() bool { return hold.Deadline().After(before) || hold.Context().Err() != nil })
			require.NoError(t, context.Cause(hold.Context()))
		}
	}
	db := d.Open(t)
	table := "work" + strconv.Itoa(int(level))
	_, err = db.ExecContext(t.Context(), "CREATE TABLE IF NOT EXISTS "+table+" (value INTEGER)")
	require.NoError(t, err)
	tx, err := db.BeginTx(t.Context(), &sql.TxOptions{Isolation: level})
	require.NoError(t, err)
	defer func() { _ = tx.Rollback() }() // fails after Commit
	var rows int
	require.NoError(t, tx.QueryRowContext(t.Context(), "SELECT COUNT(*) FROM "+table).Scan(&rows))
	awaitRenewals(1)
	require.NoError(t, d.Guard(t.Context(), tx, hold, o))
	awaitRenewals(5) // more than a TTL
	require.NoError(t, tx.Commit())
	require.NoError(t, hold.Unlock(t.Context()))
}

// testGuardOldTable checks that Guard works on a table without the index, and no longer blocks renewals after Migrate.
func testGuardOldTable(t *testing.T, d Database) {
	tier.RealTime(t)
	if d.Unindex == "" || d.Migrate == nil {
		t.Skip("the driver has no index to add")
	}
	o, db := &sqldb.Options{Table: "old"}, d.Open(t)
	c := dial(t, d, o)
	_, err := db.ExecContext(t.Context(), d.Unindex)
	require.NoError(t, err)
	hold, err := mutex(t, c, "old").Lock(t.Context())
	require.NoError(t, err)
	requireGuardBlocksTakeover(t, d, hold, o)
	require.NoError(t, d.Migrate(t.Context(), db, o))
	requireGuardAllowsRenewals(t, d, sql.LevelRepeatableRead, o)
}
