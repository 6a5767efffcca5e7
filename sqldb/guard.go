package sqldb

import (
	"context"
	"database/sql"
	"fmt"

	"github.com/lockctl/lockctl/recipes"
)

// A Tx is a transaction of database/sql, or of a library over it that passes statements on as
// they are.
type Tx interface {
	ExecContext(ctx context.Context, query string, args ...any) (sql.Result, error)
	QueryContext(ctx context.Context, query string, args ...any) (*sql.Rows, error)
}

// Guard returns ErrLost, as a *recipes.LostError, if another has the lock of the hold
// or if it was released. Otherwise the lock stays the hold's until the transaction
// ends. Packages of databases call it.
func Guard(ctx context.Context, tx *sql.Tx, d Dialect, o *Options, hold *recipes.Hold) error {
	return GuardTx(ctx, tx, d, o, hold)
}

// GuardTx is Guard for transactions of other libraries, and for an *sql.Conn on which one was
// begun by a statement. It returns ErrInvalid for what can't be a transaction, such as an
// *sql.DB. Packages of databases call it.
func GuardTx(ctx context.Context, tx Tx, d Dialect, o *Options, hold *recipes.Hold) error {
	switch tx.(type) {
	case *sql.Conn, interface {
		Commit() error
		Rollback() error
	}:
	default:
		return &recipes.InvalidError{Field: "tx", Problem: fmt.Sprintf("has type %T, which is not a transaction", tx)}
	}
	return GuardBy(func(statement string, args ...any) (bool, error) {
		rows, err := tx.QueryContext(ctx, statement, args...)
		if err != nil {
			return false, err
		}
		defer rows.Close()
		held := rows.Next()
		return held, rows.Err()
	}, d, o, hold)
}

// GuardBy is Guard for transactions that are not of database/sql: query executes a statement in
// one, and reports whether it returned a row. Packages of databases call it.
func GuardBy(query func(statement string, args ...any) (bool, error), d Dialect, o *Options, hold *recipes.Hold) error {
	table, err := o.TableName()
	if err != nil {
		return err
	}
	held, err := query(d.Guard(table), hold.Name(), hold.SessionID(), int64(hold.Token()))
	switch {
	case err != nil:
		return fmt.Errorf("guard %q: %w", hold.Name(), err)
	case !held:
		return &recipes.LostError{Name: hold.Name(), Reason: recipes.LostUnknown}
	}
	return nil
}
