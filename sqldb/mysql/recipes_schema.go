package mysql

import (
	"embed"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/lockctl/lockctl/internal/text/lazyregexp"
	"github.com/lockctl/lockctl/internal/txstore"
	"github.com/lockctl/lockctl/recipes/driver"
	"github.com/lockctl/lockctl/sqldb/internal/routines"
)

// schema has the tables and procedures that implement txstore.Ops, in the order of their creation. Package routines
// describes the procedures' parameters and results, and macros defines the words in braces.
//
//go:embed schema/*.sql
var schema embed.FS

// These follow the table's name in the name of each procedure. MySQL cannot replace a procedure atomically, so each
// routines.Version has its own.
const (
	procedurePrefix = "_v2_"
	previousPrefix  = "_v1_"
)

// marker is the name of the row that shows that the lock table has been loaded. No lock's name has a control character.
const marker = "x'0172656369706573'" // "\x01recipes"

// delimiter ends each statement in the schema.
const delimiter = "//"

// fixedMode is the SQL mode of the procedures, which keep the mode in which they were created.
const fixedMode = "SET SESSION sql_mode = 'STRICT_ALL_TABLES,NO_ENGINE_SUBSTITUTION'"

// macros has pairs of a macro and its text, which may contain other macros.
var macros = []string{
	"{create}", "CREATE PROCEDURE /*!80029 IF NOT EXISTS */ /*M! IF NOT EXISTS */", // for MySQL and for MariaDB
	"{procedure}", "{create} {fn}",
	"{invoker}", "SQL SECURITY INVOKER",
	"{fn}", "{table}" + procedurePrefix,

	"{space}", "VARBINARY(32)",
	"{name}", "VARBINARY(" + strconv.Itoa(driver.MaxName+64) + ")", // also fits the end of a range
	"{id}", "VARBINARY(64)",
	"{hex_name}", "VARCHAR(1200) CHARACTER SET ascii",
	"{joint}", driver.JointLeasePrefix,
	"{tokens}", strconv.Itoa(driver.JointTokens),
	"{max_ahead}", strconv.Itoa(txstore.MaxAhead),
	"{max_logged_value}", strconv.Itoa(txstore.MaxLoggedValue),
	"{clock}", clockToken,
	"{marker}", marker,
	"{server}", "CONCAT(@@server_id, ' ', @@hostname)",
	"{epoch}", "TIMESTAMP '1970-01-01 00:00:00.000000'",
	"{recent}", "ABS(v_now - logged) < 30000000", // the clock may have been set back

	// Lock wait timeouts, in seconds. MySQL allows no less than 1.
	"{short_wait}", "1",
	"{renewal_wait}", "2",
	"{long_wait}", "5",
	"{timeout}", strconv.Itoa(lockWaitTimeout),
	// Exits the block after a timeout, unless the server has rolled back the whole transaction.
	"{tolerate_timeout}", "DECLARE EXIT HANDLER FOR {timeout} IF @@innodb_rollback_on_timeout THEN RESIGNAL; END IF",

	// Transactions do not depend on the session's settings, and restore the one that they change.
	"{commit}", "COMMIT AND NO CHAIN NO RELEASE",
	"{rollback}", "ROLLBACK AND NO CHAIN NO RELEASE",
	"{restore}", "SET SESSION innodb_lock_wait_timeout = v_timeout",
	"{start_read}", "SET TRANSACTION ISOLATION LEVEL REPEATABLE READ; START TRANSACTION READ ONLY",
	"{next_snapshot}", "{commit}; {start_read}",
	"{begin_read}", "DECLARE EXIT HANDLER FOR SQLEXCEPTION BEGIN {rollback}; RESIGNAL; END;\n\t{start_read}",
	"{start_write}", "SET v_revision = NULL; SET SESSION innodb_lock_wait_timeout = {long_wait}; " +
		"SET TRANSACTION ISOLATION LEVEL READ COMMITTED; START TRANSACTION",
	"{begin_write}", "DECLARE EXIT HANDLER FOR SQLEXCEPTION BEGIN {rollback}; {restore}; RESIGNAL; END;\n\t{start_write}",
	"{save}", "IF v_revision IS NOT NULL THEN UPDATE {table}_revision SET revision = v_revision WHERE id = 1; END IF; {commit}",
	"{end_write}", "{save}; {restore}",
	// The variables of a read or write. v_revision is the last revision taken, or NULL until the counter is locked.
	"{reader}", "DECLARE v_now BIGINT DEFAULT {clock}",
	"{writer}", "DECLARE v_revision BIGINT; DECLARE v_timeout INT DEFAULT @@SESSION.innodb_lock_wait_timeout",

	"{key_parameters}", "p_session {id}, p_space {space}, p_name {name}, p_revision BIGINT, p_id {id}",
	"{scope_parameters}", "p_space {space}, p_from {name}, p_to {name}",
	"{key}", "space = p_space AND name = p_name AND revision = p_revision AND id = p_id",
	"{register}", "space = p_space AND name = p_name AND revision = 0",
	"{loaded}", "space = 'loaded' AND name = x'ffff' AND revision = 0",
	"{names}", "name >= p_from AND name < p_to",
	"{columns}", "space, name, revision, id, version, token, session, lease, value, created",
	"{last_entry}", "{table}_entries FORCE INDEX (PRIMARY) WHERE space = p_space AND name = p_name ORDER BY revision DESC LIMIT 1",
	"{missing_session}", "IF(e.session = '' OR EXISTS (SELECT 1 FROM {table}_sessions s WHERE s.id = e.session), NULL, e.session)",
	"{select_entries}", "SELECT 'entry' AS tag, {columns}, {missing_session} AS text FROM {table}_entries e FORCE INDEX (PRIMARY)",
	// Afterward, ROW_COUNT() is 0 for a late or duplicated request.
	"{advance_lane}", `INSERT INTO {table}_lanes VALUES (p_session, p_lane, 0) ON DUPLICATE KEY UPDATE lane = lane;
	IF ROW_COUNT() > 0 THEN {require_lanes}; END IF;
	UPDATE {table}_lanes SET latest = p_sequence WHERE session = p_session AND lane = p_lane AND latest < p_sequence`,
	"{lock_session}", "SELECT expires INTO v_expires FROM {table}_sessions WHERE id = p_session FOR UPDATE",
	"{share_session}", "SELECT expires INTO v_expires FROM {table}_sessions WHERE id = p_session LOCK IN SHARE MODE",
	"{check_unguarded}", "SELECT TRUE INTO v_unguarded FROM {table} FORCE INDEX (holder) WHERE name = p_name LIMIT 1 FOR UPDATE SKIP LOCKED",
	"{check_alive}", "SELECT TRUE INTO v_alive FROM {table}_sessions WHERE id = p_session AND expires > {clock}",
	// An UPDATE cannot change an indexed column: if it times out on a gap lock, MariaDB skips every handler.
	"{upsert_lease}", "INSERT INTO {table} (name, id, token, locked_by, locked_at, expires_at) " +
		"VALUES (p_name, '', {clock}, '', UTC_TIMESTAMP(6), UTC_TIMESTAMP(6)) ON DUPLICATE KEY UPDATE",
	"{add_member}", "INSERT INTO {table}_members VALUES (p_name, p_id, p_session, io_lease) ON DUPLICATE KEY UPDATE lease = io_lease",
	"{missing}", "SIGNAL SQLSTATE '42S02' SET MYSQL_ERRNO = " + strconv.Itoa(noSuchTable) + ", MESSAGE_TEXT =",
	"{no_counter}", "{missing} 'the revision table is empty'",
	"{require_leases}", requireLoaded("{table}", "{is_lock_table}", "name = {marker}"),
	"{require_entries}", requireLoaded("{table}_entries", "{is_entries_table}", "{loaded}"),
	"{require_lanes}", requireLoaded("{table}_lanes", "{is_lanes_table}", "session = '' AND lane = 0"),
	"{declare_listed}", "DECLARE k_index, k_revision BIGINT; DECLARE k_space {space}; DECLARE k_name {name}; DECLARE k_id {id}",
	"{listed_cursor}", `DECLARE listed CURSOR FOR SELECT i, space, UNHEX(name), revision, id FROM JSON_TABLE(CONVERT(p_keys USING utf8mb4), '$[*]' COLUMNS (
		i INT PATH '$.i', space VARCHAR(32) PATH '$.space', name {hex_name} PATH '$.name',
		revision BIGINT PATH '$.revision', id VARCHAR(64) PATH '$.id')) AS listed_keys`,
}

// notLoaded is the error message of requireLoaded.
const notLoaded = "the rows have not been restored yet"

// requireLoaded returns a statement that fails if a new table lacks its permanent row. A restore creates an empty table just
// before it loads the rows, and would stop at one that a client has inserted. An older table was emptied on purpose, or comes
// from a dump of version 1.
func requireLoaded(table, inCatalog, row string) string {
	return fmt.Sprintf(`BEGIN DECLARE v_loaded, v_new BOOLEAN DEFAULT FALSE;
		SELECT TRUE INTO v_loaded FROM %s WHERE %s;
		IF NOT v_loaded THEN
			SELECT ABS(TIMESTAMPDIFF(SECOND, create_time, NOW())) < 3 INTO v_new FROM information_schema.tables WHERE %s;
			IF v_new THEN {missing} '%s'; END IF;
		END IF;
	END`, table, row, inCatalog, notLoaded)
}

// The macros that have arguments.
var (
	// {fail TAG} rolls back a write, and returns the tag.
	failMacro = lazyregexp.New(`\{fail ([^}]+)\}`)
	// {fetch CURSOR INTO VARIABLES OR LEAVE LOOP} confines its handler to the FETCH, because SELECT raises the same condition.
	fetchMacro = lazyregexp.New(`\{fetch ([^}]+) OR LEAVE (\w+)\}`)
)

// expand replaces the macros in text.
func expand(text, table string) string { return expandAs(text, table, table) }

// expandAs is like expand, but spells the lock table itself as given, because its name may be a reserved word.
func expandAs(text, table, spelled string) string {
	text = failMacro().ReplaceAllString(text, "{rollback}; {restore}; SELECT $1 AS tag; LEAVE body")
	text = fetchMacro().ReplaceAllString(text, "BEGIN DECLARE v_done BOOLEAN; DECLARE CONTINUE HANDLER FOR NOT FOUND SET v_done = TRUE; "+
		"FETCH $1; IF v_done THEN LEAVE $2; END IF; END")
	replacer := strings.NewReplacer(slices.Concat(macros, itemMacros, []string{
		"{table}_", table + "_", "{table}", spelled, "{is_lock_table}", isTable(table), "{is_entries_table}", isTable(table + "_entries"),
		"{is_lanes_table}", isTable(table + "_lanes"),
	})...)
	for before := ""; text != before; {
		before, text = text, replacer.Replace(expandItemFunctions(text))
	}
	return text
}

// RecipesDDL returns a script for the mysql or mariadb shell that creates what [Migrate] creates for the given
// table name, which must be valid as Options.Table: the lock table, seven more tables and stored procedures, all named after
// the lock table. The script upgrades an earlier version, and is safe to run again. MySQL before 8.0.29 then needs the
// shell's --force option, because it reports each procedure that exists.
func RecipesDDL(table string) string {
	return fixedMode + ";\n\n" + stopIfTaken(table) + DDL(table) + ";\n\n" +
		strings.Join(ensureKey(table, "held", heldKey), ";\n") + ";\n\n" +
		strings.Join(ensureKey(table, "holder", holderKey), ";\n") + ";\n\n" +
		"DELIMITER " + delimiter + "\n\n" + recipesScript(table) + "\nDELIMITER ;\n"
}

// findTaken returns a query for the name of an unrelated table that has the name of a needed one.
func findTaken(table string) string {
	var queries []string
	for _, t := range routines.Tables(routines.Template(schema)) {
		queries = append(queries, fmt.Sprintf("SELECT '%s' FROM information_schema.columns WHERE %s\n"+
			"\tHAVING GROUP_CONCAT(column_name ORDER BY ordinal_position) <> '%s'", table+t.Suffix, isTable(table+t.Suffix), t.Columns))
	}
	return strings.Join(queries, "\nUNION ALL ")
}

// stopIfTaken returns statements that fail if findTaken finds a table. SIGNAL cannot be conditional outside a procedure.
func stopIfTaken(table string) string {
	return "-- Stop if something else has the name of one of the following tables.\n" +
		"SET @lockctl_ddl = COALESCE(CONCAT('DO `', (" + findTaken(table) + "\nLIMIT 1), ' is not a table of lockctl`'), 'DO 0');\n" +
		"PREPARE lockctl_ddl FROM @lockctl_ddl;\nEXECUTE lockctl_ddl;\n\n"
}

// ensureKey returns the statements that add an index to an older table. MySQL has no ADD KEY IF NOT EXISTS.
func ensureKey(table, key, definition string) []string {
	return []string{
		briefLockWait,
		fmt.Sprintf("SET @lockctl_ddl = IF(EXISTS (%s), 'DO 0', 'ALTER TABLE %s ADD KEY %s')", hasKey(key)(table), table, definition),
		"PREPARE lockctl_ddl FROM @lockctl_ddl",
		"EXECUTE lockctl_ddl",
		"SET SESSION lock_wait_timeout = DEFAULT",
	}
}

// recipesScript returns the statements that add the recipes to an existing lock table. Each ends with the delimiter.
func recipesScript(table string) string {
	template := routines.Template(schema)
	var grants, forwarders []string
	for _, t := range routines.Tables(template) {
		grant := "CALL {fn}try_grant(CONCAT('GRANT ', v_rights, ' ON {table}" + t.Suffix + " TO ', v_grantee));"
		if t.Suffix != "_staged" { // an upgrade adds that table, and the users of the entries need it
			grant = "IF p_new THEN " + grant + " END IF;"
		}
		grants = append(grants, grant)
	}
	grant := func(procedure string) {
		grants = append(grants, "CALL {fn}try_grant(CONCAT('GRANT EXECUTE ON PROCEDURE "+procedure+" TO ', v_grantee));")
	}
	for _, m := range procedureHeader().FindAllStringSubmatch(template, -1) {
		name, parameters := m[1], expand(m[2], table)
		grant("{fn}" + name)
		if slices.Contains(strings.Fields(previousEntryPoints), name) {
			grant("{table}" + previousPrefix + name)
			forwarders = append(forwarders, fmt.Sprintf("{create} {table}%s%s(%s) {invoker}\nCALL {fn}%[2]s(%[4]s)%s",
				previousPrefix, name, parameters, strings.Join(parameterName().FindAllString(parameters, -1), ", "), delimiter))
		}
	}
	template = strings.NewReplacer("{grants}", strings.Join(grants, "\n\t\t"), "{forwarders}", strings.Join(forwarders, "\n"),
		"{ensure_item_index}", strings.Join(ensureKey(table+"_entries", itemIndex, itemIndexKey+", LOCK = NONE"), delimiter+"\n")).Replace(template)
	// A procedure runs in its own database. If its body named that database, a restored copy would use the original's tables.
	if _, name, qualified := strings.Cut(table, "."); qualified {
		template = procedureBody().ReplaceAllStringFunc(template, func(body string) string { return expandAs(body, name, "`"+name+"`") })
	}
	return expand(template, table)
}

// previousEntryPoints lists the procedures that clients of the previous version call.
const previousEntryPoints = "open renew end enter locate join update leave complete swap delete get read count probe changes prune"

var (
	procedureHeader = lazyregexp.New(`\{procedure\}(\w+)\(([^)]*)\)`)
	procedureBody   = lazyregexp.New(`(?s)\{invoker\}.*?` + delimiter + `\n`)
	parameterName   = lazyregexp.New(`\bp_\w+`)
)

// recipesStatements returns the statements that follow MigrateLeases. DDL is not transactional, so each statement tolerates
// the results of a concurrent or interrupted run.
func recipesStatements(table string) []string {
	script := strings.Split(strings.TrimSuffix(recipesScript(table), delimiter+"\n"), delimiter+"\n")
	return slices.Concat([]string{fixedMode, "SET SESSION autocommit = 1"}, ensureKey(table, "holder", holderKey), script)
}
