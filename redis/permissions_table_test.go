package redis_test

import (
	"cmp"
	"context"
	"fmt"
	"regexp"
	"strings"
	"testing"

	"github.com/lockctl/lockctl/internal/checkup"
	"github.com/lockctl/lockctl/internal/permission"
	"github.com/lockctl/lockctl/internal/testing/permtest"
	"github.com/lockctl/lockctl/internal/testing/redisserver"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/redis"
)

// documentedACL returns the rules of the reference page for every use of a client, with the prefix "locks:".
func documentedACL(leases bool) string {
	table := permission.Redis(leases)
	return strings.Join(table.Grant("", table.Needs(permission.Uses()...)), " ")
}

func TestPermissionTable(t *testing.T) {
	t.Parallel()
	for name, leases := range map[string]bool{"full": false, "leases": true} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			testPermissionTable(t, redisserver.Start(t), leases)
		})
	}
}

func testPermissionTable(t *testing.T, server *redisserver.Server, leases bool) {
	table := permission.Redis(leases)
	permtest.Run(t, permtest.Suite{
		Table: table, Leases: leases,
		// Redis does not name the command or key that it denies to a script.
		Mention: func(role string, p permission.Permission) string {
			_, name, _ := strings.Cut(p.Action, "lockctl:")
			name, _, _ = strings.Cut(name, ":")
			if p.Action[0] == '+' {
				name = strings.Replace(p.Action[1:], "@scripting", "(script|eval)", 1)
			}
			return "(?i)" + cmp.Or(name, role+":") + "|" + regexp.QuoteMeta("ACL LOG")
		},
		Unreached: func(use permission.Use, p permission.Permission) bool {
			return p.Action == "+wait" || // for a replica
				use == permission.Ask || // notices are only delayed
				use == permission.View && (p.Action == "+zrange" || p.Action == "+zrevrangebylex") // for large queues
		},
		NewRole: func(t *testing.T, name string, granted []permission.Permission) permtest.Role {
			createUser(t, server, name, strings.ReplaceAll(strings.Join(table.Grant(name, granted), " "), "locks:", name+":"))
			urls := map[bool]string{true: fmt.Sprintf("redis://%s?prefix=%s:", server.Addr(), name)}
			urls[false] = strings.Replace(urls[true], "//", "//"+name+":secret@", 1)
			return permtest.Role{
				Dial: func(ctx context.Context, admin bool, o recipes.ClientOptions) (permtest.Client, error) {
					opts := &redis.Options{Existing: !admin, Lease: permtest.LeaseOptions(o)}
					if leases {
						return redis.DialLeases(ctx, urls[admin], opts)
					}
					return redis.Dial(ctx, urls[admin], opts)
				},
				Diagnose: func(ctx context.Context, r *checkup.Report) error { return redis.Diagnose(ctx, urls[false], r) },
			}
		},
	})
}
