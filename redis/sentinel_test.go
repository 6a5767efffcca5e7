package redis_test

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/redisserver"
	"github.com/lockctl/lockctl/internal/testing/soak"
	"github.com/lockctl/lockctl/internal/testing/tier"
	"github.com/lockctl/lockctl/redis"
)

func TestSlowFailoverWarning(t *testing.T) {
	soak.Only(t)
	tier.RealTime(t)
	t.Parallel()
	f := redisserver.StartFailoverWith(t, map[string]int{"down-after-milliseconds": 2000})
	f.SetPasswords(t, "server secret", "sentinel secret")
	url := "redis://" + strings.Join(f.Sentinels, ",") + "?master=" + f.Name + "&password-file=" + passwordFile(t, "server secret") +
		"&sentinel-user=default&sentinel-password-file=" + passwordFile(t, "sentinel secret")
	for name, tc := range map[string]struct {
		ttl      string
		held     time.Duration
		warnings int
	}{
		"short TTL":  {"8s", 14 * time.Second, 1},
		"long TTL":   {"12s", 18 * time.Second, 0},
		"short hold": {"8s", 3 * time.Second, 0},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			warnings := make(chan string, 8)
			c := dial(t, url+"&ttl="+tc.ttl, &redis.Options{Warn: func(problem string) { warnings <- problem }})
			hold := fencedLock(t, c, name)
			time.Sleep(tc.held)
			require.NoError(t, hold.Unlock(testContext(t)))
			require.NoError(t, c.Close())
			require.Len(t, warnings, tc.warnings)
			for range tc.warnings {
				require.Regexp(t, "down-after-milliseconds is 2000, .* at least 12s$", <-warnings)
			}
		})
	}
}
