package redis_test

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	goredis "github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/locktest"
	"github.com/lockctl/lockctl/internal/testing/redisserver"
	"github.com/lockctl/lockctl/internal/testing/suite"
	"github.com/lockctl/lockctl/internal/testing/tier"
	"github.com/lockctl/lockctl/ratelimit"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/redis"
)

// dialRecipes returns a client that a cleanup closes.
func dialRecipes(t testing.TB, url string, o *redis.Options) *recipes.Client {
	t.Helper()
	c, err := redis.Dial(testContext(t), url, quietly(t, url, o))
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, c.Close()) })
	return c
}

func queuedMutex(t testing.TB, c *recipes.Client, name string) *recipes.Mutex {
	t.Helper()
	m, err := c.Mutex(name, nil)
	require.NoError(t, err)
	return m
}

// setRegister writes a register, and returns its new version.
func setRegister(t testing.TB, c *recipes.Client, name string, value int) uint64 {
	t.Helper()
	r, err := recipes.NewRegister[int](c, name)
	require.NoError(t, err)
	v, err := r.Update(testContext(t), func(int) (int, error) { return value, nil })
	require.NoError(t, err)
	return v.Version
}

func objectNames(t testing.TB, c interface {
	Objects(context.Context, recipes.Filter) ([]recipes.Object, error)
},
) (names []string) {
	t.Helper()
	objects, err := c.Objects(testContext(t), recipes.Filter{})
	require.NoError(t, err)
	for _, o := range objects {
		names = append(names, o.Name)
	}
	return names
}

func TestRecipesExisting(t *testing.T) {
	t.Parallel()
	server := redisserver.Start(t)
	url, existing := "redis://"+server.Addr()+"?prefix=", &redis.Options{Existing: true}
	requireMissing := func(prefix string) {
		_, err := redis.Dial(t.Context(), url+prefix, existing)
		require.ErrorIs(t, err, recipes.ErrNoStore)
	}
	requireMissing("a:")
	require.Zero(t, server.Client(t).DBSize(t.Context()).Val())
	locktest.Unlock(t, fencedLock(t, dial(t, url+"a:", existing), "lease"))
	requireMissing("a:")
	dialRecipes(t, url+"a:", nil)
	dialRecipes(t, url+"a:", existing)
	requireMissing("a")

	opened, err := redis.Open(server.Client(t), &redis.Options{Prefix: "b:"})
	require.NoError(t, err)
	requireMissing("b:")
	setRegister(t, opened, "r", 1)
	require.NoError(t, opened.Close())
	require.Equal(t, []string{"r"}, objectNames(t, dialRecipes(t, url+"b:", existing)))
}

func TestRecipesRefuseCluster(t *testing.T) {
	t.Parallel()
	addr := unusedAddr(t)
	_, err := redis.Dial(t.Context(), "redis://"+addr+"?cluster=true", nil)
	require.ErrorIs(t, err, recipes.ErrInvalid)
	require.ErrorContains(t, err, "needs a hash tag")

	client := goredis.NewClusterClient(&goredis.ClusterOptions{Addrs: []string{addr}})
	defer func() { require.NoError(t, client.Close()) }()
	for _, invalid := range []goredis.UniversalClient{client, nil, (*goredis.Client)(nil)} {
		_, err = redis.Open(invalid, nil)
		require.ErrorIs(t, err, recipes.ErrInvalid)
	}

	for _, node := range redisserver.StartCluster(t) {
		_, err = redis.Dial(t.Context(), "redis://"+node.Addr(), nil)
		require.ErrorIs(t, err, recipes.ErrInvalid)
		require.ErrorContains(t, err, "Redis Cluster node")
	}
}

// TestRecipesKeepToTheirPrefix also checks that the keys of recipes are not listed as locks, and that closed clients leave
// only the permanent keys.
func TestRecipesKeepToTheirPrefix(t *testing.T) {
	t.Parallel()
	server := redisserver.Start(t)
	const name = "100% #1 {é}*"
	for _, prefix := range []string{"", "a", "a#", "{"} {
		o := &redis.Options{Prefix: prefix}
		c, leases := dialRecipes(t, "redis://"+server.Addr(), o), dial(t, "redis://"+server.Addr(), o)
		require.Empty(t, objectNames(t, c), prefix)
		hold := locktest.Lock(t, queuedMutex(t, c, name).TryLock)
		require.NotEmpty(t, server.Client(t).Get(t.Context(), prefix+name).Val())
		setRegister(t, c, "value", 1)
		require.ElementsMatch(t, []string{name, "value"}, objectNames(t, c), prefix)
		require.Equal(t, []string{name}, objectNames(t, leases), prefix)
		locktest.Unlock(t, hold)
		require.Empty(t, objectNames(t, leases), prefix)
		require.NoError(t, c.Close())
	}
	admin := server.Client(t)
	for _, key := range admin.Keys(t.Context(), "*").Val() {
		if admin.PTTL(t.Context(), key).Val() < 0 {
			require.Regexp(t, `(lockctl:token|#data|#index|^\{0\}lockctl:note:.{0,2})$`, key)
		}
	}
	_, err := queuedMutex(t, dialRecipes(t, "redis://"+server.Addr(), nil), "{0}lockctl:recipes:#data").Lock(testContext(t))
	require.ErrorIs(t, err, recipes.ErrInvalid)
}

func TestRecipesPermissions(t *testing.T) {
	tier.RealTime(t)
	t.Parallel()
	server, leaseRules, allRules := redisserver.Start(t), documentedACL(true), documentedACL(false)
	url := func(user, rules string) string {
		createUser(t, server, user, strings.ReplaceAll(rules, "locks:", user+":"))
		return fmt.Sprintf("redis://%s:secret@%s?prefix=%[1]s:", user, server.Addr())
	}
	t.Run("documented", func(t *testing.T) {
		url := url("all", allRules)
		useRecipes(t, url, func() {
			eventually(t, "the waiter to subscribe", func() bool {
				return len(server.Client(t).PubSubChannels(t.Context(), "lockctl:hints:all:a").Val()) == 1
			})
		})
		require.Empty(t, server.Client(t).Do(t.Context(), "acl", "log").Val())
		_, err := redis.Dial(t.Context(), url, &redis.Options{Prefix: "other:"})
		require.ErrorIs(t, err, recipes.ErrDenied)
	})
	t.Run("without channels", func(t *testing.T) {
		useRecipes(t, url("polls", allRules+" resetchannels"), func() {})
		require.NotEmpty(t, server.Client(t).Do(t.Context(), "acl", "log").Val())
	})
	for user, rules := range map[string]string{"keys": leaseRules + " +@all", "commands": "~* " + strings.ReplaceAll(leaseRules, "~", "&")} {
		t.Run("only the "+user+" of leases", func(t *testing.T) {
			url := url(user, rules)
			for range 2 { // without and with the keys
				for _, existing := range []bool{false, true} {
					_, err := redis.Dial(t.Context(), url, &redis.Options{Existing: existing})
					require.ErrorIs(t, err, recipes.ErrDenied)
					require.ErrorContains(t, err, "add the ACL rules")
				}
				locktest.Unlock(t, fencedLock(t, dial(t, url, nil), "a"))
				dialRecipes(t, "redis://"+server.Addr()+"?prefix="+user+":", nil)
			}
		})
	}
	t.Run("read-only", func(t *testing.T) {
		url := url("reader", allRules+" -@write")
		_, err := redis.Dial(t.Context(), url, nil)
		require.ErrorIs(t, err, recipes.ErrDenied)
		locktest.Lock(t, queuedMutex(t, dialRecipes(t, "redis://"+server.Addr()+"?prefix=reader:", nil), "a").Lock)
		c := dialRecipes(t, url, nil)
		require.Equal(t, []string{"a"}, objectNames(t, c))
		_, err = queuedMutex(t, c, "b").TryLock(t.Context())
		require.ErrorIs(t, err, recipes.ErrDenied)
	})
}

// useRecipes runs every script. It calls waiting while a client waits for the lock "a".
func useRecipes(t *testing.T, url string, waiting func()) {
	t.Helper()
	ctx, o := testContext(t), &redis.Options{Warn: func(problem string) { t.Log(problem) }, Lease: recipes.LeaseOptions{TTL: 8 * time.Second}}
	c, other := dialRecipes(t, url, o), dialRecipes(t, url, o)
	lease := fencedLock(t, dial(t, url, nil), "a")
	first := locktest.Async(ctx, queuedMutex(t, c, "a").Lock)
	suite.WaitForEntries(t, c, "a", 2)
	locktest.Unlock(t, lease)
	hold := first.Granted(t)
	second := locktest.Async(ctx, queuedMutex(t, other, "a").Lock)
	suite.WaitForEntries(t, c, "a", 2)
	waiting()
	require.NoError(t, hold.Publish(ctx, "value"))
	deadline := hold.Deadline()
	eventually(t, "a renewal", func() bool { return hold.Deadline().After(deadline) })
	locktest.Unlock(t, hold)
	second.Granted(t)

	queue, err := recipes.NewQueue[int](c, "q", nil)
	require.NoError(t, err)
	_, err = queue.Put(ctx, 1, nil)
	require.NoError(t, err)
	item, err := queue.Take(ctx)
	require.NoError(t, err)
	require.NoError(t, item.Ack(ctx))

	d, err := ratelimit.Take(ctx, c, "api", "ann", 1, &ratelimit.Options{Config: ratelimit.Config{Rate: ratelimit.PerSecond(1000)}})
	require.NoError(t, err)
	require.True(t, d.OK)
	require.NoError(t, other.Close())
	eventually(t, "the key to refill and be pruned", func() bool {
		_, err := ratelimit.Prune(ctx, c, "api", 0)
		require.NoError(t, err)
		return slices.Equal([]string{"api"}, objectNames(t, c))
	})
}

func TestOnceMakesRoomOnAFullServer(t *testing.T) {
	tier.RealTime(t)
	t.Parallel()
	ctx, addr := t.Context(), redisserver.Start(t).Addr()
	admin := goredis.NewClient(&goredis.Options{Addr: addr})
	defer func() { require.NoError(t, admin.Close()) }()
	open := func() (*recipes.Client, *recipes.Once[string]) {
		c := dialRecipes(t, "redis://"+addr, nil)
		once, err := recipes.NewOnce[string](c, "pay", &recipes.OnceOptions{Retention: time.Second})
		require.NoError(t, err)
		return c, once
	}
	c, once := open()
	_, err := once.Do(ctx, "first", func(ctx context.Context, _ *recipes.Hold) (string, error) {
		return "", admin.ConfigSet(ctx, "maxmemory", "1").Err()
	})
	require.NoError(t, err, "an operation that has run must be recorded")
	require.NoError(t, c.Close())

	_, once = open()
	_, err = once.Do(ctx, "second", nil)
	require.ErrorIs(t, err, recipes.ErrUnavailable)
	data := admin.Keys(ctx, "*#data").Val()[0]
	eventually(t, "the record to be deleted", func() bool {
		fields, err := admin.HKeys(ctx, data).Result()
		require.NoError(t, err)
		return !slices.ContainsFunc(fields, func(field string) bool { return strings.HasPrefix(field, "~record ") })
	})
}
