package redis_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/redisserver"
	"github.com/lockctl/lockctl/redis"
)

// TestEviction has servers that remove keys when they run out of memory, and one that doesn't.
func TestEviction(t *testing.T) {
	t.Parallel()
	warnings := func(policy string) (said []string) {
		server := redisserver.Start(t, "--maxmemory-policy", policy)
		client, err := redis.Dial(within(t), "redis://"+server.Addr(), &redis.Options{Warn: func(problem string) { said = append(said, problem) }})
		require.NoError(t, err)
		for _, name := range []string{"a", "b"} {
			require.NoError(t, fencedLock(t, client, name).Unlock(within(t)))
		}
		require.NoError(t, client.Close())
		return said
	}
	for _, policy := range []string{"allkeys-lru", "volatile-ttl"} {
		said := warnings(policy)
		require.Len(t, said, 1, "once")
		require.Contains(t, said[0], policy)
	}
	require.Empty(t, warnings("noeviction"))
}
