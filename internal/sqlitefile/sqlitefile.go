// Package sqlitefile opens files of SQLite that URLs name.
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

	"modernc.org/sqlite"

	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/sqldb"
)

// Memory is SQLite's name for a database that is no file.
const Memory = ":memory:"

// Name is the file that a URL names, such as "sqlite:locks.db" or "sqlite:///var/lib/locks.db". It returns ErrInvalid if
// there is none.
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

// DB makes a database of a file. It opens nothing yet. Transactions take the file's lock at once, and wait for it for 2 s.
func DB(file, parameters string) (*sql.DB, error) {
	connector, err := Connector(file, parameters)
	if err != nil {
		return nil, err
	}
	db := sql.OpenDB(connector)
	sqldb.Bound(db)
	return db, nil
}

// Connector is DB for who has something to do with each connection.
func Connector(file, parameters string) (driver.Connector, error) {
	name := url.URL{Scheme: "file", Opaque: url.PathEscape(file)}
	connector, err := sqlite.NewConnector(name.String() + "?_pragma=busy_timeout(2000)&_txlock=immediate&" + parameters)
	if err != nil {
		return nil, fmt.Errorf("sqlite file %s: %w", file, err)
	}
	return explaining{connector, filepath.Dir(file)}, nil
}

// explaining names a missing directory, for which SQLite only reports "unable to open database file".
type explaining struct {
	driver.Connector
	dir string
}

// Connect implements driver.Connector.
func (c explaining) Connect(ctx context.Context) (driver.Conn, error) {
	conn, err := c.Connector.Connect(ctx)
	if err == nil {
		return conn, nil
	}
	if _, stat := os.Stat(c.dir); errors.Is(stat, fs.ErrNotExist) {
		return nil, fmt.Errorf("%w: directory %s does not exist: create it, or correct the path", err, c.dir)
	}
	return nil, err
}
