package mysql_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/delivery"
	"github.com/lockctl/lockctl/internal/testing/locktest"
	"github.com/lockctl/lockctl/internal/testing/mariaserver"
	"github.com/lockctl/lockctl/internal/testing/soak"
	"github.com/lockctl/lockctl/internal/testing/testwait"
	"github.com/lockctl/lockctl/recipes/leasetest"
	"github.com/lockctl/lockctl/sqldb"
	"github.com/lockctl/lockctl/sqldb/mysql"
)

func TestDelivery(t *testing.T) {
	soak.Heavy(t)
	server := mariaserver.Start(t)
	database := server.Database(t)
	delivery.RunLeases(t, func(t testing.TB, o delivery.Options) leasetest.Client {
		addr := server.Addr()
		if o.Gate != nil {
			addr = delivery.TCPProxy(t, o.Gate, delivery.MySQL, addr)
		}
		c, err := mysql.DialLeases(t.Context(), "mysql://root@"+addr+"/"+database, &sqldb.Options{Lease: o.Lease()})
		require.NoError(t, err)
		return delivery.Fenced(c)
	})
}

// TestOvertakenRenewal blocks a renewal while a later one commits. MySQL evaluates the time when a
// statement starts, so the blocked renewal carries an earlier expiry, which must not shorten the lease.
func TestOvertakenRenewal(t *testing.T) {
	t.Parallel()
	server, ctx := mariaserver.Start(t), testwait.Context(t)
	database := server.Database(t)
	c := dial(t, "mysql://root@"+server.Addr()+"/"+database+"?ttl=1h")
	m := newMutex(t, c, "job")
	hold := locktest.Lock(t, m.Lock)

	db := openAsRoot(t, server, database)
	later, err := db.BeginTx(ctx, nil)
	require.NoError(t, err)
	const expiry = "SELECT expires_at FROM distributed_locks FOR UPDATE"
	var want, got string
	require.NoError(t, later.QueryRowContext(ctx, expiry).Scan(&want))
	renewed := make(chan error, 1)
	go func() { renewed <- hold.Publish(ctx, "renewed") }()
	testwait.Eventually(t, "the renewal to start", func() bool {
		return db.QueryRowContext(ctx, "SELECT id FROM information_schema.processlist WHERE info LIKE 'UPDATE%'").Scan(new(int)) == nil
	})
	_, err = later.ExecContext(ctx, "UPDATE distributed_locks SET expires_at = UTC_TIMESTAMP(6) + INTERVAL 1 HOUR")
	require.NoError(t, err)
	require.NoError(t, later.QueryRowContext(ctx, expiry).Scan(&want))
	require.NoError(t, later.Commit())

	require.NoError(t, <-renewed)
	require.NoError(t, db.QueryRowContext(ctx, expiry).Scan(&got))
	require.GreaterOrEqual(t, got, want)
}

// TestPublishInEveryMode checks the comparison of values, which depends on the SQL mode and the character set.
func TestPublishInEveryMode(t *testing.T) {
	t.Parallel()
	server := mariaserver.Start(t)
	cases := []string{"charset=latin1", "collation=utf8mb4_bin"}
	for _, mode := range sqlModes(t) {
		cases = append(cases, "sql_mode=%27"+mode+"%27")
	}
	for _, params := range cases {
		ctx := testwait.Context(t)
		c := dial(t, "mysql://root@"+server.Addr()+"/"+server.Database(t)+"?ttl=1h&"+params)
		m := newMutex(t, c, "job")
		hold := locktest.Lock(t, m.Lock)
		for _, value := range []string{"z", "é", "a"} {
			require.NoError(t, hold.Publish(ctx, value), params)
			object, err := c.Inspect(ctx, "job")
			require.NoError(t, err)
			require.JSONEq(t, `"`+value+`"`, string(object.Entries[0].Published), params)
		}
	}
}
