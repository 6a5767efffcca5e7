// Package sqlite keeps locks in a table of an SQLite file that processes of one machine
// share, see package sqldb.
//
// Who waits polls. A request that finds the file locked waits for as long as the
// database's busy_timeout says, and is repeated then. So an application's transaction that
// writes for longer than a lock's TTL costs that lock: locks are best kept in a file of their own.
package sqlite

import (
	"context"
	"database/sql"
	"errors"
	"fmt"

	"github.com/lockctl/lockctl/internal/oneline"
	"github.com/lockctl/lockctl/internal/sqlitefile"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/driver"
	"github.com/lockctl/lockctl/sqldb"
)

// Migrate makes the table unless it is there.
func Migrate(ctx context.Context, db *sql.DB, opts *sqldb.Options) error {
	if err := sqldb.Migrate(ctx, db, dialect(), opts); err != nil {
		return err
	}
	conn, err := db.Conn(ctx)
	if err != nil {
		return err
	}
	defer func() { _ = conn.Close() }() // it fails if the connection broke
	// The first lock may come much later, and must notice if the file has changed by then.
	path, err := localPath(ctx, conn, schemaOf(opts))
	if err != nil {
		return err
	}
	if err = checkConn(ctx, conn, schemaOf(opts), path); errors.Is(err, errReplaced) {
		return errStalePool
	}
	return err
}

// DDL is what Migrate executes, for a table of that name.
func DDL(table string) string { return ddl(table)[0] }

// Open makes a client over a database, which stays open when the client is closed. It
// sends nothing. Set busy_timeout, or concurrent requests fail and are repeated later.
// It returns ErrInvalid for options that are out of range.
//
// If the file is deleted or replaced, holds are lost at their next renewal, and later calls
// return ErrInvalid: close db, then open a new one and a new client.
func Open(db *sql.DB, opts *sqldb.Options) (*recipes.LeaseClient, error) {
	source, err := newBorrowed(db, opts)
	if err != nil {
		return nil, err
	}
	return newClient(store{source}, opts)
}

// Dial opens a file by its URL, such as "sqlite:locks.db?ttl=15s" or
// "sqlite:///var/lib/locks.db". Unless Options.Existing says not to, it makes the file and the
// table where they are missing, and has the file use a write-ahead log. With it, a client that only
// looks leaves the file as it is, and needs no right to write it. "sqlite::memory:" is for
// tests: no other client sees its locks. The parameters are those of sqldb.ParseURL. It returns
// ErrInvalid for a URL or options that are out of range, and ErrUnavailable.
//
// If the file is deleted or replaced, holds are lost at their next renewal, and the client
// continues with the file that the path names then.
func Dial(ctx context.Context, rawURL string, opts *sqldb.Options) (*recipes.LeaseClient, error) {
	u, o, err := sqldb.ParseURL(rawURL, opts, "sqlite")
	if err != nil {
		return nil, err
	}
	file, err := sqlitefile.Name(u)
	if err != nil {
		return nil, err
	}
	if u.RawQuery != "" || u.User != nil {
		return nil, &recipes.InvalidError{Field: "URL", Problem: "has an unknown parameter; valid parameters are ttl, poll and table"}
	}
	if o.Existing && file != sqlitefile.Memory {
		return openExisting(ctx, file, o)
	}
	if file == sqlitefile.Memory {
		return openMemory(ctx, o)
	}
	source, err := newDialed(file, o)
	if err != nil {
		return nil, err
	}
	client, err := newClient(store{source}, o)
	if err != nil {
		return nil, err
	}
	if err := source.use(ctx, 0, true, func(*sqldb.Store, string) error { return nil }); err != nil {
		return nil, oneline.Join(fmt.Errorf("sqlite file %s: %w", file, sqldb.Fault(err)), client.Close())
	}
	return client, nil
}

// creating are the parameters of connections that create the file. The file keeps its journal mode.
const creating = "mode=rwc&_pragma=journal_mode(WAL)"

// newClient returns a client over a store, which it closes if it fails.
func newClient(s driver.Leaser, o *sqldb.Options) (*recipes.LeaseClient, error) {
	var lease *recipes.LeaseOptions
	if o != nil {
		lease = &o.Lease
	}
	client, err := recipes.NewLeaseClient(s, lease)
	if err != nil {
		return nil, oneline.Join(err, s.Close())
	}
	return client, nil
}

// openMemory is Dial for a database in memory.
func openMemory(ctx context.Context, o *sqldb.Options) (*recipes.LeaseClient, error) {
	db, err := sqlitefile.DB(sqlitefile.Memory, creating)
	if err != nil {
		return nil, err
	}
	db.SetMaxOpenConns(1) // each connection has a database of its own
	db.SetConnMaxIdleTime(0)
	client, err := sqldb.Open(db, dialect(), o, true)
	if err != nil {
		return nil, oneline.Join(err, db.Close())
	}
	if err := sqldb.Prepare(ctx, db, dialect(), o); err != nil {
		return nil, oneline.Join(fmt.Errorf("sqlite file %s: %w", sqlitefile.Memory, err), client.Close())
	}
	return client, nil
}

// Guard returns ErrLost, as a *recipes.LostError, if another has the lock of the hold
// or if it was released, or if the file was deleted or replaced. Otherwise the lock stays the hold's until the transaction
// ends: whoever wants it waits for that, and so do the hold's own renewals. So call it
// last, right before Commit. The table is that of the client's options.
func Guard(ctx context.Context, tx *sql.Tx, hold *recipes.Hold, opts *sqldb.Options) error {
	return GuardTx(ctx, tx, hold, opts)
}

// GuardTx is Guard for transactions of libraries over database/sql, and for an *sql.Conn on
// which one was begun by a statement. It returns ErrInvalid for what can't be a transaction,
// such as an *sql.DB.
func GuardTx(ctx context.Context, tx sqldb.Tx, hold *recipes.Hold, opts *sqldb.Options) error {
	guarded := sqldb.GuardTx(ctx, tx, dialect(), opts, hold)
	if errors.Is(guarded, recipes.ErrInvalid) || errors.Is(guarded, recipes.ErrLost) {
		return guarded
	}
	switch err := checkFile(ctx, tx, hold, schemaOf(opts)); { // which also explains a failed statement
	case errors.Is(err, errReplaced):
		return &recipes.LostError{Name: hold.Name(), Reason: recipes.LostSession, Err: err}
	case err != nil && guarded == nil:
		return fmt.Errorf("guard %q: %w", hold.Name(), err)
	}
	return guarded
}

// checkFile returns errReplaced if the files in which the hold was acquired are no longer at their path.
func checkFile(ctx context.Context, tx sqldb.Tx, hold *recipes.Hold, schema string) error {
	acquired, ok := identityOf(hold.SessionID())
	if !ok {
		return nil
	}
	if errors.Is(context.Cause(hold.Context()), errReplaced) {
		return errReplaced
	}
	path, err := pathOf(ctx, tx, schema)
	if err != nil {
		return err
	}
	now, err := identify(path)
	switch {
	case err != nil:
		return err
	case !acquired.matches(now):
		return errReplaced
	case acquired.log == "":
		return checkConn(ctx, tx, schema, path)
	}
	return nil
}
