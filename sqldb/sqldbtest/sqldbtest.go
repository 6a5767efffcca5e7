// Package sqldbtest runs the lease store conformance suite against a SQL database, along with tests that are
// specific to SQL drivers.
package sqldbtest

import (
	"cmp"
	"context"
	"database/sql"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/faultlink"
	"github.com/lockctl/lockctl/internal/testing/quiet"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/leasetest"
	"github.com/lockctl/lockctl/sqldb"
)

// A Database describes a running database and the driver package under test.
type Database struct {
	// Addr is the server's address, or "" if there is no server.
	Addr string
	// Dial returns a client. If addr is not empty, the client connects to it instead of Addr.
	Dial func(ctx context.Context, addr string, opts *sqldb.Options) (*recipes.LeaseClient, error)
	// URL is the database URL for the dial function that was passed to [Main].
	URL string
	// Restart restarts the server. It is nil if there is no server.
	Restart func(t testing.TB)
	// Open opens the database directly, without a lock client.
	Open func(t testing.TB) *sql.DB
	// Client is the driver package's Open function.
	Client func(db *sql.DB, opts *sqldb.Options) (*recipes.LeaseClient, error)
	// Migrate is the driver package's Migrate function. If it is nil, its tests are skipped.
	Migrate func(ctx context.Context, db *sql.DB, opts *sqldb.Options) error
	// Guard is the driver package's Guard function.
	Guard func(ctx context.Context, tx *sql.Tx, hold *recipes.Hold, opts *sqldb.Options) error
	// GuardTx is the driver package's GuardTx function. If it is nil, its tests are skipped.
	GuardTx func(ctx context.Context, tx sqldb.Tx, hold *recipes.Hold, opts *sqldb.Options) error
	// Unindex is a statement that drops the index that Migrate adds to older tables, from the table "old". It
	// is empty if the database has no row locks, so that Guard always blocks renewals.
	Unindex string
	// Rubbish lists statements that relax the constraints of the table "rubbish" and insert malformed rows,
	// as other programs might. Rows named "held …" are held locks, rows named "free …" can be acquired, and
	// rows named "full …" are free but have the maximum fencing token. If it is nil, the test is skipped.
	Rubbish []string
	// Rights describes how to grant privileges. It is zero if the database has none.
	Rights Rights
	// Listing describes how to measure listings. If it is zero, the test is skipped.
	Listing Listing
	// GuardStatement is the dialect's Guard. It is nil if the database has no row locks.
	GuardStatement func(table string) string
}

// restartTest is the name of the suite's test that restarts the server.
const restartTest = "RestartWhileWaiting"

// Run runs all tests against the database. If names are given, it runs only those tests from the lease store suite.
// Tests run in parallel, except for the one that restarts the server. If the database has no row locks, the
// SQL-specific tests run one at a time.
func Run(t *testing.T, d Database, names ...string) {
	start := func(testing.TB) leasetest.Server { return server{d} }
	if len(names) == 0 {
		names = leasetest.Names()
	}
	if slices.Contains(names, restartTest) {
		leasetest.RunOnly(t, start, restartTest)
		names = slices.DeleteFunc(slices.Clone(names), func(name string) bool { return name == restartTest })
	}
	tests := map[string]func(*testing.T, Database){
		"leases":               func(t *testing.T, _ Database) { leasetest.RunOnly(t, start, names...) },
		"Guard":                testGuard,
		"GuardTx":              testGuardTx,
		"GuardAllowsRenewals":  testGuardAllowsRenewals,
		"GuardOldTable":        testGuardOldTable,
		"ConcurrentMigrate":    testConcurrentMigrate,
		"DroppedTable":         testDroppedTable,
		"MalformedRows":        testMalformedRows,
		"DocumentedPrivileges": testDocumentedPrivileges,
		"SmallPool":            testSmallPool,
		"PoolExhausted":        testPoolExhausted,
		"InvalidOptions":       testInvalidOptions,
		"ListingCost":          testListingCost,
		"Prune":                testPrune,
		"PruneSkipsGuardedRow": testPruneSkipsGuardedRow,
		"PrunePrivileges":      testPrunePrivileges,
		"PruneMalformedRows":   testPruneMalformedRows,
		"DataLoss":             testDataLoss,
	}
	t.Run("shared", func(t *testing.T) {
		for name, test := range tests {
			t.Run(name, func(t *testing.T) {
				// Without row locks, one test's transaction would block the renewals of all the others.
				if d.GuardStatement != nil {
					t.Parallel()
				}
				test(t, d)
			})
		}
	})
}

// Page checks that the store's page in docs/reference/stores shows the DDL that the driver executes.
func Page(t *testing.T, page string, ddl func(table string) string) {
	t.Helper()
	text, err := os.ReadFile(filepath.Join("..", "..", "docs", "reference", "stores", page))
	require.NoError(t, err)
	require.Contains(t, string(text), "```sql\n"+ddl("distributed_locks")+"\n```")
}

// Main implements TestMain for a driver package, given that package's Dial function.
func Main(m *testing.M, dial func(ctx context.Context, url string, opts *sqldb.Options) (*recipes.LeaseClient, error)) {
	leasetest.Main(m, func(ctx context.Context, url string, o leasetest.Options) (leasetest.Client, error) {
		c, err := dial(ctx, url, options(o))
		if err != nil {
			return nil, err
		}
		return leasetest.Fenced(c), nil
	})
}

func options(o leasetest.Options) *sqldb.Options { return &sqldb.Options{Lease: o.Lease()} }

type server struct{ Database }

func (s server) URL() string { return s.Database.URL }

func (s server) Open(t testing.TB, o leasetest.Options) leasetest.Client {
	t.Helper()
	addr := s.Addr
	if o.Link != nil {
		addr = o.Link.(*link).Addr()
	}
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	c, err := s.Dial(ctx, addr, options(o))
	require.NoError(t, err)
	return leasetest.Fenced(c)
}

func (s server) Link(t testing.TB) leasetest.Link {
	t.Helper()
	if s.Addr == "" {
		return nil
	}
	l, err := faultlink.New(s.Addr)
	require.NoError(t, err)
	t.Cleanup(l.Close)
	return &link{l}
}

func (s server) Restart(t testing.TB) bool {
	t.Helper()
	if s.Database.Restart == nil {
		return false
	}
	s.Database.Restart(t)
	return true
}

type link struct{ *faultlink.Link }

func (l *link) StallRequests() { l.Stall(faultlink.Requests) }
func (l *link) StallReplies()  { l.Stall(faultlink.Replies) }
func (l *link) StallBoth()     { l.Stall(faultlink.Both) }

func dial(t *testing.T, d Database, o *sqldb.Options) *recipes.LeaseClient {
	t.Helper()
	options := *cmp.Or(o, &sqldb.Options{})
	options.Lease = quiet.Lease(t, "", options.Lease)
	c, err := d.Dial(t.Context(), d.Addr, &options)
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, c.Close()) })
	return c
}

// testConcurrentMigrate checks that several clients can create the table at the same time.
func testConcurrentMigrate(t *testing.T, d Database) {
	if d.Migrate == nil {
		t.Skip("the driver has no Migrate")
	}
	const clients = 8
	errs := make(chan error, clients)
	for range clients {
		db := d.Open(t)
		require.NoError(t, db.PingContext(t.Context()))
		go func() { errs <- d.Migrate(t.Context(), db, &sqldb.Options{Table: "together"}) }()
	}
	for range clients {
		require.NoError(t, <-errs)
	}
}

// testDroppedTable checks that watches and locks report a dropped table immediately.
func testDroppedTable(t *testing.T, d Database) {
	o := &sqldb.Options{Table: "dropped"}
	c, viewer := dial(t, d, o), dial(t, d, &sqldb.Options{Table: o.Table, Existing: true})
	_, err := viewer.Objects(t.Context(), recipes.Filter{})
	require.NoError(t, err)
	_, err = d.Open(t).ExecContext(t.Context(), "DROP TABLE dropped")
	require.NoError(t, err)
	for change, err := range viewer.Watch(t.Context(), recipes.Filter{}) {
		require.NoError(t, err, "a watch outlasts its table")
		require.Equal(t, recipes.WatchLost, change.Kind)
		require.ErrorContains(t, change.Err, "no longer")
		break
	}
	m := mutex(t, c, "a")
	_, err = m.Lock(t.Context())
	require.ErrorIs(t, err, recipes.ErrInvalid)
	require.ErrorContains(t, err, "Migrate")
}

func testInvalidOptions(t *testing.T, d Database) {
	for _, o := range []sqldb.Options{
		{Table: "a b"}, {Table: `a"`}, {Table: "a.b.c"}, {Table: ";"},
		{Lease: recipes.LeaseOptions{TTL: 1}},
	} {
		_, err := d.Dial(t.Context(), d.Addr, &o)
		require.ErrorIs(t, err, recipes.ErrInvalid, "%+v", o)
	}
}
