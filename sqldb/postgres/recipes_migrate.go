package postgres

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/lockctl/lockctl/internal/concurrency/retry"
	"github.com/lockctl/lockctl/internal/database/publication"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/sqldb/internal/routines"
)

// Migrate calls [MigrateLeases], and then creates or upgrades the tables and functions that [Open] needs, in the lock
// table's schema. Its writers get the new tables too. [RecipesDDL] returns the statements.
//
// It is safe to call concurrently, and while clients of any version are running. An upgrade requires ownership, and fails
// after a few attempts if a long transaction, such as a dump, has read the tables. Migrate returns
// [recipes.ErrInvalid] if an unrelated table has one of the names.
//
// Unlike [Dial], it also adds the index of work items to a table of more than 32 MB. That blocks no client, but waits
// for the database's open transactions.
func Migrate(ctx context.Context, db *sql.DB, opts *Options) error {
	const lockNotAvailable, attempts = "55P03", 5
	table, err := opts.common().TableName()
	if err != nil {
		return err
	}
	if err := MigrateLeases(ctx, db, opts); err != nil {
		return err
	}
	for attempt := 1; ; attempt++ {
		err := createRecipes(ctx, db, table, migratePolicy(opts))
		if err == nil {
			break
		}
		if sqlState(err) != lockNotAvailable || attempt == attempts || retry.Sleep(ctx, time.Second) != nil {
			return err
		}
	}
	if err := buildItemIndex(ctx, db, table); err != nil {
		return err
	}
	return sortOldItems(ctx, db, table)
}

// An installation describes the objects for recipes next to a lock table.
type installation struct {
	version    int  // 0 if any object is missing, or if the functions refer to the former name of their schema
	hasEntries bool // the table of entries exists
	upgradable bool // the user owns the functions, and may create more
}

// installationQuery reads the catalogs, because calling a missing function would put an error into the server's log. A
// schema that only lacks the means to stage items counts as version 1. $2 is the result of functionNames.
const installationQuery = `SELECT COALESCE((
	SELECT max(CASE WHEN EXISTS (SELECT FROM pg_class s JOIN pg_trigger ON tgrelid = s.oid AND tginitdeferred AND tgenabled <> 'D'
		WHERE s.relnamespace = c.relnamespace AND s.relname = (c.relname || '_staged')::name)
		THEN COALESCE(substring(p.prosrc FROM '` + versionMarker + `([0-9]+)')::integer, 1) ELSE 1 END) FROM pg_proc p
	WHERE p.pronamespace = c.relnamespace AND p.proname = (c.relname || '` + functionPrefix + `open')::name
	AND 2 <= (SELECT count(*) FROM pg_class e JOIN pg_index ON indrelid = e.oid AND indisunique
		WHERE e.relnamespace = c.relnamespace AND e.relname = (c.relname || '_entries')::name)
	AND NOT EXISTS (SELECT FROM unnest(p.proconfig) setting WHERE starts_with(setting, 'search_path=')
		AND c.relnamespace::regnamespace::text <> ALL (string_to_array(substr(setting, 13), ', ')))
	AND NOT EXISTS (
		SELECT FROM unnest(` + suffixes + `) suffix
		WHERE NOT EXISTS (SELECT FROM pg_class WHERE relnamespace = c.relnamespace AND relname = (c.relname || suffix)::name))), 0),
	EXISTS (SELECT FROM pg_class e JOIN pg_attribute a ON a.attrelid = e.oid
		WHERE e.relnamespace = c.relnamespace AND e.relname = (c.relname || '_entries')::name AND a.attname = 'lease'),
	EXISTS (SELECT FROM pg_proc p WHERE p.pronamespace = c.relnamespace AND p.proname = (c.relname || '` + functionPrefix + `open')::name
		AND pg_has_role(p.proowner, 'USAGE') AND has_schema_privilege(c.relnamespace, 'CREATE') AND NOT pg_is_in_recovery()),
	EXISTS (SELECT FROM unnest(string_to_array($2, ',')) f WHERE NOT EXISTS (
		SELECT FROM pg_proc WHERE pronamespace = c.relnamespace AND proname = (c.relname || '` + functionPrefix + `' || f)::name))
FROM (SELECT to_regclass($1) AS oid) given LEFT JOIN pg_class c ON c.oid = given.oid`

func readInstallation(ctx context.Context, q querier, table string) (i installation, err error) {
	var lacksFunction bool
	err = q.QueryRowContext(ctx, installationQuery, table, functionNames()).Scan(&i.version, &i.hasEntries, &i.upgradable, &lacksFunction)
	if lacksFunction && i.version == schemaVersion { // other versions have other functions
		i.version = 0
	}
	return i, err
}

// createRecipes creates or upgrades the objects for recipes, unless they are current.
func createRecipes(ctx context.Context, db *sql.DB, table string, policy publication.Policy) error {
	tx, err := db.BeginTx(ctx, &sql.TxOptions{Isolation: sql.LevelReadCommitted})
	if err != nil {
		return err
	}
	defer func() { _ = tx.Rollback() }() // fails after Commit
	// A client that pauses before it commits would block all others.
	const begin = "SET LOCAL idle_in_transaction_session_timeout = '5s'; SELECT pg_advisory_xact_lock(" + creationLock + ")"
	if _, err := tx.ExecContext(ctx, begin); err != nil {
		return err
	}
	before, err := readInstallation(ctx, tx, table)
	if err != nil || before.version >= schemaVersion {
		return err
	}
	switch _, err := tx.ExecContext(ctx, recipesScript(table)); {
	case sqlState(err) == nameTaken:
		name, _, _ := strings.Cut(serverMessage(err), " ")
		return routines.NameTaken(name)
	case err != nil && errors.Is(classify(err), recipes.ErrInvalid):
		return classify(err)
	case err != nil:
		return fmt.Errorf("create the tables and functions for %s: %w", table, err)
	}
	if !before.hasEntries {
		if err := policy.Check(ctx, tx, table+"_entries"); err != nil {
			return err
		}
	}
	return tx.Commit()
}
