package main

import (
	"context"

	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/redis"
	"github.com/lockctl/lockctl/sqldb/mysql"
	"github.com/lockctl/lockctl/sqldb/postgres"
	"github.com/lockctl/lockctl/sqldb/sqlite"
)

// recipesCommand is the subcommand that compares the recipes on databases and Redis with simpler alternatives.
const recipesCommand = "recipes"

// A recipeStore is a store that has both a lease client and a client for all recipes.
type recipeStore struct {
	name, title string
	servers     leaseServers
	url         func(addrs []string, file string) string
	dialLease   leaseDial
	dial        recipeDial
}

type recipeDial func(ctx context.Context, url string) (*recipes.Client, error)

var (
	postgresRecipes = recipeStore{"postgres", "PostgreSQL", startPostgres, postgresURL, dialPostgres, withDefaults(postgres.Dial)}
	sqliteRecipes   = recipeStore{"sqlite", "SQLite", startSQLite, sqliteURL, dialSQLite, withDefaults(sqlite.Dial)}
	redisRecipes    = recipeStore{"redis", "Redis", startRedis, redisURL, dialRedis, withDefaults(redis.Dial)}
	mariaRecipes    = recipeStore{"mariadb", "MariaDB", startMaria, mariaURL, dialMySQL, withDefaults(mysql.Dial)}
)

// withDefaults returns a function that calls a driver's Dial without options.
func withDefaults[O any](dial func(context.Context, string, *O) (*recipes.Client, error)) recipeDial {
	return func(ctx context.Context, url string) (*recipes.Client, error) { return dial(ctx, url, nil) }
}

// recipeGroups returns the scenarios of the recipes subcommand. quick selects less data, for a smoke test.
func recipeGroups(quick bool) []group {
	smallBacklog, largeBacklog, keys := 2_000, 20_000, 100_000
	if quick {
		smallBacklog, largeBacklog, keys = 500, 1_000, 5_000
	}
	return []group{
		postgresRecipes.group(append(listenScenarios(), workQueueScenario(smallBacklog, largeBacklog))...),
		sqliteRecipes.group(),
		redisRecipes.group(limiterScenarios(keys)...),
		mariaRecipes.group(),
	}
}

// group returns the store's lock scenarios, followed by more.
func (s recipeStore) group(more ...scenario) group {
	return group{s.name, s.title, 1, s.servers.start, append(s.lockScenarios(), more...)}
}

// connect returns a client that c closes.
func (s recipeStore) connect(ctx context.Context, c *clientSet, env benchEnv, addrs []string) (*recipes.Client, error) {
	client, err := s.dial(ctx, s.url(addrs, env.backend.(*leaseBackend).file))
	if err == nil {
		c.closers = append(c.closers, client.Close)
	}
	return client, err
}
