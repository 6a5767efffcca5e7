package redis_test

import (
	"os"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/permission"
	"github.com/lockctl/lockctl/internal/testing/redisserver"
	"github.com/lockctl/lockctl/internal/testing/tier"
	"github.com/lockctl/lockctl/internal/testing/tlsfront"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/redis"
)

// createUser creates a user with exactly the given ACL rules.
func createUser(t testing.TB, server *redisserver.Server, user string, rules ...string) {
	t.Helper()
	rule := []any{"acl", "setuser", user, "on", ">secret", "resetchannels", "-@all"}
	for acl := range strings.FieldsSeq(strings.Join(rules, " ")) {
		rule = append(rule, acl)
	}
	require.NoError(t, server.Client(t).Do(testContext(t), rule...).Err())
}

// TestDocumentedPermissionsSuffice checks that the documented ACL rules allow every operation, but no access to locks
// with another prefix.
func TestDocumentedPermissionsSuffice(t *testing.T) {
	t.Parallel()
	rules := documentedACL(true)
	secret := passwordFile(t, "secret")
	t.Run("server", func(t *testing.T) {
		t.Parallel()
		server := redisserver.Start(t)
		createUser(t, server, "ann", rules)
		createUser(t, server, "bob", strings.ReplaceAll(rules, "locks:", "others:"))
		testPermissions(t, []*redisserver.Server{server}, "redis://"+server.Addr()+"?password-file="+secret)
	})
	t.Run("cluster", func(t *testing.T) {
		t.Parallel()
		servers := redisserver.StartCluster(t)
		for _, s := range servers {
			createUser(t, s, "ann", rules, permission.RedisCluster)
			createUser(t, s, "bob", strings.ReplaceAll(rules, "locks:", "others:"), permission.RedisCluster)
		}
		testPermissions(t, servers, cluster(servers).URL()+"&password-file="+secret)
	})
}

func testPermissions(t *testing.T, servers []*redisserver.Server, url string) {
	t.Helper()
	polls := &redis.Options{Lease: recipes.LeaseOptions{Poll: time.Hour}, Warn: func(problem string) { t.Error(problem) }}
	c, other := dial(t, url+"&user=ann&prefix=locks:", polls), dial(t, url+"&user=ann&prefix=locks:", polls)
	h := fencedLock(t, c, "a")
	got := make(chan *recipes.Hold)
	go func() { got <- fencedLock(t, other, "a") }()
	eventually(t, "the waiter to subscribe", func() bool {
		for _, s := range servers {
			channels, err := s.Client(t).PubSubChannels(testContext(t), "*").Result()
			if err == nil && len(channels) == 1 {
				return true
			}
		}
		return false
	})
	require.NoError(t, h.Publish(testContext(t), "renewed"))
	objects, err := c.Objects(testContext(t), recipes.Filter{})
	require.NoError(t, err)
	require.Len(t, objects, 1)
	require.NoError(t, h.Unlock(testContext(t)))
	h = <-got
	holder, broken := soleHolder(t, c, "a"), make(chan error, 1)
	go func() { broken <- c.Break(testContext(t), "a", holder) }()
	eventually(t, "the break", func() bool { return soleHolder(t, c, "a").IsEnding() })
	require.NoError(t, h.Unlock(testContext(t)))
	require.NoError(t, <-broken)

	theirs := fencedLock(t, dial(t, url+"&user=bob&prefix=others:", nil), "a")
	intruder := dial(t, url+"&user=ann&prefix=others:", nil)
	_, err = mutex(t, intruder, "a").TryLock(testContext(t))
	require.ErrorIs(t, err, recipes.ErrDenied)
	_, err = intruder.Inspect(testContext(t), "a")
	require.ErrorIs(t, err, recipes.ErrDenied)
	for _, s := range servers {
		for _, metadataKey := range s.Client(t).Keys(testContext(t), "*note:others:a").Val() {
			conn := s.Client(t).Conn()
			require.NoError(t, conn.AuthACL(testContext(t), "ann", "secret").Err())
			require.ErrorContains(t, conn.HMGet(testContext(t), metadataKey, "value").Err(), "NOPERM")
			require.NoError(t, conn.Close())
		}
	}
	require.NoError(t, theirs.Unlock(testContext(t)))
}

func TestWrongPasswordIsDenied(t *testing.T) {
	server := redisserver.Start(t)
	createUser(t, server, "ann", "+ping")
	t.Setenv("LOCKCTL_PASSWORD", "wrong")
	_, err := redis.DialLeases(t.Context(), "redis://"+server.Addr()+"?user=ann", nil)
	require.ErrorIs(t, err, recipes.ErrDenied)
	t.Setenv("LOCKCTL_PASSWORD", "secret")
	dial(t, "redis://"+server.Addr()+"?user=ann", nil)
}

// TestRotatedCertificatesAreReloaded replaces all certificate files while a lock is held.
func TestRotatedCertificatesAreReloaded(t *testing.T) {
	tier.RealTime(t)
	t.Parallel()
	front := tlsfront.Start(t, redisserver.Start(t).Addr())
	files := "&cacert=" + front.CA + "&cert=" + front.Cert + "&key=" + front.Key
	c := dial(t, "rediss://"+front.Addr()+"?ttl=8s"+files, nil)
	front.RequireSurvivesRotation(t, fencedLock(t, c, "job"))
	front.RequireLostWithStaleCert(t, fencedLock(t, c, "job"))
	front.Rotate(t) // so that Close can reach the server
}

func TestRotatedPasswordIsReloaded(t *testing.T) {
	t.Parallel()
	server := redisserver.Start(t)
	admin := server.Client(t)
	require.NoError(t, admin.ConfigSet(testContext(t), "requirepass", "secret").Err())
	require.NoError(t, admin.Do(testContext(t), "auth", "secret").Err())
	file := passwordFile(t, "secret")
	c := dial(t, "redis://"+server.Addr()+"?password-file="+file, nil)
	h := fencedLock(t, c, "job")
	require.NoError(t, os.WriteFile(file, []byte("another\n"), 0o600))
	require.NoError(t, admin.ConfigSet(testContext(t), "requirepass", "another").Err())
	require.NoError(t, admin.ClientKillByFilter(testContext(t), "type", "normal", "skipme", "yes").Err())
	require.NoError(t, h.Unlock(testContext(t)))
}
