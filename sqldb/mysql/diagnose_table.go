package mysql

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"strings"

	"github.com/lockctl/lockctl/internal/checkup"
	"github.com/lockctl/lockctl/internal/permission"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/sqldb"
	"github.com/lockctl/lockctl/sqldb/internal/routines"
)

// checkTable checks the lock table and the user's privileges.
func (s *server) checkTable(ctx context.Context, o *sqldb.Options) {
	state := s.CheckTable(s.table, s.readTable(ctx, o), checkup.GrantRemedy)
	if state == checkup.TableUnusable {
		return
	}
	needsSetup, mayExecute := state == checkup.TableMissing, true
	if state == checkup.TableReadable {
		outdated := false
		err := prepareRecipes(ctx, s.db, &sqldb.Options{Table: s.table, Existing: true, Warn: func(string) { outdated = true }})
		routines.ReportSchema(s.Scope, err, outdated)
		mayExecute = !checkup.IsDenied(err)
		needsSetup = mayExecute && errors.Is(err, recipes.ErrNoStore) && !s.LeasesOnly()
		if err == nil && !outdated {
			s.checkItemIndex(ctx)
			s.checkStaged(ctx)
		}
		s.checkEngine(ctx)
		s.checkChangeLog(ctx)
	}
	s.CheckPermissions(permission.MySQL(s.LeasesOnly()), needsSetup, s.probe(ctx, mayExecute))
}

// readTable returns an error unless the lock table is usable. A view is assumed to have a key.
func (s *server) readTable(ctx context.Context, o *sqldb.Options) error {
	if err := sqldb.Prepare(ctx, s.db, dialect(), o); err != nil {
		return err
	}
	var keyed bool
	err := s.db.QueryRowContext(ctx, fmt.Sprintf(`SELECT EXISTS (SELECT 1 FROM information_schema.tables WHERE %[1]s AND table_type = 'VIEW')
		OR EXISTS (SELECT 1 FROM information_schema.statistics WHERE %[1]s AND non_unique = 0
			GROUP BY index_name HAVING COUNT(*) = 1 AND MIN(column_name) = 'name')`, isTable(s.table))).Scan(&keyed)
	return checkup.CheckKey(keyed, fault(err))
}

func (s *server) checkItemIndex(ctx context.Context) {
	switch err := s.db.QueryRowContext(ctx, hasKey(itemIndex)(s.table+"_entries")).Scan(new(int)); {
	case errors.Is(err, sql.ErrNoRows):
		s.Add(checkup.LockTable, checkup.Warning, itemIndexRemedy, "the index of work items is missing, so every worker reads its whole queue")
	case err != nil:
		s.Unknown(checkup.LockTable, fault(err), "")
	}
}

// checkStaged checks the table that an upgrade adds, which earlier grants may not cover.
func (s *server) checkStaged(ctx context.Context) {
	if missing, err := s.prepare(ctx, "DELETE", s.table+"_entries", ""); missing != "" || err != nil { // the user cannot run workers
		return
	}
	table := s.table + "_staged"
	switch prepared, err := s.db.PrepareContext(ctx, "DELETE FROM "+table+" WHERE serial_no = 0"); {
	case err == nil:
		_ = prepared.Close() // the connection is closed soon in any case
	case checkup.IsDenied(fault(err)), errorNumber(err) == noSuchTable:
		s.Add(checkup.LockTable, checkup.Warning, routines.StagedRemedy, "%s", routines.StagedWarning(table))
	case !readOnly(err):
		s.Unknown(checkup.LockTable, fault(err), "")
	}
}

// checkEngine adds a finding only if a table is exempt from the durability that checkSettings has reported.
func (s *server) checkEngine(ctx context.Context) {
	tables := []string{isTable(s.table)}
	for _, t := range routines.Tables(routines.Template(schema)) {
		tables = append(tables, isTable(s.table+t.Suffix))
	}
	query := "SELECT table_name, engine FROM information_schema.tables WHERE engine <> 'InnoDB' AND (" + strings.Join(tables, " OR ") + ")"
	var table, engine string
	switch err := s.db.QueryRowContext(ctx, query).Scan(&table, &engine); {
	case errors.Is(err, sql.ErrNoRows):
	case err != nil:
		s.Unknown(checkup.Durability, fault(err), "")
	default:
		s.Add(checkup.Durability, checkup.Warning, "run ALTER TABLE "+table+" ENGINE=InnoDB", "%s uses the engine %s, so %s", table, engine, checkup.CrashRisk)
	}
}

func (s *server) checkChangeLog(ctx context.Context) {
	log := checkup.Log{
		Table: s.table + "_changes", Order: "serial_no", Micros: "logged",
		Remedy: "grant every writer the privileges that " + permission.PagePath + " lists, and make sure that no trigger or transaction blocks DELETE on the table",
	}
	s.CheckLog(log, func(query string, result *int64) error { return fault(s.db.QueryRowContext(ctx, query).Scan(result)) })
}

// checkDuplicates searches the other databases that the user can see for lock tables of the same name.
func (s *server) checkDuplicates(ctx context.Context) {
	const query = `SELECT COUNT(*), COALESCE(MIN(table_schema), ''), COALESCE(DATABASE(), '') FROM information_schema.columns
		WHERE table_name = ? AND column_name = 'locked_by' AND table_schema <> DATABASE()`
	var count int
	var other, own string
	switch err := s.db.QueryRowContext(ctx, query, s.table).Scan(&count, &other, &own); { // a qualified name matches nothing
	case err != nil:
		s.Unknown(checkup.DuplicateTables, fault(err), "")
	case count > 0:
		s.Add(checkup.DuplicateTables, checkup.Warning,
			"to share locks, set the same table=DATABASE."+s.table+" in every client's URL; to keep them separate, set table="+own+"."+s.table,
			"locks in %s.%s do not exclude locks in %s.%[2]s", own, s.table, other)
	default:
		s.OK(checkup.DuplicateTables, "the name %s is unambiguous among the databases that the user can see", s.table)
	}
}
