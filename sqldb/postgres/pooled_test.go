package postgres_test

import (
	"testing"

	"github.com/lockctl/lockctl/internal/testing/pgbouncer"
	"github.com/lockctl/lockctl/internal/testing/pgserver"
	"github.com/lockctl/lockctl/internal/testing/soak"
	"github.com/lockctl/lockctl/sqldb/sqldbtest"
)

// TestConformanceThroughPgBouncer runs the suite through PgBouncer in transaction mode, with the URL parameters that the
// documentation recommends. Consecutive statements of a client can then run in different sessions.
func TestConformanceThroughPgBouncer(t *testing.T) {
	t.Parallel()
	server := pgserver.Start(t)
	pooler := pgbouncer.Start(t, server)
	url := pooler.URL(server.Database(t)) + "&default_query_exec_mode=exec"
	d := describeDatabase(t, pooler.Addr(), url, url+"&listen=false", "")
	d.Restart = server.Restart
	subset := []string{"Exclusion", "Wakes", "Tokens", "Publish", "Objects", "Close"}
	sqldbtest.Run(t, d, soak.Or(subset, nil)...)
}
