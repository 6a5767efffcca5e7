package sqlite

import (
	"cmp"
	"context"
	"database/sql"
	"errors"
	"fmt"

	"github.com/lockctl/lockctl/internal/txstore"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/sqldb"
)

// Guard verifies within tx that hold still holds its lock, and prevents other clients from acquiring the lock until
// tx ends. If the lock was released or has another holder, or if the file was deleted or replaced, Guard returns a
// [*recipes.LostError], which matches [recipes.ErrLost]. The options must specify the same table as the client's.
//
// Guard accepts the holds of both kinds of client. It blocks all other writes to the file, including the hold's own
// renewals, so call it immediately before Commit.
func Guard(ctx context.Context, tx *sql.Tx, hold *recipes.Hold, opts *sqldb.Options) error {
	return GuardTx(ctx, tx, hold, opts)
}

// GuardTx is like [Guard], but accepts a transaction from a library built on database/sql, or an *sql.Conn on which
// a transaction was started with BEGIN. It returns [recipes.ErrInvalid] if tx cannot be a transaction, such as an
// *sql.DB.
func GuardTx(ctx context.Context, tx sqldb.Tx, hold *recipes.Hold, opts *sqldb.Options) error {
	guardErr := sqldb.GuardTx(ctx, tx, dialect(), opts, hold)
	if errors.Is(guardErr, recipes.ErrInvalid) || errors.Is(guardErr, recipes.ErrLost) {
		return guardErr
	}
	switch err := checkFile(ctx, tx, hold, opts); { // a replaced file also explains a failed statement
	case errors.Is(err, errReplaced):
		return &recipes.LostError{Name: hold.Name(), Reason: recipes.LostSession, Err: err}
	case err != nil && guardErr == nil:
		return fmt.Errorf("guard %q: %w", hold.Name(), err)
	}
	return guardErr
}

// checkFile returns errReplaced if the files in which the hold was acquired are no longer at their path.
func checkFile(ctx context.Context, tx sqldb.Tx, hold *recipes.Hold, opts *sqldb.Options) error {
	if errors.Is(context.Cause(hold.Context()), errReplaced) {
		return errReplaced
	}
	schema := schemaOf(opts)
	suffix, unreadable := suffixOf(ctx, tx, hold, opts)
	acquired, ok := identityOf(suffix)
	if !ok && unreadable == nil {
		return nil
	}
	path, err := pathOf(ctx, tx, schema)
	if err != nil {
		return err
	}
	if unreadable != nil { // the connection may still show why
		return cmp.Or(checkConn(ctx, tx, schema, path), unreadable)
	}
	current, err := identify(path)
	switch {
	case err != nil:
		return err
	case !acquired.matches(current):
		return errReplaced
	case acquired.wal == "":
		return checkConn(ctx, tx, schema, path)
	}
	return nil
}

// suffixOf returns the argument of identityOf for a hold. A lease has it in its ID, and a session in its row.
func suffixOf(ctx context.Context, tx sqldb.Tx, hold *recipes.Hold, opts *sqldb.Options) (suffix string, err error) {
	if _, queued, err := txstore.GuardKey(hold); err != nil || !queued {
		return hold.SessionID(), err
	}
	table, _ := opts.TableName() // the guard has checked it
	err = scanRow(ctx, tx, "SELECT files FROM "+table+"_sessions WHERE id = ?", &suffix, hold.SessionID())
	return suffix, err
}
