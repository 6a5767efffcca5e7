package redis_test

import (
	"bytes"
	"strings"
	"sync"
	"testing"

	goredis "github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/faultlink"
	"github.com/lockctl/lockctl/internal/testing/locktest"
	"github.com/lockctl/lockctl/internal/testing/redisserver"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/redis"
)

func TestLockWaitsForSlotMigration(t *testing.T) {
	t.Parallel()
	servers := redisserver.StartCluster(t)
	warnings := make(chan string, 10)
	c := dial(t, cluster(servers).URL(), &redis.Options{Warn: func(problem string) { warnings <- problem }})
	first := fencedLock(t, c, "job")
	require.NoError(t, first.Unlock(testContext(t)))

	ctx := testContext(t)
	finish := migrateSlot(t, servers)
	attempt := locktest.Async(ctx, mutex(t, c, "job").TryLock)
	require.Contains(t, <-warnings, "migrating")
	require.Equal(t, 1, finish(), "only the fencing token counter")
	hold := attempt.Granted(t)
	require.Greater(t, hold.Token(), first.Token())
	require.NoError(t, hold.Unlock(ctx))
	require.Empty(t, warnings, "only one warning")
}

// TestMovedSlotIsTransient uses a single-server URL for a server that loses a slot it has served, as in the failover of
// a cluster with one master. Locks must work again once the slot is back.
func TestMovedSlotIsTransient(t *testing.T) {
	t.Parallel()
	servers := redisserver.StartCluster(t)
	c := dial(t, "redis://"+servers[0].Addr(), nil)
	require.NoError(t, fencedLock(t, c, "job").Unlock(testContext(t)))
	ctx := testContext(t)
	first, second := servers[0].Client(t), servers[1].Client(t)
	slot := first.ClusterKeySlot(ctx, "job").Val()
	assignSlot := func(owner *goredis.Client) {
		t.Helper()
		id := owner.Do(ctx, "cluster", "myid").Val()
		for _, server := range []*goredis.Client{first, second} {
			require.NoError(t, server.Do(ctx, "cluster", "setslot", slot, "node", id).Err())
		}
	}
	require.NoError(t, first.Del(ctx, first.ClusterGetKeysInSlot(ctx, int(slot), 10).Val()...).Err())
	assignSlot(second)
	_, err := mutex(t, c, "job").TryLock(ctx)
	require.ErrorIs(t, err, recipes.ErrUnavailable)
	assignSlot(first)
	require.NoError(t, fencedLock(t, c, "job").Unlock(ctx))
}

func TestWrongServerKindIsInvalid(t *testing.T) {
	t.Parallel()
	servers, failover := redisserver.StartCluster(t), redisserver.StartFailover(t)
	_, err := redis.DialLeases(t.Context(), "redis://"+failover.Sentinels[0]+"?master=typo", nil)
	require.ErrorContains(t, err, `no Sentinel monitors a master named "typo"`)
	for name, wrong := range map[string]struct{ url, wantErr string }{
		"cluster node": {"redis://" + servers[0].Addr(), "add cluster=true"},
		"Sentinel":     {"redis://" + failover.Sentinels[0], "add master="},
	} {
		t.Run(name, func(t *testing.T) {
			c := dial(t, wrong.url, nil)
			if _, err := c.Objects(testContext(t), recipes.Filter{}); err != nil { // a cluster node can list its own keys
				require.ErrorContains(t, err, wrong.wantErr)
			}
			found := 0
			for _, name := range []string{"a", "b", "c", "d", "e", "f"} { // spread across the servers
				h, err := mutex(t, c, name).Lock(testContext(t))
				if err == nil {
					require.NoError(t, h.Unlock(testContext(t)))
					continue
				}
				found++
				require.ErrorIs(t, err, recipes.ErrInvalid)
				require.ErrorContains(t, err, wrong.wantErr)
			}
			require.Positive(t, found)
		})
	}
	var clients []*goredis.Client
	for _, s := range servers {
		clients = append(clients, s.Client(t))
	}
	c, err := redis.OpenRedlock(clients, nil)
	require.NoError(t, err)
	m, err := c.Mutex("a", nil)
	require.NoError(t, err)
	_, err = m.Lock(testContext(t))
	require.ErrorIs(t, err, recipes.ErrInvalid)
	require.NoError(t, c.Close())
}

// TestAuthWithoutHello simulates Redis before version 6, which has no HELLO and whose AUTH takes only a password.
func TestAuthWithoutHello(t *testing.T) {
	t.Parallel()
	server := redisserver.Start(t, "--rename-command", "HELLO", "")
	require.NoError(t, server.Client(t).ConfigSet(testContext(t), "requirepass", "secret").Err())
	link := linkTo(t, server.Addr())
	var mu sync.Mutex
	var sent bytes.Buffer
	link.Observe(func(_ int, dir faultlink.Direction, data []byte) {
		if dir == faultlink.Requests {
			mu.Lock()
			defer mu.Unlock()
			sent.Write(data)
		}
	})
	for _, user := range []string{"", "&user=default"} {
		c := dial(t, "redis://"+link.Addr()+"?password-file="+passwordFile(t, "secret")+user, nil)
		require.NoError(t, fencedLock(t, c, "a").Unlock(testContext(t)))
	}
	require.NoError(t, fencedLock(t, dial(t, "redis://:secret@"+server.Addr(), nil), "a").Unlock(testContext(t)))
	for prefix, wantErr := range map[string]string{
		"redis://":        "the server requires a password: add user=default (or another user) to the URL, and set LOCKCTL_PASSWORD",
		"redis://ann@":    "the URL's user requires a password: set LOCKCTL_PASSWORD",
		"redis://:wrong@": `wrong password for user "default"`,
	} {
		_, err := redis.DialLeases(testContext(t), prefix+server.Addr(), nil)
		require.ErrorIs(t, err, recipes.ErrDenied)
		require.ErrorContains(t, err, "access denied: "+wantErr)
	}
	_, emptyErr := redis.DialLeases(testContext(t), "redis://"+server.Addr()+"?password-file=/dev/null", nil)
	require.ErrorContains(t, emptyErr, `the password file "/dev/null" is empty`)
	mu.Lock()
	defer mu.Unlock()
	require.Contains(t, sent.String(), "*2\r\n$4\r\nauth\r\n$6\r\nsecret\r\n")
	require.NotContains(t, sent.String(), "*3\r\n$4\r\nauth\r\n")
}

// migrateSlot starts to move the slot of "job" to the second server. finish returns the number of keys that it has moved.
func migrateSlot(t *testing.T, servers []*redisserver.Server) (finish func() int) {
	ctx := testContext(t)
	from, to := servers[0].Client(t), servers[1].Client(t)
	slot := from.ClusterKeySlot(ctx, "job").Val()
	require.Less(t, slot, int64(16384/3), "the first server owns the slot")
	ids := map[*goredis.Client]string{}
	for _, server := range []*goredis.Client{from, to} {
		ids[server] = server.Do(ctx, "cluster", "myid").Val().(string)
	}
	require.NoError(t, to.Do(ctx, "cluster", "setslot", slot, "importing", ids[from]).Err())
	require.NoError(t, from.Do(ctx, "cluster", "setslot", slot, "migrating", ids[to]).Err())
	return func() int {
		host, port, _ := strings.Cut(servers[1].Addr(), ":")
		keys := from.ClusterGetKeysInSlot(ctx, int(slot), 100).Val()
		for _, key := range keys {
			require.NoError(t, from.Migrate(ctx, host, port, key, 0, waitTimeout).Err())
		}
		for _, server := range []*goredis.Client{to, from} {
			require.NoError(t, server.Do(ctx, "cluster", "setslot", slot, "node", ids[to]).Err())
		}
		return len(keys)
	}
}
