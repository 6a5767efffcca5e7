package postgres

import (
	"embed"
	"fmt"
	"strconv"
	"strings"
	"sync"

	"github.com/lockctl/lockctl/internal/text/lazyregexp"
	"github.com/lockctl/lockctl/internal/txstore"
	"github.com/lockctl/lockctl/recipes/driver"
	"github.com/lockctl/lockctl/sqldb/internal/routines"
)

// schema has the tables and functions that implement txstore.Ops, in the order of their creation. Package routines
// describes the functions' parameters and results.
//
//go:embed schema/*.sql
var schema embed.FS

// functionPrefix follows the table's name in the name of each function. It names the functions' signatures, not their
// version: an upgrade replaces them in one transaction, so that older clients get the fixes too.
const functionPrefix = "_v1_"

// schemaVersion is the version that this package creates. Version 3 only makes work queues faster than routines.Version.
const schemaVersion = 3

// versionMarker precedes the schema's version in the source of the function "open". Unlike a row or a COMMENT, it stays true
// after a partial restore, and after the script of an older version has run.
const versionMarker = "lockctl schema version "

// suffixes lists the tables and the sequence that every version has.
const suffixes = "'{_sessions,_lanes,_entries,_changes,_pruning,_revision}'::text[]"

// The schema's own SQLSTATE codes.
const (
	wrongIsolation = "25LK1" // a function was called at a level other than READ COMMITTED
	nameTaken      = "42LK1" // the message starts with the name of an unrelated table or sequence
)

var (
	failMacro   = lazyregexp.New(`\{fail ('\w+')\}`)
	performCall = lazyregexp.New(`PERFORM ((?:\{fn\}|pg_)\w+\([^;]*\));`)
	fieldMacro  = lazyregexp.New(`\{field (\w+)\}`)
	microsMacro = lazyregexp.New(`\{micros ([^}]+)\}`)
	textMacro   = lazyregexp.New(`\{text ([\w.]+)\}`)
)

// template returns the schema, with the macros that have arguments replaced.
func template() string {
	text := failMacro().ReplaceAllString(routines.Template(schema), "tag := $1; RETURN NEXT; RETURN;")
	text = fieldMacro().ReplaceAllString(text, `split_part(split_part(header, ',"$1":', 2), ',', 1)`)
	text = microsMacro().ReplaceAllString(text, "(date_part('epoch', $1) * 1000000)::bigint")
	// PERFORM starts the executor, which costs more than most of these calls. PL/pgSQL evaluates a condition directly.
	text = performCall().ReplaceAllString(text, "IF $1 IS NULL THEN END IF;")
	// Only these encodings reject some UTF-8 bytes, and an entry's value must never keep it from being removed.
	return textMacro().ReplaceAllString(text, "CASE WHEN left({encoding}, 3) IN ('EUC', 'MUL') THEN encode($1, 'escape') ELSE convert_from($1, {encoding}) END")
}

// functionNames returns the names of the functions without their prefix, separated by commas.
var functionNames = sync.OnceValue(func() string {
	names := strings.Split(routines.Template(schema), "CREATE OR REPLACE FUNCTION {fn}")[1:]
	for i, definition := range names {
		names[i], _, _ = strings.Cut(definition, "(")
	}
	return strings.Join(names, ",")
})

// RecipesDDL returns the SQL script that [Migrate] executes for the given table name, which must be valid as
// Options.Table. It creates the lock table, six more tables, a sequence and functions, all named after the lock table.
// It upgrades those of an earlier version, and is safe to run again while clients are running. If the table of entries
// exceeds 32 MB and lacks the index of work items, the script raises a warning with the statements that build it concurrently.
func RecipesDDL(table string) string {
	return "BEGIN ISOLATION LEVEL READ COMMITTED;\n" + doBlock("PERFORM pg_advisory_xact_lock("+creationLock+");") + ";\n\n" +
		selectExisting(table) + DDL(table) + ";\n" +
		doBlock("IF NOT EXISTS ("+heldIndexed(table)+") THEN\n\t"+heldIndexDDL(table)+";\nEND IF;") + ";\n\n" +
		recipesScript(table) + "\nCOMMIT;\n"
}

// selectExisting returns a statement that makes a script use the lock table in the search_path. Unlike create, it only warns
// about one elsewhere, because migrations run the script for tenants whose search_path comes from their role.
func selectExisting(table string) string {
	if strings.Contains(table, ".") {
		return ""
	}
	return "-- Use the existing lock table, because locks in a second one would not exclude its locks.\n" + doBlock(fmt.Sprintf(`DECLARE l record; BEGIN
IF to_regclass('%[1]s') IS NOT NULL THEN
	EXECUTE (SELECT 'SET LOCAL search_path = ' || relnamespace::regnamespace FROM pg_class WHERE oid = to_regclass('%[1]s'));
	RETURN;
END IF;
SELECT * INTO l FROM (%[2]s) layout (own, present, is_view, other, more, explicit);
IF NOT l.present AND l.other <> '' AND NOT l.explicit THEN
	RAISE WARNING 'creating %%, whose locks do not exclude locks in %%', l.own, l.other
		USING HINT = 'To share locks, drop the new tables, and add schema=NAME to the URL.';
END IF;
EXCEPTION WHEN insufficient_privilege THEN RAISE WARNING 'cannot check for lock tables in other schemas: %%', SQLERRM;
END;`, table, strings.ReplaceAll(layoutQuery, "$1", "'"+table+"'"))) + ";\n\n"
}

// doBlock returns a DO statement. It avoids dollar quotes, which older versions of pgx misread (GO-2026-5004).
func doBlock(statements string) string {
	return "DO 'BEGIN " + strings.ReplaceAll(statements, "'", "''") + " END'"
}

// recipesScript returns the statements that add the recipes to an existing lock table.
func recipesScript(given string) string {
	table := unqualified(given)
	var columns []string
	for _, t := range routines.Tables(strings.ReplaceAll(routines.Template(schema), "UNLOGGED ", "")) {
		columns = append(columns, fmt.Sprintf("('%s', '%s')", table+t.Suffix, t.Columns))
	}
	return strings.NewReplacer(append(itemMacros(table),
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
		"{suffixes}", suffixes,
		"{version_marker}", versionMarker+strconv.Itoa(schemaVersion),
		"{server}", "date_part('epoch', pg_postmaster_start_time())",
		"{encoding}", "getdatabaseencoding()", // like a lease client's names, which the server does not convert
		"{clock}", clockToken,
		"{result}", "RETURNS TABLE (tag text, e "+table+"_entries, n bigint, s text)",
		// Plans are cached while the tables are tiny, and must still be good once they are large.
		"{settings}", "\nSET search_path FROM CURRENT SET lock_timeout = '5s'\n"+
			"SET enable_seqscan = off SET enable_bitmapscan = off SET plan_cache_mode = force_generic_plan SET jit = off",
		"{key_parameters}", "p_session text, p_space text, p_name bytea, p_revision bigint, p_id text",
		"{key}", "space = p_space AND name = p_name AND revision = p_revision AND id = p_id",
		"{listed_keys}", "json_to_recordset(p_keys::json) AS listed (i bigint, space text, name text, revision bigint, id text, quiet boolean)",
		"{lock_class}", "'"+table+"_entries'::regclass::oid::integer",
		"{session_lock}", "hashtextextended(p_session, 0)",
		"{alive}", "EXISTS (SELECT FROM "+table+"_sessions WHERE id = p_session AND expires_at > clock_timestamp())",
		"{missing_session}", `CASE WHEN r.session IS NULL OR (SELECT true FROM `+table+`_sessions WHERE id = r.session) THEN NULL ELSE r.session COLLATE "default" END`,
		"{require_read_committed}", "IF current_setting('transaction_isolation') <> 'read committed' THEN RAISE SQLSTATE '"+wrongIsolation+"'; END IF;",
	)...).Replace(template())
}

// hintChannel returns the NOTIFY channel for a table's hints. A payload is a hint, a space, and the topic in hexadecimal.
// The channel is the same however a client spells the table's name. Hints from another schema are harmless.
func hintChannel(table string) string {
	return channel(strings.ToLower(unqualified(table)) + "_changes")
}
