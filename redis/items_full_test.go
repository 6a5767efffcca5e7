package redis_test

import (
	"testing"

	goredis "github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/puttest"
	"github.com/lockctl/lockctl/internal/testing/redisserver"
	"github.com/lockctl/lockctl/recipes"
)

// At maxmemory, an item can be replaced but not added.
func TestPutManyReplacesOnAFullServer(t *testing.T) {
	t.Parallel()
	addr := redisserver.Start(t).Addr()
	admin := goredis.NewClient(&goredis.Options{Addr: addr})
	defer func() { require.NoError(t, admin.Close()) }()
	q := puttest.Queue(t, dialRecipes(t, "redis://"+addr, nil))
	puttest.Add(t, q, puttest.Items(3, "old", false))
	require.NoError(t, admin.ConfigSet(t.Context(), "maxmemory", "1").Err())
	counts, err := puttest.Put(t, q, puttest.Items(5, "new", true))
	require.ErrorContains(t, err, "maxmemory")
	require.Equal(t, map[recipes.PutStatus]int{recipes.PutAdded: 3, recipes.PutNotSent: 2}, counts)
}
