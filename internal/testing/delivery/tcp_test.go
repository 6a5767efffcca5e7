package delivery

import (
	"context"
	"database/sql"
	"strings"
	"testing"

	_ "github.com/go-sql-driver/mysql"
	_ "github.com/jackc/pgx/v5/stdlib"
	"github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/mariaserver"
	"github.com/lockctl/lockctl/internal/testing/pgserver"
	"github.com/lockctl/lockctl/internal/testing/redisserver"
	"github.com/lockctl/lockctl/internal/testing/testwait"
)

// testProxy checks how often each fault applies an increment. A proxy that failed to deliver its
// copies would let every scenario pass.
func testProxy(t *testing.T, request string, increment func(ctx context.Context, gate *Gate) error, count func() int) {
	for fault, want := range map[Fault]struct {
		before, after int // increments before and after the fault's second half
		fails         bool
	}{
		Delayed: {0, 1, false}, ReplyLost: {1, 1, true}, Late: {0, 1, true}, Twice: {1, 2, false},
	} {
		start, gate := count(), newGate(fault, requestID{name: request, write: true})
		gate.startStep(0)
		ctx, done := testwait.Context(t), make(chan error, 1)
		go func() { done <- increment(ctx, gate) }()
		testwait.Eventually(t, "the first half", func() bool { return gate.blocked() || len(done) > 0 && gate.idle(0) })
		require.Equal(t, want.before, count()-start, fault)
		gate.finish()
		require.Equal(t, want.fails, <-done != nil, fault)
		require.Equal(t, want.after, count()-start, fault)
	}
}

func TestRedisProxyAppliesFaults(t *testing.T) {
	t.Parallel()
	server := redisserver.Start(t)
	testProxy(t, "EVAL", func(ctx context.Context, gate *Gate) error {
		client := redis.NewClient(&redis.Options{Addr: TCPProxy(t, gate, Redis, server.Addr()), MaxRetries: -1, ReadTimeout: -1})
		defer func() { _ = client.Close() }() // its connection may be cut
		return client.Eval(ctx, "return redis.call('INCR', 'n')", nil).Err()
	}, func() int {
		n, err := server.Client(t).IncrBy(testwait.Context(t), "n", 0).Result()
		require.NoError(t, err)
		return int(n)
	})
}

func TestPostgreSQLProxyAppliesFaults(t *testing.T) {
	t.Parallel()
	server := pgserver.Start(t)
	testProxySQL(t, PostgreSQL, "pgx", server.Database(t), server.Addr(), "$1")
}

func TestMySQLProxyAppliesFaults(t *testing.T) {
	t.Parallel()
	server := mariaserver.Start(t)
	testProxySQL(t, MySQL, "mysql", "root@tcp("+server.Addr()+")/"+server.Database(t)+"?interpolateParams=true", server.Addr(), "?")
}

func testProxySQL(t *testing.T, protocol Protocol, driver, dsn, addr, parameter string) {
	direct, err := sql.Open(driver, dsn)
	require.NoError(t, err)
	defer direct.Close()
	_, err = direct.Exec("CREATE TABLE counted (n INT)")
	require.NoError(t, err)
	testProxy(t, "INSERT", func(ctx context.Context, gate *Gate) error {
		db, err := sql.Open(driver, strings.Replace(dsn, addr, TCPProxy(t, gate, protocol, addr), 1))
		if err != nil {
			return err
		}
		defer db.Close()
		_, err = db.ExecContext(ctx, "INSERT INTO counted VALUES ("+parameter+")", 1)
		return err
	}, func() (n int) {
		require.NoError(t, direct.QueryRow("SELECT COUNT(*) FROM counted").Scan(&n))
		return n
	})
}
