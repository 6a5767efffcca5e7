package postgres

import (
	"cmp"
	"context"
	"errors"
	"strings"

	"github.com/lockctl/lockctl/internal/checkup"
	"github.com/lockctl/lockctl/internal/txstore"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/sqldb"
	"github.com/lockctl/lockctl/sqldb/internal/routines"
)

// The queries select the privileges that the user lacks, separated by commas. Their parameter is the lock table.
const (
	missingForCreation = `SELECT COALESCE(string_agg('CREATE on the schema ' || COALESCE(name, '(none is in the search_path)') ||
			CASE WHEN name NOT IN (SELECT nspname FROM pg_namespace) THEN ' (which does not exist)' ELSE '' END, ','), '')
		FROM (SELECT CASE WHEN $1::text LIKE '%.%' THEN lower(split_part($1::text, '.', 1)) ELSE current_schema()::text END AS name) wanted
		WHERE NOT EXISTS (SELECT FROM pg_namespace WHERE nspname = name AND has_schema_privilege(oid, 'CREATE'))`
	missingForLocks = `SELECT COALESCE(string_agg(p || ' on ' || $1::text, ','), '')
		FROM unnest('{INSERT,UPDATE}'::text[]) p WHERE NOT has_table_privilege($1::text, p)`
	missingForRecipes = `SELECT COALESCE(string_agg(DISTINCT 'write access to ' || c.relname, ','), '')
		FROM pg_class locks JOIN pg_class c USING (relnamespace), unnest('{_sessions,_lanes,_entries,_changes,_pruning,_revision}'::text[]) suffix,
			unnest('{SELECT,INSERT,UPDATE,DELETE}'::text[]) p
		WHERE locks.oid = to_regclass($1::text) AND c.relname = (locks.relname || suffix)::name
			AND NOT CASE WHEN c.relkind = 'S' THEN has_sequence_privilege(c.oid, 'UPDATE') ELSE has_table_privilege(c.oid, p) END`
	missingForFunctions = `SELECT COALESCE(min('EXECUTE on the functions ' || locks.relname || '` + functionPrefix + `*'), '')
		FROM pg_class locks JOIN pg_proc p ON p.pronamespace = locks.relnamespace
		WHERE locks.oid = to_regclass($1::text) AND starts_with(p.proname::text, locks.relname || '` + functionPrefix + `')
			AND NOT has_function_privilege(p.oid, 'EXECUTE')`
)

// keyQuery selects whether a unique index covers exactly the name. A view is assumed to have one.
const keyQuery = `SELECT c.relkind = 'v' OR EXISTS (SELECT FROM pg_index i JOIN pg_attribute a ON a.attrelid = c.oid AND a.attnum = i.indkey[0]
		WHERE i.indrelid = c.oid AND i.indisunique AND i.indnkeyatts = 1 AND i.indpred IS NULL AND a.attname = 'name')
	FROM pg_class c WHERE c.oid = to_regclass($1::text)`

// readTable returns an error unless the lock table is usable.
func (s server) readTable(ctx context.Context, o *sqldb.Options) error {
	if err := sqldb.Prepare(ctx, s.db, dialect(), o); err != nil {
		return err
	}
	var keyed bool
	err := s.db.QueryRowContext(ctx, keyQuery, s.table).Scan(&keyed)
	return checkup.CheckKey(keyed, Fault(err))
}

// checkTable checks the lock table and the user's privileges.
func (s server) checkTable(ctx context.Context, o *sqldb.Options) {
	var err error
	missing := func(query string) []string {
		var list string
		err = errors.Join(err, s.db.QueryRowContext(ctx, query, s.table).Scan(&list))
		return strings.FieldsFunc(list, func(r rune) bool { return r == ',' })
	}
	var required, forRecipes []string
	var rowSecurity bool
	switch s.CheckTable(s.table, s.readTable(ctx, o), "grant the privileges that "+postgresPage+" lists") {
	case checkup.TableUnusable:
		return
	case checkup.TableMissing:
		required = missing(missingForCreation)
	case checkup.TableReadable:
		required, forRecipes = missing(missingForLocks), append(missing(missingForRecipes), missing(missingForFunctions)...)
		err = errors.Join(err, s.db.QueryRowContext(ctx, "SELECT row_security_active($1::text)", s.table).Scan(&rowSecurity))
		if len(forRecipes) == 0 && s.checkRecipes(ctx) == txstore.SchemaMissing { // a denial would add an error to the server's log on every run
			forRecipes = missing(missingForCreation)
		}
		s.checkLogged(ctx)
		s.checkChangeLog(ctx)
	}
	switch {
	case err != nil:
		s.Unknown(checkup.Permissions, Fault(err), "")
	case rowSecurity && len(required) == 0:
		s.Unknown(checkup.Permissions, errors.New("row-level security restricts the user's access to "+s.table),
			"disable row-level security, or acquire a lock to check the policies")
	default:
		s.CheckGrants(append(required, s.ForFullClient(forRecipes)...), nil, "", postgresPage)
	}
}

// checkRecipes checks the schema for recipes, and returns its state.
func (s server) checkRecipes(ctx context.Context) txstore.SchemaState {
	err := prepareRecipes(ctx, s.db, &sqldb.Options{Table: s.table, Existing: true})
	if errors.Is(err, errRestoring) {
		s.Add(checkup.LockTable, checkup.Critical, "let the restore finish, or repeat it", "%v", err)
		return txstore.SchemaUnusable
	}
	found, unread := readInstallation(ctx, s.db, s.table)
	routines.ReportSchema(s.Scope, cmp.Or(err, unread), found.version < routines.Version)
	if err == nil && found.version >= routines.Version {
		s.checkItemIndex(ctx)
		if found.version < schemaVersion {
			s.Add(checkup.LockTable, checkup.Info, routines.SchemaRemedy, "work queues with many clients are faster with version %d of the schema for recipes", schemaVersion)
		}
	}
	return txstore.SchemaStateOf(err)
}

func (s server) checkItemIndex(ctx context.Context) {
	var usable bool
	if err := s.db.QueryRowContext(ctx, "SELECT "+hasItemIndex(s.table)).Scan(&usable); err != nil {
		s.Unknown(checkup.LockTable, Fault(err), "")
	} else if !usable {
		s.Add(checkup.LockTable, checkup.Warning, itemIndexRemedy(s.table), "the index of work items is missing or invalid, so every worker reads its whole queue")
	}
}

// checkLogged adds a finding only if a table is exempt from the durability that checkSettings has reported.
func (s server) checkLogged(ctx context.Context) {
	const query = `SELECT COALESCE(min(c.oid::regclass::text), '') FROM pg_class locks JOIN pg_class c USING (relnamespace)
		WHERE locks.oid = to_regclass($1::text) AND c.relpersistence = 'u'
			AND c.relname IN (SELECT (locks.relname || suffix)::name FROM unnest('{"",_sessions,_lanes,_entries,_changes}'::text[]) suffix)`
	var table string
	if err := s.db.QueryRowContext(ctx, query, s.table).Scan(&table); err != nil {
		s.Unknown(checkup.Durability, Fault(err), "")
	} else if table != "" {
		s.Add(checkup.Durability, checkup.Warning, "run ALTER TABLE "+table+" SET LOGGED", "%s is unlogged, so a crash or failover empties it", table)
	}
}

func (s server) checkChangeLog(ctx context.Context) {
	log := checkup.Log{
		Table: s.table + "_changes", Order: "xid", Micros: "(extract(epoch FROM logged_at) * 1000000)::bigint",
		Remedy: "find the error in the server's log: every writer needs the privileges that " + postgresPage + " lists, and a published table needs a replica identity",
	}
	const probe = "SELECT has_table_privilege(to_regclass($1::text)::oid, 'SELECT') IS TRUE"
	var readable bool
	if err := s.db.QueryRowContext(ctx, probe, log.Table).Scan(&readable); err == nil && !readable {
		return // a failed query would add an error to the server's log on every run
	}
	s.CheckLog(log, func(query string, result *int64) error { return Fault(s.db.QueryRowContext(ctx, query).Scan(result)) })
}

// checkDuplicates applies the rules by which Dial refuses lock tables in other schemas. bySchema means that the URL's
// schema parameter has qualified the table.
func (s server) checkDuplicates(ctx context.Context, bySchema bool) {
	if strings.Contains(s.table, ".") {
		var problem string
		var err error
		if bySchema {
			err = checkSchemaParameter(ctx, s.db, &sqldb.Options{Table: s.table})
		}
		if errors.Is(err, recipes.ErrInvalid) {
			problem, err = strings.TrimPrefix(err.Error(), recipes.ErrInvalid.Error()+": "), nil
		}
		s.reportDuplicates(problem, checkup.Critical, err)
		return
	}
	l, err := readLayout(ctx, s.db, s.table)
	switch {
	case err != nil || l.other == "" || l.view:
		s.reportDuplicates("", checkup.OK, Fault(err))
	case l.explicit: // probably one schema per tenant
		s.reportDuplicates(l.problem(), checkup.Warning, nil)
	default:
		s.reportDuplicates(l.problem(), checkup.Critical, nil)
	}
}

// reportDuplicates reports a problem of the form "FINDING: to share locks, …", or that there is none.
func (s server) reportDuplicates(problem string, severity checkup.Severity, err error) {
	const remedyStart = "to share locks, "
	switch text, remedy, _ := strings.Cut(problem, ": "+remedyStart); {
	case err != nil:
		s.Unknown(checkup.DuplicateTables, err, "")
	case problem == "":
		s.OK(checkup.DuplicateTables, "the name %s is unambiguous", s.table)
	default:
		s.Add(checkup.DuplicateTables, severity, remedyStart+remedy, "%s", text)
	}
}
