package mysql

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/lockctl/lockctl/internal/concurrency/retry"
	"github.com/lockctl/lockctl/internal/connect/backendurl"
	"github.com/lockctl/lockctl/internal/connect/reach"
	"github.com/lockctl/lockctl/internal/txstore"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/sqldb"
	"github.com/lockctl/lockctl/sqldb/internal/routines"
)

// restorePause is how long a client waits for a missing object to return. A restore drops and creates one after the other,
// and fails if a repair comes in between.
const restorePause = 500 * time.Millisecond

// prepareRecipes checks that the client can use the tables and procedures, and creates or upgrades them if it may.
func prepareRecipes(ctx context.Context, db *sql.DB, o *sqldb.Options) error {
	c := &caller{}
	backend, err := c.newBackend(db, *o, false)
	if err != nil {
		return err
	}
	return recipeSchema{db: db, o: o, caller: c, ops: backend.Ops}.inspect(ctx).Prepare(ctx, o.Existing, o.Warn)
}

// A recipeSchema inspects and changes the objects for recipes next to a lock table, for a client that is connecting.
type recipeSchema struct {
	db     *sql.DB
	o      *sqldb.Options
	caller *caller // of ops
	ops    txstore.Ops
}

// inspect returns the state of the tables and procedures.
func (s recipeSchema) inspect(ctx context.Context) txstore.Schema {
	err := s.check(ctx)
	explain := func(ctx context.Context) error { return explainUnusable(ctx, s.db, s.caller.table, sqldb.Fault(err)) }
	if errors.Is(err, recipes.ErrNoStore) && errors.Is(explain(ctx), txstore.ErrIncomplete) {
		_ = retry.Sleep(ctx, restorePause) // check reports a cancellation
		err = s.check(ctx)
	}
	switch {
	case err == nil && s.caller.outdatedAt.Load() != nil:
		return txstore.Schema{State: txstore.SchemaOutdated, Probe: s.checkCopied, Migrate: s.upgrade, Warning: outdatedWarning}
	case errorNumber(err) == deniedCommand: // the procedure exists
		return txstore.SchemaOf(routines.Inaccessible(sqldb.Fault(err)))
	case errors.Is(err, recipes.ErrNoStore) && errorNumber(err) != noSuchDatabase: // or the procedures are hidden
		return txstore.Schema{State: txstore.SchemaMissing, Probe: explain, Migrate: s.create}
	}
	return txstore.SchemaOf(sqldb.Fault(err))
}

// create creates the missing objects, and checks the result.
func (s recipeSchema) create(ctx context.Context) error {
	failure := s.upgrade(ctx)
	if err := s.check(ctx); err == nil || failure == nil { // another client may have succeeded
		return sqldb.Fault(err)
	}
	switch mapped := classifyRecipes(failure); {
	case readOnly(failure):
		failure = &reach.Error{Kind: recipes.ErrNoStore, Cause: failure, Text: fmt.Sprintf("%v: use the address of a writable primary", failure)}
	case errors.Is(sqldb.Fault(mapped), recipes.ErrDenied):
		return &reach.Error{Kind: recipes.ErrDenied, Cause: errors.Join(recipes.ErrNoStore, mapped), Text: fmt.Sprintf(
			"cannot create or use the tables and procedures for %s, which also needs CREATE ROUTINE and EXECUTE: %s: %s; %s",
			s.caller.table, serverMessage(failure), sqldb.SchemaAdvice, backendurl.LeasesAdvice)}
	case mapped != nil:
		failure = mapped
	}
	return sqldb.Fault(failure)
}

func (s recipeSchema) upgrade(ctx context.Context) error {
	return migrateSchema(ctx, s.db, s.o, s.caller.table)
}

func outdatedWarning(failure error) string { return routines.OutdatedWarning(failure, serverMessage) }

// check is like txstore.Check, but also covers the tables that only writes use.
func (s recipeSchema) check(ctx context.Context) error {
	table := s.caller.table
	err := txstore.Check(ctx, s.ops)
	for err != nil && serverMessage(err) == notLoaded { // for at most a few seconds
		_ = retry.Sleep(ctx, restorePause/2) // Check reports a cancellation
		err = txstore.Check(ctx, s.ops)
	}
	if err != nil {
		return err
	}
	if _, err := s.db.ExecContext(ctx, "SELECT 1 FROM "+table+"_lanes, "+table+"_members LIMIT 0"); errorNumber(err) == noSuchTable {
		return classifyRecipes(err)
	}
	return nil // a reader may lack access to them
}

// checkCopied returns an error if the procedures of the previous version use another database. They spell the table as their
// creator did, so a restored copy can refer to the original database.
func (s recipeSchema) checkCopied(ctx context.Context) error {
	table := s.caller.table
	name := table[strings.Index(table, ".")+1:]
	foreign, err := hasRow(ctx, s.db, fmt.Sprintf(`(SELECT routine_schema AS table_schema, routine_name AS table_name, routine_definition AS body
		FROM information_schema.routines WHERE routine_name = '%[2]s%[3]sget') r
		WHERE %[1]s AND INSTR(body, '.%[2]s_entries') AND NOT INSTR(LOWER(body), LOWER(CONCAT(' ', table_schema, '.')))`,
		isTable(table+previousPrefix+"get"), name, previousPrefix))
	switch {
	case err != nil:
		return sqldb.Fault(err)
	case foreign:
		return fmt.Errorf("%w: %w, because its procedures use the tables of the database from which they were copied: %s",
			recipes.ErrInvalid, txstore.ErrIncomplete, sqldb.SchemaAdvice)
	}
	return nil
}

// explainUnusable refines an error that matches recipes.ErrNoStore, if recipes turn out to be in use.
func explainUnusable(ctx context.Context, db *sql.DB, table string, unusable error) error {
	if errors.Is(unusable, recipes.ErrDenied) { // the server does not reveal whether the procedures exist
		return fmt.Errorf("%w; %s", unusable, backendurl.LeasesAdvice)
	}
	found, err := hasRow(ctx, db, table+"_entries WHERE lease IS NOT NULL AND version > 0")
	if errorNumber(unusable) == noSuchTable && !found && err == nil { // the missing table may be that of entries
		found, err = hasRow(ctx, db, table+"_revision WHERE revision > 0")
	}
	switch {
	case err != nil:
		return sqldb.Fault(err)
	case !found:
		return unusable
	}
	return routines.Incomplete(table, "a dump without --routines")
}

// hasRow reports whether the user can see a row. The server does not log the query's errors.
func hasRow(ctx context.Context, db *sql.DB, from string) (bool, error) {
	err := db.QueryRowContext(ctx, "SELECT 1 FROM "+from+" LIMIT 1").Scan(new(int))
	if errors.Is(err, sql.ErrNoRows) || slices.Contains([]uint16{noSuchTable, noSuchColumn, deniedCommand, deniedColumn}, errorNumber(err)) {
		return false, nil
	}
	return err == nil, err
}
