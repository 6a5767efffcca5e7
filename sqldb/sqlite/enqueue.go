package sqlite

import (
	"cmp"
	"context"
	"database/sql"
	"errors"
	"slices"
	"time"

	"github.com/lockctl/lockctl/internal/dispatch"
	"github.com/lockctl/lockctl/internal/txstore"
	"github.com/lockctl/lockctl/sqldb"
	"github.com/lockctl/lockctl/sqldb/internal/enqueue"
)

var _ txstore.EnqueueOps = (*ops)(nil)

// PoolExhausted implements txstore.EnqueueOps.
func (o *ops) PoolExhausted() bool {
	pool, ok := o.source.(*poolSource)
	return ok && enqueue.PoolExhausted(pool.db)
}

// Destination implements txstore.EnqueueOps.
func (o *ops) Destination(ctx context.Context) (to txstore.Destination, err error) {
	err = o.source.use(ctx, 0, false, func(table *sqldb.Store, _ string) error {
		return table.Do(ctx, func(conn *sql.Conn) (err error) {
			to.Database, err = o.fileOf(ctx, conn)
			return err
		})
	})
	return to, err
}

// fileOf describes a connection's file, whose symbolic links SQLite has resolved. It fails if the file was replaced.
func (o *ops) fileOf(ctx context.Context, conn sqldb.Tx) (string, error) {
	schema := schemaOf(&sqldb.Options{Table: o.statements.table})
	path, err := localPath(ctx, conn, schema)
	if err == nil {
		err = checkConn(ctx, conn, schema, path)
	}
	if errors.Is(err, errReplaced) {
		err = errStalePool
	}
	return cmp.Or(path, "a database without a local file"), err
}

// Stage implements txstore.EnqueueOps. The transaction is the only writer, so it adds the items directly.
func (o *ops) Stage(ctx context.Context, given any, to txstore.Destination, request dispatch.Enqueue) error {
	tx, err := enqueue.Tx(given, "SQLite")
	if err != nil {
		return err
	}
	detached := context.WithoutCancel(ctx) // interrupting a write would roll back the application's transaction
	// Write first, because SQLite does not wait for the lock once a transaction has read.
	if _, err := tx.ExecContext(detached, o.statements.text("DELETE FROM {table}_entries WHERE 0")); err != nil {
		if resultCode(err)&0xff == codeBusy {
			return err
		}
		return enqueue.Unusable("SQLite", cmp.Or(recipesDialect().Classify(err), err))
	}
	file, err := o.fileOf(detached, tx)
	if err = cmp.Or(err, to.Check(file)); err != nil {
		return err
	}
	// The savepoint keeps the log complete if the application commits after an error, or never started a transaction.
	if _, err := tx.ExecContext(detached, "SAVEPOINT lockctl_enqueue"); err != nil {
		return err
	}
	if err = o.addItems(ctx, tx, slices.Concat(request.Batches...)); err != nil {
		_, _ = tx.ExecContext(detached, "ROLLBACK TO lockctl_enqueue") // fails if the error has rolled back the transaction
	}
	_, releaseErr := tx.ExecContext(detached, "RELEASE lockctl_enqueue")
	return cmp.Or(err, releaseErr)
}

// addItems is like operation.createItems, for a transaction of the application.
func (o *ops) addItems(ctx context.Context, tx sqldb.Tx, items []dispatch.NewItem) error {
	const columns = "space, name, revision, id, version, token, session, lease, created_at"
	insert := o.statements.text("INSERT OR IGNORE INTO {table}_entries (" + columns + ", value) VALUES (?, ?, ?, ?, ?, ?, ?, ?, ?, ?)")
	log := o.statements.text("INSERT INTO {table}_changes (" + columns + ", value, position, kind, logged_at) SELECT " + columns +
		", CASE WHEN length(value) <= ? THEN value END, version, 'put', created_at FROM {table}_entries WHERE rowid = last_insert_rowid() AND changes()")
	detached, now := context.WithoutCancel(ctx), time.Now()
	var revision uint64
	err := scanRow(detached, tx, o.statements.text("SELECT max(COALESCE(max(position), 0), ?) FROM {table}_changes"), &revision, now.UnixMicro()/10)
	for _, item := range items {
		if err = cmp.Or(err, ctx.Err()); err != nil {
			break
		}
		revision++
		row := txstore.Row{Key: txstore.Key{Queue: item.Register}, Version: revision, Value: item.Value, Created: now}
		if _, err = tx.ExecContext(detached, insert, rowArgs(row)...); err == nil {
			_, err = tx.ExecContext(detached, log, txstore.MaxLoggedValue)
		}
	}
	return err
}
