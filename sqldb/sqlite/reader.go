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

// A reader is a store that lists locks without modifying the file or its directory. Requests that change a lock open
// the file as usual.
type reader struct {
	store
	file    string
	options *sqldb.Options
}

// openExisting implements Dial for Options.Existing.
func openExisting(ctx context.Context, file string, o *sqldb.Options) (*recipes.LeaseClient, error) {
	source, err := newFileSource(file, o)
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

// maxImmutableReads is how often list tries to read a changing file as immutable before it reads the file normally.
const maxImmutableReads = 5

// List implements driver.Leaser. The table existed at Dial, so a file without it must be new, and the next acquisition
// recreates the table.
func (r *reader) List(ctx context.Context, scope driver.Scope) ([]driver.Lease, error) {
	leases, err := r.list(ctx, scope)
	if errors.Is(err, recipes.ErrNoStore) && errors.Is(err, recipes.ErrInvalid) {
		return nil, noStoreError(errNoTable.Error(), recipes.ErrUnavailable, errNoTable)
	}
	return leases, err
}

var errNoTable = errors.New("the file no longer has a lock table")

// list reads the file. A WAL-mode database has no WAL while no process has it open, and a normal read would create one.
// In that case, list opens the file as immutable, and uses the result only if the file did not change meanwhile.
func (r *reader) list(ctx context.Context, scope driver.Scope) ([]driver.Lease, error) {
	for range maxImmutableReads {
		before, err := statFile(r.file)
		if errors.Is(err, fs.ErrNotExist) {
			return nil, noStoreError(errNoFile.Error(), recipes.ErrUnavailable, err)
		}
		if err != nil || before.hasWAL {
			break
		}
		leases, ok, err := r.read(ctx, scope, "mode=ro&immutable=1")
		if !ok {
			break
		}
		if after, statErr := statFile(r.file); statErr == nil && after == before {
			return leases, err
		}
	}
	leases, _, err := r.read(ctx, scope, "mode=ro")
	return leases, err
}

// formatVersionQuery reads the file format version from the header, which is 2 in WAL mode. Only SQLite may open the
// file, because closing another descriptor would release this process's POSIX locks on it.
const formatVersionQuery = "SELECT unicode(CAST(substr(data, 20, 1) AS TEXT)) FROM sqlite_dbpage WHERE pgno = 1"

// read opens the file with the given parameters and lists the locks. An immutable read is only for files in WAL mode.
// For any other file, it lists nothing and returns ok == false.
func (r *reader) read(ctx context.Context, scope driver.Scope, parameters string) (leases []driver.Lease, ok bool, err error) {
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
		if err := db.QueryRowContext(ctx, formatVersionQuery).Scan(&version); err != nil || version != 2 {
			return nil, false, store.Close()
		}
	}
	leases, err = store.List(ctx, scope)
	return leases, true, oneline.Join(err, store.Close())
}

// A fileState is compared to detect that a file has changed.
type fileState struct {
	hasWAL   bool // the -wal file exists
	size     int64
	modified time.Time
}

func statFile(file string) (fileState, error) {
	file, err := filepath.EvalSymlinks(file) // the WAL is next to the link's target
	if err != nil {
		return fileState{}, err
	}
	info, err := os.Stat(file)
	if err != nil {
		return fileState{}, err
	}
	_, err = os.Stat(file + "-wal")
	return fileState{hasWAL: !errors.Is(err, fs.ErrNotExist), size: info.Size(), modified: info.ModTime()}, nil
}
