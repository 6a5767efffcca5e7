package sqlite

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/lockctl/lockctl/internal/oneline"
	"github.com/lockctl/lockctl/internal/sqlitefile"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/driver"
	"github.com/lockctl/lockctl/sqldb"
)

// A reader is a store that lists locks without a change to the file or its directory. What changes a lock
// opens the file as usual.
type reader struct {
	store
	file    string
	options *sqldb.Options
}

// openExisting is Dial for a client that makes nothing.
func openExisting(ctx context.Context, file string, o *sqldb.Options) (*recipes.LeaseClient, error) {
	source, err := newDialed(file, o)
	if err != nil {
		return nil, err
	}
	r := &reader{store{source}, source.path, o}
	client, err := newClient(r, o)
	if err != nil {
		return nil, err
	}
	if _, err := r.list(ctx, driver.Scope{}); err != nil {
		return nil, oneline.Join(fmt.Errorf("sqlite file %s: %w", file, sqldb.Fault(err)), client.Close())
	}
	return client, nil
}

// attempts is how often a file without a log is read that changes meanwhile, before it is read with one.
const attempts = 5

// List implements driver.Leaser. Dial saw the table, so a file without one is new, and the next lock creates it.
func (r *reader) List(ctx context.Context, scope driver.Scope) ([]driver.Lease, error) {
	leases, err := r.list(ctx, scope)
	if errors.Is(err, recipes.ErrNoStore) && errors.Is(err, recipes.ErrInvalid) {
		return nil, missing(errNoTable.Error(), recipes.ErrUnavailable, errNoTable)
	}
	return leases, err
}

var errNoTable = errors.New("the file no longer has a lock table")

// list reads the file. While nobody has a file open that uses a write-ahead log, the log is not there,
// and SQLite would make one to read the file. So it is told that the file can't change, and what it has read
// counts if the file has not.
func (r *reader) list(ctx context.Context, scope driver.Scope) ([]driver.Lease, error) {
	for range attempts {
		before, err := stateOf(r.file)
		if errors.Is(err, fs.ErrNotExist) {
			return nil, missing(errNoFile.Error(), recipes.ErrUnavailable, err)
		}
		if err != nil || before.log {
			break
		}
		leases, logs, err := r.read(ctx, scope, "mode=ro&immutable=1")
		if !logs {
			break
		}
		if after, changed := stateOf(r.file); changed == nil && after == before {
			return leases, err
		}
	}
	leases, _, err := r.read(ctx, scope, "mode=ro")
	return leases, err
}

// logging returns 2 for a file that uses a write-ahead log. Only SQLite may open the file: to close it would
// end the locks that other connections of this process have on it.
const logging = "SELECT unicode(CAST(substr(data, 20, 1) AS TEXT)) FROM sqlite_dbpage WHERE pgno = 1"

// read lists the locks. It reports whether the file uses a write-ahead log, and lists nothing if it is read as
// one that does and does not.
func (r *reader) read(ctx context.Context, scope driver.Scope, parameters string) (leases []driver.Lease, logs bool, err error) {
	db, err := sqlitefile.DB(r.file, parameters)
	if err != nil {
		return nil, false, err
	}
	store, err := sqldb.NewStore(db, dialect(), r.options, true)
	if err != nil {
		return nil, false, oneline.Join(err, db.Close())
	}
	if strings.Contains(parameters, "immutable") {
		version := 0
		if err := db.QueryRowContext(ctx, logging).Scan(&version); err != nil || version != 2 {
			return nil, false, store.Close()
		}
	}
	leases, err = store.List(ctx, scope)
	return leases, true, oneline.Join(err, store.Close())
}

// A state is what shows that a file has changed.
type state struct {
	log      bool // there is a write-ahead log
	size     int64
	modified time.Time
}

func stateOf(file string) (state, error) {
	file, err := filepath.EvalSymlinks(file) // the log is beside the file itself
	if err != nil {
		return state{}, err
	}
	info, err := os.Stat(file)
	if err != nil {
		return state{}, err
	}
	_, err = os.Stat(file + "-wal")
	return state{log: !errors.Is(err, fs.ErrNotExist), size: info.Size(), modified: info.ModTime()}, nil
}
