package mysql_test

import (
	"context"
	"database/sql"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/checkup"
	"github.com/lockctl/lockctl/internal/permission"
	"github.com/lockctl/lockctl/internal/testing/mariaserver"
	"github.com/lockctl/lockctl/internal/testing/permtest"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/sqldb"
	"github.com/lockctl/lockctl/sqldb/mysql"
)

// createUser creates a user with the statements of the reference page.
func (d testDB) createUser(t *testing.T, user string, granted []permission.Permission) {
	t.Helper()
	exec(t, d.admin, "CREATE USER "+user)
	for _, grant := range permission.MySQL(false).Grant(user, granted) {
		exec(t, d.admin, strings.Replace(grant, " ON app.", " ON "+d.name+".", 1))
	}
}

func TestPermissionTable(t *testing.T) {
	t.Parallel()
	for name, leases := range map[string]bool{"full": false, "leases": true} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			testPermissionTable(t, newTestDB(t, mariaserver.Start(t, largeServer...)), leases)
		})
	}
}

func testPermissionTable(t *testing.T, d testDB, leases bool) {
	require.NoError(t, mysql.Migrate(t.Context(), d.admin, nil))
	dial := func(ctx context.Context, user string, o *sqldb.Options) (permtest.Client, error) {
		if leases {
			return mysql.DialLeases(ctx, d.url(user), o)
		}
		return mysql.Dial(ctx, d.url(user), o)
	}
	permtest.Run(t, permtest.Suite{
		Table: permission.MySQL(leases), Leases: leases,
		Mention: func(_ string, p permission.Permission) string { return "(?i)" + p.Action + "|to database" }, // without any privilege
		Unreached: func(use permission.Use, p permission.Permission) bool {
			return p.Action == "ALTER" || // for an upgrade
				use == permission.Prune && p.Action != "SELECT" // for locks that are a minute old; see sqldbtest
		},
		NewRole: func(t *testing.T, name string, granted []permission.Permission) permtest.Role {
			d.createUser(t, name, granted)
			return permtest.Role{
				Dial: func(ctx context.Context, admin bool, o recipes.ClientOptions) (permtest.Client, error) {
					return dial(ctx, map[bool]string{false: name, true: "root"}[admin], &sqldb.Options{Existing: true, Lease: permtest.LeaseOptions(o)})
				},
				Diagnose: func(ctx context.Context, r *checkup.Report) error { return mysql.Diagnose(ctx, d.url(name), r) },
				Setup: func(ctx context.Context) error {
					c, err := dial(ctx, name, patient(&sqldb.Options{Table: name}))
					if err != nil {
						return err
					}
					return c.Close()
				},
				Extra: map[permission.Use]func(context.Context, permtest.Client) error{
					permission.Enqueue: func(ctx context.Context, c permtest.Client) error {
						db, err := sql.Open("mysql", name+"@tcp("+d.server.Addr()+")/"+d.name)
						require.NoError(t, err)
						defer db.Close()
						return permtest.Enqueue(ctx, db, c, name)
					},
				},
			}
		},
	})
}

// TestOnlyWritersInheritNewTables checks that a reader of the lock table does not become a reader of values and work items.
func TestOnlyWritersInheritNewTables(t *testing.T) {
	t.Parallel()
	d := newTestDB(t, mariaserver.Start(t))
	require.NoError(t, mysql.MigrateLeases(t.Context(), d.admin, nil))
	exec(t, d.admin, "CREATE USER app", "CREATE USER reader",
		"GRANT SELECT ON distributed_locks TO reader", "GRANT SELECT, INSERT, UPDATE ON distributed_locks TO app")
	for range 2 { // the second run repairs the grants of existing tables
		require.NoError(t, mysql.Migrate(t.Context(), d.admin, nil))
	}
	useRecipes(t, dialRecipes(t, d.url("app"), nil), dialRecipes(t, d.url("app"), nil))
	require.Equal(t, 1, d.count(t, "information_schema.table_privileges WHERE grantee LIKE '%reader%'"))
	_, err := mysql.Dial(t.Context(), d.url("reader"), existing)
	require.ErrorIs(t, err, recipes.ErrDenied)
}
