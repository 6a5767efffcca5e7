package permission

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
)

// The objects of a SQL database. Any other object is the suffix that a table adds to the lock table's name. An action is a privilege.
const (
	LockTable = ""
	Schema    = "schema"    // on PostgreSQL, the lock table's
	Functions = "functions" // on PostgreSQL, all of lockctl's
	Sequence  = "_revision" // on PostgreSQL
	Database  = "database"  // on MySQL, the lock table's, or else each of lockctl's objects in it
)

// PostgreSQL returns the table for PostgreSQL's full client or lease client.
func PostgreSQL(leases bool) Store {
	setup := row([]Use{Setup}, on(Schema, "CREATE"))
	if leases {
		return Store{append(leaseTableRows(), setup), grantSQL}
	}
	const all = "SELECT, INSERT, UPDATE, DELETE"
	write := row(writers(), on(LockTable, "SELECT, INSERT, UPDATE"), on("_sessions", all), on("_lanes", all), on("_entries", all),
		on("_changes", "SELECT, INSERT, DELETE"), on("_pruning", "SELECT, INSERT, UPDATE"), on(Sequence, "UPDATE"), on(Functions, "EXECUTE"))
	return Store{[]Row{
		write,
		row([]Use{View}, on(LockTable, "SELECT"), on("_sessions", "SELECT"), on("_entries", "SELECT"), on("_changes", "SELECT"), on(Functions, "EXECUTE")),
		extend(write, []Use{Enqueue}, on("_staged", all)),
		pruneRow(),
		setup,
	}, grantSQL}
}

// MySQL returns the table for the full client or lease client of MySQL and MariaDB.
func MySQL(leases bool) Store {
	if leases {
		return Store{append(leaseTableRows(), row([]Use{Setup}, on(Database, "SELECT, CREATE"))), grantSQL}
	}
	write := row(append(writers(), Enqueue), on(Database, "SELECT, INSERT, UPDATE, DELETE, EXECUTE"))
	return Store{[]Row{
		write,
		row([]Use{View}, on(Database, "SELECT, EXECUTE")),
		pruneRow(),
		extend(write, []Use{Setup}, on(Database, "CREATE, ALTER, CREATE ROUTINE")),
	}, grantSQL}
}

func leaseTableRows() []Row {
	return []Row{row(leaseWriters(), on(LockTable, "SELECT, INSERT, UPDATE")), row([]Use{View}, on(LockTable, "SELECT")), pruneRow()}
}

func pruneRow() Row { return row([]Use{Prune}, on(LockTable, "SELECT, INSERT, UPDATE, DELETE")) }

// grantSQL returns one statement for the tables that need the same privileges, and one for each other object. It omits functions,
// which every role may execute by default.
func grantSQL(role string, permissions []Permission) (statements []string) {
	var objects []string
	privileges := map[string][]string{}
	for _, p := range permissions {
		if privileges[p.Object] == nil && p.Object != Functions {
			objects = append(objects, p.Object)
		}
		privileges[p.Object] = append(privileges[p.Object], p.Action)
	}
	special := map[string]string{Schema: "SCHEMA public", Database: "app.*", Sequence: "SEQUENCE distributed_locks" + Sequence}
	for len(objects) > 0 {
		first := objects[0]
		var names []string
		objects = slices.DeleteFunc(objects, func(object string) bool {
			shares := object == first || special[object]+special[first] == "" && slices.Equal(privileges[object], privileges[first])
			if shares {
				names = append(names, cmp.Or(special[object], "distributed_locks"+object))
			}
			return shares
		})
		statements = append(statements, fmt.Sprintf("GRANT %s ON %s TO %s;", strings.Join(privileges[first], ", "), strings.Join(names, ", "), role))
	}
	return statements
}
