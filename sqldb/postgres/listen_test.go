package postgres_test

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/pgserver"
	"github.com/lockctl/lockctl/internal/testing/txtest"
	"github.com/lockctl/lockctl/internal/txstore"
	"github.com/lockctl/lockctl/sqldb/postgres"
)

func TestNotifications(t *testing.T) {
	t.Parallel()
	url := pgserver.Start(t).Database(t)
	require.NoError(t, dialRecipes(t, url, nil).Close()) // creates the tables
	admin := openDB(t, url)
	backend, err := postgres.Backend(url, "")
	require.NoError(t, err)
	defer func() { require.NoError(t, backend.Leaser.Close()) }()
	for range 2 { // the second round needs a new connection
		var start string
		require.NoError(t, admin.QueryRow("SELECT now()::text").Scan(&start))
		txtest.Notifications(t, backend, func(topic string, hint txstore.Hint) {
			_, err := admin.Exec("SELECT pg_notify($1, $2)", postgres.HintChannel("distributed_locks"), fmt.Sprintf("%s %x", hint, topic))
			require.NoError(t, err)
		}, func() {
			var connections int
			require.NoError(t, admin.QueryRow("SELECT count(pg_terminate_backend(pid)) FROM pg_stat_activity "+
				"WHERE datname = current_database() AND query LIKE 'LISTEN%' AND backend_start > $1::text::timestamptz", start).Scan(&connections))
			require.Equal(t, 1, connections)
		})
	}
}
