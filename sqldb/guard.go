package sqldb

import (
	"context"
	"database/sql"
	"fmt"

	"github.com/lockctl/lockctl/internal/txstore"
	"github.com/lockctl/lockctl/recipes"
)

// A Tx is a transaction from database/sql, or from a library built on it that passes statements through unchanged.
type Tx interface {
	ExecContext(ctx context.Context, query string, args ...any) (sql.Result, error)
	QueryContext(ctx context.Context, query string, args ...any) (*sql.Rows, error)
}

// checkTx returns recipes.ErrInvalid if tx cannot be a transaction.
func checkTx(tx Tx) error {
	switch tx.(type) {
	case *sql.Conn, interface {
		Commit() error
		Rollback() error
	}:
	default:
		return &recipes.InvalidError{Field: "tx", Problem: fmt.Sprintf("has type %T, which is not a transaction", tx)}
	}
	return nil
}

// Guard verifies within tx that hold still holds its lock, and prevents other clients from acquiring the lock until
// tx ends. If the lock was released or has another holder, Guard returns a [*recipes.LostError], which matches
// [recipes.ErrLost]. It is intended for the subpackages.
func Guard(ctx context.Context, tx *sql.Tx, d Dialect, o *Options, hold *recipes.Hold) error {
	return GuardTx(ctx, tx, d, o, hold)
}

// GuardTx is like [Guard], but accepts a transaction from another library, or an *sql.Conn on which a transaction
// was started with BEGIN. It returns [recipes.ErrInvalid] if tx cannot be a transaction, such as an *sql.DB. It is
// intended for the subpackages.
func GuardTx(ctx context.Context, tx Tx, d Dialect, o *Options, hold *recipes.Hold) error {
	if err := checkTx(tx); err != nil {
		return err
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

// GuardBy is like [Guard], for transactions that do not use database/sql. The query function must execute a
// statement in the transaction and report whether it returned a row. GuardBy is intended for the subpackages.
func GuardBy(query func(statement string, args ...any) (bool, error), d Dialect, o *Options, hold *recipes.Hold) error {
	table, err := o.TableName()
	if err != nil {
		return err
	}
	key, queued, err := txstore.GuardKey(hold)
	if err != nil {
		return err
	}
	var held bool
	if queued && d.GuardEntry != nil {
		held, err = query(d.GuardEntry(table), hold.Name(), hold.SessionID(), key.ID)
	} else {
		held, err = query(d.Guard(table), hold.Name(), hold.SessionID(), int64(hold.Token()))
	}
	switch {
	case err != nil:
		return fmt.Errorf("guard %q: %w", hold.Name(), err)
	case !held:
		return &recipes.LostError{Name: hold.Name(), Reason: recipes.LostUnknown}
	}
	return nil
}
