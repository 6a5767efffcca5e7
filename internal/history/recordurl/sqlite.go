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

	"github.com/lockctl/lockctl/internal/connect/reach"
	"github.com/lockctl/lockctl/internal/database/sqlitefile"
	"github.com/lockctl/lockctl/internal/text/oneline"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/sqldb"
)

// The DSN parameters for each way to open a file.
const (
	modeReadWrite = "mode=rwc&_pragma=journal_mode(WAL)&_pragma=synchronous(NORMAL)&_pragma=journal_size_limit(4194304)"
	modeCreate    = "_pragma=auto_vacuum(INCREMENTAL)&" + modeReadWrite
	modeImmutable = "mode=ro&immutable=1" // neither reads nor creates a write-ahead log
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
	checkAccess := sqlitefile.CheckReadable
	if !o.ReadOnly {
		checkAccess = sqlitefile.CheckWritable
	}
	if err := checkAccess(file); err != nil {
		return nil, sqldb.Fault(err)
	}
	_, statErr := os.Stat(file)
	mode, err := openMode(ctx, file, o.ReadOnly)
	if err != nil {
		return nil, err
	}
	connector, err := sqlitefile.Connector(file, mode)
	if err != nil {
		return nil, err
	}
	if mode == modeReadWrite {
		create, err := sqlitefile.Connector(file, modeCreate)
		if err != nil {
			return nil, err
		}
		connector = writerConnector{connector, create, file}
	}
	db := sql.OpenDB(connector)
	sqldb.Bound(db)
	if err := db.PingContext(ctx); err != nil {
		return nil, oneline.Join(fileError(file, err), db.Close())
	}
	if errors.Is(statErr, fs.ErrNotExist) && o.Created != nil {
		o.Created(file)
	}
	return db, nil
}

// openMode returns the mode in which to open file. It fails if a reader's file is missing or if the file belongs to
// another program.
func openMode(ctx context.Context, file string, readOnly bool) (mode string, err error) {
	info, err := os.Stat(file)
	switch {
	case errors.Is(err, fs.ErrNotExist) && readOnly:
		return "", &reach.Error{Text: fmt.Sprintf("file %s does not exist", file), Kind: recipes.ErrUnavailable, Cause: fmt.Errorf("%w: %w", recipes.ErrNoStore, err)}
	case errors.Is(err, fs.ErrNotExist):
		dir := filepath.Dir(file)
		if _, err := os.Stat(dir); err != nil {
			return "", &reach.Error{Text: fmt.Sprintf("directory %s does not exist: create it, or correct the path", dir), Kind: recipes.ErrUnavailable, Cause: err}
		}
		return modeReadWrite, nil
	case err != nil:
		return "", fileError(file, err)
	case info.IsDir():
		return "", invalid(fmt.Sprintf("names %s, which is a directory: specify a file", file))
	}
	target, err := filepath.EvalSymlinks(file) // the write-ahead log is next to the link's target
	if err != nil {
		return "", fileError(file, err)
	}
	readMode := sqlitefile.ReadOnly(file)
	if _, err := os.Stat(target + "-wal"); errors.Is(err, fs.ErrNotExist) {
		readMode = modeImmutable // without a log, there is no writer
	}
	if info.Size() > 0 {
		if err := checkSchema(ctx, file, readMode); err != nil {
			return "", err
		}
	}
	if readOnly {
		return readMode, nil
	}
	return modeReadWrite, nil
}

// checkSchema returns ErrInvalid unless file is a history database or has no tables. It does not modify the file.
func checkSchema(ctx context.Context, file, readMode string) error {
	db, err := sqlitefile.DB(file, readMode)
	if err != nil {
		return err
	}
	defer db.Close()
	var tables, historyTables int
	const find = "SELECT count(*), count(CASE WHEN name = 'lockctl_record' THEN 1 END) FROM sqlite_master"
	if err := db.QueryRowContext(ctx, find).Scan(&tables, &historyTables); err != nil {
		return fileError(file, err)
	}
	if tables > 0 && historyTables == 0 {
		return invalid(fmt.Sprintf("names %s, which contains other tables: use a separate file for the history", file))
	}
	return nil
}

// sqliteNotADB is the result code SQLITE_NOTADB.
const sqliteNotADB = 26

func fileError(file string, err error) error {
	if sqliteErr := (*sqlite.Error)(nil); errors.As(err, &sqliteErr) && sqliteErr.Code()&0xff == sqliteNotADB {
		return invalid(fmt.Sprintf("names %s, which is not an SQLite database: use a separate file for the history", file))
	}
	kind := recipes.ErrUnavailable
	if errors.Is(err, fs.ErrPermission) {
		kind = recipes.ErrDenied
	}
	return &reach.Error{Text: fmt.Sprintf("file %s: %v", file, oneline.Error(err)), Kind: kind, Cause: err}
}

// A writerConnector keeps the write-ahead log after the last connection closes, because a reader without write
// permission could not recreate it.
type writerConnector struct {
	driver.Connector
	// create is only for a new file. Setting auto_vacuum takes the write lock, which would make a query wait for the writer.
	create driver.Connector
	file   string
}

// Connect implements driver.Connector.
func (c writerConnector) Connect(ctx context.Context) (driver.Conn, error) {
	connector := c.Connector
	if info, err := os.Stat(c.file); err != nil || info.Size() == 0 {
		connector = c.create
	}
	conn, err := connector.Connect(ctx)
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
