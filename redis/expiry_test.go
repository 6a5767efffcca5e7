package redis_test

import (
	"testing"

	goredis "github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/redisserver"
	"github.com/lockctl/lockctl/recipes/leasetest"
	"github.com/lockctl/lockctl/redis"
)

// TestNeverShortens covers the modes that TestRecipes does not.
func TestNeverShortens(t *testing.T) {
	t.Parallel()
	t.Run("cluster", func(t *testing.T) {
		t.Parallel()
		client := goredis.NewClusterClient(&goredis.ClusterOptions{Addrs: []string{redisserver.StartCluster(t)[0].Addr()}})
		leaser := redis.Leaser(client)
		t.Cleanup(func() { require.NoError(t, leaser.Close()) })
		leasetest.RunNeverShortens(t, leaser)
	})
	t.Run("redlock", func(t *testing.T) {
		t.Parallel()
		leaser := redis.RedlockLeaser(redisserver.Start(t).Client(t), redisserver.Start(t).Client(t), redisserver.Start(t).Client(t))
		t.Cleanup(func() { require.NoError(t, leaser.Close()) })
		leasetest.RunNeverShortens(t, leaser)
	})
}
