package sqlite_test

import (
	"context"
	"testing"

	"github.com/lockctl/lockctl/internal/testing/txtest"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/sqldb/sqlite"
)

func TestSchemaStates(t *testing.T) {
	t.Parallel()
	with := func(statements ...string) func(*testing.T) string {
		return func(t *testing.T) string {
			file := newFile(t)
			for _, statement := range statements {
				execute(t, rawPool(t, file, ""), statement)
			}
			return "sqlite:" + escape(file)
		}
	}
	leases, current := sqlite.DDL("distributed_locks"), sqlite.RecipesDDL("distributed_locks")
	const (
		dropTable = "DROP TABLE distributed_locks_lanes"
		missing   = "invalid nostore: the tables for recipes are missing"
	)
	used := func(t *testing.T) string {
		file := newFile(t)
		write(t, openOps(t, file), "kept")
		execute(t, rawPool(t, file, ""), dropTable)
		return "sqlite:" + escape(file)
	}
	txtest.RunSchemaCases(t, func(ctx context.Context, url string, existing bool, warn func(string)) (*recipes.Client, error) {
		o := patient()
		o.Existing, o.Warn = existing, warn
		return sqlite.Dial(ctx, url, o)
	}, map[string]txtest.SchemaCase{
		"current":            {Setup: with(current), Existing: "ok", Default: "ok"},
		"without an index":   {Setup: with(current, "DROP INDEX distributed_locks_by_item"), Existing: "ok", Default: "ok"},
		"no file":            {Setup: with(), Existing: "unavailable nostore: does not exist", Default: "ok", After: "ok"},
		"absent":             {Setup: with(leases), Existing: missing, Default: "ok", After: "ok"},
		"incomplete, unused": {Setup: with(current, dropTable), Existing: missing, Default: "ok", After: "ok"},
		"incomplete":         {Setup: used, Existing: "invalid incomplete: as after a partial restore", Default: "ok", After: "ok"},
		"name taken": {
			Setup:    with(leases, "CREATE TABLE distributed_locks_sessions (cookie TEXT)"),
			Existing: missing, Default: "invalid: set table=",
		},
	})
}
