package postgres_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/pgserver"
	"github.com/lockctl/lockctl/internal/testing/testwait"
	"github.com/lockctl/lockctl/recipes"
)

// TestFirstAcquisitionsWithOneToken has two clients insert a lock's row with the same fencing token, as they do if they
// read the clock in the same microsecond.
func TestFirstAcquisitionsWithOneToken(t *testing.T) {
	t.Parallel()
	ctx, url := t.Context(), pgserver.Start(t).Database(t)
	clients, db := []*recipes.LeaseClient{dial(t, url+"&ttl=10m"), dial(t, url+"&ttl=10m")}, openDB(t, url)
	exec(t, db,
		`CREATE FUNCTION one_token() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN NEW.token := 7; RETURN NEW; END'`,
		`CREATE TRIGGER one_token BEFORE INSERT ON distributed_locks FOR EACH ROW EXECUTE FUNCTION one_token()`,
		// This index stops an insertion after its check for conflicts. PostgreSQL updates the oldest index first.
		`CREATE FUNCTION gate(text) RETURNS text IMMUTABLE LANGUAGE plpgsql AS 'BEGIN PERFORM pg_advisory_xact_lock(1); RETURN $1; END'`,
		`CREATE INDEX ON distributed_locks (gate(name))`,
		`REINDEX INDEX CONCURRENTLY distributed_locks_pkey`,
		`REINDEX INDEX CONCURRENTLY distributed_locks_name_token_key`)
	gate, err := db.BeginTx(ctx, nil)
	require.NoError(t, err)
	_, err = gate.ExecContext(ctx, "SELECT pg_advisory_xact_lock(1)")
	require.NoError(t, err)

	results := make(chan error, len(clients))
	for _, c := range clients {
		m := mutex(t, c, "new")
		go func() {
			_, err := m.TryLock(ctx)
			results <- err
		}()
	}
	testwait.Eventually(t, "both insertions to reach the gate", func() bool {
		var waiting int
		require.NoError(t, gate.QueryRowContext(ctx, "SELECT count(*) FROM pg_locks WHERE locktype = 'advisory' AND NOT granted").Scan(&waiting))
		return waiting == len(clients)
	})
	require.NoError(t, gate.Commit())
	winner, loser := <-results, <-results
	if winner != nil {
		winner, loser = loser, winner
	}
	require.NoError(t, winner)
	require.ErrorIs(t, loser, recipes.ErrHeld)

	// A violation that persists is neither contention nor a reason to keep retrying.
	exec(t, db, "CREATE UNIQUE INDEX ON distributed_locks (token)")
	_, err = mutex(t, clients[0], "other").TryLock(ctx)
	require.ErrorContains(t, err, "23505")
}
