// Package enqueue has what the SQL drivers share to implement txstore.EnqueueOps.
package enqueue

import (
	"cmp"
	"context"
	"database/sql"
	"errors"
	"fmt"

	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/sqldb"
)

// PoolExhausted reports whether all connections that db may open are in use.
func PoolExhausted(db *sql.DB) bool {
	stats := db.Stats()
	return stats.MaxOpenConnections > 0 && stats.InUse >= stats.MaxOpenConnections
}

// Tx converts the transaction that EnqueueOps.Stage receives.
func Tx(tx any, engine string) (sqldb.Tx, error) {
	if tx, ok := tx.(sqldb.Tx); ok {
		return tx, nil
	}
	return nil, &recipes.InvalidError{Field: "tx", Problem: fmt.Sprintf("has type %T, but the queue is on %s", tx, engine)}
}

// QueryRow scans the first row of a query into dest.
func QueryRow(ctx context.Context, tx sqldb.Tx, query string, args []any, dest ...any) error {
	rows, err := tx.QueryContext(ctx, query, args...)
	if err != nil {
		return err
	}
	defer rows.Close()
	if !rows.Next() {
		return cmp.Or(rows.Err(), sql.ErrNoRows)
	}
	return cmp.Or(rows.Scan(dest...), rows.Close())
}

// Unusable explains the failure of the first statement, which is how a transaction of another store fails.
func Unusable(engine string, err error) error {
	if errors.Is(err, sql.ErrTxDone) {
		return Finished(err)
	}
	return fmt.Errorf("tx must be an open transaction on the queue's %s database: %w", engine, err)
}

// Finished wraps the error of a transaction that was already committed or rolled back.
func Finished(err error) error { return fmt.Errorf("%w: tx must be open: %w", recipes.ErrInvalid, err) }

// Outdated returns the error for a schema that cannot stage items.
func Outdated(table string) error {
	return fmt.Errorf(`%w: the transaction cannot use the table %s_staged, because the schema is outdated or missing: `+
		`as its owner, run the SQL that "lockctl schema" prints, or call Migrate`, recipes.ErrInvalid, table)
}
