// Package sqlitefile opens the SQLite files that sqlite: URLs refer to.
package sqlitefile

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"errors"
	"fmt"
	"io/fs"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"time"

	"modernc.org/sqlite"
	sqlite3 "modernc.org/sqlite/lib"

	"github.com/lockctl/lockctl/internal/concurrency/retry"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/sqldb"
)

// Memory is SQLite's file name for an in-memory database.
const Memory = ":memory:"

// busyTimeout is how long a connection waits for another connection's lock on the file.
const busyTimeout = 2 * time.Second

// Name returns the file name in a URL such as "sqlite:locks.db" or "sqlite:///var/lib/locks.db". It returns
// ErrInvalid if the URL has none.
func Name(u *url.URL) (string, error) {
	file := u.Path
	if u.Opaque != "" {
		var err error
		if file, err = url.PathUnescape(u.Opaque); err != nil {
			file = ""
		}
	}
	if file == "" || u.Host != "" {
		return "", &recipes.InvalidError{Field: "URL", Problem: "must name a file, such as sqlite:path or sqlite:///path"}
	}
	return file, nil
}

// DB returns a handle for file without opening it. Transactions acquire the write lock as soon as they begin, and
// wait up to 2 s for it.
func DB(file, parameters string) (*sql.DB, error) {
	connector, err := Connector(file, parameters)
	if err != nil {
		return nil, err
	}
	db := sql.OpenDB(connector)
	sqldb.Bound(db)
	return db, nil
}

// Connector is like DB, but returns a connector that the caller can wrap.
func Connector(file, parameters string) (driver.Connector, error) {
	name := url.URL{Scheme: "file", Opaque: url.PathEscape(file)}
	connector, err := sqlite.NewConnector(fmt.Sprintf("%s?_pragma=busy_timeout(%d)&_txlock=immediate&%s", &name, busyTimeout.Milliseconds(), parameters))
	if err != nil {
		return nil, fmt.Errorf("sqlite file %s: %w", file, err)
	}
	if file != Memory && strings.Contains(parameters, "mode=rwc") {
		connector = privateConnector{connector, file}
	}
	return dirHintConnector{retryConnector{connector}, filepath.Dir(file)}, nil
}

// A retryConnector retries for busyTimeout while the file is locked. Enabling WAL upgrades a read lock to a write lock,
// for which SQLite ignores busy_timeout, so clients that create a file at the same time would otherwise fail.
type retryConnector struct{ driver.Connector }

// Connect implements driver.Connector.
func (c retryConnector) Connect(ctx context.Context) (driver.Conn, error) {
	deadline := time.Now().Add(busyTimeout)
	backoff := retry.Backoff{Max: busyTimeout / 20}
	for {
		conn, err := c.Connector.Connect(ctx)
		if !isBusy(err) || time.Now().After(deadline) {
			return conn, err
		}
		if stopped := retry.Sleep(ctx, backoff.Next()); stopped != nil {
			return nil, fmt.Errorf("%w: %w", err, stopped)
		}
	}
}

func isBusy(err error) bool {
	var sqliteErr *sqlite.Error
	return errors.As(err, &sqliteErr) && sqliteErr.Code()&0xff == sqlite3.SQLITE_BUSY
}

// A dirHintConnector explains when the directory is missing. SQLite only reports "unable to open database file".
type dirHintConnector struct {
	driver.Connector
	dir string
}

// Connect implements driver.Connector.
func (c dirHintConnector) Connect(ctx context.Context) (driver.Conn, error) {
	conn, err := c.Connector.Connect(ctx)
	if err == nil {
		return conn, nil
	}
	if _, statErr := os.Stat(c.dir); errors.Is(statErr, fs.ErrNotExist) {
		return nil, fmt.Errorf("%w: directory %s does not exist: create it, or correct the path", err, c.dir)
	}
	return nil, err
}
