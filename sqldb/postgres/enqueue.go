package postgres

import (
	"cmp"
	"context"
	"database/sql"
	"encoding/json"
	"errors"
	"fmt"

	"github.com/jackc/pgx/v5"

	"github.com/lockctl/lockctl/internal/dispatch"
	"github.com/lockctl/lockctl/internal/txstore"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/sqldb/internal/enqueue"
	"github.com/lockctl/lockctl/sqldb/internal/routines"
)

// EnqueuePgx is like [github.com/lockctl/lockctl/sqldb.Enqueue], for pgx and pgxpool transactions. A nested pgx transaction is a
// savepoint, so rolling it back discards its items.
func EnqueuePgx[T any](ctx context.Context, tx pgx.Tx, queue *recipes.Queue[T], items ...recipes.PutItem[T]) (ids []string, err error) {
	return queue.Stage(ctx, tx, items)
}

// enqueueOps inserts items into the table that schema/8_enqueue.sql describes.
type enqueueOps struct {
	base  *routines.Ops
	db    *sql.DB
	owned bool
	table string
}

var _ txstore.EnqueueOps = enqueueOps{}

// thisDatabase distinguishes databases that have the same name, whatever the session's settings.
const thisDatabase = `current_database() || to_char(pg_postmaster_start_time() AT TIME ZONE 'UTC', '" (server started "YYYY-MM-DD HH24:MI:SS.US)')`

// PoolExhausted implements txstore.EnqueueOps.
func (o enqueueOps) PoolExhausted() bool { return !o.owned && enqueue.PoolExhausted(o.db) }

// Destination implements txstore.EnqueueOps.
func (o enqueueOps) Destination(ctx context.Context) (to txstore.Destination, err error) {
	const query = "SELECT " + thisDatabase + ", relnamespace::regnamespace || '.' || relname FROM pg_class WHERE oid = $1::text::regclass"
	err = o.base.Store.Do(ctx, func(conn *sql.Conn) error {
		return conn.QueryRowContext(ctx, query, o.table).Scan(&to.Database, &to.Table)
	})
	return to, err
}

// Stage implements txstore.EnqueueOps.
func (o enqueueOps) Stage(ctx context.Context, tx any, to txstore.Destination, request dispatch.Enqueue) error {
	// Without the trigger, which a restore creates last, the items would never arrive.
	const check = "SELECT " + thisDatabase +
		", EXISTS (SELECT FROM pg_trigger WHERE tgrelid = to_regclass($1::text) AND tginitdeferred AND (tgenabled = 'A'" +
		" OR tgenabled = 'O' AND current_setting('session_replication_role') <> 'replica'))"
	var database string
	var current bool
	table := cmp.Or(to.Table, o.table)
	if err := queryInTx(ctx, tx, check, []any{table + "_staged"}, &database, &current); errors.Is(err, pgx.ErrTxClosed) {
		return enqueue.Finished(err)
	} else if err != nil {
		return cmp.Or(classifyRecipes(err), enqueue.Unusable("PostgreSQL", err))
	}
	if err := to.Check(database); err != nil {
		return err
	}
	if !current {
		return enqueue.Outdated(table)
	}
	insert := "INSERT INTO " + table + "_staged VALUES ($1::text, $2::bytea) RETURNING true"
	for _, batch := range request.Batches {
		if err := queryInTx(ctx, tx, insert, stagedRow(batch), new(bool)); err != nil {
			return cmp.Or(classifyRecipes(err), err)
		}
	}
	return nil
}

// stagedRow returns the columns items and payload. Unlike arrays, their types work with every driver and protocol.
func stagedRow(batch []dispatch.NewItem) []any {
	type listed struct {
		Name   string `json:"name"`
		Start  int    `json:"start"`
		Size   int    `json:"size"`
		Shared bool   `json:"shared,omitempty"`
	}
	var payload []byte
	items := make([]listed, len(batch))
	for i, item := range batch {
		items[i] = listed{fmt.Sprintf("%x", item.Register.Name), len(payload) + 1, len(item.Value), !item.Generated}
		payload = append(payload, item.Value...)
	}
	text, _ := json.Marshal(items) // these types always encode
	return []any{string(text), payload}
}

// queryInTx scans the row of a query in either kind of transaction.
func queryInTx(ctx context.Context, given any, query string, args []any, dest ...any) error {
	if tx, ok := given.(pgx.Tx); ok {
		return tx.QueryRow(ctx, query, args...).Scan(dest...)
	}
	tx, err := enqueue.Tx(given, "PostgreSQL")
	if err != nil {
		return err
	}
	return enqueue.QueryRow(ctx, tx, query, args, dest...)
}
