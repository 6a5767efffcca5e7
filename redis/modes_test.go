package redis_test

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	goredis "github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/redisserver"
	"github.com/lockctl/lockctl/internal/testing/soak"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/leasetest"
	"github.com/lockctl/lockctl/redis"
)

func dial(t testing.TB, url string, o *redis.Options) *recipes.LeaseClient {
	t.Helper()
	c, err := redis.Dial(t.Context(), url, o)
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, c.Close()) })
	return c
}

func fencedLock(t testing.TB, c *recipes.LeaseClient, name string) *recipes.Hold {
	t.Helper()
	m, err := c.Mutex(name, nil)
	require.NoError(t, err)
	h, err := m.Lock(within(t))
	require.NoError(t, err)
	return h
}

// TestCluster runs the suite on a cluster of three masters: what differs is which server has a
// lock, and tells of it.
func TestCluster(t *testing.T) {
	t.Parallel()
	differs := []string{"RestartWhileWaiting", "Exclusion", "Wakes", "Tokens", "Names", "Publish", "Objects", "BreakTouchesNoOther", "Close"}
	leasetest.RunOnly(t, func(t testing.TB) leasetest.Server {
		return cluster(redisserver.StartCluster(t))
	}, soak.Or(differs, nil)...)
}

// cluster implements leasetest.Server.
type cluster []*redisserver.Server

func (c cluster) Open(t testing.TB, o leasetest.Options) leasetest.Client {
	t.Helper()
	client, err := redis.Dial(t.Context(), c.URL(), options(o))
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

// Link returns nil: servers of a cluster tell clients their own addresses, which no link
// is at.
func (c cluster) Link(testing.TB) leasetest.Link { return nil }

func (c cluster) Restart(t testing.TB) bool {
	for _, s := range c {
		s.Restart(t)
	}
	return true
}

// TestFailover kills a master that has confirmed a lock. The replica, which has it, takes
// over: the hold goes on, another does not get it, and tokens go on growing. It is the same
// with passwords, which the client needs again then.
func TestFailover(t *testing.T) {
	t.Parallel()
	for _, name := range []string{"open", "protected"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			f := redisserver.StartFailover(t)
			url, password := sentinelURL(f), ""
			if name == "protected" {
				password = "of servers"
				f.Protect(t, password, "of Sentinels")
				url += "&user=default&password-file=" + passwordFile(t, password) +
					"&sentinel-user=default&sentinel-password-file=" + passwordFile(t, "of Sentinels")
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
	eventually(t, "the replica to have it", func() bool {
		id, err := replica.Get(within(t), "failover").Result()
		return err == nil && id == first.SessionID()
	})
	require.NoError(t, f.Master.Process().Signal(syscall.SIGKILL))
	require.NoError(t, first.Publish(within(t), "kept"), "until the new master has confirmed")
	m, err := other.Mutex("failover", nil)
	require.NoError(t, err)
	eventually(t, "the other client to hear of the new master", func() bool {
		_, err = m.TryLock(within(t))
		return !errors.Is(err, recipes.ErrUnavailable)
	})
	require.ErrorIs(t, err, recipes.ErrHeld)
	require.NoError(t, first.Unlock(within(t)))
	second := fencedLock(t, other, "failover")
	require.Greater(t, second.Token(), first.Token())
	require.NoError(t, second.Unlock(within(t)))
}

// sentinelURL has locks that outlast a failover, also on a busy machine.
func sentinelURL(f *redisserver.Failover) string {
	return "redis://" + strings.Join(f.Sentinels, ",") + "/0?ttl=2m&master=" + f.Name
}

func passwordFile(t *testing.T, password string) string {
	t.Helper()
	file := filepath.Join(t.TempDir(), "password")
	require.NoError(t, os.WriteFile(file, []byte(password+"\n"), 0o600))
	return file
}

// TestSentinelPasswords has Sentinels with a password, and servers with another: who has
// not both is refused, and who has them is served.
func TestSentinelPasswords(t *testing.T) {
	f := redisserver.StartFailover(t)
	f.Protect(t, "of servers", "of Sentinels")
	url := sentinelURL(f) + "&user=default"
	for _, wrong := range []struct{ more, password, sentinel, says string }{
		{"", "of servers", "of Sentinels", "NOAUTH"}, // without a user
		{"&sentinel-user=default", "of servers", "wrong", "WRONGPASS"},
		{"&sentinel-user=nobody", "of servers", "of Sentinels", "WRONGPASS"},
		{"&sentinel-user=default", "wrong", "of Sentinels", "WRONGPASS"},
	} {
		t.Setenv("LOCKCTL_PASSWORD", wrong.password)
		t.Setenv("LOCKCTL_SENTINEL_PASSWORD", wrong.sentinel)
		_, err := redis.Dial(t.Context(), url+wrong.more, nil)
		require.ErrorIs(t, err, recipes.ErrDenied, "%+v", wrong)
		require.NotErrorIs(t, err, context.DeadlineExceeded, "%+v", wrong)
		require.ErrorContains(t, err, wrong.says)
	}
	t.Setenv("LOCKCTL_PASSWORD", "of servers")
	t.Setenv("LOCKCTL_SENTINEL_PASSWORD", "wrong")
	c := dial(t, url+"&sentinel-user=default&sentinel-password-file="+passwordFile(t, "of Sentinels"), nil)
	t.Setenv("LOCKCTL_SENTINEL_PASSWORD", "of Sentinels")
	other := dial(t, url+"&sentinel-user=default", nil)
	require.NoError(t, fencedLock(t, c, "protected").Unlock(within(t)))
	require.NoError(t, fencedLock(t, other, "protected").Unlock(within(t)))
}

// TestLostData has a server forget everything while a lock is held, as a failover can:
// another gets the lock, with a larger token all the same, and the holder hears of it.
func TestLostData(t *testing.T) {
	t.Parallel()
	server := redisserver.StartEmpty(t)
	c, other := dial(t, "redis://"+server.Addr()+"?ttl=2s", nil), dial(t, "redis://"+server.Addr(), nil)
	first := fencedLock(t, c, "forgotten")
	server.Restart(t)
	second := fencedLock(t, other, "forgotten")
	require.Greater(t, second.Token(), first.Token())
	select {
	case <-first.Context().Done():
	case <-time.After(patience):
		t.Fatal("the former holder was not told")
	}
	require.ErrorIs(t, context.Cause(first.Context()), recipes.ErrLost)
	require.ErrorIs(t, first.Unlock(within(t)), recipes.ErrLost)
	require.NoError(t, second.Unlock(within(t)))
}

// TestClockSetBack has the counter of tokens be ahead of the server's clock.
func TestClockSetBack(t *testing.T) {
	t.Parallel()
	server := redisserver.Start(t)
	c := dial(t, "redis://"+server.Addr(), nil)
	first := fencedLock(t, c, "ahead")
	require.NoError(t, first.Unlock(within(t)))
	direct := server.Client(t)
	counters, err := direct.Keys(within(t), "{*}lockctl:token").Result()
	require.NoError(t, err)
	require.Len(t, counters, 1)
	ahead := first.Token() + uint64(time.Hour.Microseconds())
	require.NoError(t, direct.Set(within(t), counters[0], ahead, 0).Err())
	for i := range uint64(3) {
		h := fencedLock(t, c, "ahead")
		require.Equal(t, ahead+1+i, h.Token())
		require.NoError(t, h.Unlock(within(t)))
	}
}

// TestNothingStays has locks leave nothing behind but the counter.
func TestNothingStays(t *testing.T) {
	t.Parallel()
	server := redisserver.Start(t)
	c := dial(t, "redis://"+server.Addr()+"?prefix=locks:", nil)
	h := fencedLock(t, c, "a")
	direct := server.Client(t)
	keys, err := direct.Keys(within(t), "*").Result()
	require.NoError(t, err)
	require.Len(t, keys, 3)
	for _, key := range keys {
		left, err := direct.PTTL(within(t), key).Result()
		require.NoError(t, err)
		require.Equal(t, strings.HasSuffix(key, "lockctl:token"), left < 0, "%s expires after %v", key, left)
	}
	require.NoError(t, h.Unlock(within(t)))
	keys, err = direct.Keys(within(t), "*").Result()
	require.NoError(t, err)
	require.Len(t, keys, 1)
}

// TestListing lists locks among other keys.
func TestListing(t *testing.T) {
	t.Parallel()
	server := redisserver.Start(t)
	direct := server.Client(t)
	for key, ttl := range map[string]time.Duration{"locks:other": patience, "locks:data": 0, "else": patience} {
		require.NoError(t, direct.Set(within(t), key, "value", ttl).Err())
	}
	require.NoError(t, direct.HSet(within(t), "locks:hash", "a", "b").Err())
	names := func(c *recipes.LeaseClient) (names []string) {
		objects, err := c.Objects(within(t), recipes.Filter{})
		require.NoError(t, err)
		for _, o := range objects {
			names = append(names, o.Name)
		}
		return names
	}
	all, some := dial(t, "redis://"+server.Addr(), nil), dial(t, "redis://"+server.Addr()+"?prefix=locks:", nil)
	h := fencedLock(t, some, "a")
	require.ElementsMatch(t, []string{"locks:a"}, names(all))
	require.ElementsMatch(t, []string{"a", "other"}, names(some))
	m, err := some.Mutex("hash", nil) // such as another library's lock
	require.NoError(t, err)
	eventually(t, "the other client to hear of the new master", func() bool {
		_, err = m.TryLock(within(t))
		return !errors.Is(err, recipes.ErrUnavailable)
	})
	require.ErrorIs(t, err, recipes.ErrHeld)
	require.NoError(t, h.Unlock(within(t)))
}

// TestPasswordAlone has a server with requirepass, and a password without a user.
func TestPasswordAlone(t *testing.T) {
	t.Parallel()
	server := redisserver.Start(t)
	require.NoError(t, server.Client(t).ConfigSet(within(t), "requirepass", "secret").Err())
	_, err := redis.Dial(t.Context(), "redis://"+server.Addr(), nil)
	require.ErrorIs(t, err, recipes.ErrDenied)
	h := fencedLock(t, dial(t, "redis://"+server.Addr()+"?password-file="+passwordFile(t, "secret"), nil), "a")
	require.NoError(t, h.Unlock(within(t)))
}

func TestInvalid(t *testing.T) {
	t.Parallel()
	for _, url := range []string{
		"", "redis://", "etcd://a", "redis://a:b", "redis://a/x", "redis://a?ttl=0s", "redis://a?poll=x", "redis://a?unknown=1",
		"redis://a,b", "redis://a?cluster=yes", "redis://a/1?cluster=true", "redis://a?cluster=true&master=m", "redis://u:p/w@a",
		"redis://a?user=u&password-file=/does/not/exist", "redis://a?ttl=1ms", "redis://a?sentinel-user=u", "redis://a?master=m&sentinel-password-file=f",
		"redis://a?master=m&sentinel-user=u&sentinel-password-file=/does/not/exist",
	} {
		_, err := redis.Dial(t.Context(), url, nil)
		require.ErrorIs(t, err, recipes.ErrInvalid, url)
	}
	_, err := redis.Dial(t.Context(), "redis://127.0.0.1:1", nil)
	require.ErrorIs(t, err, recipes.ErrUnavailable)
	ring := goredis.NewRing(&goredis.RingOptions{Addrs: map[string]string{"a": "127.0.0.1:1"}})
	t.Cleanup(func() { require.NoError(t, ring.Close()) })
	for _, c := range []goredis.UniversalClient{nil, (*goredis.Client)(nil), (*goredis.ClusterClient)(nil), ring} {
		_, err := redis.Open(c, nil)
		require.ErrorIs(t, err, recipes.ErrInvalid)
	}
	server := redisserver.Start(t)
	m, err := dial(t, "redis://"+server.Addr(), nil).Mutex("{1}lockctl:token", nil)
	require.NoError(t, err)
	_, err = m.Lock(within(t))
	require.ErrorIs(t, err, recipes.ErrInvalid)
}
