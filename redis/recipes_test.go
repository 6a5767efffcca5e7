package redis_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/redisserver"
	"github.com/lockctl/lockctl/internal/testing/soak"
	"github.com/lockctl/lockctl/internal/testing/txtest"
	"github.com/lockctl/lockctl/internal/txstore"
	"github.com/lockctl/lockctl/recipes/recipetest"
	"github.com/lockctl/lockctl/redis"
)

func describeRecipes(server *redisserver.Server) txtest.Database {
	return txtest.Database{
		Addr: server.Addr(),
		Backend: func(t testing.TB, namespace string, link recipetest.Link) txstore.Backend {
			b, err := redis.Backend("redis://" + txtest.AddrOf(server.Addr(), link) + "?prefix=" + namespace + ":")
			require.NoError(t, err)
			return b
		},
		Restart: server.Restart,
	}
}

func TestRecipes(t *testing.T) {
	t.Parallel()
	shared := redisserver.Start(t)
	txtest.Run(t, 2500*time.Millisecond, func(t testing.TB) txtest.Database {
		if txtest.Restarts(t) {
			return describeRecipes(redisserver.Start(t))
		}
		return describeRecipes(shared)
	})
}

func TestRecipesDelivery(t *testing.T) {
	soak.Only(t)
	txtest.RunDelivery(t, describeRecipes(redisserver.Start(t)))
}
