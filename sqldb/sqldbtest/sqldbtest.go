// Package sqldbtest runs the conformance suite of stores of leases on a database, and
// tests what stores in databases have in addition.
package sqldbtest

import (
	"context"
	"database/sql"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/faultlink"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/leasetest"
	"github.com/lockctl/lockctl/sqldb"
)

// A Database is one that runs, as the tests need it.
type Database struct {
	// Addr is where the server listens, "" if there is none.
	Addr string
	// Dial makes a client, through another address than the server's own if it is given.
	Dial func(ctx context.Context, addr string, opts *sqldb.Options) (*recipes.LeaseClient, error)
	// URL names the database to the function given to Main.
	URL string
	// Restart restarts the server. It is nil if there is none.
	Restart func(t testing.TB)
	// Open opens the database by itself.
	Open func(t testing.TB) *sql.DB
	// Client is the package's Open.
	Client func(db *sql.DB, opts *sqldb.Options) (*recipes.LeaseClient, error)
	// Migrate is the package's. It may be nil, and is not tested then.
	Migrate func(ctx context.Context, db *sql.DB, opts *sqldb.Options) error
	// Guard is the package's.
	Guard func(ctx context.Context, tx *sql.Tx, hold *recipes.Hold, opts *sqldb.Options) error
	// GuardTx is the package's; nil leaves out what needs it.
	GuardTx func(ctx context.Context, tx sqldb.Tx, hold *recipes.Hold, opts *sqldb.Options) error
	// Unindex removes, from the table "old", what Migrate adds to those of earlier versions. It
	// is "" where renewals have to wait for Guard: the database has no locks of rows.
	Unindex string
	// Rubbish are statements that have the table "rubbish" take more than it should, and put rows into it as other
	// programs may: the lock of one that is called "held …" is held, "free …" can be taken, and "full …" could be
	// but for its token, which can't grow. It may be nil, and is not tested then.
	Rubbish []string
	// Rights says how the rights that the store's page names are given. Its Page is "" where there are none.
	Rights Rights
}

// restarts is the suite's test that restarts the server.
const restarts = "RestartWhileWaiting"

// Run runs all tests on the database, or of the suite of leases only those that have these
// names. But for the one that restarts the server they run at the same time.
func Run(t *testing.T, d Database, names ...string) {
	start := func(testing.TB) leasetest.Server { return server{d} }
	if len(names) == 0 {
		names = leasetest.Names()
	}
	if slices.Contains(names, restarts) {
		leasetest.RunOnly(t, start, restarts)
		names = slices.DeleteFunc(slices.Clone(names), func(name string) bool { return name == restarts })
	}
	tests := map[string]func(*testing.T, Database){
		"leases": func(t *testing.T, _ Database) { leasetest.RunOnly(t, start, names...) },
		"Guard":  testGuard, "GuardTx": testGuardTx, "GuardLasts": testGuardLasts, "GuardOldTable": testGuardOldTable, "MadeTogether": testTogether, "TableIsMissing": testMissing,
		"Rubbish": testRubbish, "Rights": testRights, "SmallPool": testSmallPool, "PoolIsTaken": testPoolIsTaken, "Invalid": testInvalid,
		"DataLoss": testDataLoss,
	}
	t.Run("shared", func(t *testing.T) {
		for name, test := range tests {
			t.Run(name, func(t *testing.T) {
				t.Parallel()
				test(t, d)
			})
		}
	})
}

// Page has the store's page, in docs/reference/stores, show the table as the package makes it.
func Page(t *testing.T, page string, ddl func(table string) string) {
	t.Helper()
	text, err := os.ReadFile(filepath.Join("..", "..", "docs", "reference", "stores", page))
	require.NoError(t, err)
	require.Contains(t, string(text), "```sql\n"+ddl("distributed_locks")+"\n```")
}

// Main is a package's TestMain, with its Dial.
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
	c, err := d.Dial(t.Context(), d.Addr, o)
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, c.Close()) })
	return c
}

// testTogether has several who begin at the same time make the table.
func testTogether(t *testing.T, d Database) {
	if d.Migrate == nil {
		t.Skip("Migrate was not given")
	}
	const clients = 8
	made := make(chan error, clients)
	for range clients {
		db := d.Open(t)
		require.NoError(t, db.PingContext(t.Context()))
		go func() { made <- d.Migrate(t.Context(), db, &sqldb.Options{Table: "together"}) }()
	}
	for range clients {
		require.NoError(t, <-made)
	}
}

// testMissing has a table that was dropped be told of as such, at once.
func testMissing(t *testing.T, d Database) {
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
	m, err := c.Mutex("a", nil)
	require.NoError(t, err)
	_, err = m.Lock(t.Context())
	require.ErrorIs(t, err, recipes.ErrInvalid)
	require.ErrorContains(t, err, "Migrate")
}

func testInvalid(t *testing.T, d Database) {
	for _, o := range []sqldb.Options{
		{Table: "a b"}, {Table: `a"`}, {Table: "a.b.c"}, {Table: ";"},
		{Lease: recipes.LeaseOptions{TTL: 1}},
	} {
		_, err := d.Dial(t.Context(), d.Addr, &o)
		require.ErrorIs(t, err, recipes.ErrInvalid, "%+v", o)
	}
}
