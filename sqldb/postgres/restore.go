package postgres

import (
	"context"
	"database/sql"
	"errors"
	"fmt"

	"github.com/lockctl/lockctl/sqldb"
)

// errRestoring means that missing objects are about to return. Creating them would make the restore fail halfway.
var errRestoring = errors.New("the database is being restored")

// The signs of a restore. Any restore, including one with psql, drops the indexes first and creates them after the rows.
// The table of entries has two unique ones.
const (
	restoreConnected = "SELECT 1 FROM pg_stat_activity WHERE datname = current_database() AND application_name = 'pg_restore'"
	entriesUnindexed = `SELECT 1 FROM pg_attribute WHERE attrelid = to_regclass($1::text || '_entries') AND attname = 'lease'
	AND 2 > (SELECT count(*) FROM pg_index WHERE indrelid = attrelid AND indisunique)`
)

// checkRestore returns errRestoring if a restore is in progress. It ignores a sign that the user may not read.
func checkRestore(ctx context.Context, db *sql.DB, table string) error {
	check := func(advice, query string, args ...any) error {
		switch err := db.QueryRowContext(ctx, query, args...).Scan(new(int)); {
		case errors.Is(err, sql.ErrNoRows), sqlState(err) == "42501":
			return nil
		case err != nil:
			return Fault(err)
		}
		return sqldb.Fault(fmt.Errorf("%w: %s", errRestoring, advice))
	}
	if err := check("retry when pg_restore has finished", restoreConnected); err != nil {
		return err
	}
	return check(table+"_entries still lacks an index; if the restore has failed, repeat it", entriesUnindexed, table)
}

// checkRestoreIfMissing is like checkRestore, but ignores a restore of other tables next to an existing lock table.
func checkRestoreIfMissing(ctx context.Context, db *sql.DB, table string) error {
	var missing bool
	if err := db.QueryRowContext(ctx, "SELECT to_regclass($1) IS NULL", table).Scan(&missing); err != nil || !missing {
		return err
	}
	return checkRestore(ctx, db, table)
}
