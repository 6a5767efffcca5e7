package mysql_test

import (
	"context"
	"database/sql"
	sqldriver "database/sql/driver"
	"strings"
	"testing"

	driversql "github.com/go-sql-driver/mysql"
	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/locktest"
	"github.com/lockctl/lockctl/internal/testing/mariaserver"
	"github.com/lockctl/lockctl/internal/testing/testwait"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/sqldb/mysql"
)

// TestLockThroughSplittingProxy checks that a client can acquire a lock, and that other clients see its holder, when a
// proxy sends reads to a lagging replica.
func TestLockThroughSplittingProxy(t *testing.T) {
	t.Parallel()
	server := mariaserver.Start(t)
	connector := func() sqldriver.Connector {
		name := server.Database(t)
		db := openAsRoot(t, server, name)
		require.NoError(t, mysql.MigrateLeases(t.Context(), db, nil))
		c, err := driversql.NewConnector(&driversql.Config{User: "root", Net: "tcp", Addr: server.Addr(), DBName: name, AllowNativePasswords: true, InterpolateParams: true})
		require.NoError(t, err)
		return c
	}
	db := sql.OpenDB(splitConnector{connector(), connector()})
	t.Cleanup(func() { require.NoError(t, db.Close()) })
	mutex := func() *recipes.LeaseMutex {
		c, err := mysql.OpenLeases(db, nil)
		require.NoError(t, err)
		t.Cleanup(func() { require.NoError(t, c.Close()) })
		return newMutex(t, c, "job")
	}
	a, b := mutex(), mutex()
	for range 2 { // the first round inserts the row
		hold := locktest.Lock(t, a.TryLock)
		_, err := b.TryLock(testwait.Context(t))
		var held *recipes.HeldError
		require.ErrorAs(t, err, &held)
		require.NotZero(t, held.Holder.PID)
		require.NoError(t, hold.Unlock(testwait.Context(t)))
	}
}

// A splitConnector imitates a read/write-splitting proxy. It sends writes and locking reads to the writer, and all
// other reads to the replica.
type splitConnector struct{ writer, replica sqldriver.Connector }

func (s splitConnector) Driver() sqldriver.Driver { return s.writer.Driver() }

func (s splitConnector) Connect(ctx context.Context) (sqldriver.Conn, error) {
	writer, err := s.writer.Connect(ctx)
	if err != nil {
		return nil, err
	}
	replica, err := s.replica.Connect(ctx)
	return &splitConn{writer, replica}, err
}

type splitConn struct {
	sqldriver.Conn
	replica sqldriver.Conn
}

func (c *splitConn) ExecContext(ctx context.Context, query string, args []sqldriver.NamedValue) (sqldriver.Result, error) {
	return c.Conn.(sqldriver.ExecerContext).ExecContext(ctx, query, args)
}

func (c *splitConn) QueryContext(ctx context.Context, query string, args []sqldriver.NamedValue) (sqldriver.Rows, error) {
	to := c.replica
	if strings.HasSuffix(query, "FOR UPDATE") {
		to = c.Conn
	}
	return to.(sqldriver.QueryerContext).QueryContext(ctx, query, args)
}

func (c *splitConn) Close() error {
	_ = c.replica.Close() // one error is enough
	return c.Conn.Close()
}
