package main

import (
	"context"
	"database/sql"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/examples/fencing/guarded"
	"github.com/lockctl/lockctl/examples/fencing/internal/pausetest"
	"github.com/lockctl/lockctl/examples/fencing/row"
	"github.com/lockctl/lockctl/internal/testing/pgserver"
	"github.com/lockctl/lockctl/internal/testing/soak"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/sqldb/postgres"
)

func TestMain(m *testing.M) { pausetest.Main(m, main) }

type writer = func(ctx context.Context, hold *recipes.Hold, value string) error

// A fixture is a row in a new database that a lock protects.
type fixture struct {
	pausetest.Resource
	server   *pgserver.Server
	database string // URL
	db       *sql.DB
}

func newFixture(t *testing.T, server *pgserver.Server, backend, lock string) *fixture {
	f := &fixture{server: server, database: server.Database(t)}
	f.db = connect(t, f.database)
	_, err := f.db.Exec(row.Schema)
	require.NoError(t, err)
	f.Resource = pausetest.Resource{
		Backend: backend,
		Lock:    lock,
		Args:    []string{"-backend", pausetest.WithShortTTL(backend), "-database", f.database},
		Write:   write(f.db),
		Fence: func(ctx context.Context, hold *recipes.Hold) error {
			_, err := row.Read(ctx, f.db, "daily", hold.Token())
			return err
		},
		Read: func() (value string) {
			require.NoError(t, f.db.QueryRow(`SELECT value FROM report WHERE name = 'daily'`).Scan(&value))
			return value
		},
		WantErr: row.ErrStale,
	}
	return f
}

func connect(t *testing.T, url string) *sql.DB {
	t.Helper()
	db, err := sql.Open("pgx", url)
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, db.Close()) })
	return db
}

func write(db *sql.DB) writer {
	return func(ctx context.Context, hold *recipes.Hold, value string) error {
		return row.Write(ctx, db, "daily", value, hold.Token())
	}
}

// TestFencedWrites shares a server among its subtests, each of which has its own database.
func TestFencedWrites(t *testing.T) {
	t.Parallel()
	server := pgserver.Start(t)
	_, etcd := pausetest.Etcd(t)
	for name, test := range map[string]func(t *testing.T, f *fixture){
		"PausedHolder": testPausedHolder,
		"LateRequest":  testLateRequest,
		"LateUnfenced": testLateUnfenced,
		"InvalidInput": testInvalidInput,
		"Guarded":      testGuarded,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			test(t, newFixture(t, server, etcd, name))
		})
	}
	t.Run("PausedHolderZooKeeper", func(t *testing.T) {
		soak.Only(t)
		t.Parallel()
		_, zookeeper := pausetest.ZooKeeper(t)
		testPausedHolder(t, newFixture(t, server, zookeeper, "report"))
	})
}

func testPausedHolder(t *testing.T, f *fixture) { pausetest.PausedHolder(t, f.Resource) }

// delayedWrite delays a former holder's statement until the next holder has written, and returns its error.
func (f *fixture) delayedWrite(t *testing.T, writer func(*sql.DB) writer) error {
	link := pausetest.Proxy(t, f.server.Addr())
	slow := connect(t, strings.Replace(f.database, f.server.Addr(), link.Addr(), 1))
	slow.SetMaxOpenConns(1)
	return pausetest.LateRequest(t, f.Resource, link, writer(slow))
}

func testLateRequest(t *testing.T, f *fixture) {
	require.ErrorIs(t, f.delayedWrite(t, write), row.ErrStale)
	require.Equal(t, "next holder", f.Read())
}

// testLateUnfenced is the control case. Without a token check, the delayed statement overwrites the next holder's
// value, even though both holders acquired and released the lock correctly.
func testLateUnfenced(t *testing.T, f *fixture) {
	unfenced := func(db *sql.DB) writer {
		return func(ctx context.Context, _ *recipes.Hold, value string) error {
			_, err := db.ExecContext(ctx, `INSERT INTO report (name, value, token) VALUES ('daily', $1, 0)
				ON CONFLICT (name) DO UPDATE SET value = excluded.value`, value)
			return err
		}
	}
	require.NoError(t, f.delayedWrite(t, unfenced))
	require.Equal(t, "former holder, delayed", f.Read())
}

// testGuarded stores the lock in the same database as the row, and writes with a guard.
func testGuarded(t *testing.T, f *fixture) {
	pool, err := pgxpool.New(t.Context(), f.database)
	require.NoError(t, err)
	defer pool.Close()
	client, err := postgres.DialLeases(t.Context(), f.database, nil)
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, client.Close()) })
	mutex, err := client.Mutex("report", nil)
	require.NoError(t, err)
	former, err := mutex.Lock(t.Context())
	require.NoError(t, err)
	require.NoError(t, write(f.db)(t.Context(), former, "first"))
	require.NoError(t, guarded.WriteHeld(t.Context(), pool, former, "daily", "current holder"))
	require.NoError(t, former.Unlock(t.Context()))
	require.ErrorIs(t, guarded.WriteHeld(t.Context(), pool, former, "daily", "late"), recipes.ErrLost)
	require.Equal(t, "current holder", f.Read())
}

func testInvalidInput(t *testing.T, f *fixture) {
	unreachable := "postgres://127.0.0.1:1/reports"
	for wantErr, args := range map[string][]string{
		"expected one VALUE to write, got 0": {"-database", unreachable},
		"or DATABASE_URL":                    {"-database=", "value"},
		"not defined: -datebase":             {"-datebase", unreachable, "value"},
	} {
		pausetest.RequireFailure(t, 2, wantErr, args...)
	}
	for wantErr, args := range map[string][]string{
		"must begin with etcd://":          {"-backend", "unknown:", "-database", unreachable, "value"},
		"has an invalid server":            {"-backend", "etcd://127.0.0.1:port", "-database", unreachable, "value"},
		"create tables: cannot parse":      {"-backend", f.Backend, "-database", "postgres://127.0.0.1:port/x", "value"},
		"create tables: failed to connect": {"-backend", f.Backend, "-database", unreachable, "value"},
	} {
		pausetest.RequireFailure(t, 1, wantErr, args...)
	}
}
