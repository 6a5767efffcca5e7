package sqlite

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"time"

	"github.com/lockctl/lockctl/internal/concurrency/retry"
	"github.com/lockctl/lockctl/internal/database/sqlitefile"
	"github.com/lockctl/lockctl/internal/text/oneline"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/driver"
	"github.com/lockctl/lockctl/sqldb"
)

// A reader is a store that lists locks without modifying the file or its directory. Requests that change a lock open
// the file as usual.
type reader struct {
	store
	file    string
	dialect sqldb.Dialect
	options *sqldb.Options // without AllowMissing, which applies across reads

	missing atomic.Bool   // Options.AllowMissing is set, and no read has found the table yet
	pinning chan struct{} // a cancelable mutex for sqlitefile.Pin
	// attached means that a client from Dial has opened the file for writing. Reads then use those connections.
	attached atomic.Bool
}

func newReader(source *fileSource, o *sqldb.Options) *reader {
	strict := *o
	strict.AllowMissing = false
	return &reader{store: store{source}, file: source.path, dialect: source.profile.dialect, options: &strict, pinning: make(chan struct{}, 1)}
}

// openExisting implements DialLeases for Options.Existing.
func openExisting(ctx context.Context, file string, o *sqldb.Options) (*recipes.LeaseClient, error) {
	source, err := newFileSource(file, leaseProfile(), o)
	if err != nil {
		return nil, err
	}
	r := newReader(source, o)
	if o.AllowMissing {
		_, err := os.Stat(filepath.Dir(r.file))
		r.missing.Store(err == nil)
	}
	client, err := newClient(r, o)
	if err != nil {
		return nil, err
	}
	err = client.Prepare(ctx, func(ctx context.Context) error {
		_, err := r.list(ctx, driver.Scope{})
		return dialError(file, err)
	})
	if err != nil {
		return nil, err
	}
	return client, nil
}

const (
	// maxImmutableReads is how often view tries to read a changing file as immutable before it reads the file normally.
	maxImmutableReads = 5
	// maxPinnedReads is how often view tries to read a changing file that the user cannot write to. With backoff, that
	// takes about as long as busy_timeout.
	maxPinnedReads = 9
)

// List implements driver.Leaser.
func (r *reader) List(ctx context.Context, scope driver.Scope) ([]driver.Lease, error) {
	leases, err := r.list(ctx, scope)
	return leases, missingIsTemporary(err)
}

// missingIsTemporary converts the error for a missing table. The table has existed, so a file without it must be new, and
// another client will recreate the table.
func missingIsTemporary(err error) error {
	if errors.Is(err, recipes.ErrNoStore) && errors.Is(err, recipes.ErrInvalid) {
		return noStoreError(errNoTable.Error(), recipes.ErrUnavailable, errNoTable)
	}
	return err
}

var (
	errNoTable = errors.New("the file no longer has a lock table")
	errChanged = errors.New("the file changed while it was being read")
)

func (r *reader) list(ctx context.Context, scope driver.Scope) (leases []driver.Lease, err error) {
	err = r.view(ctx, func(table *sqldb.Store) (err error) {
		leases, err = table.List(ctx, scope)
		return err
	})
	switch {
	case err == nil:
		r.missing.Store(false)
		return leases, nil
	case r.missing.Load() && errors.Is(err, recipes.ErrNoStore):
		return nil, nil
	}
	return nil, err
}

func (r *reader) writable() bool { return sqlitefile.CheckWritable(r.file) == nil }

// A query reads a table. It may be called several times, and only its last result is valid.
type query func(table *sqldb.Store) error

// view reads the file in the way that the user's permissions allow.
func (r *reader) view(ctx context.Context, q query) error {
	if r.attached.Load() {
		return r.use(ctx, 0, false, func(table *sqldb.Store, _ string) error { return q(table) })
	}
	if err := cmp.Or(checkNotDirectory(r.file), sqlitefile.CheckReadable(r.file)); err != nil {
		return err
	}
	if r.writable() {
		return r.viewAsWriter(ctx, q)
	}
	return r.viewAsReader(ctx, q)
}

// viewAsWriter is for a user who can write to the file. A WAL that this user creates harms nobody.
func (r *reader) viewAsWriter(ctx context.Context, q query) error {
	for range maxImmutableReads {
		if err := r.readOnce(ctx, q, "mode=ro"); !errors.Is(err, errChanged) {
			return err
		}
	}
	_, err := r.read(ctx, q, "mode=ro")
	return err
}

// viewAsReader is for a user who cannot write to the file, and whose -wal or -shm file would block those who can.
func (r *reader) viewAsReader(ctx context.Context, q query) error {
	if err := acquireSlot(ctx, r.pinning); err != nil {
		return err
	}
	defer func() { <-r.pinning }()
	var backoff retry.Backoff
	for attempt := 1; ; attempt++ {
		release, err := sqlitefile.Pin(r.file)
		if err == nil {
			err = r.readOnce(ctx, q, sqlitefile.ReadOnly(r.file))
			release()
		}
		switch {
		case errors.Is(err, fs.ErrNotExist):
			return noStoreError(errNoFile.Error(), recipes.ErrUnavailable, err)
		// Most other errors are temporary: a writer may be between creating the -wal file and initializing the -shm file.
		case err == nil, errors.Is(err, recipes.ErrInvalid), attempt == maxPinnedReads, ctx.Err() != nil:
			return err
		}
		backoff.Wait(ctx)
	}
}

// readOnce reads the file with the given parameters. A WAL-mode database has no WAL while no process has it open, and a
// normal read would create one. In that case, readOnce opens the file as immutable, and returns errChanged if it changed
// meanwhile.
func (r *reader) readOnce(ctx context.Context, q query, parameters string) error {
	before, err := statFile(r.file)
	if errors.Is(err, fs.ErrNotExist) {
		return noStoreError(errNoFile.Error(), recipes.ErrUnavailable, err)
	}
	if err == nil && !before.hasWAL {
		ok, err := r.read(ctx, q, "mode=ro&immutable=1")
		if after, statErr := statFile(r.file); statErr != nil || after != before {
			return errChanged
		}
		if ok {
			return err
		}
	}
	_, err = r.read(ctx, q, parameters)
	return err
}

// formatVersionQuery reads the file format version from the header, which is 2 in WAL mode. Only SQLite may open the
// file, because closing another descriptor would release this process's POSIX locks on it.
const formatVersionQuery = "SELECT unicode(CAST(substr(data, 20, 1) AS TEXT)) FROM sqlite_dbpage WHERE pgno = 1"

// read opens the file with the given parameters and runs q. An immutable read is only for files in WAL mode. For any other
// file, it does not run q, and returns ok == false.
func (r *reader) read(ctx context.Context, q query, parameters string) (ok bool, err error) {
	db, err := sqlitefile.DB(r.file, parameters)
	if err != nil {
		return false, err
	}
	store, err := sqldb.NewStore(db, r.dialect, r.options, true)
	if err != nil {
		return false, oneline.Join(err, db.Close())
	}
	if strings.Contains(parameters, "immutable") {
		version := 0
		if err := db.QueryRowContext(ctx, formatVersionQuery).Scan(&version); err != nil || version != 2 {
			return false, store.Close()
		}
	}
	return true, oneline.Join(q(store), store.Close())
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
