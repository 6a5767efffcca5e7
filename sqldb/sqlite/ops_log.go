package sqlite

import (
	"context"
	"strconv"
	"time"

	"github.com/lockctl/lockctl/internal/txstore"
	"github.com/lockctl/lockctl/recipes/driver"
)

// Writes commit one at a time, so the log's last position serves as both the revision counter and the cursor. A cursor is
// valid while its row exists. Positions follow the clock, so a log that was restored or recreated lacks the rows of the
// cursors that have seen later changes.

const (
	// logRetention is how long a cursor stays valid.
	logRetention = 20 * time.Second
	// pruneBatchSize is the number of changes that Prune deletes in one transaction.
	pruneBatchSize = 2000
	// noChange is the kind of a row that only records a revision.
	noChange txstore.ChangeKind = ""
)

func (op *operation) lastPosition() (position int64) {
	op.get("SELECT COALESCE(max(position), 0) FROM {table}_changes", nil, &position)
	return position
}

// nextRevision returns a new revision. It is reserved only if the operation logs a change afterward.
func (op *operation) nextRevision() uint64 {
	if op.revision == 0 {
		op.revision = uint64(max(op.lastPosition(), op.now.UnixMicro()/10))
	}
	op.revision++
	return op.revision
}

func (op *operation) log(kind txstore.ChangeKind, row txstore.Row) {
	op.exec(`INSERT INTO {table}_changes (space, name, revision, id, version, token, session, lease, created_at, value, position, kind, logged_at)
VALUES (?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?)`, rowArgs(row, int64(op.nextRevision()), string(kind), op.now.UnixMicro())...)
}

// Changes implements txstore.Ops. The cursor of a missing file is empty.
func (o *ops) Changes(ctx context.Context, scope driver.Scope, cursor string) (txstore.Batch, error) {
	batch, err := transact(ctx, o, access{poll: true}, func(op *operation) (txstore.Batch, error) {
		batch := txstore.Batch{Expiries: op.expiries(), Cursor: strconv.FormatInt(op.lastPosition(), 10)}
		if batch.Cursor == cursor {
			return batch, nil
		}
		after, err := strconv.ParseInt(cursor, 10, 64)
		if err != nil || !op.get("SELECT 1 FROM {table}_changes WHERE position = ?", []any{after}, new(int)) {
			return txstore.Batch{}, txstore.ErrCursorExpired
		}
		batch.Changes = op.changes(scope, after)
		if len(batch.Changes) > txstore.MaxChanges {
			return txstore.Batch{}, txstore.ErrCursorExpired
		}
		return batch, nil
	})
	if o.isEmpty(err) && cursor != "" {
		return batch, txstore.ErrCursorExpired
	}
	return batch, o.ignoreEmpty(err)
}

// changes returns the changes in scope after a position. It stops once there are more than txstore.MaxChanges.
func (op *operation) changes(scope driver.Scope, after int64) (changes []txstore.Change) {
	var s rowScanner
	var kind string
	var loggedAt int64
	op.each("SELECT "+rowColumns+", kind, logged_at FROM {table}_changes WHERE "+inRange+" AND ? IN ('', space) AND space <> '"+driver.SpaceRecord+"'"+
		" AND position > ? AND kind <> '' ORDER BY position",
		rangeArgs(scope, scope.Space, after), s.dest(&kind, &loggedAt), func() bool {
			change := txstore.Change{Kind: txstore.ChangeKind(kind), Row: s.row(), Age: op.now.Sub(time.UnixMicro(loggedAt))}
			if change.Queue.IsRegister() {
				change.Replaces, change.Revision = change.Revision, 0
			}
			changes = append(changes, change)
			return len(changes) <= txstore.MaxChanges
		})
	return changes
}

// Evicted implements txstore.Ops.
func (o *ops) Evicted(ctx context.Context) ([]txstore.Key, error) {
	keys, err := transact(ctx, o, access{}, func(op *operation) (keys []txstore.Key, _ error) {
		for _, row := range op.rows("SELECT " + rowColumns + " FROM {table}_changes WHERE kind = 'expire' AND space = 'lock'") {
			keys = append(keys, row.Key)
		}
		return keys, nil
	})
	return keys, o.ignoreEmpty(err)
}

// Prune implements txstore.Ops. It keeps the newest of the old changes, which is the row of the oldest valid cursor.
func (o *ops) Prune(ctx context.Context) error {
	for {
		more, err := transact(ctx, o, access{write: true}, func(op *operation) (bool, error) {
			var position, loggedAt, newest int64
			old := 0
			op.each("SELECT position, logged_at FROM {table}_changes ORDER BY position", nil, []any{&position, &loggedAt}, func() bool {
				if op.now.Sub(time.UnixMicro(loggedAt)).Abs() < logRetention { // the clock may have been set back
					return false
				}
				newest = position
				old++
				return old <= pruneBatchSize
			})
			op.exec("DELETE FROM {table}_changes WHERE position < ?", newest)
			return old > pruneBatchSize, nil
		})
		if !more {
			return o.ignoreEmpty(err)
		}
	}
}
