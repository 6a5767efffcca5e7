package postgres_test

import (
	"context"
	"strings"
	"testing"

	"github.com/lockctl/lockctl/internal/testing/pgserver"
	"github.com/lockctl/lockctl/internal/testing/testwait"
	"github.com/lockctl/lockctl/internal/testing/txtest"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/sqldb"
	"github.com/lockctl/lockctl/sqldb/postgres"
)

func TestSchemaStates(t *testing.T) {
	t.Parallel()
	server := pgserver.Start(t)
	exec(t, openDB(t, server.Database(t)), "CREATE ROLE guest LOGIN")
	as := func(role string, statements ...string) func(*testing.T) string {
		return func(t *testing.T) string {
			url := server.Database(t)
			exec(t, openDB(t, url), append(statements, "REVOKE CREATE ON SCHEMA public FROM PUBLIC")...)
			return strings.Replace(url, "://postgres@", "://"+role+"@", 1)
		}
	}
	leases, current := postgres.DDL("distributed_locks"), postgres.RecipesDDL("distributed_locks")
	version := func(n string) string {
		return strings.ReplaceAll(current, "lockctl schema version 3", "lockctl schema version "+n)
	}
	const (
		use         = "SELECT distributed_locks_v1_swap('register', 'kept', 0, '{}', true)"
		dropTable   = "DROP TABLE distributed_locks_lanes"
		dropIndex   = "DROP INDEX distributed_locks_by_session"
		dropRead    = "DROP FUNCTION distributed_locks_v1_read"
		grantLeases = "GRANT ALL ON distributed_locks TO guest"
		grantAll    = "GRANT ALL ON ALL TABLES IN SCHEMA public TO guest"
		refuseDDL   = `CREATE FUNCTION refuse() RETURNS event_trigger LANGUAGE plpgsql AS 'BEGIN RAISE ''no DDL''; END';
			CREATE EVENT TRIGGER refuse ON ddl_command_start WHEN TAG IN ('CREATE FUNCTION') EXECUTE FUNCTION refuse()`

		missing    = "invalid nostore: the tables and functions for recipes are missing"
		incomplete = "invalid incomplete: as after pg_dump --table"
		outdated   = "warning: lacks the fixes of version 2: as its owner"
		restoring  = "unavailable: the database is being restored"
		inUse      = "denied: permission denied"
		uncreated  = "denied nostore: cannot create the tables and functions"
	)
	txtest.RunSchemaCases(t, func(ctx context.Context, url string, existing bool, warn func(string)) (*recipes.Client, error) {
		o := sqldb.Options{Existing: existing, Warn: warn}
		o.Lease.Client.ConnectTimeout = testwait.Timeout
		return postgres.Dial(ctx, url, &postgres.Options{Options: o})
	}, map[string]txtest.SchemaCase{
		"current":             {Setup: as("postgres", current), Existing: "ok", Default: "ok"},
		"slow, cannot change": {Setup: as("postgres", version("2"), refuseDDL), Existing: "ok", Default: "warning: version 3, which failed: no DDL"},
		"slow, not the owner": {Setup: as("guest", version("2"), grantAll), Existing: "ok", Default: "ok"},
		"outdated":            {Setup: as("postgres", version("1")), Existing: outdated, Default: "ok", After: "ok"},
		"outdated, not the owner": {
			Setup: as("guest", version("1"), grantAll), Existing: outdated, Default: "warning: lacks the fixes of version 2 (",
		},
		"empty database":        {Setup: as("postgres"), Existing: "invalid nostore: does not exist", Default: "ok", After: "ok"},
		"absent":                {Setup: as("postgres", leases), Existing: missing, Default: "ok", After: "ok"},
		"absent, cannot create": {Setup: as("guest", leases, grantLeases), Existing: missing, Default: uncreated},
		"incomplete, unused":    {Setup: as("postgres", current, dropTable), Existing: missing, Default: "ok", After: "ok"},
		"incomplete":            {Setup: as("postgres", current, use, dropTable), Existing: incomplete, Default: "ok", After: "ok"},
		"without the lock table": {
			Setup: as("postgres", current, use, "DROP TABLE distributed_locks CASCADE"), Existing: incomplete, Default: "ok", After: "ok",
		},
		"without an index":         {Setup: as("postgres", current, use, dropIndex), Existing: restoring, Default: restoring},
		"without a function":       {Setup: as("postgres", current, use, dropRead), Existing: incomplete, Default: "ok", After: "ok"},
		"slow, without a function": {Setup: as("postgres", version("2"), use, dropRead), Existing: incomplete, Default: incomplete},
		"incomplete, inaccessible": {Setup: as("guest", current, dropTable, grantLeases), Existing: inUse, Default: uncreated},
		"being restored": {
			Setup:    as("postgres", current, "ALTER TABLE distributed_locks_entries DROP CONSTRAINT distributed_locks_entries_pkey"),
			Existing: restoring, Default: restoring,
		},
		"inaccessible":            {Setup: as("guest", current, grantLeases), Existing: inUse, Default: inUse},
		"inaccessible lock table": {Setup: as("guest", current), Existing: "denied: permission denied", Default: "denied: permission denied"},
		"name taken": {
			Setup:    as("postgres", leases, "CREATE TABLE distributed_locks_sessions (cookie text)"),
			Existing: missing, Default: "invalid: already exists",
		},
	})
}
