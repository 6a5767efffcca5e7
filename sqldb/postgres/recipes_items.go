package postgres

import (
	"context"
	"database/sql"
	"fmt"
	"time"

	"github.com/lockctl/lockctl/internal/concurrency/retry"
	"github.com/lockctl/lockctl/sqldb/internal/routines"
)

// schema/5_item_order.sql describes the index of work items.

// recipeOps has every optional operation.
type recipeOps struct {
	routines.CombiningOps
	routines.Items
	enqueueOps
}

func newRecipeOps(ops *routines.Ops, db *sql.DB, owned bool, table string) recipeOps {
	missing := func(err error) bool { return sqlState(err) == "42883" }
	return recipeOps{
		routines.CombiningOps{Ops: ops},
		routines.Items{Base: ops, Missing: missing, IndexRemedy: itemIndexRemedy(table), CanSwap: true, AckAndTake: new(routines.Optional)},
		enqueueOps{ops, db, owned, table},
	}
}

// isItem is the index's predicate. Unlike "=", this operator cannot use the primary key, so each query has only one
// possible index, whatever the statistics were when its plan was cached.
const isItem = "space IS NOT DISTINCT FROM 'item'"

// itemIndex returns what follows CREATE INDEX.
func itemIndex(table string) string {
	return fmt.Sprintf(`%s_by_order ON %s_entries (lease COLLATE "C", updates, token) WHERE %s`, unqualified(table), table, isItem)
}

// hasItemIndex returns a condition that is true if the index is usable.
func hasItemIndex(table string) string {
	return "EXISTS (SELECT FROM pg_index WHERE indexrelid = to_regclass('" + table + "_by_order') AND indisvalid)"
}

func itemIndexRemedy(table string) string {
	return `as the owner of the tables, call Migrate, or run the SQL that "lockctl schema" prints, which creates ` +
		table + "_by_order or shows how to"
}

// itemMacros returns the names and replacements of the macros for work items.
func itemMacros(table string) []string {
	entries := table + "_entries"
	return []string{
		"{item_index}", itemIndex(table),
		"{has_item_index}", hasItemIndex(table),
		"{ordered}", "(" + table + functionPrefix + "stripe(NULL) IS NOT NULL AND " + hasItemIndex(table) + ")",
		"{sort_batch}", "500", // a full batch locks every name, so it must be brief
		"{list}", entries + " r WHERE " + isItem + ` AND lease COLLATE "C"`,
		// The planner cannot turn these two lookups into joins that scan a whole space.
		"{item_of_k}", "LATERAL (SELECT ctid, name, version, lease, updates, value, created_at FROM " + entries +
			" WHERE space = 'item' AND name = k.name AND revision = 0 OFFSET 0)",
		"{unclaimed}", "(NOT EXISTS (SELECT FROM " + entries + " WHERE space = 'claim' AND name = r.name OFFSET 0))",
		"{pause}", entries + ` WHERE space = 'claim' AND name = p_queue || '\x00'::bytea AND revision = 0`,
		"{claims}", entries + ` WHERE space = 'claim' AND name > p_queue || '\x00'::bytea AND name < p_queue || '\x01'::bytea`,
		"{taken_result}", "RETURNS TABLE (tag text, name bytea, revision bigint, id text, version bigint, value bytea, created bigint)",
	}
}

// swapItemsStatement returns the query for "swap_items", which calls the function swap for each item and therefore needs no
// function of its own. It first locks all names in their usual order. Each step of the recursion is one swap, and blocked has the
// same meaning as in batch.InOrder. OFFSET 0 keeps the planner from calling swap before it has checked that.
func swapItemsStatement(table string) string {
	return fmt.Sprintf(`WITH RECURSIVE list AS (
	SELECT $1::text::jsonb AS swaps, set_config('lock_timeout', '5s', true) OFFSET 0 -- as the functions for clients do
), steps (i, tag, blocked) AS (
	SELECT 0, '', false FROM list, %[1]slock_all(ARRAY(SELECT decode(k->>'name', 'hex') FROM jsonb_array_elements(swaps) k))
	UNION ALL
	SELECT i + 1, s.tag, blocked OR s.tag <> 'written' AND k->>'old' <> '0'
	FROM (
		SELECT i, blocked, swaps->i AS k FROM steps, list
		WHERE i < jsonb_array_length(swaps) AND (NOT blocked OR (swaps->i->>'in_place')::boolean) OFFSET 0
	) due, %[1]sswap('item', decode(k->>'name', 'hex'), (k->>'old')::bigint,
		substring($2::bytea FROM (k->>'start')::integer FOR (k->>'size')::integer), $3::boolean) s
)
SELECT CASE tag WHEN 'written' THEN tag ELSE 'mismatch' END AS tag FROM (SELECT tag FROM steps WHERE i > 0 ORDER BY i) handled`, table+functionPrefix)
}

// buildItemIndex creates the index, unless it is usable, without blocking clients. It waits for older transactions.
func buildItemIndex(ctx context.Context, db *sql.DB, table string) error {
	const duplicate, deadlock, attempts = "42P07", "40P01", 5
	query := fmt.Sprintf(`SELECT %[2]s, to_regclass('%[1]s_by_order') IS NOT NULL, EXISTS (
	SELECT FROM pg_locks JOIN pg_stat_progress_create_index USING (pid)
	WHERE datname = current_database() AND relation = '%[1]s_entries'::regclass)`, table, hasItemIndex(table))
	for failures, abandoned := 0, false; ; {
		var valid, exists, building bool
		err := db.QueryRowContext(ctx, query).Scan(&valid, &exists, &building)
		switch {
		case err != nil, valid:
			return err
		case building, exists && !abandoned: // check twice, because another build may have finished during the query
			err = retry.Sleep(ctx, 100*time.Millisecond)
		case exists:
			_, err = db.ExecContext(ctx, "DROP INDEX CONCURRENTLY IF EXISTS "+table+"_by_order")
		default:
			_, err = db.ExecContext(ctx, "CREATE INDEX CONCURRENTLY "+itemIndex(table))
		}
		abandoned = exists && !building
		if err == nil {
			continue
		}
		failures++
		if failures == attempts || sqlState(err) != duplicate && sqlState(err) != deadlock { // of concurrent calls
			return fmt.Errorf("create the index %s_by_order: %w", table, err)
		}
	}
}

// sortOldItems indexes the items that were written before an upgrade, in short transactions. Workers would otherwise do so.
func sortOldItems(ctx context.Context, db *sql.DB, table string) error {
	conn, err := db.Conn(ctx)
	if err != nil {
		return err
	}
	defer func() { _ = conn.Close() }() // fails if the connection is broken
	c := &caller{table: table}
	for more := true; more; {
		err := c.call(ctx, conn, "repair", nil, func(rows *sql.Rows) error {
			for rows.Next() {
				if err := rows.Scan(&more); err != nil {
					return err
				}
			}
			return rows.Err()
		})
		if err != nil {
			return fmt.Errorf("index the work items in %s_entries: %w", table, err)
		}
	}
	return nil
}
