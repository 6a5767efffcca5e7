package record

import (
	"context"
	"database/sql"
	"fmt"
	"sync/atomic"

	"github.com/lockctl/lockctl/internal/database/publication"
	"github.com/lockctl/lockctl/internal/text/oneline"
)

// An optionalTable was added without a new format version. Earlier releases ignore it, the first write creates it, and
// recording continues if it cannot be written.
type optionalTable struct{ name, create string }

var selectTableStatus = map[Dialect]string{
	SQLite: `SELECT 1, 1 FROM sqlite_master WHERE name = '%s'`,
	PostgreSQL: `SELECT true, has_table_privilege(oid, 'SELECT') FROM pg_catalog.pg_class WHERE oid = to_regclass('%s')
	AND relnamespace = (SELECT relnamespace FROM pg_catalog.pg_class WHERE oid = to_regclass('lockctl_holds'))`,
}

func (t optionalTable) check(ctx context.Context, db reader) (exists, readable bool, err error) {
	err = db.row(ctx, fmt.Sprintf(selectTableStatus[db.dialect], t.name), nil, &exists, &readable)
	return exists, readable, err
}

func (t optionalTable) install(ctx context.Context, tx *sql.Tx, d Dialect) error {
	if exists, _, err := t.check(ctx, reader{tx, d}); err != nil || exists {
		return err
	}
	if d == PostgreSQL {
		if _, err := tx.ExecContext(ctx, prepareNewTables); err != nil {
			return err
		}
	}
	if _, err := tx.ExecContext(ctx, d.expand(t.create)); err != nil || d != PostgreSQL {
		return err
	}
	return publication.Policy{Refuse: publication.Always, Remedy: copyTablesRemedy}.Check(ctx, tx, t.name)
}

// updateOptional runs a transaction on a table, which it creates if necessary. It reports whether it has succeeded, and
// stores the error in result for warnOfOptional.
func (r *Record) updateOptional(ctx context.Context, t optionalTable, result *atomic.Pointer[error], update func(context.Context, *sql.Tx) error) bool {
	err := withDBTimeout(ctx, func(ctx context.Context) error {
		return updateRollups(ctx, r.db, r.dialect, func(tx *sql.Tx) error { // for its short lock timeout
			if err := t.install(ctx, tx, r.dialect); err != nil {
				return fmt.Errorf("create the table: %w", err)
			}
			return update(ctx, tx)
		})
	})
	if ctx.Err() == nil {
		result.Store(&err)
	}
	return err == nil
}

// warnOfOptional logs the result of the latest update of a table, if it has failed. The caller must hold the trimmer's mutex.
func (r *Record) warnOfOptional(t optionalTable, result *atomic.Pointer[error], contents string) {
	if err := result.Load(); err != nil && *err != nil {
		r.trimmer.log.warn(t.name, "%s are not saved: %v; check that the table %s exists, and that this login has SELECT, INSERT, UPDATE and DELETE on it",
			contents, oneline.Error(*err), t.name)
	}
}
