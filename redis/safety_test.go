package redis_test

import (
	"context"
	"crypto/rand"
	"errors"
	"net"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/faultlink"
	"github.com/lockctl/lockctl/internal/testing/locktest"
	"github.com/lockctl/lockctl/internal/testing/redisserver"
	"github.com/lockctl/lockctl/internal/testing/testwait"
	"github.com/lockctl/lockctl/internal/testing/tier"
	"github.com/lockctl/lockctl/ratelimit"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/redis"
)

// tryLocks calls TryLock with each kind of client, and returns the errors. It releases the locks that it gets.
func tryLocks(t *testing.T, url string) map[string]error {
	t.Helper()
	errs := map[string]error{}
	for kind, m := range map[string]recipes.Locker[*recipes.Hold]{
		"full": queuedMutex(t, dialRecipes(t, url, nil), "full"), "lease": leaseMutex(t, dial(t, url, nil), "lease"),
	} {
		hold, err := m.TryLock(testwait.Context(t))
		errs[kind] = err
		if err == nil {
			locktest.Unlock(t, hold)
		}
	}
	return errs
}

func leaseMutex(t *testing.T, c *recipes.LeaseClient, name string) recipes.Locker[*recipes.Hold] {
	t.Helper()
	m, err := c.Mutex(name, nil)
	require.NoError(t, err)
	return m
}

// requireLocks checks that both kinds of client fail with the given error and text, or succeed if want is nil.
func requireLocks(t *testing.T, url string, want error, text string) {
	t.Helper()
	for kind, err := range tryLocks(t, url) {
		require.ErrorIs(t, err, want, kind)
		if want != nil {
			require.ErrorContains(t, err, text, kind)
		}
	}
}

func TestEvictingServerIsRefused(t *testing.T) {
	t.Parallel()
	server := redisserver.Start(t, "--maxmemory-policy", "volatile-lru")
	url, ctx := "redis://"+server.Addr()+"?ttl=10m", testwait.Context(t)
	requireLocks(t, url, nil, "") // without maxmemory, the policy has no effect
	require.NoError(t, server.Client(t).ConfigSet(ctx, "maxmemory", "100mb").Err())
	requireLocks(t, url, recipes.ErrInvalid, "accept=eviction")
	requireLocks(t, url+"&accept=restart", recipes.ErrInvalid, "volatile-lru")
	requireLocks(t, url+"&accept=restart,eviction", nil, "")

	c := dialRecipes(t, url, nil)
	queue, err := recipes.NewQueue[int](c, "mail", nil)
	require.NoError(t, err)
	_, err = queue.Put(ctx, 1, nil)
	require.ErrorIs(t, err, recipes.ErrInvalid)
	limiter, err := ratelimit.New(c, "api", &ratelimit.Options{Config: ratelimit.Config{Rate: ratelimit.PerSecond(10)}})
	require.NoError(t, err)
	defer func() { require.NoError(t, limiter.Close(ctx)) }()
	_, err = limiter.Wait(ctx, "")
	require.NoError(t, err)
}

func TestAcceptIsValidated(t *testing.T) {
	t.Parallel()
	addr := unusedAddr(t)
	_, fromURL := redis.Dial(t.Context(), "redis://"+addr+"?accept=restart,evictoin", nil)
	_, fromOptions := redis.DialLeases(t.Context(), "redis://"+addr, &redis.Options{Accept: []string{"evictoin"}})
	_, redlock := redis.DialRedlock(t.Context(), "redlock://"+addr+"?accept=evictoin", nil)
	for _, err := range []error{fromURL, fromOptions, redlock} {
		require.ErrorIs(t, err, recipes.ErrInvalid)
		require.ErrorContains(t, err, `"evictoin"; valid risks are eviction, restart, failover`)
	}
}

func TestUncheckedServerIsRefused(t *testing.T) {
	t.Parallel()
	server := redisserver.Start(t)
	createUser(t, server, "ann", "~* &* +@all -info")
	url := "redis://ann:secret@" + server.Addr() + "?ttl=10m"
	requireLocks(t, url, recipes.ErrDenied, "+info")
	requireLocks(t, url+"&accept=eviction,restart,failover", nil, "")
}

var errStarted = errors.New("the work has started")

// TestNewVolatileServerGrantsNothing does not wait for the end of the delay; TestLockAfterRestart does.
func TestNewVolatileServerGrantsNothing(t *testing.T) {
	tier.RealTime(t) // such a server refuses long TTLs
	t.Parallel()
	addr, ctx := redisserver.StartEphemeral(t).Addr(), testwait.Context(t)
	url := "redis://" + addr + "?ttl=15s"
	requireLocks(t, "redis://"+addr+"?ttl=10m&accept=restart", nil, "")
	requireLocks(t, "redis://"+addr+"?ttl=16s", recipes.ErrInvalid, "longest safe TTL of 15s")
	requireLocks(t, url, recipes.ErrHeld, "")

	var warnings []string
	c := dialRecipes(t, url, &redis.Options{Warn: func(problem string) { warnings = append(warnings, problem) }})
	orders, err := c.Partition("orders", 1, &recipes.PartitionOptions{Settle: time.Millisecond})
	require.NoError(t, err)
	brief, cancel := context.WithTimeout(ctx, 300*time.Millisecond)
	defer cancel()
	require.NotErrorIs(t, orders.Run(brief, func(context.Context, *recipes.Shard) error { return errStarted }), errStarted)
	require.Len(t, warnings, 1)
	require.Contains(t, warnings[0], "has just started without an append-only file")

	redlock, err := redis.DialRedlock(ctx, "redlock://"+addr+","+redisserver.StartEphemeral(t).Addr()+","+redisserver.Start(t).Addr(), nil)
	require.NoError(t, err)
	defer func() { require.NoError(t, redlock.Close()) }()
	m, err := redlock.Mutex("vote", nil)
	require.NoError(t, err)
	_, err = m.TryLock(ctx)
	require.ErrorIs(t, err, recipes.ErrHeld)
}

func TestLockAfterRestart(t *testing.T) {
	tier.RealTime(t)
	t.Parallel()
	server, ctx := redisserver.StartEphemeral(t), testwait.Context(t)
	link, err := faultlink.New(server.Addr())
	require.NoError(t, err)
	defer link.Close()
	first := locktest.Lock(t, leaseMutex(t, dial(t, "redis://"+link.Addr()+"?ttl=15s&accept=restart", nil), "full").Lock)
	url := "redis://" + server.Addr() + "?ttl=15s"
	full, leases := dialRecipes(t, url, nil), dial(t, url, nil)
	link.Refuse() // the holder cannot notice the restart
	server.Restart(t)

	var wg sync.WaitGroup
	for _, m := range []recipes.Locker[*recipes.Hold]{queuedMutex(t, full, "full"), leaseMutex(t, leases, "lease")} {
		wg.Go(func() {
			hold, err := m.Lock(ctx)
			if assert.NoError(t, err) {
				assert.Error(t, first.Context().Err(), "the earlier holder must have stopped")
				assert.NoError(t, hold.Unlock(ctx))
			}
		})
	}
	wg.Wait()
	for _, acquire := range []func(context.Context, string, time.Duration, *recipes.DetachedOptions) (recipes.DetachedHold, error){
		full.AcquireDetached, leases.AcquireDetached,
	} {
		_, err := acquire(ctx, rand.Text(), 15*time.Second, nil)
		require.NoError(t, err)
		refused, err := acquire(ctx, "full", time.Hour, &recipes.DetachedOptions{ID: "run"})
		require.ErrorContains(t, err, "longest safe TTL")
		require.Zero(t, refused.Key, "a refusal must leave nothing behind")
		requireLocks(t, url, nil, "")
	}
}

// startWithReplica returns a master, and the link through which its replica is connected.
func startWithReplica(t *testing.T) (*redisserver.Server, *faultlink.Link) {
	master := redisserver.Start(t, "--repl-diskless-sync-delay", "0")
	link, err := faultlink.New(master.Addr())
	require.NoError(t, err)
	t.Cleanup(func() { link.Close() })
	host, port, err := net.SplitHostPort(link.Addr())
	require.NoError(t, err)
	redisserver.Start(t, "--replicaof", host, port)
	admin := master.Client(t)
	testwait.Eventually(t, "the replica to sync", func() bool {
		return admin.Set(t.Context(), "probe", 1, 0).Err() == nil && admin.Wait(t.Context(), 1, time.Second).Val() == 1
	})
	return master, link
}

func TestPartitionedMasterGrantsNothing(t *testing.T) {
	tier.RealTime(t)
	t.Parallel()
	master, link := startWithReplica(t)
	url := "redis://" + master.Addr() + "?ttl=6s"
	var holds []*recipes.Hold
	warnings := make(chan string, 2)
	o := &redis.Options{Warn: func(problem string) { warnings <- problem }}
	full, leases := dialRecipes(t, url, o), dial(t, url, o)
	for _, m := range []recipes.Locker[*recipes.Hold]{queuedMutex(t, full, "a"), leaseMutex(t, leases, "b")} {
		holds = append(holds, locktest.Lock(t, m.Lock))
	}

	link.Stall(faultlink.Both)
	var wg sync.WaitGroup
	for _, m := range []recipes.Locker[*recipes.Hold]{queuedMutex(t, full, "c"), leaseMutex(t, leases, "d")} {
		wg.Go(func() {
			ctx, cancel := context.WithTimeout(t.Context(), 3*time.Second)
			defer cancel()
			_, err := m.TryLock(ctx)
			assert.Error(t, err)
		})
	}
	wg.Wait()
	require.Len(t, warnings, 2)
	require.Contains(t, <-warnings, "no replica has confirmed")
	requireLocks(t, url+"&accept=failover", nil, "")
	for _, hold := range holds {
		testwait.Eventually(t, "the hold to be lost", func() bool { return hold.Context().Err() != nil })
	}
	link.Resume()
	requireLocks(t, url, nil, "")
}

func TestVolatileServerIsRefusedForLastingData(t *testing.T) {
	tier.RealTime(t) // such a server refuses long TTLs
	t.Parallel()
	url, ctx := "redis://"+redisserver.StartEphemeral(t).Addr()+"?ttl=15s", testwait.Context(t)
	for name, write := range map[string]func(*recipes.Client) error{
		"item": func(c *recipes.Client) error {
			queue, err := recipes.NewQueue[int](c, "mail", nil)
			require.NoError(t, err)
			_, err = queue.Put(ctx, 1, nil)
			return err
		},
		"result": func(c *recipes.Client) error {
			once, err := recipes.NewOnce[int](c, "charge", nil)
			require.NoError(t, err)
			ran := false
			_, err = once.Do(ctx, "order", func(context.Context, *recipes.Hold) (int, error) { ran = true; return 1, nil })
			require.Equal(t, err == nil, ran)
			return err
		},
		"value": func(c *recipes.Client) error {
			register, err := recipes.NewRegister[int](c, "config")
			require.NoError(t, err)
			_, err = register.CompareAndSwap(ctx, 0, 1)
			return err
		},
	} {
		err := write(dialRecipes(t, url, nil))
		require.ErrorIs(t, err, recipes.ErrInvalid, name)
		require.ErrorContains(t, err, "set appendonly yes", name)
		require.NoError(t, write(dialRecipes(t, url+"&accept=restart", nil)), name)
	}
	_, err := dialRecipes(t, url, nil).Freeze(ctx, "*", nil)
	require.ErrorIs(t, err, recipes.ErrInvalid)
}

func TestPartitionedMasterStoresNothing(t *testing.T) {
	tier.RealTime(t)
	t.Parallel()
	master, link := startWithReplica(t)
	url, ctx := "redis://"+master.Addr(), testwait.Context(t)
	queue := func(url string) *recipes.Queue[int] {
		q, err := recipes.NewQueue[int](dialRecipes(t, url, &redis.Options{Warn: func(string) {}}), "q", nil)
		require.NoError(t, err)
		return q
	}
	producer, repeater, bulk, worker := queue(url), queue(url), queue(url), queue(url)
	counter, err := dialRecipes(t, url, nil).Counter("c")
	require.NoError(t, err)
	_, err = producer.PutMany(ctx, make([]recipes.PutItem[int], 2))
	require.NoError(t, err)
	item, err := worker.Take(ctx) // opens the session
	require.NoError(t, err)
	require.NoError(t, item.Ack(ctx))

	link.Stall(faultlink.Both)
	_, err = queue(url+"?accept=failover").Put(ctx, 1, &recipes.PutOptions{ID: "unconfirmed"})
	require.NoError(t, err)
	var wg sync.WaitGroup
	for name, write := range map[string]func(context.Context) error{
		"put": func(ctx context.Context) error { _, err := producer.Put(ctx, 1, nil); return err },
		"repeated put": func(ctx context.Context) error {
			_, err := repeater.Put(ctx, 1, &recipes.PutOptions{ID: "unconfirmed"})
			return err
		},
		"bulk put": func(ctx context.Context) error {
			_, err := bulk.PutMany(ctx, make([]recipes.PutItem[int], 2))
			return err
		},
		"claim":    func(ctx context.Context) error { _, err := worker.Take(ctx); return err },
		"register": func(ctx context.Context) error { _, err := counter.Add(ctx, 1); return err },
	} {
		wg.Go(func() {
			ctx, cancel := context.WithTimeout(ctx, 4*time.Second)
			defer cancel()
			assert.Error(t, write(ctx), name)
		})
	}
	wg.Wait()
	link.Resume()
	_, err = producer.Put(ctx, 1, nil)
	require.NoError(t, err)
}
