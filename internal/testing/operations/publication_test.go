package operations_test

import (
	"context"
	"database/sql"
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/pgserver"
	"github.com/lockctl/lockctl/internal/testing/testwait"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/record"
	"github.com/lockctl/lockctl/sqldb"
	"github.com/lockctl/lockctl/sqldb/postgres"
)

// A publisher is a database that publishes all tables, and has a replication slot.
type publisher struct {
	database
	server   *pgserver.Server
	warnings chan string
}

func newPublisher(t *testing.T) publisher {
	server := pgserver.Start(t, "-c", "wal_level=logical", "-c", "wal_retrieve_retry_interval=100ms")
	p := publisher{postgreSQL(t, server), server, make(chan string, 100)}
	p.exec(t, "CREATE TABLE orders (id int PRIMARY KEY)", "CREATE PUBLICATION everything FOR ALL TABLES",
		"SELECT pg_create_logical_replication_slot('copy', 'pgoutput')")
	return p
}

func (p publisher) warn(problem string) { p.warnings <- problem }

func (p publisher) options() *postgres.Options {
	o := &postgres.Options{Options: sqldb.Options{Warn: p.warn}}
	o.Lease.Client.ConnectTimeout = testwait.Timeout
	return o
}

func (p publisher) requireWarning(t *testing.T, table string) {
	t.Helper()
	require.NotEmpty(t, p.warnings)
	require.Contains(t, <-p.warnings, `publication "everything" includes `+table+",")
}

func (p publisher) has(t *testing.T, table string) bool {
	return query[bool](t, p.admin, "SELECT to_regclass('"+table+"') IS NOT NULL")
}

func TestNewTablesDoNotStopSubscriber(t *testing.T) {
	t.Parallel()
	p := newPublisher(t)
	subscriber := postgreSQL(t, p.server)
	subscriber.exec(t, "CREATE TABLE orders (id int PRIMARY KEY)",
		"CREATE SUBSCRIPTION copy CONNECTION '"+p.url+"' PUBLICATION everything WITH (create_slot = false, copy_data = false)")
	replicate := func(order int) {
		p.exec(t, fmt.Sprintf("INSERT INTO orders VALUES (%d)", order))
		testwait.Eventually(t, "the order to replicate", func() bool { return query[int](t, subscriber.admin, "SELECT count(*) FROM orders") == order })
	}
	replicate(1)
	p.exec(t, "CREATE ROLE app LOGIN", "GRANT CREATE ON SCHEMA public TO app")
	app := p.url + "&user=app" // cannot see the details of other connections

	_, err := record.Open(t.Context(), p.admin, record.PostgreSQL, nil)
	require.ErrorIs(t, err, recipes.ErrInvalid)
	require.False(t, p.has(t, "lockctl_holds"))
	for _, step := range []struct {
		table   string
		migrate func(context.Context, *sql.DB, *postgres.Options) error
	}{{"distributed_locks", postgres.MigrateLeases}, {"distributed_locks_entries", postgres.Migrate}} {
		_, err := postgres.Dial(t.Context(), app, p.options())
		require.ErrorIs(t, err, recipes.ErrInvalid)
		require.ErrorContains(t, err, `publication "everything"`)
		require.False(t, p.has(t, step.table))
		require.NoError(t, step.migrate(t.Context(), subscriber.admin, p.options()))
		require.NoError(t, step.migrate(t.Context(), openDB(t, "pgx", app), p.options()))
		p.requireWarning(t, step.table)
	}
	dial(t, app, 0).put(t, "logged")
	p.exec(t, "SELECT distributed_locks_v1_prune()", "DELETE FROM distributed_locks_changes")
	replicate(2)
	require.Empty(t, p.warnings)
}

// TestSlotWithoutSubscriberOnlyWarns covers change data capture tools, for which new tables are harmless.
func TestSlotWithoutSubscriberOnlyWarns(t *testing.T) {
	t.Parallel()
	p := newPublisher(t)
	c, err := postgres.Dial(t.Context(), p.url, p.options())
	require.NoError(t, err)
	defer func() { require.NoError(t, c.Close()) }()
	p.requireWarning(t, "distributed_locks")
	p.requireWarning(t, "distributed_locks_entries")
	_, err = record.Open(t.Context(), p.admin, record.PostgreSQL, &record.Options{Log: p.warn})
	require.NoError(t, err)
	p.requireWarning(t, "lockctl_holds")
	require.True(t, p.has(t, "lockctl_rollups"))
	require.Empty(t, p.warnings)
}
