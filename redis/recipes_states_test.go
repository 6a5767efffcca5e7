package redis_test

import (
	"context"
	"strings"
	"testing"

	"github.com/lockctl/lockctl/internal/testing/redisserver"
	"github.com/lockctl/lockctl/internal/testing/txtest"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/redis"
)

func TestSchemaStates(t *testing.T) {
	t.Parallel()
	server, leaseRules, allRules := redisserver.Start(t), documentedACL(true), documentedACL(false)
	as := func(user, rules string, used bool) func(*testing.T) string {
		return func(t *testing.T) string {
			createUser(t, server, user, strings.ReplaceAll(rules, "locks:", user+":"))
			location := server.Addr() + "?prefix=" + user + ":"
			if used {
				dialRecipes(t, "redis://"+location, nil)
			}
			return "redis://" + user + ":secret@" + location
		}
	}
	const (
		missing = "invalid nostore: no recipes have been used"
		denied  = "denied: add the ACL rules"
	)
	txtest.RunSchemaCases(t, func(ctx context.Context, url string, existing bool, warn func(string)) (*recipes.Client, error) {
		return redis.Dial(ctx, url, &redis.Options{Existing: existing, Warn: warn})
	}, map[string]txtest.SchemaCase{
		"current":               {Setup: as("a", allRules, true), Existing: "ok", Default: "ok"},
		"absent":                {Setup: as("b", allRules, false), Existing: missing, Default: "ok", After: "ok"},
		"absent, cannot create": {Setup: as("c", allRules+" -@write", false), Existing: missing, Default: denied},
		"inaccessible, unused":  {Setup: as("d", leaseRules, false), Existing: denied, Default: denied},
		"inaccessible":          {Setup: as("e", leaseRules, true), Existing: denied, Default: denied},
	})
}
