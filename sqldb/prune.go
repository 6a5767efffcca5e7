package sqldb

import (
	"context"
	"database/sql"
	"errors"
	"time"

	"github.com/lockctl/lockctl/internal/connect/reach"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/driver"
)

const (
	pruneBatchSize = 500         // rows that one batch examines
	maxGuardable   = 20          // rows that one batch deletes individually
	guardWait      = time.Second // how long the deletion of such a row may take before the row is skipped
)

// A pruneBatch holds the names of the rows to delete from one range of the table.
type pruneBatch struct {
	names []string
	// guardable rows are deleted individually. If one statement had to wait for such a row, it would keep the locks of
	// all its other rows from being acquired.
	guardable []string
	next      string // the last name in the range, or "" at the end of the table
}

// Prune implements driver.Pruner. A new row's fencing token is the database's time, so a row can be deleted once that time
// is well past its token.
func (s *Store) Prune(ctx context.Context, request driver.PruneRequest) (driver.Pruned, error) {
	if s.dialect.Prunable == nil {
		return driver.Pruned{}, nil
	}
	var batch pruneBatch
	err := s.do(ctx, func(conn *sql.Conn) (err error) {
		batch, err = s.readBatch(ctx, conn, request.Cursor, request.Unused)
		return err
	})
	small := err == nil && request.Cursor == "" && batch.next == "" // not worth a trigger
	if small && request.OnlyIfLarge || s.allowMissing && errors.Is(err, recipes.ErrNoStore) {
		return driver.Pruned{}, nil
	}
	if request.Cursor == "" {
		s.triggered.Store(false) // the table may have been recreated since the last pass
	}
	if err == nil && len(batch.names)+len(batch.guardable) > 0 && !request.NoOldClients && !s.triggered.Load() {
		err = s.ensureTrigger(ctx)
		s.triggered.Store(err == nil)
	}
	pruned := driver.Pruned{Next: batch.next}
	if err == nil && len(batch.names) > 0 {
		pruned.Removed, err = s.deleteUnused(ctx, request.Unused, batch.names...)
	}
	if err != nil {
		return pruned, err
	}
	for _, name := range batch.guardable {
		brief, cancel := context.WithTimeout(ctx, guardWait)
		removed, err := s.deleteUnused(brief, request.Unused, name)
		cancel()
		pruned.Removed += removed
		if errors.Is(err, context.DeadlineExceeded) && ctx.Err() == nil {
			pruned.Next = name // if the database is unreachable instead, the next batch fails
			return pruned, nil
		}
		if err != nil {
			return pruned, err
		}
	}
	return pruned, nil
}

// readBatch reads the range of the table that follows the cursor.
func (s *Store) readBatch(ctx context.Context, conn *sql.Conn, cursor string, unused time.Duration) (batch pruneBatch, err error) {
	rows, err := conn.QueryContext(ctx, s.dialect.Prunable(s.table), unused.Microseconds(), cursor, pruneBatchSize)
	if err != nil {
		return batch, err
	}
	defer rows.Close()
	for examined := 1; rows.Next(); examined++ {
		var name string
		var prunable, guardable bool
		switch err := rows.Scan(&name, &prunable, &guardable); {
		case err != nil:
			return batch, err
		case prunable && guardable:
			batch.guardable = append(batch.guardable, name)
		case prunable:
			batch.names = append(batch.names, name)
		}
		if examined == pruneBatchSize || len(batch.guardable) == maxGuardable {
			batch.next = name
			break
		}
	}
	return batch, rows.Err()
}

// deleteUnused deletes those of the named rows that are still unused, and returns their number.
func (s *Store) deleteUnused(ctx context.Context, unused time.Duration, names ...string) (int, error) {
	args := []any{unused.Microseconds()}
	for _, name := range names {
		args = append(args, name)
	}
	var removed int64
	err := s.write(ctx, func(conn *sql.Conn) (err error) {
		removed, err = s.exec(ctx, conn, s.dialect.Delete(s.table, len(names)), args...)
		return err
	})
	return int(removed), s.explainDenial(err)
}

// explainDenial adds advice to an error that reports a missing permission.
func (s *Store) explainDenial(err error) error {
	if !errors.Is(err, driver.ErrDenied) {
		return err
	}
	return reach.Denied(err, err.Error()+": prune as a user who may insert, update and delete the rows of table "+s.table)
}
