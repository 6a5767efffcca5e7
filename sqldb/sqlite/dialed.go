package sqlite

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"path/filepath"
	"sync"
	"time"

	"github.com/lockctl/lockctl/internal/oneline"
	"github.com/lockctl/lockctl/internal/sqlitefile"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/driver"
	"github.com/lockctl/lockctl/sqldb"
)

const (
	maxRequests = 4           // at a time; the size of the pool
	sweepEvery  = time.Second // how often an idle client checks its file
	idleTime    = time.Minute // how long the file stays open after the last lease has expired
)

var errNoFile = errors.New("the file does not exist")

// A dialed is the source of a client that Dial created. It reopens the path when the file there changes.
type dialed struct {
	path    string
	options *sqldb.Options

	requests chan struct{} // has a value for each request in flight
	stop     context.CancelFunc
	sweeper  sync.WaitGroup

	mu         chan struct{} // a mutex that honors contexts, for the fields below
	file       *openFile     // nil while none is open
	generation int           // files opened so far
	neededTill time.Time     // when the last lease expires
	closed     bool
}

// An openFile is a pool of connections to one file.
type openFile struct {
	table *sqldb.Store
	// anchor is one idle connection. SQLite deletes the log when the last connection closes, so only an
	// open one proves that a new log is somebody else's doing.
	anchor *sql.DB
	id     identity
	suffix string
}

// newDialed returns a source that opens the file when it is first used.
func newDialed(file string, o *sqldb.Options) (*dialed, error) {
	if _, err := o.TableName(); err != nil {
		return nil, err
	}
	path, err := filepath.Abs(file) // the process may change its directory
	if err != nil {
		return nil, sqldb.Fault(err)
	}
	ctx, stop := context.WithCancel(context.Background())
	d := &dialed{path: path, options: o, requests: make(chan struct{}, maxRequests), mu: make(chan struct{}, 1), stop: stop}
	d.sweeper.Go(func() { d.sweep(ctx) })
	return d, nil
}

// occupy takes a slot of a semaphore.
func occupy(ctx context.Context, slots chan struct{}) error {
	select {
	case slots <- struct{}{}:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (d *dialed) use(ctx context.Context, ttl time.Duration, create bool, request func(*sqldb.Store, string) error) error {
	file, err := d.begin(ctx, ttl, create)
	if err != nil {
		return err
	}
	defer func() { <-d.requests }()
	return request(file.table, file.suffix)
}

// begin returns the file at the path, and takes a slot in d.requests.
func (d *dialed) begin(ctx context.Context, ttl time.Duration, create bool) (*openFile, error) {
	if err := occupy(ctx, d.mu); err != nil {
		return nil, err
	}
	defer func() { <-d.mu }()
	if d.closed {
		return nil, driver.ErrClosed
	}
	now, err := d.closeStale(ctx)
	switch {
	case err != nil:
		return nil, err
	case now.database == "" && (!create || d.options.Existing):
		return nil, missing(errNoFile.Error(), recipes.ErrUnavailable, errNoFile)
	case d.file == nil:
		if d.file, err = d.open(ctx); err != nil {
			return nil, err
		}
	}
	if expiry := time.Now().Add(ttl); expiry.After(d.neededTill) {
		d.neededTill = expiry
	}
	return d.file, occupy(ctx, d.requests)
}

// closeStale closes the file if the path no longer names it, and returns what the path names.
func (d *dialed) closeStale(ctx context.Context) (identity, error) {
	now, err := identify(d.path)
	if err != nil || d.file == nil || d.file.id.matches(now) {
		return now, err
	}
	if err := d.closeFile(ctx); d.file != nil { // otherwise SQLite only failed to checkpoint a stale log
		return now, err
	}
	return now, nil
}

// closeFile waits for requests in flight and closes every connection. Connections of one process to the old and the
// new file must not overlap: they could share a -shm file without seeing each other's locks on it.
func (d *dialed) closeFile(ctx context.Context) error {
	for range maxRequests {
		if err := occupy(ctx, d.requests); err != nil {
			return err
		}
		defer func() { <-d.requests }()
	}
	file := d.file
	d.file = nil
	return oneline.Join(file.table.Close(), file.anchor.Close())
}

// open opens the path. Unless Options.Existing is set, it creates the file and the table.
func (d *dialed) open(ctx context.Context) (*openFile, error) {
	anchor, err := sqlitefile.DB(d.path, "mode=rw")
	if err != nil {
		return nil, err
	}
	anchor.SetConnMaxIdleTime(0)
	id, err := d.attach(ctx, anchor)
	if err != nil {
		return nil, oneline.Join(err, anchor.Close())
	}
	db, err := sqlitefile.DB(d.path, "mode=rw")
	if err != nil {
		return nil, oneline.Join(err, anchor.Close())
	}
	table, err := sqldb.NewStore(db, dialect(), d.options, true)
	if err != nil {
		return nil, oneline.Join(err, db.Close(), anchor.Close())
	}
	d.generation++
	return &openFile{table, anchor, id, id.suffix(d.generation)}, nil
}

// attach connects the anchor and returns the identity of the files that it has opened.
func (d *dialed) attach(ctx context.Context, anchor *sql.DB) (id identity, err error) {
	if !d.options.Existing {
		setup, err := sqlitefile.DB(d.path, creating)
		if err != nil {
			return id, err
		}
		defer func() { _ = setup.Close() }() // after the anchor has connected, which spares a checkpoint
		if err := sqldb.Prepare(ctx, setup, dialect(), d.options); err != nil {
			return id, err
		}
	}
	before, err := identify(d.path)
	if err != nil {
		return id, err
	}
	logs, err := usesLog(ctx, anchor, "main")
	if err != nil {
		return id, err
	}
	if id, err = identify(d.path); err != nil {
		return id, err
	}
	if id.database == "" || id.database != before.database || logs && id.log == "" {
		return id, fmt.Errorf("%w while it was being opened", errReplaced)
	}
	if !logs {
		id.log = ""
	}
	return id, nil
}

// sweep closes a file that is stale or no longer needed, until the context ends. As long as a process has the -shm
// file of a deleted database open, other processes cannot use a new database at its path.
func (d *dialed) sweep(ctx context.Context) {
	tick := time.NewTicker(sweepEvery)
	defer tick.Stop()
	for {
		select {
		case <-tick.C:
		case <-ctx.Done():
			return
		}
		if occupy(ctx, d.mu) != nil {
			return
		}
		if d.file != nil && time.Since(d.neededTill) > idleTime {
			_ = d.closeFile(ctx) // nothing depends on the file
		} else if d.file != nil {
			_, _ = d.closeStale(ctx) // the next request reports a lasting error
		}
		<-d.mu
	}
}

// Close waits for requests in flight, which busy_timeout bounds.
func (d *dialed) Close() error {
	d.stop()
	d.sweeper.Wait()
	d.mu <- struct{}{}
	defer func() { <-d.mu }()
	d.closed = true
	_, _ = d.closeStale(context.Background()) // if the path cannot be checked, the file is closed below
	if d.file == nil {
		return nil
	}
	return d.closeFile(context.Background())
}
