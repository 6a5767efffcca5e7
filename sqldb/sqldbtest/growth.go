package sqldbtest

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/locktest"
	"github.com/lockctl/lockctl/internal/testing/testwait"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/sqldb"
)

// Listing describes how to measure the cost of listing a table.
type Listing struct {
	Page    string // the store's page in docs/reference/stores, which shows how to add the index
	Unindex string // drops the index of held locks from the table "listed"
	// Examined returns the number of rows that the database reads to list all locks in the table "listed".
	Examined func(t *testing.T) int
}

// longAgo is a time that every database can parse.
const longAgo = "2001-01-01 00:00:00"

func execute(t *testing.T, db *sql.DB, statement string) {
	t.Helper()
	_, err := db.ExecContext(testwait.Context(t), statement)
	require.NoError(t, err)
}

// insertRows inserts n rows whose names start with prefix. The lease ID is empty for released locks.
func insertRows(t *testing.T, db *sql.DB, table, prefix string, n int, id string, token int64, expires string) {
	t.Helper()
	rows := make([]string, n)
	for i := range rows {
		rows[i] = fmt.Sprintf("('%s%d', '%s', %d, '', '%s', '%s')", prefix, i, id, token, longAgo, expires)
	}
	execute(t, db, "INSERT INTO "+table+" VALUES "+strings.Join(rows, ", "))
}

func countRows(t *testing.T, db *sql.DB, table, prefix string) (n int) {
	t.Helper()
	require.NoError(t, db.QueryRowContext(testwait.Context(t), "SELECT COUNT(*) FROM "+table+" WHERE name LIKE '"+prefix+"%'").Scan(&n))
	return n
}

// testListingCost checks that listing does not read released rows, and that an older table works without the index
// and can be upgraded in both documented ways.
func testListingCost(t *testing.T, d Database) {
	if d.Listing.Examined == nil {
		t.Skip("the database cannot count the rows that it reads")
	}
	const held = 5
	ctx, db, o := testwait.Context(t), d.Open(t), &sqldb.Options{Table: "listed"}
	o.Warn = func(problem string) { t.Error(problem) }
	c := dial(t, d, o)
	for i := range held {
		locktest.Lock(t, mutex(t, c, fmt.Sprint("held ", i)).Lock)
	}
	examined := func() int {
		objects, err := c.Objects(ctx, recipes.Filter{})
		require.NoError(t, err)
		require.Len(t, objects, held)
		return d.Listing.Examined(t)
	}
	const cheap = 4 * held                       // renewals leave old row versions, and an index range has ends
	for _, released := range []int{1500, 4500} { // a planner rightly scans a smaller table
		insertRows(t, db, o.Table, fmt.Sprint("released ", released, "/"), released, "", 7, longAgo)
		require.LessOrEqual(t, examined(), cheap)
	}
	page, err := os.ReadFile(filepath.Join("..", "..", "docs", "reference", "stores", d.Listing.Page))
	require.NoError(t, err)
	documented := regexp.MustCompile(`(?m)^(CREATE INDEX|ALTER TABLE) .*held.*$`).Find(page)
	require.NotNil(t, documented)
	for _, upgrade := range []func(){
		func() { require.NoError(t, d.Migrate(ctx, db, o)) },
		func() { execute(t, db, strings.ReplaceAll(string(documented), "distributed_locks", o.Table)) },
	} {
		execute(t, db, d.Listing.Unindex)
		require.GreaterOrEqual(t, examined(), 6000)
		upgrade()
		require.LessOrEqual(t, examined(), cheap)
	}
}

// pruneWithTrigger prunes with the defaults. If Prune asks for a trigger to be added manually, it does so and retries.
func pruneWithTrigger(t *testing.T, db *sql.DB, c *recipes.LeaseClient) (int, error) {
	removed, err := c.Prune(testwait.Context(t), nil)
	_, trigger, manual := strings.Cut(fmt.Sprint(err), "CREATE TRIGGER")
	if !manual {
		return removed, err
	}
	require.ErrorIs(t, err, recipes.ErrInvalid)
	require.Zero(t, removed)
	execute(t, db, "CREATE TRIGGER"+trigger)
	return c.Prune(testwait.Context(t), nil)
}

// testPrune checks which rows are deleted, over several batches, and that tokens keep increasing.
func testPrune(t *testing.T, d Database) {
	ctx, db, o := testwait.Context(t), d.Open(t), &sqldb.Options{Table: "pruned"}
	o.Lease.Client.ConnectTimeout = testwait.Timeout
	c := dial(t, d, o)
	past := time.Now().Add(-48 * time.Hour).UnixMicro()
	rows := []struct {
		prefix  string
		n       int
		id      string
		token   int64
		expires string
		kept    bool
	}{
		{"released ", 1100, "", past, longAgo, false},
		{"small token ", 2, "", 7, longAgo, false},
		{"crashed ", 25, "x", past, longAgo, false},
		{"held for long ", 600, "x", past, "2999-01-01 00:00:00", true},
		{"token ahead of the clock ", 2, "", time.Now().Add(48 * time.Hour).UnixMicro(), longAgo, true},
		{"token near the clock ", 2, "", time.Now().Add(-time.Minute).UnixMicro(), longAgo, true},
	}
	want := 0
	for _, r := range rows {
		insertRows(t, db, o.Table, r.prefix, r.n, r.id, r.token, r.expires)
		if !r.kept {
			want += r.n
		}
	}
	require.NoError(t, mutex(t, c, "recent").Do(ctx, func(context.Context, *recipes.Hold) error { return nil }))
	execute(t, db, "UPDATE pruned SET token = 7 WHERE name = 'recent'")

	removed, err := c.Prune(ctx, &recipes.PruneOptions{Unused: 100 * 365 * 24 * time.Hour})
	require.NoError(t, err)
	require.Zero(t, removed)
	removed, err = pruneWithTrigger(t, db, c)
	require.NoError(t, err)
	require.InDelta(t, want, removed, 2) // on a busy machine, a slow deletion is skipped like a guarded one
	_, err = c.Prune(ctx, nil)
	require.NoError(t, err)
	require.Equal(t, 1, countRows(t, db, o.Table, "recent"))
	require.Zero(t, countRows(t, db, o.Table, "lockctl"), "the probe left a row")
	for _, r := range rows {
		require.Equal(t, map[bool]int{true: r.n}[r.kept], countRows(t, db, o.Table, r.prefix), r.prefix)
		if r.id == "" || !r.kept {
			require.Greater(t, locktest.Lock(t, mutex(t, c, r.prefix+"0").Lock).Token(), uint64(r.token), r.prefix)
		}
	}

	insertRows(t, db, o.Table, "from an older version ", 1, "x", 1, longAgo)
	var token int64
	require.NoError(t, db.QueryRowContext(ctx, "SELECT token FROM pruned WHERE name = 'from an older version 0'").Scan(&token))
	require.Greater(t, token, past)
}

// testPruneSkipsGuardedRow checks that a guarded transaction neither loses its row nor keeps other rows from being pruned.
func testPruneSkipsGuardedRow(t *testing.T, d Database) {
	if d.GuardStatement == nil {
		t.Skip("the database has no row locks")
	}
	ctx, db, o := testwait.Context(t), d.Open(t), &sqldb.Options{Table: "pruned_guarded"}
	o.Lease.TTL, o.Lease.Client.ConnectTimeout = time.Hour, testwait.Timeout
	c := dial(t, d, o)
	// An hour is too long to wait for, so the hold gets an old token and an old expiry.
	hold := locktest.Lock(t, mutex(t, c, "guarded").Lock)
	execute(t, db, "UPDATE pruned_guarded SET token = 7, expires_at = '"+longAgo+"'")
	insertRows(t, db, o.Table, "before ", 3, "", 7, longAgo)
	insertRows(t, db, o.Table, "later ", 3, "", 7, longAgo)
	tx, err := db.BeginTx(ctx, nil)
	require.NoError(t, err)
	defer func() { require.NoError(t, tx.Rollback()) }()
	var one int
	require.NoError(t, tx.QueryRowContext(ctx, d.GuardStatement(o.Table), hold.Name(), hold.SessionID(), 7).Scan(&one))

	removed, err := c.Prune(ctx, &recipes.PruneOptions{NoOldClients: true})
	require.NoError(t, err)
	require.Equal(t, 6, removed)
	require.Equal(t, 1, countRows(t, db, o.Table, "guarded"))
}

// testPrunePrivileges checks that nothing is deleted without the trigger, unless the caller rules out old clients.
func testPrunePrivileges(t *testing.T, d Database) {
	if d.Rights.User == "" {
		t.Skip("the database has no privileges")
	}
	ctx, admin, o := testwait.Context(t), d.Open(t), &sqldb.Options{Table: "pruned_by_users"}
	o.Lease.Client.ConnectTimeout = testwait.Timeout
	owner := dial(t, d, o)
	clientOf := func(user, privileges string) *recipes.LeaseClient {
		execute(t, admin, fmt.Sprintf(d.Rights.User, user))
		execute(t, admin, fmt.Sprintf(d.Rights.OnTable, privileges, o.Table, user))
		db, err := d.Rights.Open(user)
		require.NoError(t, err)
		c, err := d.Client(db, o)
		require.NoError(t, err)
		t.Cleanup(func() { require.NoError(t, errors.Join(c.Close(), db.Close())) })
		return c
	}
	keeper, pruner := clientOf("keeper", "SELECT, INSERT, UPDATE"), clientOf("pruner", "SELECT, INSERT, UPDATE, DELETE")
	for i, step := range []struct {
		client       *recipes.LeaseClient
		noOldClients bool
		denied       string
	}{
		{keeper, false, "delete the rows"},
		{keeper, true, "delete the rows"},
		{pruner, false, "--no-old-clients"},
		{pruner, true, ""},
		{owner, false, ""},
		{pruner, false, ""}, // the owner has added the trigger
	} {
		execute(t, admin, "DELETE FROM "+o.Table)
		insertRows(t, admin, o.Table, "released ", 3, "", 7, longAgo)
		removed, err := step.client.Prune(ctx, &recipes.PruneOptions{NoOldClients: step.noOldClients})
		manual := strings.Contains(fmt.Sprint(err), "CREATE TRIGGER")
		if manual && step.client == owner {
			removed, err = pruneWithTrigger(t, admin, owner)
		}
		if step.denied == "" {
			require.NoError(t, err, i)
			require.Equal(t, 3, removed, i)
			continue
		}
		require.ErrorIs(t, err, map[bool]error{false: recipes.ErrDenied, true: recipes.ErrInvalid}[manual], i)
		require.ErrorContains(t, err, step.denied, i)
		require.Equal(t, 3, countRows(t, admin, o.Table, ""), i)
	}
}
