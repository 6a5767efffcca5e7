package recordurl_test

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/history/recordurl"
	"github.com/lockctl/lockctl/internal/testing/pgbouncer"
	"github.com/lockctl/lockctl/internal/testing/pgserver"
	"github.com/lockctl/lockctl/internal/testing/testwait"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/record"
)

// TestLockURLsOpenHistoryBehindPgBouncer uses a single server connection, on which prepared statements would collide.
func TestLockURLsOpenHistoryBehindPgBouncer(t *testing.T) {
	t.Parallel()
	server := pgserver.Start(t)
	pooled := pgbouncer.Start(t, server, "default_pool_size = 1").URL(server.Database(t))
	for _, url := range []string{
		pooled + "&listen=false&default_query_exec_mode=exec",
		pooled + "&pgbouncer=true&keep=90d",
		pooled + "&pgbouncer=true&schema=public&connection_limit=1",
		strings.Replace(pooled, "postgres://", "jdbc:postgresql://", 1) + "&prepareThreshold=0",
	} {
		for _, readOnly := range []bool{false, true} {
			r, err := recordurl.Open(testwait.Context(t), url, &recordurl.Options{Options: record.Options{ReadOnly: readOnly}})
			require.NoError(t, err, url)
			for _, err := range r.Holds(testwait.Context(t), record.Query{}) {
				require.NoError(t, err, url)
			}
			require.NoError(t, r.Close())
		}
	}
	_, err := recordurl.Open(testwait.Context(t), pooled+"&pgbouncer=true&schema=app", nil)
	require.ErrorIs(t, err, recipes.ErrInvalid)
	require.ErrorContains(t, err, "ALTER ROLE")
}
