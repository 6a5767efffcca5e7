package operations_test

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/locktest"
	"github.com/lockctl/lockctl/internal/testing/pgserver"
	"github.com/lockctl/lockctl/internal/testing/testwait"
	"github.com/lockctl/lockctl/recipes"
)

// TestUnreplicatedCommit cancels every wait for a synchronous standby, which leaves the commits visible on the primary.
func TestUnreplicatedCommit(t *testing.T) {
	t.Parallel()
	server := pgserver.Start(t, "-c", "synchronous_commit=on")
	d := postgreSQL(t, server)
	counter, err := dial(t, d.url, 0).Counter("invoices")
	require.NoError(t, err)
	producers := []*recipes.Queue[string]{dial(t, d.url, 0).queue(t), dial(t, d.url, 0).queue(t)}
	lease := leaseMutex(t, d.url, "ledger", time.Hour)
	d.exec(t, "ALTER SYSTEM SET synchronous_standby_names = '*'")
	server.Restart(t)
	testwait.Eventually(t, "a new connection", func() bool { return d.admin.Ping() == nil })

	writes := []func(context.Context) (any, error){
		func(ctx context.Context) (any, error) { return counter.Add(ctx, 1) },
		func(ctx context.Context) (any, error) { return lease.Lock(ctx) },
	}
	for _, q := range producers { // one of them finds a duplicate
		writes = append(writes, func(ctx context.Context) (any, error) { return q.Put(ctx, "x", &recipes.PutOptions{ID: "same"}) })
	}
	var attempts []*locktest.Attempt[any]
	for _, write := range writes {
		attempts = append(attempts, locktest.Async(t.Context(), write))
	}
	for _, interrupt := range []string{"pg_cancel_backend", "pg_terminate_backend"} {
		interrupted := 0
		testwait.Eventually(t, "several attempts of each write", func() bool {
			interrupted += query[int](t, d.admin, "SELECT count("+interrupt+"(pid)) FROM pg_stat_activity WHERE wait_event = 'SyncRep'")
			return interrupted >= 3*len(writes)
		})
	}
	require.Equal(t, 2, query[int](t, d.admin, "SELECT count(*) FROM distributed_locks_entries"))
	for i, attempt := range attempts {
		require.True(t, attempt.Waiting(), "write %d has returned", i)
	}
	server.StartReplica(t)
	for _, attempt := range attempts {
		attempt.Granted(t)
	}
	locktest.Unlock(t, attempts[1].Granted(t).(*recipes.Hold))
	require.EqualValues(t, 1, attempts[0].Granted(t))
}

// testRepeatedWrite repeats a command whose first attempt is visible on the primary, but is on no standby.
func testRepeatedWrite(t *testing.T, d database) {
	server := pgserver.Start(t, "-c", "synchronous_standby_names=*")
	url := server.Database(t)
	unreplicated := url + "&synchronous_commit=local"
	dial(t, unreplicated, 0)
	lockctl(t, d.cli, unreplicated, 0, "barrier set maintenance")
	lockctl(t, d.cli, url, 69, "barrier set maintenance")
	server.StartReplica(t)
	lockctl(t, d.cli, url, 0, "barrier set maintenance")
}
