package main

import (
	"context"
	"database/sql"
	"os/exec"
	"strings"
	"time"

	"github.com/bsm/redislock"
	"github.com/go-redsync/redsync/v4"
	redsyncredis "github.com/go-redsync/redsync/v4/redis"
	redsyncgoredis "github.com/go-redsync/redsync/v4/redis/goredis/v9"
	goredis "github.com/redis/go-redis/v9"

	"github.com/lockctl/lockctl/bench/internal/report"
)

// Names of the alternatives to lockctl on lease stores.
const (
	advisoryLock  = "pg_advisory_lock (one connection per lock)"
	getLock       = "GET_LOCK (one connection per lock)"
	redislockName = "redislock"
	redsyncName   = "redsync"
)

// retryInterval is the polling interval of redislock and redsync waiters.
const retryInterval = 5 * time.Millisecond

// sqlLockCycle returns a cycleFunc that runs the lock and unlock statements on a dedicated connection.
func sqlLockCycle(ctx context.Context, c *clientSet, driver, dsn, lock, unlock string, args ...any) (cycleFunc, error) {
	db, err := sql.Open(driver, dsn)
	if err != nil {
		return nil, err
	}
	c.closers = append(c.closers, db.Close)
	conn, err := db.Conn(ctx)
	if err != nil {
		return nil, err
	}
	c.closers = append(c.closers, conn.Close)
	return func(ctx context.Context, granted func()) error {
		var result sql.NullString
		if err := conn.QueryRowContext(ctx, lock, args...).Scan(&result); err != nil {
			return err
		}
		granted()
		return conn.QueryRowContext(ctx, unlock, args...).Scan(&result)
	}, nil
}

func pgAdvisoryLock(ctx context.Context, c *clientSet, env benchEnv, addrs []string) (cycleFunc, error) {
	return sqlLockCycle(ctx, c, "pgx", postgresURL(addrs, ""),
		"SELECT pg_advisory_lock(hashtext($1))::text", "SELECT pg_advisory_unlock(hashtext($1))::text", env.name)
}

func mariaGetLock(ctx context.Context, c *clientSet, env benchEnv, addrs []string) (cycleFunc, error) {
	return sqlLockCycle(ctx, c, "mysql", "root@tcp("+addrs[0]+")/?interpolateParams=true", "SELECT GET_LOCK(?, 30)", "SELECT RELEASE_LOCK(?)", env.name)
}

func dialGoRedis(c *clientSet, addr string) *goredis.Client {
	client := goredis.NewClient(&goredis.Options{Addr: addr, ContextTimeoutEnabled: true})
	c.closers = append(c.closers, client.Close)
	return client
}

func redislockPeer(_ context.Context, c *clientSet, env benchEnv, addrs []string) (cycleFunc, error) {
	locks := redislock.New(dialGoRedis(c, addrs[0]))
	options := &redislock.Options{RetryStrategy: redislock.LinearBackoff(retryInterval)}
	return func(ctx context.Context, granted func()) error {
		lock, err := locks.Obtain(ctx, "redislock:"+env.name, sessionTTL, options)
		if err != nil {
			return err
		}
		granted()
		return lock.Release(ctx)
	}, nil
}

func redsyncPeer(_ context.Context, c *clientSet, env benchEnv, addrs []string) (cycleFunc, error) {
	var pools []redsyncredis.Pool
	for _, addr := range addrs {
		pools = append(pools, redsyncgoredis.NewPool(dialGoRedis(c, addr)))
	}
	mutex := redsync.New(pools...).NewMutex("redsync:"+env.name, redsync.WithExpiry(sessionTTL),
		redsync.WithTries(int(cycleTimeout/retryInterval)), redsync.WithRetryDelay(retryInterval))
	return func(ctx context.Context, granted func()) error {
		if err := mutex.LockContext(ctx); err != nil {
			return err
		}
		granted()
		_, err := mutex.UnlockContext(ctx)
		return err
	}, nil
}

// programVersion runs a program and returns the first line of its output as its version.
func programVersion(name, path string, args ...string) report.Fact {
	out, err := exec.Command(path, args...).Output()
	first, _, _ := strings.Cut(string(out), "\n")
	if err != nil || first == "" {
		first = unknown
	}
	return report.Fact{Name: name, Value: strings.TrimSpace(first)}
}
