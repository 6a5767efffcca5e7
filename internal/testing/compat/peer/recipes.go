//go:build !firstrelease && !secondrelease

package main

import (
	"context"
	"fmt"
	"strings"

	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/redis"
	"github.com/lockctl/lockctl/sqldb/mysql"
	"github.com/lockctl/lockctl/sqldb/postgres"
	"github.com/lockctl/lockctl/sqldb/sqlite"
)

// dialRecipes returns a database's full client, which needs the API of v0.0.3.
func dialRecipes(ctx context.Context, url string) (*recipes.Client, error) {
	switch scheme, _, _ := strings.Cut(url, ":"); scheme {
	case "postgres":
		return postgres.DialRecipes(ctx, url, nil)
	case "mysql":
		return mysql.DialRecipes(ctx, url, nil)
	case "sqlite":
		return sqlite.DialRecipes(ctx, url, nil)
	case "redis":
		return redis.DialRecipes(ctx, url, nil)
	}
	return nil, fmt.Errorf("%s has no recipes", url)
}
