package redis_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/redisserver"
	"github.com/lockctl/lockctl/redis"
)

func TestEvictionPolicyWarning(t *testing.T) {
	t.Parallel()
	warningsFor := func(policy string) (warnings []string) {
		server := redisserver.Start(t, "--maxmemory-policy", policy)
		client, err := redis.Dial(testContext(t), "redis://"+server.Addr(), &redis.Options{Warn: func(problem string) { warnings = append(warnings, problem) }})
		require.NoError(t, err)
		for _, name := range []string{"a", "b"} {
			require.NoError(t, fencedLock(t, client, name).Unlock(testContext(t)))
		}
		require.NoError(t, client.Close())
		return warnings
	}
	for _, policy := range []string{"allkeys-lru", "volatile-ttl"} {
		warnings := warningsFor(policy)
		require.Len(t, warnings, 1, "only one warning")
		require.Contains(t, warnings[0], policy)
	}
	require.Empty(t, warningsFor("noeviction"))
}
