package sqldb

import (
	"context"

	"github.com/lockctl/lockctl/recipes"
)

// Enqueue adds items to a work queue if tx commits, and returns their IDs. Rolling back tx, or a savepoint before the call,
// leaves nothing. tx is an *sql.Tx, or any transaction that [GuardTx] accepts, at any isolation level. It must be on the database
// of the queue's client, and needs the same privileges. For pgx, use postgres.EnqueuePgx.
//
// While tx is open, it blocks no producer or worker, except on SQLite, which has one writer at a time. An item is skipped if the queue
// has its ID when it arrives, even if another value has arrived since the call. PutOptions.Delay counts from the call. PutOptions.Replace is not supported.
//
// On MySQL, items arrive shortly after the commit, when the queue's client or a worker polls, or when a client that may write
// lists or counts them. Clients of v0.0.3 and earlier do none of that. On PostgreSQL, items arrive during the commit, which
// delays other clients' writes if many items specify an ID.
//
// On MySQL above READ COMMITTED, but not on MariaDB, undoing a call with ROLLBACK TO SAVEPOINT leaves a gap lock. Until tx ends,
// that lock blocks Enqueue in other transactions, but neither Put nor workers.
//
// The client uses its own connections to verify the database, to count the committed items for QueueOptions.MaxItems, and to read
// those with the same IDs. If it has none free, or a check takes over a second, Enqueue continues without that check.
//
// Enqueue returns [recipes.ErrFull] unless all items fit, a [*recipes.PutItemError] for an invalid item, and
// [recipes.ErrConflict] if an item has the ID of a queued or earlier one, but a different value. These leave tx
// unchanged. Roll back after any other error: [recipes.ErrInvalid] for a finished transaction, a wrong database or an outdated schema,
// [recipes.ErrDenied], [recipes.ErrClosed], or [recipes.ErrUnavailable], which wraps the error of the database driver.
// Different transactions can use one queue concurrently.
func Enqueue[T any](ctx context.Context, tx Tx, queue *recipes.Queue[T], items ...recipes.PutItem[T]) (ids []string, err error) {
	if err := checkTx(tx); err != nil {
		return nil, err
	}
	return queue.Stage(ctx, tx, items)
}
