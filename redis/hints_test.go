package redis_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/redisserver"
	"github.com/lockctl/lockctl/internal/testing/txtest"
	"github.com/lockctl/lockctl/internal/txstore"
	"github.com/lockctl/lockctl/redis"
)

func TestNotifications(t *testing.T) {
	t.Parallel()
	server := redisserver.Start(t)
	admin := server.Client(t)
	backend, err := redis.Backend("redis://" + server.Addr())
	require.NoError(t, err)
	defer func() { require.NoError(t, backend.Leaser.Close()) }()
	for range 2 { // the second round needs a new connection
		require.NoError(t, admin.ConfigResetStat(t.Context()).Err())
		txtest.Notifications(t, backend, func(topic string, hint txstore.Hint) {
			require.NoError(t, admin.Publish(t.Context(), redis.HintPrefix+topic, string(hint)).Err())
		}, func() {
			require.Contains(t, admin.Info(t.Context(), "commandstats").Val(), "cmdstat_subscribe:calls=3,", "one request per channel")
			require.EqualValues(t, 1, admin.ClientKillByFilter(t.Context(), "TYPE", "pubsub").Val(), "connections")
		})
	}
}
