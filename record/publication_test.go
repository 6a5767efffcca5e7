package record_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/pgserver"
	"github.com/lockctl/lockctl/record"
)

// TestPublishedHistoryKeepsItsSchema uses an inactive slot, which may belong to a disconnected subscriber.
func TestPublishedHistoryKeepsItsSchema(t *testing.T) {
	t.Parallel()
	db := openDB(t, "pgx", pgserver.Start(t, "-c", "wal_level=logical").Database(t))
	var logged []string
	upgrade := func() error {
		r, err := record.Open(t.Context(), db, record.PostgreSQL, &record.Options{Log: func(message string) { logged = append(logged, message) }})
		require.NoError(t, err)
		require.NoError(t, r.Trim(t.Context(), time.Now())) // adds lockctl_coverage
		_, err = r.RollUp(t.Context(), time.Minute)
		return err
	}
	columns := func() (n int) {
		require.NoError(t, db.QueryRowContext(t.Context(), "SELECT count(*) FROM information_schema.columns WHERE table_schema = 'public'").Scan(&n))
		return n
	}
	require.NoError(t, upgrade())
	current := columns()
	exec(t, db, "CREATE PUBLICATION everything FOR ALL TABLES", "SELECT pg_create_logical_replication_slot('copy', 'pgoutput')",
		"DROP TRIGGER lockctl_log_insert ON lockctl_holds")
	require.NoError(t, upgrade(), "rebuilding the rollups adds no table")

	exec(t, db, "ALTER TABLE lockctl_owners DROP COLUMN link", "DROP FUNCTION lockctl_log_changes CASCADE",
		"DROP TABLE lockctl_segments, lockctl_rollups, lockctl_changes, lockctl_rollup_state, lockctl_coverage")
	older := columns()
	require.ErrorContains(t, upgrade(), `publication "everything" includes lockctl_rollups`)
	require.Len(t, logged, 1)
	require.Contains(t, logged[0], `ADD COLUMN link bytea" on each subscriber`)
	require.Equal(t, older, columns())

	exec(t, db, "DROP PUBLICATION everything")
	require.NoError(t, upgrade())
	require.Equal(t, current, columns())
}
