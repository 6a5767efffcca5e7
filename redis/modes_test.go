package redis_test

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	goredis "github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/redisserver"
	"github.com/lockctl/lockctl/internal/testing/soak"
	"github.com/lockctl/lockctl/internal/testing/testwait"
	"github.com/lockctl/lockctl/internal/testing/tier"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/leasetest"
	"github.com/lockctl/lockctl/redis"
)

// TestConformanceCluster runs the suite on three masters. The short run has only the tests that depend on which server
// stores a lock and publishes its releases.
func TestConformanceCluster(t *testing.T) {
	t.Parallel()
	subset := []string{"RestartWhileWaiting", "Exclusion", "Wakes", "Tokens", "Names", "Publish", "Objects", "BreakTouchesNoOther", "Close"}
	leasetest.RunOnly(t, func(t testing.TB) leasetest.Server {
		return cluster(redisserver.StartCluster(t))
	}, soak.Or(subset, nil)...)
}

// cluster implements leasetest.Server.
type cluster []*redisserver.Server

func (c cluster) Open(t testing.TB, o leasetest.Options) leasetest.Client {
	t.Helper()
	client, err := redis.DialLeases(t.Context(), c.URL(), options(o))
	require.NoError(t, err)
	return leasetest.Fenced(client)
}

func (c cluster) URL() string {
	var addrs []string
	for _, s := range c {
		addrs = append(addrs, s.Addr())
	}
	return "redis://" + strings.Join(addrs, ",") + "?cluster=true"
}

// Link returns nil, because cluster nodes advertise their own addresses, so clients would bypass a link.
func (c cluster) Link(testing.TB) leasetest.Link { return nil }

func (c cluster) Restart(t testing.TB) bool {
	for _, s := range c {
		s.Restart(t)
	}
	return true
}

// TestHoldSurvivesSentinelFailover kills a master after its replica has received a lock. The lock must stay exclusive,
// and fencing tokens must keep increasing. With passwords, the client must authenticate again.
func TestHoldSurvivesSentinelFailover(t *testing.T) {
	t.Parallel()
	for _, name := range []string{"open", "protected"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			f := redisserver.StartFailover(t)
			url, password := sentinelURL(f), ""
			if name == "protected" {
				password = "server secret"
				f.SetPasswords(t, password, "sentinel secret")
				url += "&user=default&password-file=" + passwordFile(t, password) +
					"&sentinel-user=default&sentinel-password-file=" + passwordFile(t, "sentinel secret")
			}
			testFailover(t, f, url, password)
		})
	}
}

func testFailover(t *testing.T, f *redisserver.Failover, url, password string) {
	t.Helper()
	c, other := dial(t, url, nil), dial(t, url, nil)
	first := fencedLock(t, c, "failover")
	replica := goredis.NewClient(&goredis.Options{Addr: f.Replica.Addr(), Password: password})
	t.Cleanup(func() { require.NoError(t, replica.Close()) })
	eventually(t, "the replica to receive the lock", func() bool {
		id, err := replica.Get(testContext(t), "failover").Result()
		return err == nil && id == first.SessionID()
	})
	require.NoError(t, f.Master.Process().Signal(syscall.SIGKILL))
	require.NoError(t, first.Publish(testContext(t), "kept"), "Publish retries until the new master confirms")
	m := mutex(t, other, "failover")
	var err error
	eventually(t, "the other client to find the new master", func() bool {
		_, err = m.TryLock(testContext(t))
		return !errors.Is(err, recipes.ErrUnavailable)
	})
	require.ErrorIs(t, err, recipes.ErrHeld)
	require.NoError(t, first.Unlock(testContext(t)))
	second := fencedLock(t, other, "failover")
	require.Greater(t, second.Token(), first.Token())
	require.NoError(t, second.Unlock(testContext(t)))
}

// sentinelURL returns a URL whose TTL outlasts a failover, even on a slow machine.
func sentinelURL(f *redisserver.Failover) string {
	return "redis://" + strings.Join(f.Sentinels, ",") + "/0?ttl=2m&master=" + f.Name
}

func passwordFile(t *testing.T, password string) string {
	t.Helper()
	file := filepath.Join(t.TempDir(), "password")
	require.NoError(t, os.WriteFile(file, []byte(password+"\n"), 0o600))
	return file
}

func TestSentinelAndServerPasswordsAreBothRequired(t *testing.T) {
	f := redisserver.StartFailover(t)
	const serverPassword, sentinelPassword = "server secret", "sentinel secret"
	f.SetPasswords(t, serverPassword, sentinelPassword)
	url := sentinelURL(f) + "&user=default"
	for _, wrong := range []struct{ more, password, sentinel, wantErr string }{
		{"", serverPassword, sentinelPassword, "NOAUTH"}, // no Sentinel user
		{"&sentinel-user=default", serverPassword, "wrong", "WRONGPASS"},
		{"&sentinel-user=unknown", serverPassword, sentinelPassword, "WRONGPASS"},
		{"&sentinel-user=default", "wrong", sentinelPassword, "WRONGPASS"},
	} {
		t.Setenv("LOCKCTL_PASSWORD", wrong.password)
		t.Setenv("LOCKCTL_SENTINEL_PASSWORD", wrong.sentinel)
		_, err := redis.DialLeases(t.Context(), url+wrong.more, nil)
		require.ErrorIs(t, err, recipes.ErrDenied, "%+v", wrong)
		require.NotErrorIs(t, err, context.DeadlineExceeded, "%+v", wrong)
		require.ErrorContains(t, err, wrong.wantErr)
	}
	t.Setenv("LOCKCTL_PASSWORD", serverPassword)
	t.Setenv("LOCKCTL_SENTINEL_PASSWORD", "wrong")
	c := dial(t, url+"&sentinel-user=default&sentinel-password-file="+passwordFile(t, sentinelPassword), nil)
	t.Setenv("LOCKCTL_SENTINEL_PASSWORD", sentinelPassword)
	other := dial(t, url+"&sentinel-user=default", nil)
	require.NoError(t, fencedLock(t, c, "protected").Unlock(testContext(t)))
	require.NoError(t, fencedLock(t, other, "protected").Unlock(testContext(t)))
}

// TestDataLossLosesHoldAndKeepsTokensIncreasing restarts the server without its data, which a failover can also lose.
func TestDataLossLosesHoldAndKeepsTokensIncreasing(t *testing.T) {
	tier.RealTime(t)
	t.Parallel()
	server := redisserver.StartEphemeral(t)
	c, other := dial(t, "redis://"+server.Addr()+"?ttl=2s&accept=restart", nil), dial(t, "redis://"+server.Addr()+"?accept=restart", nil)
	first := fencedLock(t, c, "forgotten")
	server.Restart(t)
	second := fencedLock(t, other, "forgotten")
	require.Greater(t, second.Token(), first.Token())
	testwait.Await(t, first.Context().Done(), "the former holder to lose the lock")
	require.ErrorIs(t, context.Cause(first.Context()), recipes.ErrLost)
	require.ErrorIs(t, first.Unlock(testContext(t)), recipes.ErrLost)
	require.NoError(t, second.Unlock(testContext(t)))
}

func TestTokensIncreaseAfterClockIsSetBack(t *testing.T) {
	t.Parallel()
	server := redisserver.Start(t)
	c := dial(t, "redis://"+server.Addr(), nil)
	first := fencedLock(t, c, "ahead")
	require.NoError(t, first.Unlock(testContext(t)))
	admin := server.Client(t)
	counter := soleKey(t, admin, "{*}lockctl:token")
	ahead := first.Token() + uint64(time.Hour.Microseconds())
	require.NoError(t, admin.Set(testContext(t), counter, ahead, 0).Err())
	for i := range uint64(3) {
		h := fencedLock(t, c, "ahead")
		require.Equal(t, ahead+1+i, h.Token())
		require.NoError(t, h.Unlock(testContext(t)))
	}
}

func TestUnlockLeavesOnlyTheCounter(t *testing.T) {
	t.Parallel()
	server := redisserver.Start(t)
	c := dial(t, "redis://"+server.Addr()+"?prefix=locks:", nil)
	h := fencedLock(t, c, "a")
	admin := server.Client(t)
	keys, err := admin.Keys(testContext(t), "*").Result()
	require.NoError(t, err)
	require.Len(t, keys, 3)
	for _, key := range keys {
		left, err := admin.PTTL(testContext(t), key).Result()
		require.NoError(t, err)
		require.Equal(t, strings.HasSuffix(key, "lockctl:token"), left < 0, "%s expires after %v", key, left)
	}
	require.NoError(t, h.Unlock(testContext(t)))
	soleKey(t, admin, "*")
}

func TestListingSkipsOtherKeys(t *testing.T) {
	t.Parallel()
	server := redisserver.Start(t)
	admin := server.Client(t)
	for key, ttl := range map[string]time.Duration{"locks:other": waitTimeout, "locks:data": 0, "else": waitTimeout} {
		require.NoError(t, admin.Set(testContext(t), key, "value", ttl).Err())
	}
	require.NoError(t, admin.HSet(testContext(t), "locks:hash", "a", "b").Err())
	names := func(c *recipes.LeaseClient) (names []string) {
		objects, err := c.Objects(testContext(t), recipes.Filter{})
		require.NoError(t, err)
		for _, o := range objects {
			names = append(names, o.Name)
		}
		return names
	}
	all, prefixed := dial(t, "redis://"+server.Addr(), nil), dial(t, "redis://"+server.Addr()+"?prefix=locks:", nil)
	h := fencedLock(t, prefixed, "a")
	require.ElementsMatch(t, []string{"locks:a"}, names(all))
	require.ElementsMatch(t, []string{"a", "other"}, names(prefixed))
	m := mutex(t, prefixed, "hash") // such as another library's lock
	var err error
	eventually(t, "TryLock to get a reply", func() bool {
		_, err = m.TryLock(testContext(t))
		return !errors.Is(err, recipes.ErrUnavailable)
	})
	require.ErrorIs(t, err, recipes.ErrHeld)
	require.NoError(t, h.Unlock(testContext(t)))
}

func TestPasswordWithoutUserMatchesRequirepass(t *testing.T) {
	t.Parallel()
	server := redisserver.Start(t)
	require.NoError(t, server.Client(t).ConfigSet(testContext(t), "requirepass", "secret").Err())
	_, err := redis.DialLeases(t.Context(), "redis://"+server.Addr(), nil)
	require.ErrorIs(t, err, recipes.ErrDenied)
	h := fencedLock(t, dial(t, "redis://"+server.Addr()+"?password-file="+passwordFile(t, "secret"), nil), "a")
	require.NoError(t, h.Unlock(testContext(t)))
}

func TestDialRejectsInvalidURL(t *testing.T) {
	t.Parallel()
	for _, url := range []string{
		"", "redis://", "etcd://a", "redis://a:b", "redis://a/x", "redis://a?ttl=0s", "redis://a?poll=x", "redis://a?unknown=1",
		"redis://a,b", "redis://a?cluster=maybe", "redis://a/1?cluster=true", "redis://a?cluster=true&master=m", "redis://u:p/w@a",
		"redis://a?user=u&password-file=/does/not/exist", "redis://a?ttl=1ms", "redis://a?sentinel-user=u", "redis://a?master=m&sentinel-password-file=f",
		"redis://a?master=m&sentinel-user=u&sentinel-password-file=/does/not/exist",
	} {
		_, err := redis.DialLeases(t.Context(), url, nil)
		require.ErrorIs(t, err, recipes.ErrInvalid, url)
	}
}

func TestInvalidInputIsRejected(t *testing.T) {
	t.Parallel()
	_, err := redis.DialLeases(t.Context(), "redis://"+unusedAddr(t), nil)
	require.ErrorIs(t, err, recipes.ErrUnavailable)
	ring := goredis.NewRing(&goredis.RingOptions{Addrs: map[string]string{"a": unusedAddr(t)}})
	t.Cleanup(func() { require.NoError(t, ring.Close()) })
	for _, c := range []goredis.UniversalClient{nil, (*goredis.Client)(nil), (*goredis.ClusterClient)(nil), ring} {
		_, err := redis.OpenLeases(c, nil)
		require.ErrorIs(t, err, recipes.ErrInvalid)
	}
	c := dial(t, "redis://"+redisserver.Start(t).Addr(), nil)
	_, err = mutex(t, c, "{1}lockctl:token").Lock(testContext(t))
	require.ErrorIs(t, err, recipes.ErrInvalid)
}

func TestUncontendedLockCommandCounts(t *testing.T) {
	t.Parallel()
	server := redisserver.Start(t)
	admin, c := server.Client(t), dial(t, "redis://"+server.Addr(), nil)
	require.NoError(t, fencedLock(t, c, "a").Unlock(testContext(t))) // load the scripts
	calls := func(do func()) map[string]int {
		require.NoError(t, admin.ConfigResetStat(testContext(t)).Err())
		do()
		stats, err := admin.Info(testContext(t), "commandstats").Result()
		require.NoError(t, err)
		found := map[string]int{}
		for _, m := range regexp.MustCompile(`cmdstat_(\w+):calls=(\d+)`).FindAllStringSubmatch(stats, -1) {
			found[m[1]], err = strconv.Atoi(m[2])
			require.NoError(t, err)
		}
		delete(found, "config")
		return found
	}
	h := fencedLock(t, c, "b")
	require.Equal(t, map[string]int{"evalsha": 1, "get": 1, "del": 1, "publish": 1}, calls(func() {
		require.NoError(t, h.Unlock(testContext(t)))
	}))
	acquire := calls(func() { h = fencedLock(t, c, "b") })
	require.LessOrEqual(t, acquire["info"], 3) // the uptime, the persistence of a new server, and the periodic check
	delete(acquire, "info")
	require.Equal(t, map[string]int{"evalsha": 1, "get": 1, "time": 1, "set": 2, "hset": 1, "pexpire": 1}, acquire)
	require.NoError(t, h.Unlock(testContext(t)))
}
