package main

import (
	"context"
	"errors"
	"strings"

	"github.com/lockctl/lockctl/etcd"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/redis"
	"github.com/lockctl/lockctl/sqldb/mysql"
	"github.com/lockctl/lockctl/sqldb/postgres"
	"github.com/lockctl/lockctl/sqldb/sqlite"
	"github.com/lockctl/lockctl/zk"
)

// dial connects to any store that runs every recipe. A real service usually imports only the driver of its own store.
func dial(ctx context.Context, url string) (*recipes.Client, error) {
	switch scheme, _, _ := strings.Cut(url, ":"); scheme {
	case "etcd":
		return etcd.Dial(ctx, url, nil)
	case "zk":
		return zk.Dial(ctx, url, nil)
	case "postgres", "postgresql":
		return postgres.DialRecipes(ctx, url, nil)
	case "sqlite":
		return sqlite.DialRecipes(ctx, url, nil)
	case "redis", "rediss":
		return redis.DialRecipes(ctx, url, nil)
	case "mysql":
		return mysql.DialRecipes(ctx, url, nil)
	}
	return nil, errors.New("the scheme of the backend URL must be etcd, zk, postgres, mysql, sqlite or redis")
}
