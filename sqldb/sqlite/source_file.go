package sqlite

import (
	"cmp"
	"context"
	"database/sql"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"github.com/lockctl/lockctl/internal/concurrency/lifetime"
	"github.com/lockctl/lockctl/internal/connect/reach"
	"github.com/lockctl/lockctl/internal/database/sqlitefile"
	"github.com/lockctl/lockctl/internal/text/oneline"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/driver"
	"github.com/lockctl/lockctl/sqldb"
)

const (
	maxRequests   = 4           // concurrent requests; equals the pool size
	sweepInterval = time.Second // how often an idle client checks its file
	idleTimeout   = time.Minute // how long the file stays open after the last lease has expired
)

var errNoFile = errors.New("the file does not exist")

// A profile has what differs between the clients of DialLeases and Dial.
type profile struct {
	dialect sqldb.Dialect
	pool    func(file, parameters string) (*sql.DB, error)
	prepare func(context.Context, *sql.DB, *sqldb.Options) error // creates the missing tables
}

// leaseProfile is the profile of a client from DialLeases.
func leaseProfile() profile {
	return profile{dialect: dialect(), pool: sqlitefile.DB, prepare: func(ctx context.Context, db *sql.DB, o *sqldb.Options) error {
		return sqldb.Prepare(ctx, db, dialect(), o)
	}}
}

// A fileSource is the source of a client that was dialed. It reopens the path when the file there changes.
type fileSource struct {
	path    string
	profile profile
	options *sqldb.Options

	requests chan struct{} // a semaphore with one slot per request in flight
	sweeper  lifetime.Group

	mu         chan struct{} // a cancelable mutex that guards the fields below
	file       *openFile     // nil if no file is open
	generation int           // number of files opened so far
	lastExpiry time.Time     // when the last lease or session expires
	closed     bool
}

// An openFile is a pool of connections to one file.
type openFile struct {
	table *sqldb.Store
	// anchor keeps one idle connection open. SQLite deletes the WAL when the last connection closes, so without the
	// anchor, a new WAL would not prove that another process replaced it.
	anchor *sql.DB
	id     identity
	suffix string
}

// newFileSource returns a source that opens the file on first use.
func newFileSource(file string, p profile, o *sqldb.Options) (*fileSource, error) {
	if _, err := o.TableName(); err != nil {
		return nil, err
	}
	path, err := filepath.Abs(file) // the working directory may change
	if err != nil {
		return nil, sqldb.Fault(err)
	}
	if err := checkOnePath(path); err != nil {
		return nil, err
	}
	d := &fileSource{path: path, profile: p, options: o, requests: make(chan struct{}, maxRequests), mu: make(chan struct{}, 1)}
	d.sweeper.Go(func() { d.sweep(d.sweeper.Context()) })
	return d, nil
}

// PoolSize implements driver.Pooled.
func (*fileSource) PoolSize() int { return maxRequests }

// acquireSlot acquires a slot of a semaphore.
func acquireSlot(ctx context.Context, slots chan struct{}) error {
	select {
	case slots <- struct{}{}:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (d *fileSource) use(ctx context.Context, ttl time.Duration, create bool, request func(*sqldb.Store, string) error) error {
	file, err := d.beginRequest(ctx, ttl, create)
	if err != nil {
		return err
	}
	defer func() { <-d.requests }()
	return request(file.table, file.suffix)
}

// beginRequest returns the file that is currently at the path, and acquires a slot in d.requests.
func (d *fileSource) beginRequest(ctx context.Context, ttl time.Duration, create bool) (*openFile, error) {
	if err := acquireSlot(ctx, d.mu); err != nil {
		return nil, err
	}
	defer func() { <-d.mu }()
	if d.closed {
		return nil, driver.ErrClosed
	}
	current, err := d.closeStale(ctx)
	switch {
	case errors.Is(err, fs.ErrPermission): // a directory cannot be searched
		return nil, reach.Denied(err, err.Error())
	case err != nil:
		return nil, err
	case current.database == "" && (!create || d.options.Existing):
		return nil, noStoreError(errNoFile.Error(), recipes.ErrUnavailable, errNoFile)
	case d.file == nil:
		d.file, err = d.open(ctx)
		if err != nil {
			return nil, err
		}
	}
	if expiry := time.Now().Add(ttl); expiry.After(d.lastExpiry) {
		d.lastExpiry = expiry
	}
	return d.file, acquireSlot(ctx, d.requests)
}

// closeStale closes the open file if the path no longer refers to it. It returns the identity of the file at the path.
func (d *fileSource) closeStale(ctx context.Context) (identity, error) {
	current, err := identify(d.path)
	if err != nil || d.file == nil || d.file.id.matches(current) {
		return current, err
	}
	if err := d.closeFile(ctx); d.file != nil { // otherwise SQLite only failed to checkpoint a stale log
		return current, err
	}
	return current, nil
}

// closeFile waits for requests in flight and closes every connection. A process must not have connections to the old
// and the new file at the same time: they could share a -shm file without seeing each other's locks on it.
func (d *fileSource) closeFile(ctx context.Context) error {
	for range maxRequests {
		if err := acquireSlot(ctx, d.requests); err != nil {
			return err
		}
		defer func() { <-d.requests }()
	}
	file := d.file
	d.file = nil
	return oneline.Join(file.table.Close(), file.anchor.Close())
}

// checkNotDirectory returns an error if path is a directory, which SQLite would report as an I/O error.
func checkNotDirectory(path string) error {
	if info, err := os.Stat(path); err == nil && info.IsDir() {
		return errors.New("the path is a directory: specify a file")
	}
	return nil
}

// open opens the path. Unless Options.Existing is set, it creates the file and the tables.
func (d *fileSource) open(ctx context.Context) (*openFile, error) {
	if err := cmp.Or(checkNotDirectory(d.path), sqlitefile.CheckWritable(d.path)); err != nil {
		return nil, err
	}
	anchor, err := sqlitefile.DB(d.path, "mode=rw")
	if err != nil {
		return nil, err
	}
	anchor.SetConnMaxIdleTime(0)
	id, err := d.attach(ctx, anchor)
	if err != nil {
		return nil, oneline.Join(err, anchor.Close())
	}
	db, err := d.profile.pool(d.path, "mode=rw")
	if err != nil {
		return nil, oneline.Join(err, anchor.Close())
	}
	table, err := sqldb.NewStore(db, d.profile.dialect, d.options, true)
	if err != nil {
		return nil, oneline.Join(err, db.Close(), anchor.Close())
	}
	d.generation++
	return &openFile{table, anchor, id, id.suffix(d.generation)}, nil
}

// attach connects the anchor and returns the identity of the files that it has opened.
func (d *fileSource) attach(ctx context.Context, anchor *sql.DB) (id identity, err error) {
	if !d.options.Existing {
		setup, err := sqlitefile.DB(d.path, createParams)
		if err != nil {
			return id, err
		}
		defer func() { _ = setup.Close() }() // closing after the anchor has connected avoids a checkpoint
		if err := d.profile.prepare(ctx, setup, d.options); err != nil {
			return id, err
		}
	}
	before, err := identify(d.path)
	if err != nil {
		return id, err
	}
	wal, err := usesWAL(ctx, anchor, "main")
	if err != nil {
		return id, err
	}
	if id, err = identify(d.path); err != nil {
		return id, err
	}
	if id.database == "" || id.database != before.database || wal && id.wal == "" {
		return id, fmt.Errorf("%w while it was being opened", errReplaced)
	}
	if !wal {
		id.wal = ""
	}
	return id, nil
}

// sweep periodically closes a stale or unused file, until ctx is done. While a process keeps the -shm file of a deleted
// database open, other processes cannot use a new database at the same path.
func (d *fileSource) sweep(ctx context.Context) {
	tick := time.NewTicker(sweepInterval)
	defer tick.Stop()
	for {
		select {
		case <-tick.C:
		case <-ctx.Done():
			return
		}
		if acquireSlot(ctx, d.mu) != nil {
			return
		}
		if d.file != nil && time.Since(d.lastExpiry) > idleTimeout {
			_ = d.closeFile(ctx) // nothing depends on the file
		} else if d.file != nil {
			_, _ = d.closeStale(ctx) // if the error persists, the next request reports it
		}
		<-d.mu
	}
}

// Close waits for requests in flight, whose duration is limited by busy_timeout.
func (d *fileSource) Close() error {
	d.sweeper.Stop()
	d.mu <- struct{}{}
	defer func() { <-d.mu }()
	d.closed = true
	_, _ = d.closeStale(context.Background()) // if the path cannot be checked, the file is closed below
	if d.file == nil {
		return nil
	}
	return d.closeFile(context.Background())
}
