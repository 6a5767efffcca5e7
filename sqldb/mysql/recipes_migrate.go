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
	"github.com/lockctl/lockctl/internal/connect/reach"
	"github.com/lockctl/lockctl/internal/txstore"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/sqldb"
	"github.com/lockctl/lockctl/sqldb/internal/routines"
)

// MigrateRecipes calls [Migrate], and then creates or upgrades the tables and stored procedures that [OpenRecipes] needs, in the
// lock table's database. New tables inherit the lock table's grants, if the user has GRANT OPTION. [RecipesDDL] returns the
// statements. It is safe to call concurrently, and while clients of any version are running. It completes the work of a call
// that was interrupted, and indexes the work items that earlier versions wrote.
func MigrateRecipes(ctx context.Context, db *sql.DB, opts *sqldb.Options) error {
	table, err := opts.TableName()
	if err != nil {
		return err
	}
	if err := migrateSchema(ctx, db, opts, table); err != nil {
		return err
	}
	err = withConn(ctx, db, func(conn *sql.Conn) error { return sortOldItems(ctx, conn, table) })
	if errorNumber(err) == deniedProcedure || errorNumber(err) == deniedCommand {
		return nil // a user who may only create the schema leaves the items to the workers
	}
	return err
}

// migrateSchema is the part of MigrateRecipes that clients cannot work without.
func migrateSchema(ctx context.Context, db *sql.DB, opts *sqldb.Options, table string) error {
	if err := withConn(ctx, db, func(conn *sql.Conn) error { return checkServer(ctx, conn) }); err != nil {
		return err
	}
	if err := Migrate(ctx, db, opts); err != nil {
		return err
	}
	return withConn(ctx, db, func(conn *sql.Conn) error { return createRecipes(ctx, conn, table) })
}

func withConn(ctx context.Context, db *sql.DB, f func(*sql.Conn) error) error {
	conn, err := db.Conn(ctx)
	if err != nil {
		return err
	}
	defer func() { _ = conn.Close() }() // fails if the connection was discarded
	return f(conn)
}

// createRecipes executes recipesStatements. It discards the connection, because they change its settings.
func createRecipes(ctx context.Context, conn *sql.Conn, table string) error {
	defer discard(conn)
	var taken string
	switch err := conn.QueryRowContext(ctx, findTaken(table)).Scan(&taken); {
	case err == nil:
		return routines.NameTaken(taken)
	case !errors.Is(err, sql.ErrNoRows):
		return fmt.Errorf("check the tables for %s: %w", table, err)
	}
	for _, statement := range recipesStatements(table) {
		_, err := conn.ExecContext(ctx, statement)
		for conflict(err) {
			_, err = conn.ExecContext(ctx, statement)
		}
		if number := errorNumber(err); err != nil && number != procedureExists && number != keyExists {
			return fmt.Errorf("create the tables and procedures for %s: %w", table, err)
		}
	}
	return nil
}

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
	check := func() error { return checkSchema(ctx, db, backend.Ops, c.table) }
	if err = check(); errors.Is(err, recipes.ErrNoStore) && errors.Is(explainUnusable(ctx, db, c.table, sqldb.Fault(err)), txstore.ErrIncomplete) {
		_ = retry.Sleep(ctx, restorePause) // check reports a cancellation
		err = check()
	}
	switch {
	case err == nil && c.outdatedAt.Load() == nil:
		return nil
	case err == nil:
		return upgrade(ctx, db, o, c.table)
	case errorNumber(err) == deniedCommand: // the procedure exists
		return routines.InUse(sqldb.Fault(err))
	case !errors.Is(err, recipes.ErrNoStore) || errorNumber(err) == noSuchDatabase:
		return sqldb.Fault(err)
	case o.Existing:
		return explainUnusable(ctx, db, c.table, sqldb.Fault(err))
	}
	failure := migrateSchema(ctx, db, o, c.table)
	if err = check(); err == nil || failure == nil { // another client may have succeeded
		return sqldb.Fault(err)
	}
	switch mapped := classifyRecipes(failure); {
	case readOnly(failure):
		failure = &reach.Error{Kind: recipes.ErrNoStore, Cause: failure, Text: fmt.Sprintf("%v: use the address of a writable primary", failure)}
	case errors.Is(sqldb.Fault(mapped), recipes.ErrDenied):
		return &reach.Error{Kind: recipes.ErrDenied, Cause: errors.Join(recipes.ErrNoStore, mapped), Text: fmt.Sprintf(
			"cannot create or use the tables and procedures for %s, which also needs CREATE ROUTINE and EXECUTE: %s: %s",
			c.table, serverMessage(failure), sqldb.SchemaAdvice)}
	case mapped != nil:
		failure = mapped
	}
	return sqldb.Fault(failure)
}

// checkSchema is like txstore.Check, but also covers the tables that only writes use.
func checkSchema(ctx context.Context, db *sql.DB, ops txstore.Ops, table string) error {
	err := txstore.Check(ctx, ops)
	for err != nil && serverMessage(err) == notLoaded { // for at most a few seconds
		_ = retry.Sleep(ctx, restorePause/2) // Check reports a cancellation
		err = txstore.Check(ctx, ops)
	}
	if err != nil {
		return err
	}
	if _, err := db.ExecContext(ctx, "SELECT 1 FROM "+table+"_lanes, "+table+"_members LIMIT 0"); errorNumber(err) == noSuchTable {
		return classifyRecipes(err)
	}
	return nil // a reader may lack access to them
}

// upgrade upgrades the previous version of the schema if it may. Otherwise, it checks that the client can use that version.
func upgrade(ctx context.Context, db *sql.DB, o *sqldb.Options, table string) error {
	var cause error
	if !o.Existing {
		if cause = migrateSchema(ctx, db, o, table); cause == nil {
			return nil
		}
		cause = errors.New(serverMessage(cause))
	}
	// Those procedures spell the table as their creator did, so a restored copy can refer to the original database.
	name := table[strings.Index(table, ".")+1:]
	foreign, err := hasRow(ctx, db, fmt.Sprintf(`(SELECT routine_schema AS table_schema, routine_name AS table_name, routine_definition AS body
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
	routines.WarnOutdated(o, cause)
	return nil
}

// explainUnusable refines an error that matches recipes.ErrNoStore, if recipes turn out to be in use.
func explainUnusable(ctx context.Context, db *sql.DB, table string, unusable error) error {
	found, err := hasRow(ctx, db, table+"_entries WHERE lease IS NOT NULL AND version > 0")
	denied := errors.Is(unusable, recipes.ErrDenied)
	if denied && !found && err == nil { // the server does not reveal whether the other tables exist
		found, err = hasRow(ctx, db, table+" WHERE name = "+marker)
	}
	if errorNumber(unusable) == noSuchTable && !found && err == nil { // the missing table may be that of entries
		found, err = hasRow(ctx, db, table+"_revision WHERE revision > 0")
	}
	switch {
	case err != nil:
		return sqldb.Fault(err)
	case !found:
		return unusable
	case denied || errorNumber(unusable) == 0: // see unsupported
		return routines.InUse(unusable)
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
