package redis_test

import (
	"bytes"
	"strings"
	"sync"
	"testing"

	goredis "github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/faultlink"
	"github.com/lockctl/lockctl/internal/testing/redisserver"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/redis"
)

// TestMovingSlot wants a lock while a cluster moves its slot to another server, and gets it
// when that is done.
func TestMovingSlot(t *testing.T) {
	t.Parallel()
	servers := redisserver.StartCluster(t)
	said := make(chan string, 10)
	c := dial(t, cluster(servers).URL(), &redis.Options{Warn: func(problem string) { said <- problem }})
	first := fencedLock(t, c, "job")
	require.NoError(t, first.Unlock(within(t)))

	ctx := within(t)
	from, to := servers[0].Client(t), servers[1].Client(t)
	slot := from.ClusterKeySlot(ctx, "job").Val()
	require.Less(t, slot, int64(16384/3), "the first server has it")
	ids := map[*goredis.Client]string{}
	for _, server := range []*goredis.Client{from, to} {
		ids[server] = server.Do(ctx, "cluster", "myid").Val().(string)
	}
	require.NoError(t, to.Do(ctx, "cluster", "setslot", slot, "importing", ids[from]).Err())
	require.NoError(t, from.Do(ctx, "cluster", "setslot", slot, "migrating", ids[to]).Err())

	m, err := c.Mutex("job", nil)
	require.NoError(t, err)
	type outcome struct {
		hold *recipes.Hold
		err  error
	}
	done := make(chan outcome, 1)
	go func() {
		h, err := m.TryLock(ctx)
		done <- outcome{h, err}
	}()
	require.Contains(t, <-said, "migrating")
	host, port, _ := strings.Cut(servers[1].Addr(), ":")
	keys := from.ClusterGetKeysInSlot(ctx, int(slot), 10).Val()
	require.Len(t, keys, 1, "the counter of tokens")
	require.NoError(t, from.Migrate(ctx, host, port, keys[0], 0, patience).Err())
	for _, server := range []*goredis.Client{to, from} {
		require.NoError(t, server.Do(ctx, "cluster", "setslot", slot, "node", ids[to]).Err())
	}
	got := <-done
	require.NoError(t, got.err)
	require.Greater(t, got.hold.Token(), first.Token())
	require.NoError(t, got.hold.Unlock(ctx))
	require.Empty(t, said, "once")
}

// TestLostSlot has a plain URL, and its server lose a slot that it has served, as in a failover of a
// cluster with one master: that passes when the slot is back.
func TestLostSlot(t *testing.T) {
	t.Parallel()
	servers := redisserver.StartCluster(t)
	c := dial(t, "redis://"+servers[0].Addr(), nil)
	require.NoError(t, fencedLock(t, c, "job").Unlock(within(t)))
	ctx := within(t)
	first, second := servers[0].Client(t), servers[1].Client(t)
	slot := first.ClusterKeySlot(ctx, "job").Val()
	give := func(owner *goredis.Client) {
		t.Helper()
		id := owner.Do(ctx, "cluster", "myid").Val()
		for _, server := range []*goredis.Client{first, second} {
			require.NoError(t, server.Do(ctx, "cluster", "setslot", slot, "node", id).Err())
		}
	}
	require.NoError(t, first.Del(ctx, first.ClusterGetKeysInSlot(ctx, int(slot), 10).Val()...).Err())
	give(second)
	m, err := c.Mutex("job", nil)
	require.NoError(t, err)
	_, err = m.TryLock(ctx)
	require.ErrorIs(t, err, recipes.ErrUnavailable)
	give(first)
	require.NoError(t, fencedLock(t, c, "job").Unlock(ctx))
}

// TestWrongURL names servers that are not what the URL takes them for.
func TestWrongURL(t *testing.T) {
	t.Parallel()
	servers, failover := redisserver.StartCluster(t), redisserver.StartFailover(t)
	for name, wrong := range map[string]struct{ url, says string }{
		"a server of a cluster": {"redis://" + servers[0].Addr(), "add cluster=true"},
		"a Sentinel":            {"redis://" + failover.Sentinels[0], "add master="},
	} {
		t.Run(name, func(t *testing.T) {
			c := dial(t, wrong.url, nil)
			if _, err := c.Objects(within(t), recipes.Filter{}); err != nil { // a server of a cluster lists its own
				require.ErrorContains(t, err, wrong.says)
			}
			found := 0
			for _, name := range []string{"a", "b", "c", "d", "e", "f"} { // in slots of several servers
				m, err := c.Mutex(name, nil)
				require.NoError(t, err)
				h, err := m.Lock(within(t))
				if err == nil {
					require.NoError(t, h.Unlock(within(t)))
					continue
				}
				found++
				require.ErrorIs(t, err, recipes.ErrInvalid)
				require.ErrorContains(t, err, wrong.says)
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
	_, err = m.Lock(within(t))
	require.ErrorIs(t, err, recipes.ErrInvalid)
	require.NoError(t, c.Close())
}

// TestOldAuthentication has a server that knows no HELLO, as Redis before 6, whose AUTH takes a
// password only.
func TestOldAuthentication(t *testing.T) {
	t.Parallel()
	server := redisserver.Start(t, "--rename-command", "HELLO", "")
	require.NoError(t, server.Client(t).ConfigSet(within(t), "requirepass", "secret").Err())
	link, err := faultlink.New(server.Addr())
	require.NoError(t, err)
	t.Cleanup(link.Close)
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
		require.NoError(t, fencedLock(t, c, "a").Unlock(within(t)))
	}
	require.NoError(t, fencedLock(t, dial(t, "redis://:secret@"+server.Addr(), nil), "a").Unlock(within(t)))
	for where, says := range map[string]string{
		"redis://":        "the server requires a password: add user=default (or another user) to the URL, and set LOCKCTL_PASSWORD",
		"redis://ann@":    `user "ann" requires a password: set LOCKCTL_PASSWORD`,
		"redis://:wrong@": `wrong password for user "default"`,
	} {
		_, err := redis.Dial(within(t), where+server.Addr(), nil)
		require.ErrorIs(t, err, recipes.ErrDenied)
		require.ErrorContains(t, err, "access denied: "+says)
	}
	mu.Lock()
	defer mu.Unlock()
	require.Contains(t, sent.String(), "*2\r\n$4\r\nauth\r\n$6\r\nsecret\r\n")
	require.NotContains(t, sent.String(), "*3\r\n$4\r\nauth\r\n")
}
