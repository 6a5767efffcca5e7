package mysql

import (
	"context"
	"database/sql"
	"errors"
	"fmt"

	"github.com/lockctl/lockctl/sqldb"
	"github.com/lockctl/lockctl/sqldb/internal/routines"
)

// Migrate calls [MigrateLeases], and then creates or upgrades the tables and stored procedures that [Open] needs, in the
// lock table's database. Its writers get the new tables too, if the caller has GRANT OPTION. [RecipesDDL] returns the
// statements. It is safe to call concurrently, and while clients of any version are running. It completes the work of a call
// that was interrupted, and indexes the work items that earlier versions wrote.
func Migrate(ctx context.Context, db *sql.DB, opts *sqldb.Options) error {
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

// migrateSchema is the part of Migrate that clients cannot work without.
func migrateSchema(ctx context.Context, db *sql.DB, opts *sqldb.Options, table string) error {
	if err := withConn(ctx, db, func(conn *sql.Conn) error { return checkServer(ctx, conn) }); err != nil {
		return err
	}
	if err := MigrateLeases(ctx, db, opts); err != nil {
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
