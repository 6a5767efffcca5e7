package mysql

import (
	"context"
	"database/sql"
	"errors"
	"strings"
	"time"

	"github.com/lockctl/lockctl/internal/dispatch"
	"github.com/lockctl/lockctl/internal/txstore"
	"github.com/lockctl/lockctl/recipes/driver"
	"github.com/lockctl/lockctl/sqldb"
)

// A producer can exit between its commit and the publication of its items. Counts and listings of items therefore publish
// first, so that a queue with committed work never looks empty.

// publishBudget limits how long a read keeps publishing one queue, whose producers may never pause.
const publishBudget = time.Second

// TallyItems implements txstore.ItemOps.
func (o recipeOps) TallyItems(ctx context.Context, name string, prefix bool, now time.Time) ([]dispatch.Tally, error) {
	scope := driver.Scope{Space: driver.SpaceItem, Name: name, Prefix: true}
	if !prefix {
		scope.Name += driver.PartSeparator
	}
	if err := o.publishScope(ctx, scope); err != nil {
		return nil, err
	}
	return o.Items.TallyItems(ctx, name, prefix, now)
}

// Count implements txstore.Ops.
func (o recipeOps) Count(ctx context.Context, scope driver.Scope, limit int) (int, error) {
	if err := o.publishScope(ctx, scope); err != nil {
		return 0, err
	}
	return o.Ops.Count(ctx, scope, limit)
}

// Read implements txstore.Ops.
func (o recipeOps) Read(ctx context.Context, scope driver.Scope) (txstore.Snapshot, error) {
	if err := o.publishScope(ctx, scope); err != nil {
		return txstore.Snapshot{}, err
	}
	return o.Ops.Read(ctx, scope)
}

// publishScope publishes the committed items in a scope of items, unless this client cannot write.
func (o enqueueOps) publishScope(ctx context.Context, scope driver.Scope) error {
	if scope.Space != driver.SpaceItem {
		return nil
	}
	queues, err := o.unpublished(ctx, scope.Name)
	for _, queue := range queues {
		for found, start := true, time.Now(); found && err == nil && time.Since(start) < publishBudget; {
			found, _, err = o.Publish(ctx, queue)
		}
	}
	if neverStarted(err) || errors.Is(err, driver.ErrDenied) || errors.Is(err, driver.ErrRefused) || errors.Is(err, sqldb.ErrReadOnly) {
		return nil
	}
	return err
}

// unpublished returns the queues that have committed items whose names start with prefix.
func (o enqueueOps) unpublished(ctx context.Context, prefix string) (queues []string, err error) {
	from, _, exact := strings.Cut(prefix, driver.PartSeparator)
	to := from + "\xff"
	if exact {
		to = from + "\x01"
	}
	err = o.base.Store.Do(ctx, func(conn *sql.Conn) error {
		return callProcedure(ctx, conn, o.table+procedurePrefix+"unpublished", []any{from, to}, func(rows *sql.Rows) error {
			for queues = nil; rows.Next(); {
				var queue string
				if err := rows.Scan(&queue); err != nil {
					return err
				}
				queues = append(queues, queue)
			}
			return rows.Err()
		})
	})
	return queues, err
}
