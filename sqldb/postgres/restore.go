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

// restoreQuery selects whether pg_restore is connected, and whether the table of entries lacks the indexes that any restore
// drops first and creates last. The second sign also reveals a restore with psql.
const restoreQuery = `SELECT EXISTS (SELECT FROM pg_stat_activity WHERE datname = current_database() AND application_name = 'pg_restore'),
	EXISTS (SELECT FROM pg_attribute WHERE attrelid = to_regclass($1::text || '_entries') AND attname = 'lease'
		AND (to_regclass($1::text || '_by_session') IS NULL OR NOT EXISTS (SELECT FROM pg_index WHERE indrelid = attrelid AND indisprimary)))`

// checkRestore returns errRestoring if a restore is in progress. On a server that hides its activity, it finds none.
// The query must not run in a transaction, which that denial would abort.
func checkRestore(ctx context.Context, db *sql.DB, table string) error {
	var connected, unindexed bool
	switch err := db.QueryRowContext(ctx, restoreQuery, table).Scan(&connected, &unindexed); {
	case sqlState(err) == "42501":
		return nil
	case err != nil:
		return Fault(err)
	case connected:
		return sqldb.Fault(fmt.Errorf("%w: retry when pg_restore has finished", errRestoring))
	case unindexed:
		return sqldb.Fault(fmt.Errorf("%w, because %s_entries lacks an index: if the restore has failed, repeat it", errRestoring, table))
	}
	return nil
}

// checkRestoreIfMissing is like checkRestore, but ignores a restore of other tables next to an existing lock table.
func checkRestoreIfMissing(ctx context.Context, db *sql.DB, table string) error {
	var missing bool
	if err := db.QueryRowContext(ctx, "SELECT to_regclass($1) IS NULL", table).Scan(&missing); err != nil || !missing {
		return err
	}
	return checkRestore(ctx, db, table)
}
