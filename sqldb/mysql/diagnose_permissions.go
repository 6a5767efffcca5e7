package mysql

import (
	"context"
	"slices"
	"strings"

	"github.com/lockctl/lockctl/internal/checkup"
	"github.com/lockctl/lockctl/internal/permission"
	"github.com/lockctl/lockctl/sqldb/internal/routines"
)

// sampleStatements has a statement that needs each privilege. The server checks the other privileges only when it runs a statement.
var sampleStatements = map[string]string{
	"SELECT": "SELECT 1 FROM {table}",
	"INSERT": "INSERT INTO {table} () VALUES ()",
	"UPDATE": "UPDATE {table} SET {column} = NULL WHERE FALSE",
	"DELETE": "DELETE FROM {table} WHERE FALSE",
	"CREATE": "CREATE TABLE {table} (name INT)",
}

// probe returns a probe that only prepares statements, which covers roles and wildcards. mayExecute is the result for EXECUTE.
func (s *server) probe(ctx context.Context, mayExecute bool) checkup.Probe {
	return func(p permission.Permission) (string, error) {
		if p.Action == "EXECUTE" && !mayExecute {
			return "EXECUTE on the procedures of " + s.table, nil
		}
		if sampleStatements[p.Action] == "" {
			return "", nil
		}
		for _, t := range s.tablesFor(p) {
			column, _, _ := strings.Cut(t.Columns, ",")
			if missing, err := s.prepare(ctx, p.Action, s.table+t.Suffix, column); missing != "" || err != nil {
				return missing, err
			}
		}
		return "", nil
	}
}

// tablesFor returns the tables on which a client uses a privilege, except for the one that checkStaged covers.
func (s *server) tablesFor(p permission.Permission) []routines.Table {
	locks := []routines.Table{{Columns: "id"}}
	if p.Object == permission.LockTable || s.LeasesOnly() {
		return locks
	}
	others := slices.DeleteFunc(routines.Tables(routines.Template(schema)), func(t routines.Table) bool { return t.Suffix == "_staged" })
	if p.Action == "DELETE" || p.Action == "CREATE" { // only pruning deletes locks, and the lock table may exist
		return others
	}
	return append(locks, others...)
}

// prepare is the [checkup.Probe] for one table.
func (s *server) prepare(ctx context.Context, privilege, table, column string) (missing string, _ error) {
	prepared, err := s.db.PrepareContext(ctx, strings.NewReplacer("{table}", table, "{column}", column).Replace(sampleStatements[privilege]))
	switch {
	case err == nil:
		_ = prepared.Close() // the connection is closed soon in any case
	case checkup.IsDenied(fault(err)):
		return privilege + " on " + table, nil
	case !readOnly(fault(err)) && errorNumber(err) != noSuchTable: // the server checks privileges first
		return "", fault(err)
	}
	return "", nil
}
