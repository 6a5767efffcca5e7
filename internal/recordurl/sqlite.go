package recordurl

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"modernc.org/sqlite"

	"github.com/lockctl/lockctl/internal/oneline"
	"github.com/lockctl/lockctl/internal/reach"
	"github.com/lockctl/lockctl/internal/sqlitefile"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/sqldb"
)

// How a file is opened. Its write-ahead log stays beside it when nobody uses it, because who may only read it can't make one.
const (
	toWrite = "mode=rwc&_pragma=auto_vacuum(INCREMENTAL)&_pragma=journal_mode(WAL)&_pragma=synchronous(NORMAL)&_pragma=journal_size_limit(4194304)"
	toRead  = "mode=ro"
	asItIs  = "mode=ro&immutable=1" // without a look at the log, and without making one
)

func connectSQLite(ctx context.Context, source *sqldb.Source, o *Options) (*sql.DB, error) {
	u := source.URL()
	file, err := sqlitefile.Name(u)
	switch {
	case err != nil:
		return nil, err
	case u.RawQuery != "" || u.User != nil:
		return nil, invalid("has an unknown parameter: only keep and size are supported")
	case file == sqlitefile.Memory:
		return nil, invalid("must name a file: an in-memory database cannot keep history")
	}
	if !o.ReadOnly {
		if err := checkFileName(u, file, o.Warn); err != nil {
			return nil, err
		}
	}
	_, statErr := os.Stat(file)
	how, err := examine(ctx, file, o.ReadOnly)
	if err != nil {
		return nil, err
	}
	connector, err := sqlitefile.Connector(file, how)
	if err != nil {
		return nil, err
	}
	if how == toWrite {
		connector = keepingLog{connector}
	}
	db := sql.OpenDB(connector)
	sqldb.Bound(db)
	if err := db.PingContext(ctx); err != nil {
		return nil, oneline.Join(unusable(file, err), db.Close())
	}
	if errors.Is(statErr, fs.ErrNotExist) && o.Created != nil {
		o.Created(file)
	}
	return db, nil
}

// examine returns how to open a file, or an error if there is none to read, or if it is another program's.
func examine(ctx context.Context, file string, readOnly bool) (how string, err error) {
	info, err := os.Stat(file)
	switch {
	case errors.Is(err, fs.ErrNotExist) && readOnly:
		return "", &reach.Error{Text: fmt.Sprintf("file %s does not exist", file), Kind: recipes.ErrUnavailable, Cause: fmt.Errorf("%w: %w", recipes.ErrNoStore, err)}
	case errors.Is(err, fs.ErrNotExist):
		dir := filepath.Dir(file)
		if _, err := os.Stat(dir); err != nil {
			return "", &reach.Error{Text: fmt.Sprintf("directory %s does not exist: create it, or correct the path", dir), Kind: recipes.ErrUnavailable, Cause: err}
		}
		return toWrite, nil
	case err != nil:
		return "", unusable(file, err)
	case info.IsDir():
		return "", invalid(fmt.Sprintf("names %s, which is a directory: specify a file", file))
	}
	itself, err := filepath.EvalSymlinks(file) // the log is beside the file itself
	if err != nil {
		return "", unusable(file, err)
	}
	reading := toRead
	if _, err := os.Stat(itself + "-wal"); errors.Is(err, fs.ErrNotExist) {
		reading = asItIs // nobody writes it
	}
	if info.Size() > 0 {
		if err := checkOwner(ctx, file, reading); err != nil {
			return "", err
		}
	}
	if readOnly {
		return reading, nil
	}
	return toWrite, nil
}

// checkOwner returns ErrInvalid for a file that has something else than a record. It leaves the file as it is.
func checkOwner(ctx context.Context, file, reading string) error {
	db, err := sqlitefile.DB(file, reading)
	if err != nil {
		return err
	}
	defer db.Close()
	var tables, records int
	const find = "SELECT count(*), count(CASE WHEN name = 'lockctl_record' THEN 1 END) FROM sqlite_master"
	if err := db.QueryRowContext(ctx, find).Scan(&tables, &records); err != nil {
		return unusable(file, err)
	}
	if tables > 0 && records == 0 {
		return invalid(fmt.Sprintf("names %s, which contains other tables: use a separate file for the history", file))
	}
	return nil
}

// notADatabase is SQLite's code for a file that is something else.
const notADatabase = 26

func unusable(file string, err error) error {
	if known := (*sqlite.Error)(nil); errors.As(err, &known) && known.Code()&0xff == notADatabase {
		return invalid(fmt.Sprintf("names %s, which is not an SQLite database: use a separate file for the history", file))
	}
	kind := recipes.ErrUnavailable
	if errors.Is(err, fs.ErrPermission) {
		kind = recipes.ErrDenied
	}
	return &reach.Error{Text: fmt.Sprintf("file %s: %v", file, oneline.Error(err)), Kind: kind, Cause: err}
}

// keepingLog has the write-ahead log stay when the last connection is closed.
type keepingLog struct{ driver.Connector }

// Connect implements driver.Connector.
func (k keepingLog) Connect(ctx context.Context) (driver.Conn, error) {
	conn, err := k.Connector.Connect(ctx)
	if err != nil {
		return nil, err
	}
	if control, ok := conn.(sqlite.FileControl); ok {
		if _, err := control.FileControlPersistWAL("main", 1); err != nil {
			return nil, oneline.Join(err, conn.Close())
		}
	}
	return conn, nil
}
