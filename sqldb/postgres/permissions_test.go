package postgres_test

import (
	"context"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/checkup"
	"github.com/lockctl/lockctl/internal/permission"
	"github.com/lockctl/lockctl/internal/testing/permtest"
	"github.com/lockctl/lockctl/internal/testing/pgserver"
	"github.com/lockctl/lockctl/internal/testing/quiet"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/sqldb"
	"github.com/lockctl/lockctl/sqldb/postgres"
)

// documentedGrants returns the statements of the reference page that give a role some uses of a full client.
func documentedGrants(role string, uses ...permission.Use) []string {
	table := permission.PostgreSQL(false)
	return table.Grant(role, table.Needs(uses...))
}

func TestPermissionTable(t *testing.T) {
	t.Parallel()
	for name, leases := range map[string]bool{"full": false, "leases": true} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			testPermissionTable(t, pgserver.Start(t).Database(t), leases)
		})
	}
}

func testPermissionTable(t *testing.T, url string, leases bool) {
	admin, table := openDB(t, url), permission.PostgreSQL(leases)
	require.NoError(t, postgres.Migrate(t.Context(), admin, nil))
	exec(t, admin, "REVOKE EXECUTE ON ALL FUNCTIONS IN SCHEMA public FROM PUBLIC", "REVOKE CREATE ON SCHEMA public FROM PUBLIC")
	dial := func(ctx context.Context, url string, o sqldb.Options) (permtest.Client, error) {
		if leases {
			return postgres.DialLeases(ctx, url, &postgres.Options{Options: o})
		}
		return postgres.Dial(ctx, url, &postgres.Options{Options: o})
	}
	permtest.Run(t, permtest.Suite{
		Table: table, Leases: leases,
		Mention: func(_ string, p permission.Permission) string {
			if p.Object == permission.Functions {
				return "function"
			}
			if p.Object == permission.Schema {
				return "schema public"
			}
			return `distributed_locks` + p.Object + `\b`
		},
		Unreached: func(use permission.Use, p permission.Permission) bool {
			return p.Object == "_pruning" || // for random housekeeping, which warns
				use == permission.Prune && p.Action != "SELECT" // for locks that are a minute old; see sqldbtest
		},
		NewRole: func(t *testing.T, name string, granted []permission.Permission) permtest.Role {
			exec(t, admin, append([]string{"CREATE ROLE " + name + " LOGIN"}, table.Grant(name, granted)...)...)
			if slices.Contains(granted, permission.Permission{Action: "EXECUTE", Object: permission.Functions}) {
				exec(t, admin, "GRANT EXECUTE ON ALL FUNCTIONS IN SCHEMA public TO "+name)
			}
			own := strings.Replace(url, "://postgres@", "://"+name+"@", 1)
			return permtest.Role{
				Dial: func(ctx context.Context, admin bool, o recipes.ClientOptions) (permtest.Client, error) {
					return dial(ctx, map[bool]string{false: own, true: url}[admin], sqldb.Options{Existing: true, Lease: permtest.LeaseOptions(o)})
				},
				Diagnose: func(ctx context.Context, r *checkup.Report) error { return postgres.Diagnose(ctx, own, r) },
				Setup: func(ctx context.Context) error {
					c, err := dial(ctx, own, sqldb.Options{Table: name, Lease: recipes.LeaseOptions{Client: recipes.ClientOptions{ConnectTimeout: quiet.Timeout}}})
					if err != nil {
						return err
					}
					return c.Close()
				},
				Extra: map[permission.Use]func(context.Context, permtest.Client) error{
					permission.Enqueue: func(ctx context.Context, c permtest.Client) error {
						return sqldb.Fault(postgres.Fault(permtest.Enqueue(ctx, openDB(t, own), c, name))) // the caller sees the error of the commit
					},
				},
			}
		},
	})
}

// TestOnlyWritersInheritNewTables checks that a reader of the lock table does not become a reader of values and work items.
func TestOnlyWritersInheritNewTables(t *testing.T) {
	t.Parallel()
	url := pgserver.Start(t).Database(t)
	admin := openDB(t, url)
	as := func(role string) string { return strings.Replace(url, "://postgres@", "://"+role+"@", 1) }
	require.NoError(t, postgres.MigrateLeases(t.Context(), admin, nil))
	exec(t, admin, "CREATE ROLE app LOGIN", "CREATE ROLE reader LOGIN",
		"GRANT SELECT ON distributed_locks TO reader, PUBLIC", "GRANT SELECT, INSERT, UPDATE ON distributed_locks TO app")
	require.NoError(t, postgres.Migrate(t.Context(), admin, nil))
	useEveryFunction(t, dialRecipes(t, as("app"), nil), dialRecipes(t, as("app"), nil))
	var readable []byte
	require.NoError(t, admin.QueryRow(`SELECT string_agg(relname, ',') FROM pg_class
		WHERE relname LIKE 'distributed_locks%' AND relkind = 'r' AND has_table_privilege('reader', oid, 'SELECT')`).Scan(&readable))
	require.Equal(t, "distributed_locks", string(readable))
	_, err := postgres.Dial(t.Context(), as("reader"), existing)
	require.ErrorIs(t, err, recipes.ErrDenied)
	exec(t, admin, documentedGrants("reader", permission.View)...)
	_, err = dialRecipes(t, as("reader"), existing).Objects(t.Context(), recipes.Filter{})
	require.NoError(t, err)
}
