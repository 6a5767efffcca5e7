package redis_test

import (
	"context"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	goredis "github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/quiet"
	"github.com/lockctl/lockctl/internal/testing/redisserver"
	"github.com/lockctl/lockctl/internal/testing/soak"
	"github.com/lockctl/lockctl/internal/testing/testwait"
	"github.com/lockctl/lockctl/internal/testing/tier"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/redis"
)

// openWithOneConn returns a go-redis client with a single connection, and a lock client that shares it.
func openWithOneConn(t *testing.T, ttl time.Duration) (*goredis.Client, *recipes.LeaseClient) {
	t.Helper()
	own := goredis.NewClient(&goredis.Options{Addr: redisserver.Start(t).Addr(), PoolSize: 1, ContextTimeoutEnabled: true})
	t.Cleanup(func() { require.NoError(t, own.Close()) })
	c, err := redis.OpenLeases(own, &redis.Options{Lease: recipes.LeaseOptions{TTL: quiet.SessionTTL(t, ttl)}})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, c.Close()) })
	return own, c
}

// TestOneConnectionServesManyLocks shares one connection among holders, waiters and the user's own commands for longer
// than the TTL.
func TestOneConnectionServesManyLocks(t *testing.T) {
	tier.RealTime(t)
	t.Parallel()
	const ttl = 2 * shortTTL
	holders, waiters := soak.Or(20, 50), soak.Or(10, 20)
	own, c := openWithOneConn(t, ttl)
	var holds []*recipes.Hold
	for i := range holders {
		holds = append(holds, fencedLock(t, c, fmt.Sprint("pool ", i)))
	}
	done := make(chan error, waiters)
	for range waiters {
		m := mutex(t, c, holds[0].Name()) // separate mutexes, so that each contacts the server
		go func() {
			done <- m.Do(testContext(t), func(ctx context.Context, _ *recipes.Hold) error { return ctx.Err() })
		}()
	}
	for end := time.Now().Add(5 * ttl / 4); time.Now().Before(end); {
		require.NoError(t, own.Ping(testContext(t)).Err())
		time.Sleep(10 * time.Millisecond) // pace the commands
	}
	require.NoError(t, context.Cause(holds[0].Context()))
	require.Empty(t, done, "two holders")
	for _, h := range holds {
		require.NoError(t, h.Unlock(testContext(t)))
	}
	for range waiters {
		require.NoError(t, <-done)
	}
}

// TestExhaustedPoolExpiresHolds occupies the only connection. Holds must end at their deadlines and calls when their
// contexts expire. The client must recover once the connection is free.
func TestExhaustedPoolExpiresHolds(t *testing.T) {
	tier.RealTime(t)
	t.Parallel()
	own, c := openWithOneConn(t, shortTTL)
	h := fencedLock(t, c, "taken")
	conn := own.Conn()
	defer func() { _ = conn.Close() }() // may already be closed
	require.NoError(t, conn.Ping(testContext(t)).Err())
	m := mutex(t, c, "other")
	for _, call := range []func(context.Context) (*recipes.Hold, error){m.Lock, m.TryLock} {
		ctx, cancel := context.WithTimeout(t.Context(), shortTTL/20)
		_, err := call(ctx)
		cancel()
		require.ErrorIs(t, err, context.DeadlineExceeded)
		require.ErrorIs(t, err, recipes.ErrUnavailable)
		require.NotErrorIs(t, err, recipes.ErrHeld)
	}
	testwait.Await(t, h.Context().Done(), "the hold to expire")
	var lost *recipes.LostError
	require.ErrorAs(t, context.Cause(h.Context()), &lost)
	require.Equal(t, recipes.LostExpired, lost.Reason)
	require.ErrorIs(t, lost, recipes.ErrUnavailable, "the cause of the loss")
	require.NoError(t, conn.Close())
	require.ErrorIs(t, h.Unlock(testContext(t)), recipes.ErrLost)
	for _, name := range []string{"taken", "other"} {
		require.NoError(t, fencedLock(t, c, name).Unlock(testContext(t)))
	}
}

// TestAbandonedAcquireIsNotSent holds an acquire request in a connection's handshake until Close has sent its final
// release. If the request were still sent, the lock would stay held for its TTL.
func TestAbandonedAcquireIsNotSent(t *testing.T) {
	t.Parallel()
	server := redisserver.Start(t)
	admin, other := server.Client(t), dial(t, "redis://"+server.Addr(), nil)
	require.NoError(t, fencedLock(t, other, "job").Unlock(t.Context())) // loads the scripts
	require.NoError(t, admin.ConfigResetStat(t.Context()).Err())

	var connections atomic.Int32
	handshake, finishHandshake := context.WithCancel(t.Context())
	defer finishHandshake()
	own := goredis.NewClient(&goredis.Options{Addr: server.Addr(), OnConnect: func(context.Context, *goredis.Conn) error {
		if connections.Add(1) == 1 {
			<-handshake.Done()
		}
		return nil
	}})
	t.Cleanup(func() { require.NoError(t, own.Close()) })
	c, err := redis.OpenLeases(own, &redis.Options{Lease: recipes.LeaseOptions{TTL: time.Hour}})
	require.NoError(t, err)
	m, locked, closed := mutex(t, c, "job"), make(chan error, 1), make(chan error, 1)
	go func() {
		_, err := m.TryLock(t.Context())
		locked <- err
	}()
	testwait.Eventually(t, "the handshake to start", func() bool { return connections.Load() > 0 })
	go func() { closed <- c.Close() }()
	testwait.Eventually(t, "the final release", func() bool {
		return strings.Contains(admin.Info(t.Context(), "commandstats").Val(), "cmdstat_evalsha")
	})
	finishHandshake()
	require.ErrorIs(t, <-locked, recipes.ErrClosed)
	require.NoError(t, <-closed)

	_, err = mutex(t, other, "job").TryLock(t.Context())
	require.NoError(t, err)
}
