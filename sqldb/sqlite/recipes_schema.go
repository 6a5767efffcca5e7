package sqlite

import (
	"context"
	"database/sql"
	_ "embed" // for schema.sql
	"fmt"
	"strings"

	"github.com/lockctl/lockctl/internal/txstore"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/driver"
	"github.com/lockctl/lockctl/sqldb"
	"github.com/lockctl/lockctl/sqldb/internal/routines"
)

//go:embed schema.sql
var schema string

// RecipesDDL returns a script for the sqlite3 shell that creates what [Migrate] creates: the lock table, and four
// more tables that are named after it. The table name must be valid as Options.Table. The script is safe to run again.
func RecipesDDL(table string) string {
	return "BEGIN IMMEDIATE;\n\n" + DDL(table) + ";\n" + heldIndex(table)[0] + ";\n\n" + expand(schema, table) + "\nCOMMIT;\n"
}

// expand replaces {table} with the lock table's name, {name} with that name without its schema, and the itemTerms.
func expand(statement, table string) string {
	_, name := splitTable(table)
	return strings.NewReplacer(append(itemTerms(table, name), "{table}", table, "{name}", name)...).Replace(statement)
}

// checkTables fails if a table is missing, or if an unrelated table has its name.
const checkTables = `SELECT l.locked_by, s.files, n.sequence, e.updates, c.logged_at
FROM {table} l, {table}_sessions s, {table}_lanes n, {table}_entries e, {table}_changes c WHERE 0`

// findTables returns an error that matches recipes.ErrNoStore if a table is missing, or txstore.ErrIncomplete if there is
// data nevertheless.
func findTables(ctx context.Context, store *sqldb.Store) error {
	return store.Do(ctx, func(conn *sql.Conn) error {
		_, err := conn.ExecContext(ctx, expand(checkTables, store.Table()))
		if err != nil && strings.Contains(err.Error(), "no such table") {
			switch unread := conn.QueryRowContext(ctx, expand("SELECT updates FROM {table}_entries LIMIT 1", store.Table())).Scan(new(int)); {
			case unread == nil:
				return routines.Incomplete(store.Table(), "a partial restore")
			case resultCode(unread)&0xff == codeBusy, ctx.Err() != nil:
				return unread
			}
		}
		return err
	})
}

// ensureTables adds the recipes' tables and indexes to the lock table, unless they exist or o.Existing is set.
func ensureTables(ctx context.Context, db *sql.DB, o *sqldb.Options) error {
	store, err := sqldb.NewStore(db, recipesDialect(), o, false)
	if err != nil {
		return err
	}
	return inspectTables(ctx, store, !o.Existing).Prepare(ctx, o.Existing, o.Warn)
}

// inspectTables returns the state of the tables. It checks the index of work items only on request, because a client can
// work without it.
func inspectTables(ctx context.Context, store *sqldb.Store, withIndex bool) txstore.Schema {
	err := findTables(ctx, store)
	if err == nil && withIndex {
		err = store.Do(ctx, func(conn *sql.Conn) error {
			_, err := conn.ExecContext(ctx, expand(checkItemIndex, store.Table()))
			return err
		})
	}
	found := txstore.SchemaOf(err)
	if lacksIndex(err) {
		found.State = txstore.SchemaIncomplete
	}
	found.Migrate = func(ctx context.Context) error { return createTables(ctx, store) }
	return found
}

// createTables creates the tables and indexes that are missing.
func createTables(ctx context.Context, store *sqldb.Store) error {
	return store.Do(ctx, func(conn *sql.Conn) error {
		t := newTx(ctx, conn, &statements{table: store.Table()})
		return t.run(true, func() {
			t.exec(schema)
			t.exec(checkTables)
		})
	})
}

// recipesDialect returns the dialect for a client that runs every recipe. Its requests are retried while the file is
// locked, because a write that fails would otherwise have an unknown outcome for the recipes.
func recipesDialect() sqldb.Dialect {
	d := dialect()
	d.Conflict = func(err error) bool { return resultCode(err)&0xff == codeBusy }
	d.Classify = func(err error) error {
		switch {
		case resultCode(err) == codeFull:
			return fmt.Errorf("%w: %w", driver.ErrRefused, err)
		case strings.Contains(err.Error(), "no such table"):
			return noStoreError(fmt.Sprintf("%v: the tables for recipes are missing (%v): %s", recipes.ErrInvalid, err, sqldb.SchemaAdvice),
				recipes.ErrInvalid, err)
		}
		return classify(err)
	}
	return d
}
