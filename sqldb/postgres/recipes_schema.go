package postgres

import (
	"context"
	"database/sql"
	"embed"
	"errors"
	"fmt"
	"strconv"
	"strings"

	"github.com/lockctl/lockctl/internal/lazyregexp"
	"github.com/lockctl/lockctl/internal/txstore"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/driver"
	"github.com/lockctl/lockctl/sqldb/internal/routines"
)

// schema has the tables and functions that implement txstore.Ops, in the order of their creation. Package routines
// describes the functions' parameters and results.
//
//go:embed schema/*.sql
var schema embed.FS

// functionPrefix follows the table's name in the name of each function. A released function must never change, because
// existing databases keep it. Increment the version instead, so that old and new clients each call their own functions.
const functionPrefix = "_v1_"

// The schema's own SQLSTATE codes.
const (
	wrongIsolation = "25LK1" // a function was called at a level other than READ COMMITTED
	nameTaken      = "42LK1" // the message starts with the name of an unrelated table or sequence
)

var failMacro = lazyregexp.New(`\{fail ('\w+')\}`)

// RecipesDDL returns the SQL script that [MigrateRecipes] executes for the given table name, which must be valid as
// Options.Table. It creates the lock table, five more tables, a sequence and functions, all named after the lock table.
// It is safe to run again.
func RecipesDDL(table string) string {
	return "BEGIN;\n\n" + DDL(table) + ";\n" + heldIndexDDL(table) + ";\n\n" + recipesScript(table) + "\nCOMMIT;\n"
}

// recipesScript returns the statements that add the recipes to an existing lock table.
func recipesScript(given string) string {
	table := unqualified(given)
	var columns []string
	for _, t := range routines.Tables(routines.Template(schema)) {
		columns = append(columns, fmt.Sprintf("('%s', '%s')", table+t.Suffix, t.Columns))
	}
	return strings.NewReplacer(
		"{given}", given,
		"{table}", table,
		"{indexed}", "EXISTS ("+indexed(table)+")",
		"{fn}", table+functionPrefix,
		"{hints}", hintChannel(table),
		"{releases}", channel(given),
		"{joint}", driver.JointLeasePrefix,
		"{tokens}", strconv.Itoa(driver.JointTokens),
		"{max_ahead}", strconv.Itoa(txstore.MaxAhead),
		"{max_logged_value}", strconv.Itoa(txstore.MaxLoggedValue),
		"{max_revision}", strconv.FormatInt(1<<51-1, 10), // as txstore.Ops requires; it also identifies the sequence
		"{columns}", strings.Join(columns, ",\n\t\t"),
		"{name_taken}", nameTaken,
		"{clock}", clockToken,
		"{result}", "RETURNS TABLE (tag text, e "+table+"_entries, n bigint, s text)",
		// Plans are cached while the tables are tiny, and must still be good once they are large.
		"{settings}", "\nSET search_path FROM CURRENT SET lock_timeout = '5s'\n"+
			"SET enable_seqscan = off SET enable_bitmapscan = off SET plan_cache_mode = force_generic_plan SET jit = off",
		"{key_parameters}", "p_session text, p_space text, p_name bytea, p_revision bigint, p_id text",
		"{key}", "space = p_space AND name = p_name AND revision = p_revision AND id = p_id",
		"{listed_keys}", "json_to_recordset(p_keys::json) AS listed (i bigint, space text, name text, revision bigint, id text, quiet boolean)",
		"{session_lock}", "hashtextextended(p_session, 0)",
		"{alive}", "EXISTS (SELECT FROM "+table+"_sessions WHERE id = p_session AND expires_at > clock_timestamp())",
		"{missing_session}", `CASE WHEN r.session IS NULL OR (SELECT true FROM `+table+`_sessions WHERE id = r.session) THEN NULL ELSE r.session COLLATE "default" END`,
		"{require_read_committed}", "IF current_setting('transaction_isolation') <> 'read committed' THEN RAISE SQLSTATE '"+wrongIsolation+"'; END IF;",
	).Replace(failMacro().ReplaceAllString(routines.Template(schema), "tag := $1; RETURN NEXT; RETURN;"))
}

// hintChannel returns the NOTIFY channel for a table's hints. A payload is a hint, a space, and the topic in hexadecimal.
// The channel is the same however a client spells the table's name. Hints from another schema are harmless.
func hintChannel(table string) string {
	return channel(strings.ToLower(unqualified(table)) + "_changes")
}

// recipesExist selects whether the tables, the sequence and the functions exist. The functions are created together.
const recipesExist = `SELECT EXISTS (SELECT FROM pg_class c JOIN pg_proc p ON p.pronamespace = c.relnamespace
	WHERE c.oid = to_regclass($1) AND p.proname = c.relname || '` + functionPrefix + `open' AND NOT EXISTS (
		SELECT FROM unnest('{_sessions,_lanes,_entries,_changes,_pruning,_revision}'::text[]) suffix
		WHERE NOT EXISTS (SELECT FROM pg_class WHERE relnamespace = c.relnamespace AND relname = (c.relname || suffix)::name)))`

// createRecipes adds the recipes to the lock table, in that table's schema, unless they exist.
func createRecipes(ctx context.Context, db *sql.DB, table string) error {
	tx, err := db.BeginTx(ctx, &sql.TxOptions{Isolation: sql.LevelReadCommitted})
	if err != nil {
		return err
	}
	defer func() { _ = tx.Rollback() }() // fails after Commit
	if _, err := tx.ExecContext(ctx, "SELECT pg_advisory_xact_lock("+creationLock+")"); err != nil {
		return err
	}
	var exists bool
	if err := tx.QueryRowContext(ctx, recipesExist, table).Scan(&exists); err != nil || exists {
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
	return tx.Commit()
}
