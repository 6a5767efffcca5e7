package sqlite

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"time"

	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/driver"
	"github.com/lockctl/lockctl/sqldb"
)

// errStalePool is permanent: the client cannot tell which connections of the application's pool predate the change.
var errStalePool = fmt.Errorf("%w: %w: close the *sql.DB, then open a new one and a new client", recipes.ErrInvalid, errReplaced)

// A borrowed is the source of a client over the application's pool. It fails once the file has changed.
type borrowed struct {
	db     *sql.DB
	table  *sqldb.Store
	schema string

	first atomic.Pointer[pooledFile] // as of the first request
	stale atomic.Bool
}

// A pooledFile is the file of a pool. Its identity has no log, which SQLite deletes whenever the pool is empty.
type pooledFile struct {
	path string // "" if the database is no local file
	id   identity
}

func newBorrowed(db *sql.DB, o *sqldb.Options) (b *borrowed, err error) {
	b = &borrowed{db: db, schema: schemaOf(o)}
	d := dialect()
	d.Check = b.check
	b.table, err = sqldb.NewStore(db, d, o, false)
	return b, err
}

func (b *borrowed) use(ctx context.Context, _ time.Duration, _ bool, request func(*sqldb.Store, string) error) error {
	if b.first.Load() == nil {
		if err := b.locate(ctx); err != nil {
			return err
		}
	}
	file := b.first.Load()
	if file.path == "" {
		return request(b.table, "")
	}
	now, err := identify(file.path)
	switch {
	case err != nil:
		return err
	case b.stale.Load() || now.database == "" || !file.id.matches(now):
		b.stale.Store(true)
		return errStalePool
	}
	return request(b.table, file.id.suffix(0))
}

// locate finds the pool's file.
func (b *borrowed) locate(ctx context.Context) error {
	path, err := localPath(ctx, b.db, b.schema)
	if err != nil {
		return b.failed(err)
	}
	var id identity
	if path != "" {
		if id, err = identify(path); err != nil {
			return err
		}
	}
	b.first.CompareAndSwap(nil, &pooledFile{path, identity{database: id.database}})
	return nil
}

// failed reports a closed pool as the table's requests do.
func (*borrowed) failed(err error) error {
	if err.Error() == "sql: database is closed" {
		return fmt.Errorf("%w: %w", driver.ErrClosed, err)
	}
	return err
}

// check is Dialect.Check.
func (b *borrowed) check(ctx context.Context, conn *sql.Conn) error {
	err := checkConn(ctx, conn, b.schema, b.first.Load().path)
	if errors.Is(err, errReplaced) {
		b.stale.Store(true)
		return errStalePool
	}
	return err
}

// Close leaves the pool open.
func (*borrowed) Close() error { return nil }

// localPath is pathOf, but returns "" for a path that means nothing here, as with a virtual file system.
func localPath(ctx context.Context, conn sqldb.Tx, schema string) (string, error) {
	path, err := pathOf(ctx, conn, schema)
	if err != nil || path == "" {
		return "", err
	}
	if _, err := os.Stat(filepath.Dir(path)); errors.Is(err, os.ErrNotExist) {
		mark, err := markOf(ctx, conn, schema)
		if mark == "" { // otherwise the directory did exist
			return "", err
		}
	}
	return path, nil
}

// marks is the temporary view in which checkConn records the files that a connection has open. The temp schema is
// private to each connection.
func marks(schema string) string { return "lockctl_files_" + strings.ToLower(schema) }

// markOf returns what checkConn recorded in a connection, or "".
func markOf(ctx context.Context, conn sqldb.Tx, schema string) (mark string, err error) {
	err = scanRow(ctx, conn, "SELECT mark FROM temp."+marks(schema), &mark)
	if err != nil && strings.Contains(err.Error(), "no such table") {
		return "", nil
	}
	return mark, err
}

// checkConn returns errReplaced if the files at path have changed since the connection was first checked. It checks
// only connections in WAL mode: in other modes, SQLite itself refuses to write to a file that has moved.
func checkConn(ctx context.Context, conn sqldb.Tx, schema, path string) error {
	if path == "" {
		return nil
	}
	logs, err := usesLog(ctx, conn, schema)
	if err != nil || !logs {
		return err
	}
	now, err := identify(path)
	if err != nil {
		return err
	}
	mark, err := markOf(ctx, conn, schema)
	want := now.database + now.log
	switch {
	case err != nil:
		return err
	case now.database == "" || now.log == "" || mark != "" && mark != want:
		return errReplaced
	case mark == "": // it fails with query_only, which also rules out locking
		_, _ = conn.ExecContext(ctx, "CREATE TEMP VIEW "+marks(schema)+" AS SELECT '"+want+"' AS mark")
	}
	return nil
}
