package mysql_test

import (
	"context"
	"database/sql"
	sqldriver "database/sql/driver"
	"strings"
	"testing"

	driversql "github.com/go-sql-driver/mysql"
	"github.com/stretchr/testify/require"

	"github.com/lockctl/lockctl/internal/testing/mariaserver"
	"github.com/lockctl/lockctl/internal/testing/testwait"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/sqldb/mysql"
)

// TestSplittingProxy has a proxy send reads to a replica that is behind: a lock is taken all the
// same, and others are told who has it.
func TestSplittingProxy(t *testing.T) {
	t.Parallel()
	server := mariaserver.Start(t)
	connector := func() sqldriver.Connector {
		name := server.Database(t)
		db, err := sql.Open("mysql", "root@tcp("+server.Addr()+")/"+name)
		require.NoError(t, err)
		defer db.Close()
		require.NoError(t, mysql.Migrate(t.Context(), db, nil))
		c, err := driversql.NewConnector(&driversql.Config{User: "root", Net: "tcp", Addr: server.Addr(), DBName: name, AllowNativePasswords: true, InterpolateParams: true})
		require.NoError(t, err)
		return c
	}
	db := sql.OpenDB(splitter{connector(), connector()})
	t.Cleanup(func() { require.NoError(t, db.Close()) })
	mutex := func() *recipes.LeaseMutex {
		c, err := mysql.Open(db, nil)
		require.NoError(t, err)
		t.Cleanup(func() { require.NoError(t, c.Close()) })
		m, err := c.Mutex("job", nil)
		require.NoError(t, err)
		return m
	}
	a, b := mutex(), mutex()
	for range 2 { // the first one makes the row
		hold, err := a.TryLock(testwait.Within(t))
		require.NoError(t, err)
		_, err = b.TryLock(testwait.Within(t))
		var held *recipes.HeldError
		require.ErrorAs(t, err, &held)
		require.NotZero(t, held.Holder.PID)
		require.NoError(t, hold.Unlock(testwait.Within(t)))
	}
}

// A splitter connects to a server that writes, and to a replica for reads. It tells them apart as
// proxies do: a statement that locks what it reads is not for the replica.
type splitter struct{ writer, replica sqldriver.Connector }

func (s splitter) Driver() sqldriver.Driver { return s.writer.Driver() }

func (s splitter) Connect(ctx context.Context) (sqldriver.Conn, error) {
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
	_ = c.replica.Close() // of the two errors one will do
	return c.Conn.Close()
}
