package mysql

import (
	"context"
	"database/sql"
	"fmt"
	"strconv"

	"github.com/lockctl/lockctl/internal/text/lazyregexp"
	"github.com/lockctl/lockctl/sqldb/internal/routines"
)

// schema/5_item_order.sql describes how work items are indexed.

// recipeOps implements txstore.Ops and txstore.Publisher.
type recipeOps struct {
	*routines.Ops
	routines.Items
	enqueueOps
}

func newRecipeOps(ops *routines.Ops, db *sql.DB, owned bool, table string) recipeOps {
	return recipeOps{ops, routines.Items{Base: ops, Missing: neverStarted, IndexRemedy: itemIndexRemedy}, enqueueOps{ops, db, owned, table}}
}

const (
	itemIndex       = "by_version"
	itemIndexKey    = itemIndex + " (space, version, updates)"
	itemIndexRemedy = `as the owner of the tables, call Migrate, or run the SQL that "lockctl schema" prints`
)

// itemMacros is like macros, for work items.
var itemMacros = []string{
	"{staged}", "{table}_staged FORCE INDEX (by_queue) WHERE queue = p_queue",
	"{inaccessible}", fmt.Sprintf("%d, %d", noSuchTable, deniedCommand),
	"{item_index}", itemIndexKey,
	"{no_index}", strconv.Itoa(noSuchIndex),
	"{sort_batch}", "250", // other writes wait for a batch
	"{max_stale}", "1000",
	"{field_type}", "VARCHAR(40) CHARACTER SET latin1 COLLATE latin1_bin", // accepts every byte; REGEXP rejects binary strings
	"{json_elements}", "MEDIUMTEXT CHARACTER SET utf8mb4", // each follows a comma
	"{begin_item_read}", "DECLARE EXIT HANDLER FOR {no_index} BEGIN {rollback}; SELECT 'unindexed' AS tag; END;\n\t{begin_read}; {require_entries}",

	// The bounds between the keys of p_queue, in order. The items from v_waiting to v_delayed are due at p_now.
	"{declare_lists}", `DECLARE v_dead {id} DEFAULT {hash p_queue};
	DECLARE v_ready {id} DEFAULT CONCAT(v_dead, 'r');
	DECLARE v_waiting {id} DEFAULT CONCAT(v_dead, 'w');
	DECLARE v_delayed {id} DEFAULT CONCAT(v_waiting, {hex GREATEST(p_now + 1, 0)});
	DECLARE v_end {id} DEFAULT CONCAT(v_dead, 'x')`,

	"{in_queue}", "name >= CONCAT(p_queue, x'00') AND name < CONCAT(p_queue, x'01')",
	"{pause}", "{table}_entries WHERE space = 'claim' AND name = CONCAT(p_queue, x'00') AND revision = 0",
	"{claims}", "{table}_entries FORCE INDEX (PRIMARY) WHERE space = 'claim' AND {in_queue} AND revision > 0",
	"{item_of_k}", "{table}_entries e FORCE INDEX (PRIMARY) ON e.space = 'item' AND e.name = k.name AND e.revision = 0",
	// The optimizer could turn NOT EXISTS into a join that reads every item.
	"{unclaimed}", "((SELECT 1 FROM {table}_entries c FORCE INDEX (PRIMARY) WHERE c.space = 'claim' AND c.name = e.name LIMIT 1) IS NULL)",

	"{read_watermark}", "SELECT updates INTO v_watermark FROM {table}_entries WHERE {loaded}",
	"{stale_items}", "{table}_entries FORCE INDEX (" + itemIndex + ") WHERE space = 'item' AND version > v_watermark AND updates <> version",
	"{listed_stale}", `(SELECT UNHEX(name) AS name, CAST(old_id AS BINARY) AS old_id, CAST(id AS BINARY) AS id
		FROM JSON_TABLE({array v_stale}, '$[*]' COLUMNS (name {hex_name} PATH '$[0]', old_id VARCHAR(64) CHARACTER SET ascii PATH '$[1]',
			id VARCHAR(64) CHARACTER SET ascii PATH '$[2]')) AS stale LIMIT {max_stale}) AS e`,

	"{listed_items}", `(SELECT i, UNHEX(name) AS name, size, SUBSTRING(p_values, start, size) AS value
		FROM JSON_TABLE(CONVERT(p_items USING utf8mb4), '$[*]' COLUMNS (i FOR ORDINALITY, name {hex_name} PATH '$.name',
			start INT PATH '$.start', size INT PATH '$.size')) AS listed) AS k`,

	"{on_page}", "NOT (id = v_key AND STRCMP(name, v_name) <= 0) AND (p_state = 'dead' OR {unclaimed})",
	"{page_columns}", `'item' AS tag, k.name, e.version, e.created, CONCAT(k.id, ' ', HEX(k.name)) AS text,
			IF(p_headers AND {header e.value} <> '', CONCAT({header e.value}, ',"value":null}'), e.value) AS value`,
}

// itemFunctions has the macros of the form {NAME ARGUMENT}. Creating stored functions can require SUPER.
var itemFunctions = map[string]string{
	"item":  "space = 'item' AND name = %s AND revision = 0",
	"hash":  "LEFT(SHA2(%s, 256), 31)",
	"hex":   "LPAD(HEX(%s), 16, '0')",
	"array": "CONCAT('[', SUBSTRING(%s, 2), ']')",
	// The fields before an item's payload, or '' if its layout is unusual; see dispatch.Header.
	"header": `IF(LEFT(%[1]s, 10) = '{"write":"', LEFT(%[1]s, INSTR(%[1]s, ',"value":') - 1), '')`,
	// The start of a field in v_header, or ''.
	"field": `SUBSTRING_INDEX(SUBSTRING(SUBSTRING(v_header, INSTR(v_header, ',"%[1]s":')), LENGTH(',"%[1]s":') + 1, 40), ',', 1)`,
}

var (
	itemFunction = lazyregexp.New(`\{(item|hash|hex|array|header|field) ([^}]+)\}`)
	// {keys LOW HIGH} selects the items in a half-open range of keys.
	keysMacro = lazyregexp.New(`\{keys (\w+) (\w+)\}`)
)

// expandItemFunctions replaces the macros for work items that have arguments.
func expandItemFunctions(text string) string {
	text = keysMacro().ReplaceAllString(text, "{table}_entries e FORCE INDEX (by_session) WHERE session = '' AND id >= $1 AND id < $2")
	return itemFunction().ReplaceAllStringFunc(text, func(macro string) string {
		m := itemFunction().FindStringSubmatch(macro)
		return fmt.Sprintf(itemFunctions[m[1]], m[2])
	})
}

// sortOldItems indexes the items that version 1 wrote, in short transactions. Workers would otherwise do so.
func sortOldItems(ctx context.Context, conn *sql.Conn, table string) error {
	for more := true; more; {
		err := callProcedure(ctx, conn, table+procedurePrefix+"repair", nil, func(rows *sql.Rows) error {
			if more = rows.Next(); more {
				return rows.Scan(&more)
			}
			return rows.Err()
		})
		if err != nil {
			return fmt.Errorf("index the work items in %s_entries: %w", table, err)
		}
	}
	return nil
}
