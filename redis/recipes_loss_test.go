package redis_test

import (
	"context"
	"fmt"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/locktest"
	"github.com/lockctl/lockctl/internal/testing/redisserver"
	"github.com/lockctl/lockctl/internal/testing/suite"
	"github.com/lockctl/lockctl/internal/testing/testwait"
	"github.com/lockctl/lockctl/internal/testing/tier"
	"github.com/lockctl/lockctl/internal/txstore"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/driver"
	"github.com/lockctl/lockctl/redis"
)

// watchRegister returns a function that waits until a watch of the register has reported a value.
func watchRegister(t *testing.T, c *recipes.Client, name string) (await func(want int)) {
	t.Helper()
	r, err := recipes.NewRegister[int](c, name)
	require.NoError(t, err)
	var seen atomic.Pointer[int]
	var wg sync.WaitGroup
	t.Cleanup(wg.Wait)
	wg.Go(func() {
		for v, err := range r.Watch(t.Context()) {
			assert.NoError(t, err)
			seen.Store(&v.Value)
		}
	})
	return func(want int) {
		eventually(t, fmt.Sprint("the watch to report ", want), func() bool { return seen.Load() != nil && *seen.Load() == want })
	}
}

func TestRecipesSurviveSentinelFailover(t *testing.T) {
	t.Parallel()
	f := redisserver.StartFailover(t)
	c, other := dialRecipes(t, sentinelURL(f), nil), dialRecipes(t, sentinelURL(f), nil)
	hold := locktest.Lock(t, queuedMutex(t, c, "a").Lock)
	waiter := locktest.Async(t.Context(), queuedMutex(t, other, "a").Lock)
	suite.WaitForEntries(t, c, "a", 2)
	version, await := setRegister(t, c, "r", 1), watchRegister(t, other, "r")
	await(1)
	replica := dialRecipes(t, "redis://"+f.Replica.Addr(), &redis.Options{Existing: true})
	eventually(t, "the replica to receive everything", func() bool { return len(objectNames(t, replica)) == 2 })

	require.NoError(t, f.Master.Process().Signal(syscall.SIGKILL))
	require.NoError(t, hold.Publish(testContext(t), "kept"), "Publish retries until the new master confirms")
	require.Greater(t, setRegister(t, c, "r", 2), version)
	await(2)
	require.True(t, waiter.Waiting())
	locktest.Unlock(t, hold)
	require.Greater(t, waiter.Granted(t).Token(), hold.Token())
}

func TestRecipesWarnAboutSlowFailover(t *testing.T) {
	tier.RealTime(t)
	t.Parallel()
	f := redisserver.StartFailoverWith(t, nil)
	warnings := make(chan string, 10)
	c := dialRecipes(t, sentinelURL(f), &redis.Options{Warn: func(problem string) { warnings <- problem }, Lease: recipes.LeaseOptions{TTL: 4 * time.Second}})
	locktest.Lock(t, queuedMutex(t, c, "a").Lock)
	eventually(t, "the warning", func() bool { return len(warnings) > 0 })
	require.Contains(t, <-warnings, "down-after-milliseconds is 30000")
}

func TestRecipesAfterFlushAll(t *testing.T) {
	tier.RealTime(t)
	t.Parallel()
	server := redisserver.Start(t)
	url := "redis://" + server.Addr() + "?ttl=8s"
	c, other := dialRecipes(t, url, nil), dialRecipes(t, url, nil)
	hold := locktest.Lock(t, queuedMutex(t, c, "a").Lock)
	version, await := setRegister(t, c, "r", 1), watchRegister(t, c, "r")
	await(1)
	require.NoError(t, server.Client(t).FlushAll(t.Context()).Err())
	require.NoError(t, server.Client(t).ScriptFlush(t.Context()).Err())

	next := locktest.Lock(t, queuedMutex(t, other, "a").TryLock)
	require.Greater(t, next.Token(), hold.Token())
	testwait.Await(t, hold.Context().Done(), "the holder to notice the loss")
	require.ErrorIs(t, hold.Unlock(t.Context()), recipes.ErrLost)
	await(0)
	require.Greater(t, setRegister(t, other, "r", 2), version)
	await(2)
	_, err := queuedMutex(t, c, "a").TryLock(t.Context())
	require.ErrorIs(t, err, recipes.ErrHeld)
	locktest.Unlock(t, next)
	require.Greater(t, locktest.Lock(t, queuedMutex(t, c, "a").TryLock).Token(), next.Token())
}

// opsOf returns the operations of a server, without a prefix.
func opsOf(t testing.TB, server *redisserver.Server) txstore.Ops {
	t.Helper()
	b, err := redis.Backend("redis://" + server.Addr() + "?accept=failover") // the tests lose writes on purpose
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, b.Leaser.Close()) })
	return b.Ops
}

// create creates a register, and returns its version.
func create(t testing.TB, ops txstore.Ops, space, name string, ttl time.Duration) uint64 {
	t.Helper()
	row, err := ops.Swap(t.Context(), txstore.Write{Register: driver.Queue{Space: space, Name: name}, Value: []byte("1"), TTL: ttl})
	require.NoError(t, err)
	return row.Version
}

var everything = driver.Scope{Prefix: true}

func cursorOf(t testing.TB, ops txstore.Ops) string {
	t.Helper()
	snapshot, err := ops.Read(t.Context(), everything)
	require.NoError(t, err)
	return snapshot.Cursor
}

// TestCursorAfterLostWrites promotes a replica that lacks the last write.
func TestCursorAfterLostWrites(t *testing.T) {
	t.Parallel()
	master := redisserver.Start(t, "--repl-diskless-sync-delay", "0")
	host, port, _ := net.SplitHostPort(master.Addr())
	replica := redisserver.Start(t, "--replicaof", host, port)
	ctx, old, promoted := testContext(t), opsOf(t, master), opsOf(t, replica)
	create(t, old, driver.SpaceRegister, "kept", 0)
	replicated := cursorOf(t, old)
	eventually(t, "the replica to catch up", func() bool {
		row, err := promoted.Get(ctx, driver.Queue{Space: driver.SpaceRegister, Name: "kept"})
		return err == nil && row.Version != 0
	})
	_, _, err := promoted.EndSession(ctx, "any", true)
	require.ErrorIs(t, err, driver.ErrRefused)
	_, err = promoted.Locate(ctx, "any", txstore.Key{Queue: driver.Queue{Space: driver.SpaceLock, Name: "a"}, Revision: 1, ID: "any-1"})
	require.ErrorContains(t, err, "READONLY", "a replica must not decide anything")

	require.NoError(t, replica.Client(t).Do(ctx, "replicaof", "no", "one").Err())
	lost := create(t, old, driver.SpaceRegister, "lost", 0)
	diverged := cursorOf(t, old)
	for i := range 3 {
		_, err := promoted.Changes(ctx, everything, diverged)
		require.ErrorIs(t, err, txstore.ErrCursorExpired)
		batch, err := promoted.Changes(ctx, everything, replicated)
		require.NoError(t, err)
		require.Len(t, batch.Changes, i)
		require.Greater(t, create(t, promoted, driver.SpaceRegister, fmt.Sprint(i), 0), lost)
	}
}

func TestLogIsTrimmed(t *testing.T) {
	tier.RealTime(t)
	t.Parallel()
	server := redisserver.Start(t)
	ctx, ops, admin := t.Context(), opsOf(t, server), server.Client(t)
	stale := cursorOf(t, ops)
	create(t, ops, driver.SpaceRegister, "first", 0)
	create(t, ops, driver.SpaceCounter, "idle", 0)
	start, log := time.Now(), soleKey(t, admin, "*#log:register")
	first, recent := admin.XRange(ctx, log, "-", "+").Val()[0].ID, cursorOf(t, ops)
	for i := 0; len(admin.XRange(ctx, log, first, first).Val()) > 0 || len(admin.Keys(ctx, "*#log:counter").Val()) > 0; i++ {
		require.Less(t, i, 240, "a busy log is trimmed, and an idle one expires")
		if _, err := ops.Changes(ctx, everything, stale); err != nil {
			require.GreaterOrEqual(t, time.Since(start), 15*time.Second, "the cursor expired early: %v", err)
		}
		create(t, ops, driver.SpaceRegister, fmt.Sprint(i), 0)
		batch, err := ops.Changes(ctx, everything, recent)
		require.NoError(t, err)
		require.Len(t, batch.Changes, 1)
		recent = batch.Cursor
		time.Sleep(500 * time.Millisecond) // the rate of writes
	}
	for _, space := range []string{driver.SpaceRegister, driver.SpaceCounter} {
		_, err := ops.Changes(ctx, driver.Scope{Space: space, Prefix: true}, stale)
		require.ErrorIs(t, err, txstore.ErrCursorExpired, space)
	}
}

// TestPagedReadIsExact changes registers on all pages while they are read. Some values are too large for the log.
func TestPagedReadIsExact(t *testing.T) {
	t.Parallel()
	const registers = 1000
	ops := opsOf(t, redisserver.Start(t))
	queues, versions := make([]driver.Queue, registers), make([]uint64, registers)
	for i := range queues {
		queues[i] = driver.Queue{Space: []string{driver.SpaceItem, driver.SpaceRate}[i%2], Name: fmt.Sprint("q\x00", i)}
		versions[i] = create(t, ops, queues[i].Space, queues[i].Name, time.Duration(i%3)*time.Hour)
	}
	ctx, stop := context.WithCancel(t.Context())
	var wg sync.WaitGroup
	defer wg.Wait()
	defer stop()
	wg.Go(func() {
		for n := 0; ctx.Err() == nil; n++ {
			i := n * 337 % registers
			w := txstore.Write{Register: queues[i], Old: versions[i], TTL: time.Duration(n%3) * time.Hour}
			if n%7 != 0 {
				w.Value = []byte(strings.Repeat("x", 1+n%2*txstore.MaxLoggedValue))
			}
			row, err := ops.Swap(t.Context(), w)
			assert.NoError(t, err)
			versions[i] = row.Version
			if w.Value == nil {
				versions[i] = 0
			}
		}
	})
	for changes := 0; changes < registers; {
		snapshot, err := ops.Read(ctx, everything)
		require.NoError(t, err)
		require.Greater(t, len(snapshot.Rows), registers/2)
		known := map[driver.Queue]uint64{}
		for _, row := range snapshot.Rows {
			require.NotEmpty(t, row.Value)
			known[row.Queue] = row.Version
		}
		next, err := ops.Read(ctx, everything)
		require.NoError(t, err)
		// The changes between the two cursors must lead from one snapshot to the other.
		sinceNext, err := ops.Changes(ctx, everything, next.Cursor)
		require.NoError(t, err)
		if len(sinceNext.Changes) == 0 {
			continue
		}
		batch, err := ops.Changes(ctx, everything, snapshot.Cursor)
		require.NoError(t, err)
		for _, c := range batch.Changes {
			if c.Version == sinceNext.Changes[0].Version {
				break
			}
			require.Equal(t, known[c.Queue], c.Replaces)
			known[c.Queue], changes = c.Version, changes+1
			if c.Kind == txstore.Delete {
				delete(known, c.Queue)
			}
		}
		require.Len(t, known, len(next.Rows))
		for _, row := range next.Rows {
			require.Equal(t, known[row.Queue], row.Version)
		}
	}
}

// TestRenewalCoversAllPages also checks that the renewal reports a broken lease on its last page.
func TestRenewalCoversAllPages(t *testing.T) {
	t.Parallel()
	const locks = 600
	server := redisserver.Start(t)
	ctx, ops, admin := testContext(t), opsOf(t, server), server.Client(t)
	require.NoError(t, ops.OpenSession(ctx, "s", time.Hour))
	for i := range locks {
		q := driver.Queue{Space: driver.SpaceLock, Name: fmt.Sprint(i)}
		_, err := ops.Enter(ctx, txstore.Enter{Session: "s", Sequence: uint64(i + 1), Queue: q, ID: fmt.Sprint("s-", i), Value: []byte("{}")})
		require.NoError(t, err)
		require.NoError(t, admin.PExpire(ctx, q.Name, 10*time.Minute).Err())
	}
	require.NoError(t, admin.Del(ctx, fmt.Sprint(locks-1)).Err())
	renewal, err := ops.Renew(ctx, "s", time.Hour)
	require.NoError(t, err)
	require.Len(t, renewal.Lost, 1)
	for i := range locks - 1 {
		require.Greater(t, admin.PTTL(ctx, fmt.Sprint(i)).Val(), 50*time.Minute)
	}
}

func TestOperatorAtMaxmemory(t *testing.T) {
	t.Parallel()
	server := redisserver.Start(t)
	ctx, c := testContext(t), dialRecipes(t, "redis://"+server.Addr(), nil)
	hold, err := c.AcquireDetached(ctx, "deploy", time.Minute, nil)
	require.NoError(t, err)
	require.NoError(t, server.Client(t).ConfigSet(ctx, "maxmemory", "1").Err())
	_, err = c.RenewDetached(ctx, hold.Key, time.Hour)
	require.NoError(t, err)
	_, err = c.Freeze(ctx, "jobs/", nil)
	require.NoError(t, err)
	ended, err := c.Unfreeze(ctx, "jobs/", "")
	require.NoError(t, err)
	require.NotZero(t, ended)
}

func TestRecipesAtMaxmemory(t *testing.T) {
	tier.RealTime(t)
	t.Parallel()
	server := redisserver.Start(t)
	ctx, admin, url := testContext(t), server.Client(t), "redis://"+server.Addr()+"?ttl=8s"
	c, other := dialRecipes(t, url, nil), dialRecipes(t, url, nil)
	hold := locktest.Lock(t, queuedMutex(t, c, "a").Lock)
	waiter := locktest.Async(ctx, queuedMutex(t, other, "a").Lock)
	suite.WaitForEntries(t, c, "a", 2)
	r, err := recipes.NewRegister[int](c, "r")
	require.NoError(t, err)
	version := setRegister(t, c, "r", 1)
	require.NoError(t, admin.ConfigSet(ctx, "maxmemory", "1").Err())

	_, err = r.CompareAndSwap(ctx, version, 2)
	require.ErrorIs(t, err, driver.ErrRefused)
	require.ErrorContains(t, err, "maxmemory")
	expired, cancel := context.WithTimeout(ctx, 0)
	defer cancel()
	_, err = c.Freezes(expired)
	require.ErrorContains(t, err, "maxmemory", "a caller that retries can time out in a read")
	require.NotErrorIs(t, err, driver.ErrRefused)
	for _, name := range []string{"a", "b"} {
		_, err = queuedMutex(t, c, name).Lock(ctx)
		require.ErrorIs(t, err, driver.ErrRefused, name)
	}
	require.NoError(t, r.Delete(ctx, version))
	deadline := hold.Deadline()
	eventually(t, "a renewal", func() bool { return hold.Deadline().After(deadline) })
	locktest.Unlock(t, hold)
	waiter.Granted(t)
	require.NoError(t, other.Close())
	require.Empty(t, objectNames(t, c))

	require.NoError(t, admin.ConfigSet(ctx, "maxmemory", "0").Err())
	locktest.Lock(t, queuedMutex(t, c, "a").TryLock)
}
