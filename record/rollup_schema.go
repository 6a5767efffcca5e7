package record

import (
	"context"
	"database/sql"
	"fmt"
	"slices"

	"github.com/lockctl/lockctl/internal/database/publication"
)

// rollupTableNames lists the tables of rollupSchema for messages.
const rollupTableNames = "lockctl_segments, lockctl_rollups, lockctl_changes and lockctl_rollup_state"

// rollupSchema creates the rollup tables. It empties existing ones, because they have missed changes if a trigger was
// missing.
var rollupSchema = []string{
	`CREATE TABLE IF NOT EXISTS lockctl_segments (
	start bigint PRIMARY KEY,
	stop  bigint NOT NULL,
	holds bigint NOT NULL,
	bytes bigint NOT NULL -- the approximate size of its rollups
){table}`,
	`CREATE TABLE IF NOT EXISTS lockctl_rollups (
	id         {serial},
	start      bigint NOT NULL, -- of the segment
	holds      bigint NOT NULL,
	first_end  bigint NOT NULL,
	last_end   bigint NOT NULL,
	first_name {bytes} NOT NULL,
	last_name  {bytes} NOT NULL,
	summary    {bytes} NOT NULL,
	details    {bytes} NOT NULL
)`,
	`CREATE INDEX IF NOT EXISTS lockctl_rollups_start ON lockctl_rollups (start)`,
	// Each change has its own row, so that a builder cannot delete a change that it has not seen.
	`CREATE TABLE IF NOT EXISTS lockctl_changes (id {serial}, since bigint NOT NULL)`,
	`CREATE INDEX IF NOT EXISTS lockctl_changes_since ON lockctl_changes (since)`,
	// The generation increases whenever the segments change, so that concurrent builders detect each other.
	`CREATE TABLE IF NOT EXISTS lockctl_rollup_state (name text PRIMARY KEY, value bigint NOT NULL){table}`,
	fmt.Sprintf(`INSERT INTO lockctl_rollup_state (name, value) VALUES ('horizon', %d), ('generation', 0) ON CONFLICT DO NOTHING`, unknownTime),
	nextGeneration,
	`DELETE FROM lockctl_segments`,
	`DELETE FROM lockctl_rollups`,
	`DELETE FROM lockctl_changes`,
}

const nextGeneration = `UPDATE lockctl_rollup_state SET value = value + 1 WHERE name = 'generation'`

// rollupTriggers creates the triggers that log changes. No release updates the column since.
var rollupTriggers = map[Dialect][]string{
	SQLite: slices.Concat(sqliteTrigger("insert", "new"), sqliteTrigger("update", "new"), sqliteTrigger("delete", "old")),
	PostgreSQL: slices.Concat(
		[]string{
			// The blobs are already compact, so compressing them would only cost time.
			`ALTER TABLE lockctl_rollups ALTER summary SET STORAGE EXTERNAL, ALTER details SET STORAGE EXTERNAL`,
			logChanges,
			`REVOKE ALL ON FUNCTION lockctl_log_changes() FROM PUBLIC`,
		},
		postgresTrigger("insert", "REFERENCING NEW TABLE AS changed"), postgresTrigger("update", "REFERENCING NEW TABLE AS changed"),
		postgresTrigger("delete", "REFERENCING OLD TABLE AS changed"), postgresTrigger("truncate", "")),
}

// logChanges runs with the privileges of its owner, because a writer may have none on the rollup tables. It looks up
// the schema at run time, so that renaming the schema does not break writers. It refuses other users' tables, because a
// user who may execute it could otherwise make it run that user's code.
const logChanges = `CREATE OR REPLACE FUNCTION lockctl_log_changes() RETURNS trigger
LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS '
DECLARE
	horizon bigint;
BEGIN
	IF NOT EXISTS (SELECT FROM pg_class c, pg_trigger t, pg_proc p
		WHERE c.oid = TG_RELID AND t.tgrelid = c.oid AND t.tgname = TG_NAME AND p.oid = t.tgfoid
			AND (c.relowner = p.proowner OR c.relnamespace = p.pronamespace AND c.relname = ''lockctl_holds'')) THEN
		RAISE insufficient_privilege USING MESSAGE = ''lockctl_log_changes is only for the table lockctl_holds'';
	END IF;
	PERFORM set_config(''search_path'', quote_ident(TG_TABLE_SCHEMA) || '', pg_temp'', true);
	IF TG_OP = ''TRUNCATE'' THEN
		UPDATE lockctl_rollup_state SET value = value + 1 WHERE name = ''generation'';
		DELETE FROM lockctl_segments;
		DELETE FROM lockctl_rollups;
	ELSIF EXISTS (SELECT FROM changed) THEN
		SELECT value INTO horizon FROM lockctl_rollup_state WHERE name = ''horizon'' FOR SHARE;
		INSERT INTO lockctl_changes (since) SELECT DISTINCT since FROM changed WHERE since < horizon;
	END IF;
	RETURN NULL;
END'`

func sqliteTrigger(event, row string) []string {
	return []string{
		"DROP TRIGGER IF EXISTS lockctl_log_" + event,
		fmt.Sprintf(`CREATE TRIGGER lockctl_log_%[1]s AFTER %[1]s ON lockctl_holds
WHEN %[2]s.since < (SELECT value FROM lockctl_rollup_state WHERE name = 'horizon')
BEGIN INSERT INTO lockctl_changes (since) VALUES (%[2]s.since); END`, event, row),
	}
}

func postgresTrigger(event, referencing string) []string {
	return []string{
		"DROP TRIGGER IF EXISTS lockctl_log_" + event + " ON lockctl_holds",
		fmt.Sprintf("CREATE TRIGGER lockctl_log_%[1]s AFTER %[1]s ON lockctl_holds %s FOR EACH STATEMENT EXECUTE FUNCTION lockctl_log_changes()", event, referencing),
	}
}

// A rollupStatus describes what a login can do with the rollups.
type rollupStatus struct {
	installed          bool // all tables and triggers exist
	readable, writable bool // false unless installed
}

var selectRollupStatus = map[Dialect]string{
	SQLite: `SELECT count(*) = 7, 1, 1 FROM sqlite_master
WHERE name IN ('lockctl_segments', 'lockctl_rollups', 'lockctl_changes', 'lockctl_rollup_state')
	OR tbl_name = 'lockctl_holds' AND name IN ('lockctl_log_insert', 'lockctl_log_update', 'lockctl_log_delete')`,
	PostgreSQL: `SELECT
	count(*) = 4 AND 4 = (SELECT count(*) FROM pg_catalog.pg_trigger WHERE tgrelid = to_regclass('lockctl_holds') AND tgenabled <> 'D'
		AND tgname IN ('lockctl_log_insert', 'lockctl_log_update', 'lockctl_log_delete', 'lockctl_log_truncate')),
	COALESCE(bool_and(has_table_privilege(oid, 'SELECT')), false),
	COALESCE(bool_and(has_table_privilege(oid, 'INSERT') AND has_table_privilege(oid, 'UPDATE') AND has_table_privilege(oid, 'DELETE')), false)
FROM pg_catalog.pg_class
WHERE oid IN (to_regclass('lockctl_segments'), to_regclass('lockctl_rollups'), to_regclass('lockctl_changes'), to_regclass('lockctl_rollup_state'))
	AND relnamespace = (SELECT relnamespace FROM pg_catalog.pg_class WHERE oid = to_regclass('lockctl_holds'))`,
}

func checkRollups(ctx context.Context, db reader) (s rollupStatus, err error) {
	err = db.row(ctx, selectRollupStatus[db.dialect], nil, &s.installed, &s.readable, &s.writable)
	s.readable = s.readable && s.installed
	s.writable = s.writable && s.readable
	return s, err
}

// prepareNewTables serializes migrations on PostgreSQL, and places new tables beside the holds, which may not be in the
// first schema of the search path.
const prepareNewTables = "SELECT pg_advisory_xact_lock(" + migrationLock + `), set_config('search_path', CAST(CAST(relnamespace AS regnamespace) AS text), true)
FROM pg_catalog.pg_class WHERE oid = CAST('lockctl_holds' AS regclass)`

// installRollups creates the rollup tables and triggers, unless they all exist.
func installRollups(ctx context.Context, db *sql.DB, d Dialect, ifPublished publication.Refusal) error {
	return updateRollups(ctx, db, d, func(tx *sql.Tx) error {
		var mayPublish bool // the tables are new, and in PostgreSQL
		if d == PostgreSQL {
			if _, err := tx.ExecContext(ctx, prepareNewTables); err != nil {
				return err
			}
			if err := tx.QueryRowContext(ctx, "SELECT to_regclass('lockctl_rollups') IS NULL").Scan(&mayPublish); err != nil {
				return err
			}
		}
		if status, err := checkRollups(ctx, reader{tx, d}); err != nil || status.installed {
			return err
		}
		for _, statement := range slices.Concat(rollupSchema, rollupTriggers[d]) {
			if _, err := tx.ExecContext(ctx, d.expand(statement)); err != nil {
				return err
			}
		}
		if !mayPublish {
			return nil
		}
		return publication.Policy{Refuse: ifPublished, Remedy: copyTablesRemedy}.Check(ctx, tx, "lockctl_rollups")
	})
}

// updateRollups runs a write transaction that waits only briefly for locks, because recording waits for it in turn.
func updateRollups(ctx context.Context, db *sql.DB, d Dialect, update func(*sql.Tx) error) error {
	var options sql.TxOptions
	if d == PostgreSQL {
		options.Isolation = sql.LevelReadCommitted
	}
	tx, err := db.BeginTx(ctx, &options)
	if err != nil {
		return err
	}
	defer func() { _ = tx.Rollback() }() // no-op after Commit
	if d == PostgreSQL {
		if _, err := tx.ExecContext(ctx, "SET LOCAL lock_timeout = '2s'"); err != nil {
			return err
		}
	}
	if err := checkVersion(ctx, tx); err != nil {
		return err
	}
	if err := update(tx); err != nil {
		return err
	}
	return tx.Commit()
}
