package postgres

import (
	"cmp"
	"context"
	"database/sql"
	"errors"
	"fmt"

	"github.com/lockctl/lockctl/internal/connect/backendurl"
	"github.com/lockctl/lockctl/internal/connect/reach"
	"github.com/lockctl/lockctl/internal/txstore"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/sqldb"
	"github.com/lockctl/lockctl/sqldb/internal/routines"
)

// prepareRecipes checks that the client can use the tables and functions, and creates or upgrades them if it may.
func prepareRecipes(ctx context.Context, db *sql.DB, o *sqldb.Options) error {
	strict := *o
	strict.AllowMissing = false
	backend, err := newBackend(db, Options{Options: strict}, nil, false)
	if err != nil {
		return err
	}
	table, _ := o.TableName() // newBackend has checked it
	s := recipeSchema{db: db, o: &strict, table: table}
	if err := s.prepareLockTable(ctx); err != nil {
		return err
	}
	return s.inspect(ctx, backend.Ops).Prepare(ctx, o.Existing, o.Warn)
}

// A recipeSchema inspects and changes the objects for recipes next to a lock table, for a client that is connecting.
type recipeSchema struct {
	db    *sql.DB
	o     *sqldb.Options
	table string
}

// prepareLockTable calls prepare, and explains its error by the state of the other tables.
func (s recipeSchema) prepareLockTable(ctx context.Context) error {
	err := prepare(ctx, s.db, s.o)
	switch {
	case errors.Is(err, sqldb.ErrCreateDenied):
		return cannotCreate(s.table, err)
	case sqlState(err) == "42P01" && hasOrphanedEntries(ctx, s.db, s.table):
		return s.explainPartial(ctx, err)
	case sqlState(err) == "42P01", sqlState(err) == "42501": // a restore adds the grants last
		return cmp.Or(checkRestore(ctx, s.db, s.table), err)
	}
	return err
}

// inspect returns the state of the tables and functions.
func (s recipeSchema) inspect(ctx context.Context, ops txstore.Ops) txstore.Schema {
	found, err := readInstallation(ctx, s.db, s.table)
	if err != nil {
		return txstore.SchemaOf(Fault(err))
	}
	if found.version == 0 {
		missing := missingRecipes("their names start with "+s.table+"_", nil)
		result := txstore.Schema{State: txstore.SchemaMissing, Err: missing, Migrate: s.create}
		if found.hasEntries {
			result.Probe = func(ctx context.Context) error { return s.explainPartial(ctx, missing) }
		}
		return result
	}
	switch err := sqldb.Fault(txstore.Check(ctx, ops)); {
	case errors.Is(err, recipes.ErrDenied):
		return txstore.SchemaOf(routines.Inaccessible(err))
	case errors.Is(err, recipes.ErrNoStore): // a single function is missing
		return txstore.SchemaOf(s.explainPartial(ctx, err))
	case err != nil, found.version >= schemaVersion:
		return txstore.SchemaOf(err)
	case found.version < routines.Version:
		return txstore.Schema{State: txstore.SchemaOutdated, Migrate: s.upgradeOutdated, Warning: outdatedWarning}
	case found.upgradable:
		return txstore.Schema{State: txstore.SchemaSlow, Migrate: s.upgrade, Warning: slowWarning}
	}
	return txstore.Schema{State: txstore.SchemaSlow}
}

// explainPartial refines the error for a missing object if the table of entries exists.
func (s recipeSchema) explainPartial(ctx context.Context, missing error) error {
	return cmp.Or(checkRestore(ctx, s.db, s.table), checkUnused(ctx, s.db, s.table), missing)
}

// create creates the missing objects, unless a restore is about to.
func (s recipeSchema) create(ctx context.Context) error {
	if err := checkRestore(ctx, s.db, s.table); err != nil {
		return err
	}
	err := sqldb.Migrate(ctx, s.db, creatingDialect(dialPolicy(s.o)), s.o)
	if err == nil {
		err = s.upgrade(ctx)
	}
	if err = Fault(err); errors.Is(err, recipes.ErrDenied) {
		return cannotCreate(s.table, err)
	}
	return err
}

func (s recipeSchema) upgrade(ctx context.Context) error {
	return createRecipes(ctx, s.db, s.table, dialPolicy(s.o))
}

// upgradeOutdated is like upgrade, but also indexes the existing work items.
func (s recipeSchema) upgradeOutdated(ctx context.Context) error {
	if err := s.upgrade(ctx); err != nil {
		return err
	}
	if err := sortOldItems(ctx, s.db, s.table); err != nil && s.o.Warn != nil {
		s.o.Warn("the next worker will index the existing work items, because the upgrade could not: " + serverMessage(err))
	}
	return nil
}

func outdatedWarning(failure error) string { return routines.OutdatedWarning(failure, serverMessage) }

func slowWarning(failure error) string {
	return fmt.Sprintf("work queues are slower until the schema for recipes is upgraded to version %d, which failed: %s",
		schemaVersion, serverMessage(failure))
}

// hasOrphanedEntries reports whether the table of entries may exist although the lock table does not.
func hasOrphanedEntries(ctx context.Context, db *sql.DB, table string) bool {
	const query = "SELECT 1 FROM pg_attribute WHERE attrelid = to_regclass($1) AND attname = 'lease'"
	return !errors.Is(db.QueryRowContext(ctx, query, table+"_entries").Scan(new(int)), sql.ErrNoRows)
}

// checkUnused returns nil if the table of entries of an incomplete schema is empty.
func checkUnused(ctx context.Context, db *sql.DB, table string) error {
	switch err := db.QueryRowContext(ctx, "SELECT 1 FROM "+table+"_entries LIMIT 1").Scan(new(int)); {
	case errors.Is(err, sql.ErrNoRows):
		return nil
	case err == nil:
		return routines.Incomplete(table, "pg_dump --table or a renamed schema")
	case errors.Is(Fault(err), recipes.ErrDenied):
		return routines.Inaccessible(Fault(err))
	default:
		return Fault(err)
	}
}

func cannotCreate(table string, cause error) error {
	return &reach.Error{Kind: recipes.ErrDenied, Cause: errors.Join(cause, recipes.ErrNoStore), Text: fmt.Sprintf(
		"cannot create the tables and functions for %s: %s: %s; %s", table, serverMessage(cause), sqldb.SchemaAdvice, backendurl.LeasesAdvice)}
}
