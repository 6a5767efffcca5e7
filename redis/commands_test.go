package redis_test

import (
	"regexp"
	"strconv"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/redisserver"
)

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
	require.Equal(t, map[string]int{"evalsha": 1, "get": 1, "time": 1, "set": 2, "hset": 1, "pexpire": 1}, calls(func() {
		h = fencedLock(t, c, "b")
	}))
	require.NoError(t, h.Unlock(testContext(t)))
}
