// Package sqlite provides every recipe for processes that share a SQLite file on one machine. It needs no server.
//
// [Dial] and [Open] return a client for FIFO locks, semaphores, elections, jobs, work queues and rate
// limits. [DialLeases] and [OpenLeases] return a client that needs only one table, and supports only mutexes and elections. Both
// kinds of client can use the same locks. See package [sqldb] for the guarantees.
//
// Waiters and watches poll. SQLite executes one write at a time, so an application write transaction in the same file
// blocks every acquisition and renewal. If it lasts longer than the TTL, locks are lost. Keep locks in a separate file
// if you can.
package sqlite

import (
	"context"
	"database/sql"
	"errors"
	"fmt"

	"github.com/lockctl/lockctl/internal/database/sqlitefile"
	"github.com/lockctl/lockctl/internal/text/oneline"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/driver"
	"github.com/lockctl/lockctl/sqldb"
)

// MigrateLeases creates the lock table if it does not exist, and tries to add the index that older tables lack.
func MigrateLeases(ctx context.Context, db *sql.DB, opts *sqldb.Options) error {
	if err := sqldb.Migrate(ctx, db, dialect(), opts); err != nil {
		return err
	}
	conn, err := db.Conn(ctx)
	if err != nil {
		return err
	}
	defer func() { _ = conn.Close() }() // fails if the connection broke
	// Mark the connection, so that the first acquisition notices if the file has changed in the meantime.
	path, err := localPath(ctx, conn, schemaOf(opts))
	if err != nil {
		return err
	}
	if err = checkConn(ctx, conn, schemaOf(opts), path); errors.Is(err, errReplaced) {
		return errStalePool
	}
	return err
}

// DDL returns the CREATE TABLE statement that [MigrateLeases] executes for the given table name. MigrateLeases also creates an
// index of the held locks, which docs/reference/stores/sqlite.md shows.
func DDL(table string) string { return ddl(table)[0] }

// OpenLeases is like [Open], but returns a lease client; see [DialLeases] and [MigrateLeases].
func OpenLeases(db *sql.DB, opts *sqldb.Options) (*recipes.LeaseClient, error) {
	source, err := newPoolSource(db, dialect(), opts, false)
	if err != nil {
		return nil, err
	}
	return newClient(store{source}, opts)
}

// DialLeases is like [Dial], but returns a lease client, which has only mutexes and elections, does not serve waiters in FIFO
// order, and ignores freezes. The two kinds of client exclude each other. The URL may have leases=true.
// It needs only the lock table.
func DialLeases(ctx context.Context, rawURL string, opts *sqldb.Options) (*recipes.LeaseClient, error) {
	file, o, err := parseURL(rawURL, opts)
	switch {
	case err != nil:
		return nil, err
	case file == sqlitefile.Memory:
		return openMemory(ctx, o)
	case o.Existing:
		return openExisting(ctx, file, o)
	}
	source, err := newFileSource(file, leaseProfile(), o)
	if err != nil {
		return nil, err
	}
	client, err := newClient(store{source}, o)
	if err != nil {
		return nil, err
	}
	err = client.Prepare(ctx, func(ctx context.Context) error {
		return dialError(file, source.use(ctx, 0, true, func(*sqldb.Store, string) error { return nil }))
	})
	if err != nil {
		return nil, err
	}
	return client, nil
}

// dialError converts the result of the first access to a file, which may be nil.
func dialError(file string, err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("sqlite file %s: %w", file, sqldb.Fault(err))
}

// parseURL returns the file that a URL names, and a copy of opts with the URL's parameters.
func parseURL(rawURL string, opts *sqldb.Options) (file string, o *sqldb.Options, err error) {
	u, o, err := sqldb.ParseURL(rawURL, opts, "sqlite")
	if err != nil {
		return "", nil, err
	}
	if file, err = sqlitefile.Name(u); err != nil {
		return "", nil, err
	}
	if u.RawQuery != "" || u.User != nil {
		return "", nil, &recipes.InvalidError{Field: "URL", Problem: "has an unknown parameter; valid parameters are ttl, poll, table and leases"}
	}
	if file == sqlitefile.Memory && o.Warn != nil {
		o.Warn("an in-memory database is private to one client, so its locks exclude no other process: name a file, as in sqlite:locks.db")
	}
	return file, o, nil
}

// createParams are the parameters for connections that create the file. WAL mode persists in the file.
const createParams = "mode=rwc&_pragma=journal_mode(WAL)"

// newClient returns a client that uses s. It closes s on failure.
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

// memoryPool uses open to create the pool of a new in-memory database.
func memoryPool(open func(file, parameters string) (*sql.DB, error)) (*sql.DB, error) {
	db, err := open(sqlitefile.Memory, createParams)
	if err != nil {
		return nil, err
	}
	db.SetMaxOpenConns(1) // each connection would get its own database
	db.SetConnMaxIdleTime(0)
	return db, nil
}

// openMemory implements DialLeases for an in-memory database.
func openMemory(ctx context.Context, o *sqldb.Options) (*recipes.LeaseClient, error) {
	db, err := memoryPool(sqlitefile.DB)
	if err != nil {
		return nil, err
	}
	client, err := sqldb.Open(db, dialect(), o, true)
	if err != nil {
		return nil, oneline.Join(err, db.Close())
	}
	if err := sqldb.Prepare(ctx, db, dialect(), o); err != nil {
		return nil, oneline.Join(fmt.Errorf("sqlite file %s: %w", sqlitefile.Memory, err), client.Close())
	}
	return client, nil
}
