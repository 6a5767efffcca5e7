package postgres_test

import (
	"context"
	"database/sql"
	"errors"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/pgserver"
	"github.com/lockctl/lockctl/internal/testing/testwait"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/sqldb"
	"github.com/lockctl/lockctl/sqldb/postgres"
	"github.com/lockctl/lockctl/sqldb/sqldbtest"
)

func TestClientFollowsFailover(t *testing.T) {
	t.Parallel()
	former, next := pgserver.Start(t), pgserver.Start(t)
	direct := former.Database(t)
	u, err := url.Parse(next.Database(t))
	require.NoError(t, err)
	urlAt := func(addr string) string {
		at := *u
		at.Host = addr
		return at.String()
	}
	sqldbtest.Failover{
		Old: former.Addr(), New: next.Addr(),
		Dial: func(_ testing.TB, addr string) *recipes.LeaseClient { return dial(t, urlAt(addr)) },
		Open: func(t testing.TB, addr string) *recipes.LeaseClient {
			db, err := sql.Open("pgx", urlAt(addr))
			require.NoError(t, err)
			c, err := postgres.OpenLeases(db, nil)
			require.NoError(t, err)
			t.Cleanup(func() { require.NoError(t, errors.Join(c.Close(), db.Close())) })
			return c
		},
		Demote: func(t testing.TB) { demote(t, direct) },
	}.Run(t)

	// If the URL lists several servers, the client finds the writable one.
	h := lock(t, dial(t, urlAt(former.Addr()+","+next.Addr())), "several")
	require.NoError(t, h.Unlock(testwait.Context(t)))
}

// demote makes the server read-only without closing its connections.
func demote(t testing.TB, url string) {
	t.Helper()
	db := openDB(t, url)
	exec(t, db, "ALTER SYSTEM SET default_transaction_read_only = on", "SELECT pg_reload_conf()")
	db.SetMaxIdleConns(0) // a new session inherits the setting only after the server has signaled the others
	testwait.Eventually(t, "the server to become read-only", func() bool {
		var readOnly string
		require.NoError(t, db.QueryRow("SHOW default_transaction_read_only").Scan(&readOnly))
		return readOnly == "on"
	})
}

// TestListenerLeavesDemotedPrimary checks that waiters listen on the new primary, even though an earlier waiter
// kept the connection to the old one in use, and the URL names the old one first.
func TestListenerLeavesDemotedPrimary(t *testing.T) {
	t.Parallel()
	former, next := pgserver.Start(t), pgserver.Start(t)
	formerURL, nextURL := former.Database(t), next.Database(t)
	c := dial(t, strings.Replace(formerURL, former.Addr(), former.Addr()+","+next.Addr(), 1)+"&poll=1h")
	wait := func(name, server string) <-chan error {
		m := mutex(t, c, name)
		done := make(chan error, 1)
		go func() { done <- m.Do(testwait.Context(t), func(context.Context, *recipes.Hold) error { return nil }) }()
		db := openDB(t, server)
		testwait.Eventually(t, "the waiter to listen", func() (listening bool) {
			require.NoError(t, db.QueryRow("SELECT EXISTS (SELECT FROM pg_stat_activity WHERE query LIKE 'LISTEN%')").Scan(&listening))
			return listening
		})
		return done
	}
	other := dial(t, nextURL+"&ttl=1h")
	lock(t, other, "early")
	quickClose := recipes.LeaseOptions{Client: recipes.ClientOptions{CloseTimeout: 100 * time.Millisecond}}
	early, err := postgres.DialLeases(testwait.Context(t), formerURL+"&ttl=1h", &postgres.Options{Options: sqldb.Options{Lease: quickClose}})
	require.NoError(t, err)
	t.Cleanup(func() { _ = early.Close() }) // it cannot release its lock on a read-only server
	lock(t, early, "early")
	wait("early", formerURL)
	demote(t, formerURL)

	h := lock(t, other, "late")
	late := wait("late", nextURL)
	require.NoError(t, h.Unlock(testwait.Context(t)))
	require.NoError(t, <-late)
}

// TestStrictIsolationLevels uses the isolation levels at which conflicting transactions fail.
func TestStrictIsolationLevels(t *testing.T) {
	t.Parallel()
	server := pgserver.Start(t)
	for _, level := range []string{"serializable", "repeatable read"} {
		t.Run(level, func(t *testing.T) {
			t.Parallel()
			dbURL := server.Database(t) + "&default_transaction_isolation=" + url.PathEscape(level)
			sqldbtest.Conflicts(t, func(testing.TB) *recipes.LeaseClient { return dial(t, dbURL) })
		})
	}
	t.Run("GuardPgx", func(t *testing.T) {
		t.Parallel()
		testGuardPgx(t, server.Database(t))
	})
}
