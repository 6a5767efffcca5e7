package redis_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/locktest"
	"github.com/lockctl/lockctl/internal/testing/redisserver"
	"github.com/lockctl/lockctl/internal/testing/tier"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/redis"
)

func TestRecipesOnCluster(t *testing.T) {
	tier.RealTime(t)
	t.Parallel()
	servers := redisserver.StartCluster(t)
	url := "redis://" + servers[2].Addr() + "?cluster=true&prefix="
	_, err := redis.Dial(t.Context(), url+"{}app:", nil)
	require.ErrorContains(t, err, "needs a hash tag")
	useRecipes(t, url+"{app}:", func() {})

	warnings := make(chan string, 10)
	c := dialRecipes(t, url+"{job}:&ttl=1m", &redis.Options{Warn: func(problem string) { warnings <- problem }})
	hold := locktest.Lock(t, queuedMutex(t, c, "held").Lock)
	finish := migrateSlot(t, servers)
	attempt := locktest.Async(testContext(t), queuedMutex(t, c, "free").Lock)
	eventually(t, "the warning about the migration", func() bool { return len(warnings) > 0 })
	finish()
	attempt.Granted(t)
	require.ElementsMatch(t, []string{"held", "free"}, objectNames(t, c))
	locktest.Unlock(t, hold)
}

// TestRecipesBehindClusterProxy uses a server that enforces hash slots, but has no CLUSTER command.
func TestRecipesBehindClusterProxy(t *testing.T) {
	tier.RealTime(t)
	t.Parallel()
	server := redisserver.StartHiddenCluster(t)
	url := "redis://" + server.Addr()
	_, err := redis.Dial(t.Context(), url, nil)
	require.ErrorIs(t, err, recipes.ErrInvalid)
	require.ErrorContains(t, err, "hash tag")
	useRecipes(t, url+"?prefix={app}:", func() {})

	opened, err := redis.Open(server.Client(t), &redis.Options{Prefix: "{app}:"})
	require.NoError(t, err)
	require.Equal(t, []string{"api"}, objectNames(t, opened))
	require.NoError(t, opened.Close())
}

// TestHashTagOnSingleServer checks that the keys stay where earlier versions have stored them.
func TestHashTagOnSingleServer(t *testing.T) {
	t.Parallel()
	server := redisserver.Start(t)
	dialRecipes(t, "redis://"+server.Addr()+"?prefix={app}:", nil)
	require.Equal(t, "{0}lockctl:recipes:{app}:#data", soleKey(t, server.Client(t), "*#data"))
}

func TestImportedRecipesAreNotIgnored(t *testing.T) {
	t.Parallel()
	ctx, single, cluster := testContext(t), redisserver.Start(t), redisserver.StartHiddenCluster(t)
	for prefix, move := range map[string]struct{ from, to *redisserver.Server }{"{in}:": {single, cluster}, "{out}:": {cluster, single}} {
		setRegister(t, dialRecipes(t, "redis://"+move.from.Addr()+"?prefix="+prefix, nil), "r", 1)
		key := soleKey(t, move.from.Client(t), "*"+prefix+"#data")
		require.NoError(t, move.to.Client(t).Restore(ctx, key, 0, move.from.Client(t).Dump(ctx, key).Val()).Err())
		_, err := redis.Dial(ctx, "redis://"+move.to.Addr()+"?prefix="+prefix, nil)
		require.ErrorContains(t, err, "rename them")
		require.NotErrorIs(t, err, recipes.ErrNoStore)
	}
}
