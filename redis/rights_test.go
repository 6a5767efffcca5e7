package redis_test

import (
	"os"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/redisserver"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/redis"
)

// documented are the lines of rights that a file of the documentation has: the last one is for clusters.
func documented(t testing.TB, file string) (lines []string) {
	t.Helper()
	text, err := os.ReadFile(file)
	require.NoError(t, err)
	for _, m := range regexp.MustCompile(`(?m)^(?://\t|    )([~+]\S+( [~&+]\S+)*)$`).FindAllSubmatch(text, -1) {
		lines = append(lines, string(m[1]))
	}
	require.Len(t, lines, 3)
	return lines
}

// allow makes a user of a server's with these rights and no others.
func allow(t testing.TB, server *redisserver.Server, user string, rights ...string) {
	t.Helper()
	rule := []any{"acl", "setuser", user, "on", ">secret", "resetchannels", "-@all"}
	for right := range strings.FieldsSeq(strings.Join(rights, " ")) {
		rule = append(rule, right)
	}
	require.NoError(t, server.Client(t).Do(within(t), rule...).Err())
}

// TestRights has the rights that the documentation names be enough for all that a client does, and not for the
// locks of another prefix.
func TestRights(t *testing.T) {
	t.Parallel()
	rights := documented(t, "doc.go")
	require.Equal(t, rights, documented(t, "../docs/reference/stores/redis.md"))
	secret := passwordFile(t, "secret")
	t.Run("server", func(t *testing.T) {
		t.Parallel()
		server := redisserver.Start(t)
		allow(t, server, "ann", rights[:2]...)
		allow(t, server, "bob", strings.ReplaceAll(strings.Join(rights[:2], " "), "locks:", "others:"))
		testRights(t, []*redisserver.Server{server}, "redis://"+server.Addr()+"?password-file="+secret)
	})
	t.Run("cluster", func(t *testing.T) {
		t.Parallel()
		servers := redisserver.StartCluster(t)
		for _, s := range servers {
			allow(t, s, "ann", rights...)
			allow(t, s, "bob", strings.ReplaceAll(strings.Join(rights, " "), "locks:", "others:"))
		}
		testRights(t, servers, cluster(servers).URL()+"&password-file="+secret)
	})
}

func testRights(t *testing.T, servers []*redisserver.Server, url string) {
	t.Helper()
	polls := &redis.Options{Lease: recipes.LeaseOptions{Poll: time.Hour}, Warn: func(problem string) { t.Error(problem) }}
	c, other := dial(t, url+"&user=ann&prefix=locks:", polls), dial(t, url+"&user=ann&prefix=locks:", polls)
	h := fencedLock(t, c, "a")
	got := make(chan *recipes.Hold)
	go func() { got <- fencedLock(t, other, "a") }()
	eventually(t, "the waiter to listen", func() bool {
		for _, s := range servers {
			channels, err := s.Client(t).PubSubChannels(within(t), "*").Result()
			if err == nil && len(channels) == 1 {
				return true
			}
		}
		return false
	})
	require.NoError(t, h.Publish(within(t), "renewed"))
	objects, err := c.Objects(within(t), recipes.Filter{})
	require.NoError(t, err)
	require.Len(t, objects, 1)
	require.NoError(t, h.Unlock(within(t)))
	h = <-got
	require.NoError(t, c.Break(within(t), "a", inspected(t, c, "a")))
	require.ErrorIs(t, h.Unlock(within(t)), recipes.ErrLost)

	theirs := fencedLock(t, dial(t, url+"&user=bob&prefix=others:", nil), "a")
	intruder := dial(t, url+"&user=ann&prefix=others:", nil)
	m, err := intruder.Mutex("a", nil)
	require.NoError(t, err)
	_, err = m.TryLock(within(t))
	require.ErrorIs(t, err, recipes.ErrDenied)
	_, err = intruder.Inspect(within(t), "a")
	require.ErrorIs(t, err, recipes.ErrDenied)
	for _, s := range servers {
		for _, note := range s.Client(t).Keys(within(t), "*note:others:a").Val() {
			conn := s.Client(t).Conn()
			require.NoError(t, conn.AuthACL(within(t), "ann", "secret").Err())
			require.ErrorContains(t, conn.HMGet(within(t), note, "value").Err(), "NOPERM")
			require.NoError(t, conn.Close())
		}
	}
	require.NoError(t, theirs.Unlock(within(t)))
}

// TestWrongPassword has a user with one.
func TestWrongPassword(t *testing.T) {
	server := redisserver.Start(t)
	allow(t, server, "ann", "+ping")
	t.Setenv("LOCKCTL_PASSWORD", "wrong")
	_, err := redis.Dial(t.Context(), "redis://"+server.Addr()+"?user=ann", nil)
	require.ErrorIs(t, err, recipes.ErrDenied)
	t.Setenv("LOCKCTL_PASSWORD", "secret")
	dial(t, "redis://"+server.Addr()+"?user=ann", nil)
}
