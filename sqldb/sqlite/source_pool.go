package sqlite

import (
	"cmp"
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

// errStalePool is permanent, because the client cannot determine which of the pool's connections predate the change.
var errStalePool = fmt.Errorf("%w: %w: close the *sql.DB, then open a new one and a new client", recipes.ErrInvalid, errReplaced)

// A poolSource is a source that uses the application's pool. It fails permanently once the file has changed.
type poolSource struct {
	db     *sql.DB
	table  *sqldb.Store
	schema string
	owned  bool

	first atomic.Pointer[pooledFile] // the file at the time of the first request
	stale atomic.Bool
}

// A pooledFile is the file behind a pool. Its identity omits the WAL, which SQLite deletes whenever the pool is empty.
type pooledFile struct {
	path string // "" if the database is not a local file
	id   identity
}

// newPoolSource returns a source that uses db. If owned is true, closing the source closes db.
func newPoolSource(db *sql.DB, d sqldb.Dialect, o *sqldb.Options, owned bool) (b *poolSource, err error) {
	b = &poolSource{db: db, schema: schemaOf(o), owned: owned}
	d.Check = b.check
	b.table, err = sqldb.NewStore(db, d, o, false)
	return b, err
}

func (b *poolSource) use(ctx context.Context, _ time.Duration, _ bool, request func(*sqldb.Store, string) error) error {
	if b.first.Load() == nil {
		if err := b.locate(ctx); err != nil {
			return err
		}
	}
	file := b.first.Load()
	if file.path == "" {
		return request(b.table, "")
	}
	current, err := identify(file.path)
	switch {
	case err != nil:
		return err
	case b.stale.Load() || current.database == "" || !file.id.matches(current):
		b.stale.Store(true)
		return errStalePool
	}
	return request(b.table, file.id.suffix(0))
}

// locate finds the pool's file.
func (b *poolSource) locate(ctx context.Context) error {
	path, err := localPath(ctx, b.db, b.schema)
	if err != nil {
		return b.mapError(err)
	}
	var id identity
	if path != "" {
		if err := b.checkAliases(ctx, path); err != nil {
			return err
		}
		if id, err = identify(path); err != nil {
			return err
		}
	}
	b.first.CompareAndSwap(nil, &pooledFile{path, identity{database: id.database}})
	return nil
}

// checkAliases calls checkOnePath, unless the database has a rollback journal, whose locks are on the file itself.
func (b *poolSource) checkAliases(ctx context.Context, path string) error {
	aliased := checkOnePath(path)
	if aliased == nil {
		return nil
	}
	if wal, err := usesWAL(ctx, b.db, b.schema); !wal {
		return err
	}
	return aliased
}

// mapError reports a closed pool with the same error as sqldb.Store.
func (*poolSource) mapError(err error) error {
	if err.Error() == "sql: database is closed" {
		return fmt.Errorf("%w: %w", driver.ErrClosed, err)
	}
	return err
}

// check implements Dialect.Check.
func (b *poolSource) check(ctx context.Context, conn *sql.Conn) error {
	err := checkConn(ctx, conn, b.schema, b.first.Load().path)
	if errors.Is(err, errReplaced) {
		b.stale.Store(true)
		return errStalePool
	}
	return err
}

// PoolSize implements driver.Pooled. More connections would only lengthen the queue of writes ahead of a renewal.
func (b *poolSource) PoolSize() int { return min(cmp.Or(b.table.PoolSize(), maxRequests), maxRequests) }

// Close leaves the application's pool open.
func (b *poolSource) Close() error {
	if b.owned {
		return b.db.Close()
	}
	return nil
}

// localPath is like pathOf, but returns "" if the path is not in the local file system, as with a SQLite VFS.
func localPath(ctx context.Context, conn sqldb.Tx, schema string) (string, error) {
	path, err := pathOf(ctx, conn, schema)
	if err != nil || path == "" {
		return "", err
	}
	if _, err := os.Stat(filepath.Dir(path)); errors.Is(err, os.ErrNotExist) {
		mark, err := readMarker(ctx, conn, schema)
		if mark == "" { // a marker would prove that the directory once existed
			return "", err
		}
	}
	return path, nil
}

// markerView returns the name of the temporary view in which checkConn records the files that a connection has open.
// The temp schema is private to each connection.
func markerView(schema string) string { return "lockctl_files_" + strings.ToLower(schema) }

// readMarker returns the identity that checkConn recorded in a connection, or "".
func readMarker(ctx context.Context, conn sqldb.Tx, schema string) (mark string, err error) {
	err = scanRow(ctx, conn, "SELECT mark FROM temp."+markerView(schema), &mark)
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
	wal, err := usesWAL(ctx, conn, schema)
	if err != nil || !wal {
		return err
	}
	current, err := identify(path)
	if err != nil {
		return err
	}
	mark, err := readMarker(ctx, conn, schema)
	want := current.database + current.wal
	switch {
	case err != nil:
		return err
	case current.database == "" || current.wal == "" || mark != "" && mark != want:
		return errReplaced
	case mark == "": // this fails with query_only, but so does locking
		_, _ = conn.ExecContext(ctx, "CREATE TEMP VIEW "+markerView(schema)+" AS SELECT '"+want+"' AS mark")
	}
	return nil
}
