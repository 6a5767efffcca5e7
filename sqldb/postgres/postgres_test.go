package postgres_test

import (
	"cmp"
	"context"
	"database/sql"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/delivery"
	"github.com/lockctl/lockctl/internal/testing/locktest"
	"github.com/lockctl/lockctl/internal/testing/pgserver"
	"github.com/lockctl/lockctl/internal/testing/quiet"
	"github.com/lockctl/lockctl/internal/testing/soak"
	"github.com/lockctl/lockctl/internal/testing/testwait"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/leasetest"
	"github.com/lockctl/lockctl/sqldb"
	"github.com/lockctl/lockctl/sqldb/postgres"
	"github.com/lockctl/lockctl/sqldb/sqldbtest"
)

func TestMain(m *testing.M) {
	sqldbtest.Main(m, func(ctx context.Context, url string, o *sqldb.Options) (*recipes.LeaseClient, error) {
		return postgres.DialLeases(ctx, url, &postgres.Options{Options: *o})
	})
}

// startDatabase starts a server with one database. If listen is true, clients receive release notifications.
func startDatabase(t *testing.T, listen bool) sqldbtest.Database {
	t.Helper()
	server := pgserver.Start(t)
	url := server.Database(t)
	d := describeDatabase(t, server.Addr(), url, "", "")
	if listen {
		d = describeDatabase(t, server.Addr(), url, url, url)
	}
	d.Restart = server.Restart
	return d
}

// describeDatabase describes the database at url, whose host is serverAddr. Clients come from Dial with dialURL, or from
// Open with a small pool if dialURL is empty. listenURL is the Options.ListenURL for the suite's own calls of Open.
func describeDatabase(t *testing.T, serverAddr, url, dialURL, listenURL string) sqldbtest.Database {
	return sqldbtest.Database{
		Addr: serverAddr,
		Dial: func(ctx context.Context, addr string, o *sqldb.Options) (*recipes.LeaseClient, error) {
			if dialURL != "" {
				return postgres.DialLeases(ctx, strings.Replace(dialURL, serverAddr, addr, 1), wrapOptions(o))
			}
			db, err := sql.Open("pgx", strings.Replace(url, serverAddr, addr, 1))
			if err != nil {
				return nil, err
			}
			db.SetMaxOpenConns(2)
			t.Cleanup(func() { require.NoError(t, db.Close()) })
			options := wrapOptions(o)
			if err := postgres.MigrateLeases(ctx, db, options); err != nil {
				return nil, err
			}
			return postgres.OpenLeases(db, options)
		},
		URL:  cmp.Or(dialURL, url),
		Open: func(t testing.TB) *sql.DB { return openDB(t, url) },
		Client: func(db *sql.DB, o *sqldb.Options) (*recipes.LeaseClient, error) {
			options := wrapOptions(o)
			options.ListenURL = listenURL
			return postgres.OpenLeases(db, options)
		},
		Migrate: func(ctx context.Context, db *sql.DB, o *sqldb.Options) error {
			return postgres.MigrateLeases(ctx, db, wrapOptions(o))
		},
		Guard: func(ctx context.Context, tx *sql.Tx, h *recipes.Hold, o *sqldb.Options) error {
			return postgres.Guard(ctx, tx, h, wrapOptions(o))
		},
		GuardTx: func(ctx context.Context, tx sqldb.Tx, h *recipes.Hold, o *sqldb.Options) error {
			return postgres.GuardTx(ctx, tx, h, wrapOptions(o))
		},
		Unindex:        "ALTER TABLE old DROP CONSTRAINT old_name_token_key",
		GuardStatement: postgres.Dialect().Guard,
		Listing: sqldbtest.Listing{
			Page: "postgresql.md", Unindex: "DROP INDEX listed_held",
			Examined: func(t *testing.T) int { return rowsExamined(t, openDB(t, url)) },
		},
		Rights: sqldbtest.Rights{
			User: "CREATE ROLE %s LOGIN", OnTable: "GRANT %s ON %s TO %s",
			Open: func(user string) (*sql.DB, error) {
				return sql.Open("pgx", strings.Replace(url, "://postgres@", "://"+user+"@", 1))
			},
		},
		Rubbish: []string{
			`ALTER TABLE rubbish ALTER id DROP NOT NULL, ALTER token DROP NOT NULL, ALTER locked_by DROP NOT NULL,
				ALTER locked_at DROP NOT NULL, ALTER expires_at DROP NOT NULL`,
			`INSERT INTO rubbish VALUES
				('held for ever', 'x', 5, 'by hand', 'infinity', 'infinity'), ('held since ever', 'x', 5, '', '-infinity', '290000-01-01'),
				('held nulls', 'x', NULL, NULL, NULL, NULL), ('held long', repeat('x', 300000), -5, repeat('x', 300000), '4000-01-01 BC', '9999-12-31'),
				('free nulls', NULL, NULL, NULL, NULL, NULL), ('free negative', '', -5, '', now(), now()),
				('free ever', 'x', 0, '{"kind":', '-infinity', '-infinity'), ('full', '', 9223372036854775807, '', now(), now())`,
		},
	}
}

// rowsExamined implements sqldbtest.Listing.Examined.
func rowsExamined(t *testing.T, db *sql.DB) int {
	exec(t, db, "ANALYZE listed") // as autovacuum would
	tx, err := db.BeginTx(t.Context(), nil)
	require.NoError(t, err)
	defer func() { require.NoError(t, tx.Rollback()) }()
	read := func() (n int) {
		const query = "SELECT seq_tup_read + idx_tup_fetch FROM pg_stat_xact_user_tables WHERE relname = 'listed'"
		require.NoError(t, tx.QueryRowContext(t.Context(), query).Scan(&n))
		return n
	}
	before := read()
	_, err = tx.ExecContext(t.Context(), postgres.Dialect().List("listed"), "")
	require.NoError(t, err)
	return read() - before
}

// wrapOptions converts the suite's options, which may be nil, to this driver's.
func wrapOptions(o *sqldb.Options) *postgres.Options {
	if o == nil {
		return &postgres.Options{}
	}
	return &postgres.Options{Options: *o}
}

func openDB(t testing.TB, url string) *sql.DB {
	t.Helper()
	db, err := sql.Open("pgx", url)
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, db.Close()) })
	return db
}

func exec(t testing.TB, db *sql.DB, statements ...string) {
	t.Helper()
	for _, statement := range statements {
		_, err := db.ExecContext(testwait.Context(t), statement)
		require.NoError(t, err)
	}
}

// quietly returns a copy of o with the timers of package quiet.
func quietly(t testing.TB, url string, o *postgres.Options) *postgres.Options {
	t.Helper()
	copied := *cmp.Or(o, &postgres.Options{})
	copied.Lease = quiet.Lease(t, url, copied.Lease)
	return &copied
}

func dial(t *testing.T, url string) *recipes.LeaseClient {
	t.Helper()
	c, err := postgres.DialLeases(testwait.Context(t), url, quietly(t, url, nil))
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, c.Close()) })
	return c
}

func mutex(t testing.TB, c *recipes.LeaseClient, name string) *recipes.LeaseMutex {
	t.Helper()
	m, err := c.Mutex(name, nil)
	require.NoError(t, err)
	return m
}

func lock(t testing.TB, c *recipes.LeaseClient, name string) *recipes.Hold {
	t.Helper()
	return locktest.Lock(t, mutex(t, c, name).Lock)
}

func TestConformance(t *testing.T) {
	t.Parallel()
	t.Run("listening", func(t *testing.T) {
		t.Parallel()
		sqldbtest.Run(t, startDatabase(t, true))
	})
	t.Run("polling", func(t *testing.T) {
		t.Parallel()
		pollingTests := []string{"Exclusion", "Wakes", "CancelWhileWaiting", "Objects", "Close", "LossComesFirst", "InLineWhileAway"}
		sqldbtest.Run(t, startDatabase(t, false), soak.Or(pollingTests, nil)...)
	})
}

func TestDocsShowDDL(t *testing.T) {
	t.Parallel()
	sqldbtest.Page(t, "postgresql.md", postgres.DDL)
}

func TestDelivery(t *testing.T) {
	soak.Heavy(t)
	server := pgserver.Start(t)
	direct := server.Database(t)
	delivery.RunLeases(t, func(t testing.TB, o delivery.Options) leasetest.Client {
		url := direct
		if o.Gate != nil {
			url = strings.Replace(url, server.Addr(), delivery.TCPProxy(t, o.Gate, delivery.PostgreSQL, server.Addr()), 1)
		}
		c, err := postgres.DialLeases(t.Context(), url, &postgres.Options{Options: sqldb.Options{Lease: o.Lease()}})
		require.NoError(t, err)
		return delivery.Fenced(c)
	})
}
