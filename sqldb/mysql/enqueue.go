package mysql

import (
	"cmp"
	"context"
	"database/sql"
	"fmt"
	"strings"

	"github.com/lockctl/lockctl/internal/dispatch"
	"github.com/lockctl/lockctl/internal/txstore"
	"github.com/lockctl/lockctl/sqldb/internal/enqueue"
	"github.com/lockctl/lockctl/sqldb/internal/routines"
)

// enqueueOps inserts items into the table that schema/8_enqueue.sql describes, and publishes them.
type enqueueOps struct {
	base  *routines.Ops
	db    *sql.DB
	owned bool
	table string
}

var (
	_ txstore.EnqueueOps = enqueueOps{}
	_ txstore.Publisher  = enqueueOps{}
)

// thisServer omits the default database, because a transaction can write to all databases of its server.
const thisServer = "CONCAT(@@hostname, ':', @@port, ' (server ID ', @@server_id, ')')"

// PoolExhausted implements txstore.EnqueueOps.
func (o enqueueOps) PoolExhausted() bool { return !o.owned && enqueue.PoolExhausted(o.db) }

// Destination implements txstore.EnqueueOps.
func (o enqueueOps) Destination(ctx context.Context) (to txstore.Destination, err error) {
	var database string
	err = o.base.Store.Do(ctx, func(conn *sql.Conn) error {
		// FOR UPDATE makes a proxy that splits reads from writes choose the primary.
		return conn.QueryRowContext(ctx, "SELECT "+thisServer+", COALESCE(DATABASE(), '') FOR UPDATE").Scan(&to.Database, &database)
	})
	to.Table = o.table
	if !strings.Contains(o.table, ".") {
		to.Table = "`" + strings.ReplaceAll(database, "`", "``") + "`." + o.table
	}
	return to, err
}

// Stage implements txstore.EnqueueOps. It reads no table, which would lock rows at the SERIALIZABLE level.
func (o enqueueOps) Stage(ctx context.Context, given any, to txstore.Destination, request dispatch.Enqueue) error {
	tx, err := enqueue.Tx(given, "MySQL")
	if err != nil {
		return err
	}
	var server string
	if err := enqueue.QueryRow(ctx, tx, "SELECT "+thisServer+" FOR UPDATE", nil, &server); err != nil {
		return enqueue.Unusable("MySQL", err)
	}
	if err := to.Check(server); err != nil {
		return err
	}
	table := cmp.Or(to.Table, o.table)
	for _, batch := range request.Batches {
		statement := []byte("INSERT INTO " + table + "_staged (queue, name, value) VALUES ")
		for _, item := range batch { // with literals, like callStatement
			statement = fmt.Appendf(statement, "(x'%x',x'%x',x'%x'),", request.Queue, item.Register.Name, item.Value)
		}
		switch _, err := tx.ExecContext(ctx, string(statement[:len(statement)-1])); {
		case errorNumber(err) == noSuchTable:
			return enqueue.Outdated(table)
		case err != nil:
			return cmp.Or(classifyRecipes(err), err)
		}
	}
	return nil
}

// Publish implements txstore.Publisher.
func (o enqueueOps) Publish(ctx context.Context, queue string) (found, pending bool, err error) {
	err = o.base.Store.Do(ctx, func(conn *sql.Conn) error {
		return callProcedure(ctx, conn, o.table+procedurePrefix+"publish", []any{queue}, func(rows *sql.Rows) error {
			if !rows.Next() {
				return cmp.Or(rows.Err(), sql.ErrNoRows)
			}
			return rows.Scan(&found, &pending)
		})
	})
	return found, pending, err
}
