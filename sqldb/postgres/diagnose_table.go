package postgres

import (
	"cmp"
	"context"
	"errors"
	"strings"

	"github.com/lockctl/lockctl/internal/checkup"
	"github.com/lockctl/lockctl/internal/permission"
	"github.com/lockctl/lockctl/internal/txstore"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/sqldb"
	"github.com/lockctl/lockctl/sqldb/internal/routines"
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
	state := s.CheckTable(s.table, s.readTable(ctx, o), checkup.GrantRemedy)
	if state == checkup.TableUnusable {
		return
	}
	needsSetup := state == checkup.TableMissing
	if state == checkup.TableReadable {
		needsSetup = s.mayRead(ctx) && s.checkRecipes(ctx) == txstore.SchemaMissing && !s.LeasesOnly()
		s.checkRowSecurity(ctx)
		s.checkLogged(ctx)
		s.checkChangeLog(ctx)
	}
	s.CheckPermissions(permission.PostgreSQL(s.LeasesOnly()), needsSetup, s.probe(ctx))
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
		Remedy: "find the error in the server's log: every writer needs the privileges that " + permission.PagePath + " lists, and a published table needs a replica identity",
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
