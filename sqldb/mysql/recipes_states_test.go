package mysql_test

import (
	"context"
	"strings"
	"testing"

	"github.com/lockctl/lockctl/internal/testing/mariaserver"
	"github.com/lockctl/lockctl/internal/testing/txtest"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/sqldb"
	"github.com/lockctl/lockctl/sqldb/mysql"
)

func TestSchemaStates(t *testing.T) {
	t.Parallel()
	server := mariaserver.Start(t, largeServer...)
	server.Exec(t, "CREATE USER guest")
	as := func(user, script string, statements ...string) func(*testing.T) string {
		return func(t *testing.T) string {
			d := newTestDB(t, server)
			d.server.Shell(t, d.name, script)
			exec(t, d.admin, statements...)
			return d.url(user)
		}
	}
	leases, current := mysql.DDL("distributed_locks"), mysql.RecipesDDL("distributed_locks")
	previous := strings.NewReplacer("_v2_", "_v1_", "_v1_", "_v0_").Replace(current)
	const (
		use           = "CALL distributed_locks_v2_swap('register', 'kept', 0, '{}', TRUE)"
		dropProcedure = "DROP PROCEDURE distributed_locks_v2_read"
		grantLeases   = "GRANT SELECT, INSERT, UPDATE ON distributed_locks TO guest"

		missing    = "invalid nostore: the tables and procedures for recipes are missing"
		incomplete = "invalid incomplete: as after a dump without --routines"
		outdated   = "warning: lacks the fixes of version 2: as its owner"
		uncreated  = "denied nostore: cannot create or use the tables and procedures"
	)
	txtest.RunSchemaCases(t, func(ctx context.Context, url string, existing bool, warn func(string)) (*recipes.Client, error) {
		return mysql.Dial(ctx, url, patient(&sqldb.Options{Existing: existing, Warn: warn}))
	}, map[string]txtest.SchemaCase{
		"current":  {Setup: as("root", current), Existing: "ok", Default: "ok"},
		"outdated": {Setup: as("root", previous), Existing: outdated, Default: "ok", After: "ok"},
		"outdated, cannot change": {
			Setup:    as("guest", previous, "GRANT SELECT, INSERT, UPDATE, DELETE, EXECUTE ON * TO guest"),
			Existing: outdated, Default: "warning: lacks the fixes of version 2 (",
		},
		"outdated, copied": {
			Setup: as("root", previous, "DROP PROCEDURE distributed_locks_v1_get",
				"CREATE PROCEDURE distributed_locks_v1_get() SELECT 1 FROM original.distributed_locks_entries"),
			Existing: "invalid incomplete: from which they were copied", Default: "ok", After: "ok",
		},
		"absent":                {Setup: as("root", leases), Existing: missing, Default: "ok", After: "ok"},
		"absent, cannot create": {Setup: as("guest", leases, grantLeases), Existing: "denied nostore: grant EXECUTE", Default: uncreated},
		"no database": {
			Setup:    func(*testing.T) string { return testDB{server: server, name: "missing"}.url("root") },
			Existing: "invalid nostore: Unknown database", Default: "invalid nostore: Unknown database",
		},
		"incomplete":           {Setup: as("root", current, use, dropProcedure), Existing: incomplete, Default: "ok", After: "ok"},
		"without a table":      {Setup: as("root", current, use, "DROP TABLE distributed_locks_members"), Existing: incomplete, Default: "ok", After: "ok"},
		"inaccessible":         {Setup: as("guest", current, grantLeases), Existing: "denied nostore: grant EXECUTE", Default: uncreated},
		"inaccessible entries": {Setup: as("guest", current, grantLeases, "GRANT EXECUTE ON * TO guest"), Existing: "denied: denied", Default: "denied: denied"},
		"name taken": {
			Setup:    as("root", leases, "CREATE TABLE distributed_locks_sessions (cookie TEXT)"),
			Existing: missing, Default: "invalid: already exists",
		},
	})
}
