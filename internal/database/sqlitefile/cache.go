package sqlitefile

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"errors"
	"fmt"

	"github.com/lockctl/lockctl/sqldb"
)

// maxCached is the number of prepared statements that a connection keeps.
const maxCached = 128

// CachingDB is like DB, but each connection prepares a statement only once, because parsing a short statement takes longer
// than running it. A connection must not repeat a query while that query's rows are open.
func CachingDB(file, parameters string) (*sql.DB, error) {
	connector, err := Connector(file, parameters)
	if err != nil {
		return nil, err
	}
	db := sql.OpenDB(cachingConnector{connector})
	sqldb.Bound(db)
	return db, nil
}

// A conn is a connection of the SQLite driver.
type conn interface {
	driver.Conn
	driver.ConnBeginTx
	driver.ConnPrepareContext
	driver.ExecerContext
	driver.QueryerContext
	driver.SessionResetter
	driver.Validator
}

// A stmt is a prepared statement of the SQLite driver.
type stmt interface {
	driver.Stmt
	driver.StmtExecContext
	driver.StmtQueryContext
}

type cachingConnector struct{ driver.Connector }

// Connect implements driver.Connector.
func (c cachingConnector) Connect(ctx context.Context) (driver.Conn, error) {
	opened, err := c.Connector.Connect(ctx)
	if err != nil {
		return nil, err
	}
	if full, ok := opened.(conn); ok {
		return &cachingConn{full, map[string]stmt{}}, nil
	}
	return opened, nil
}

// A cachingConn keeps its prepared statements. database/sql never uses it concurrently.
type cachingConn struct {
	conn
	cached map[string]stmt // by text
}

// prepare returns the prepared statement for a query. If the cache is full, it returns driver.ErrSkip, so that
// database/sql prepares the statement for one use.
func (c *cachingConn) prepare(ctx context.Context, query string) (stmt, error) {
	if s, ok := c.cached[query]; ok {
		return s, nil
	}
	if len(c.cached) == maxCached {
		return nil, driver.ErrSkip
	}
	prepared, err := c.PrepareContext(ctx, query)
	if err != nil {
		return nil, err
	}
	s, ok := prepared.(stmt)
	if !ok {
		return nil, errors.Join(fmt.Errorf("the SQLite driver's statement type %T does not support contexts", prepared), prepared.Close())
	}
	c.cached[query] = s
	return s, nil
}

// ExecContext implements driver.ExecerContext.
func (c *cachingConn) ExecContext(ctx context.Context, query string, args []driver.NamedValue) (driver.Result, error) {
	s, err := c.prepare(ctx, query)
	if err != nil {
		return nil, err
	}
	return s.ExecContext(ctx, args)
}

// QueryContext implements driver.QueryerContext.
func (c *cachingConn) QueryContext(ctx context.Context, query string, args []driver.NamedValue) (driver.Rows, error) {
	s, err := c.prepare(ctx, query)
	if err != nil {
		return nil, err
	}
	return s.QueryContext(ctx, args)
}

// Close implements driver.Conn. SQLite keeps the file open until every statement is closed.
func (c *cachingConn) Close() error {
	for _, s := range c.cached {
		_ = s.Close() // only repeats the error of the statement's last use
	}
	clear(c.cached)
	return c.conn.Close()
}
