package sqldb

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"math"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lockctl/lockctl/internal/oneline"
	"github.com/lockctl/lockctl/internal/reach"
	"github.com/lockctl/lockctl/internal/scratch"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/driver"
)

const (
	defaultTable          = "distributed_locks"
	defaultConnectTimeout = 5 * time.Second
)

// Options configures a client. A nil *Options selects the defaults.
type Options struct {
	// Table is the name of the lock table, in the form "table" or "schema.table". Each part may contain
	// letters, digits and underscores. Defaults to "distributed_locks".
	Table string
	// Existing prevents Dial from creating anything. If the table or SQLite file is missing, Dial returns
	// [recipes.ErrNoStore].
	Existing bool
	// AllowMissing, together with Existing, makes Dial accept a table or SQLite file that has not been created
	// yet. The client lists no locks until another client creates it. The database or directory must exist.
	AllowMissing bool
	// Warn, if not nil, receives human-readable warnings. Dial calls it before connecting if a password would
	// be sent to a remote host without TLS. On PostgreSQL, Dial and Migrate also call it if an unqualified
	// Table matches a lock table in another schema.
	Warn func(problem string)
	// Lease holds the options that are common to all lease stores.
	Lease recipes.LeaseOptions
}

// isPlainTable reports whether name has the form "table" or "schema.table" and needs no quoting in any database.
func isPlainTable(name string) bool {
	parts := strings.Split(name, ".")
	for _, part := range parts {
		const letters = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ_"
		if part == "" || len(part) > 48 || !strings.Contains(letters, part[:1]) || strings.Trim(part, letters+"0123456789") != "" {
			return false
		}
	}
	return len(parts) <= 2
}

// TableName returns the configured table name, or the default. It returns [recipes.ErrInvalid] if the name would
// need quoting.
func (o *Options) TableName() (string, error) {
	if o == nil || o.Table == "" {
		return defaultTable, nil
	}
	if !isPlainTable(o.Table) {
		return "", &recipes.InvalidError{Field: "Options.Table", Problem: fmt.Sprintf(
			"%q must be TABLE or SCHEMA.TABLE, where each part has at most 48 letters, digits and underscores and does not start with a digit", o.Table)}
	}
	return o.Table, nil
}

// A Dialect provides the SQL statements and error handling for one kind of database. Each subpackage defines one.
// The functions that take a table name return SQL for that table.
type Dialect struct {
	// Engine is the name of the store, such as "postgres".
	Engine string
	// DDL returns the statements that create the table if it does not exist.
	DDL func(table string) []string
	// Create, if not nil, is called instead of executing DDL.
	Create func(ctx context.Context, db *sql.DB, table string) error
	// Check, if not nil, is called with the connection before each request. An error fails the request.
	Check func(ctx context.Context, conn *sql.Conn) error
	// Acquire returns the query that acquires a lock. Its parameters are the name, ID, value and TTL in
	// microseconds. It selects the resulting row: ID, fencing token, value, acquisition time in Unix
	// microseconds, and microseconds until expiry. It selects no row if another owner holds the lock and that
	// row is not visible. No column may be NULL, whatever other programs have written.
	Acquire func(table string) string
	// Prepare, if not nil, returns a statement to execute before Acquire, for databases that need two
	// statements. It takes the parameters listed for Acquire, and Acquire then takes only the name.
	Prepare func(table string) string
	// Take, if not nil, returns a statement that acquires an existing free row, for databases that cannot do
	// all of Prepare in one statement. Its parameters are the value, ID, TTL in microseconds and name. Prepare
	// then only inserts a missing row, or extends the lease if the ID already holds it.
	Take func(table string) string
	// Held, if not nil, returns a query that selects a row if another owner holds the lock. Its parameters
	// are the name and ID. If it selects a row, Prepare is skipped. This keeps waiters from blocking writers
	// in databases that serialize all writes but never block reads.
	Held func(table string) string
	// Renew returns the statement that renews a lease. Its parameters are the TTL in microseconds, value,
	// name, ID and fencing token.
	Renew func(table string) string
	// Release returns the statement that releases a lease. Its parameters are the name, ID, and fencing
	// token or 0.
	Release func(table string) string
	// Queried indicates that Renew and Release report success by returning a row. Otherwise, success is
	// determined from the number of affected rows.
	Queried bool
	// Get and List return queries that select held locks: the name, followed by the columns of Acquire. The
	// parameter is an exact name for Get and a name prefix for List.
	Get, List func(table string) string
	// Guard returns a query that selects a row if the given lease holds the lock, and prevents a takeover
	// until the transaction ends. Its parameters are the name, ID and fencing token.
	Guard func(table string) string
	// Index returns the statements that create the index that lets renewals proceed during a guarded
	// transaction. Indexed returns a query that selects a row if the index exists. They are used to upgrade
	// tables that were created without the index. Both may be nil.
	Index   func(table string) []string
	Indexed func(table string) string
	// ReadOnly reports whether an error means that the server is read-only, like a demoted primary. The store
	// then closes the connection, calls Demoted, and retries on another connection. Both may be nil.
	ReadOnly func(err error) bool
	Demoted  func()
	// Conflict, if not nil, reports whether an error means that the statement had no effect because of a
	// concurrent transaction and should be retried.
	Conflict func(err error) bool
	// Classify maps a permanent error to one that wraps [driver.ErrDenied] or [recipes.ErrInvalid]. For any other
	// error, it returns nil or an explanation that wraps the error.
	Classify func(err error) error
	// Blockers, if not empty, is added to the error of a write that times out. It names what commonly blocks
	// writes to the table, and the remedy.
	Blockers string
	// Prompt indicates that, with the database/sql driver that Dial uses, statements return as soon as their
	// context is done, regardless of network conditions.
	Prompt bool
}

// A Store implements [driver.Leaser] on a database table.
type Store struct {
	db      *sql.DB
	dialect Dialect
	table   string
	owned   bool // Close also closes db

	existing     bool        // Options.Existing
	allowMissing bool        // Options.AllowMissing
	listed       atomic.Bool // List has found the table at least once
	scratch      scratch.Names

	acquire, release func() string // hot-path statements, built on first use
}

var (
	_ driver.Leaser = (*Store)(nil)
	_ driver.Prompt = (*Store)(nil)
)

// NewStore returns a Store that uses db. If owned is true, closing the Store closes db. NewStore sends no
// requests. It returns [recipes.ErrInvalid] if the options are invalid. It is intended for the subpackages.
func NewStore(db *sql.DB, d Dialect, o *Options, owned bool) (*Store, error) {
	if db == nil {
		return nil, &recipes.InvalidError{Field: "db", Problem: "is nil"}
	}
	table, err := o.TableName()
	if err != nil {
		return nil, err
	}
	acquire := sync.OnceValue(func() string { return d.Acquire(table) })
	release := sync.OnceValue(func() string { return d.Release(table) })
	s := &Store{db: db, dialect: d, table: table, owned: owned, acquire: acquire, release: release}
	if o != nil {
		s.existing, s.allowMissing = o.Existing, o.Existing && o.AllowMissing
	}
	return s, nil
}

// Open returns a client that uses a Store created by [NewStore]. It is intended for subpackages whose database has
// no release notifications.
func Open(db *sql.DB, d Dialect, opts *Options, owned bool) (*recipes.LeaseClient, error) {
	store, err := NewStore(db, d, opts, owned)
	if err != nil {
		return nil, err
	}
	var o Options
	if opts != nil {
		o = *opts
	}
	return recipes.NewLeaseClient(store, &o.Lease)
}

// Migrate creates the lock table if it does not exist, and adds the index that older tables lack. Failure to add
// the index is not an error, because the table works without it.
func Migrate(ctx context.Context, db *sql.DB, d Dialect, o *Options) error {
	table, err := o.TableName()
	if err != nil {
		return err
	}
	err = create(ctx, db, d, table)
	if err != nil { // PostgreSQL fails if another client creates the table concurrently
		err = create(ctx, db, d, table)
	}
	if err != nil {
		return fmt.Errorf("create table %s: %w", table, err)
	}
	if d.Index != nil {
		addIndex(ctx, db, d, table)
	}
	return nil
}

func create(ctx context.Context, db *sql.DB, d Dialect, table string) error {
	if d.Create != nil {
		return d.Create(ctx, db, table)
	}
	for _, statement := range d.DDL(table) {
		if _, err := db.ExecContext(ctx, statement); err != nil {
			return err
		}
	}
	return nil
}

// addIndex tries to create the index. It discards the connection afterward, because the statements can change session
// settings.
func addIndex(ctx context.Context, db *sql.DB, d Dialect, table string) {
	conn, err := db.Conn(ctx)
	if err != nil {
		return
	}
	defer func() { _ = conn.Close() }() // fails if the connection was discarded
	var one int
	if err := conn.QueryRowContext(ctx, d.Indexed(table)).Scan(&one); !errors.Is(err, sql.ErrNoRows) {
		return
	}
	for _, statement := range d.Index(table) {
		if _, err := conn.ExecContext(ctx, statement); err != nil {
			break
		}
	}
	discard(conn)
}

// maxConns is the pool size of a client created by Dial. Requests are short, so a few connections are enough.
const maxConns = 4

// Bound limits db to 4 connections. The Dial functions call it on the pools that they open.
func Bound(db *sql.DB) {
	db.SetMaxOpenConns(maxConns)
	db.SetMaxIdleConns(maxConns)
	db.SetConnMaxIdleTime(time.Minute)
}

// Prepare checks that the lock table exists and, unless Options.Existing is set, calls [Migrate] if it does not.
// The Dial functions use it because it needs no CREATE privilege for an existing table and tolerates concurrent
// creation. It returns the errors of package recipes.
func Prepare(ctx context.Context, db *sql.DB, d Dialect, o *Options) error {
	s, err := NewStore(db, d, o, false)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, connectTimeout(o))
	defer cancel()
	checkTable := func() error {
		_, err := s.List(ctx, driver.Scope{})
		return err
	}
	err = checkTable()
	if errors.Is(err, recipes.ErrInvalid) && (o == nil || !o.Existing) { // the table is missing
		if err = Migrate(ctx, db, d, o); err != nil && checkTable() == nil {
			return nil // another client created it
		}
		if err = s.mapError(err); errors.Is(err, driver.ErrDenied) {
			err = reach.Denied(err, fmt.Sprintf("cannot create the lock table %s: %v: as a user with the CREATE privilege, "+
				"call %s.Migrate or run the DDL shown in docs/reference/stores", s.table, err, d.Engine))
		}
	}
	return Fault(err)
}

// Fault converts an error from a [Store] to the corresponding error of package recipes.
func Fault(err error) error {
	switch {
	case err == nil, errors.Is(err, recipes.ErrInvalid):
		return err
	case errors.Is(err, driver.ErrDenied):
		return &reach.Error{Text: err.Error(), Kind: recipes.ErrDenied, Cause: err}
	}
	return &reach.Error{Text: err.Error(), Kind: recipes.ErrUnavailable, Cause: err}
}

func connectTimeout(o *Options) time.Duration {
	if o == nil || o.Lease.Client.ConnectTimeout <= 0 {
		return defaultConnectTimeout
	}
	return o.Lease.Client.ConnectTimeout
}

// Engine implements driver.Leaser.
func (s *Store) Engine() string { return s.dialect.Engine }

// Prompt implements driver.Prompt.
func (s *Store) Prompt() bool { return s.owned && s.dialect.Prompt }

// Table returns the name of the lock table.
func (s *Store) Table() string { return s.table }

// Close implements driver.Leaser.
func (s *Store) Close() error {
	err := s.scratch.Remove(s.deleteFree)
	if !s.owned {
		return err
	}
	return oneline.Join(err, s.db.Close())
}

// deleteFree deletes the row of a scratch lock, unless the lock is held. The name needs no escaping.
func (s *Store) deleteFree(ctx context.Context, name string) error {
	return s.do(ctx, func(conn *sql.Conn) error {
		_, err := conn.ExecContext(ctx, fmt.Sprintf("DELETE FROM %s WHERE name = '%s' AND length(id) = 0", s.table, name))
		return err
	})
}

// mapError converts a database error to the corresponding error of package driver.
func (s *Store) mapError(err error) error {
	if errors.Is(err, driver.ErrTaken) || errors.Is(err, driver.ErrGone) {
		return err
	}
	err = oneline.Error(err)
	if err == nil || errors.Is(err, context.Canceled) || errors.Is(err, context.DeadlineExceeded) {
		return err
	}
	if mapped := s.dialect.Classify(err); mapped != nil {
		return mapped
	}
	if s.dialect.ReadOnly != nil && s.dialect.ReadOnly(err) {
		return fmt.Errorf("the database is read-only (%w): unless a failover is in progress, use the address of a writable primary", err)
	}
	if err.Error() == closedDBMessage {
		return fmt.Errorf("%w: %w", driver.ErrClosed, err)
	}
	return err
}

// closedDBMessage is the text of the unexported error that database/sql returns for a closed DB.
const closedDBMessage = "sql: database is closed"

// Acquire implements driver.Leaser.
func (s *Store) Acquire(ctx context.Context, want driver.Lease, ttl time.Duration) (driver.Lease, error) {
	got := want
	err := s.write(ctx, func(conn *sql.Conn) (err error) {
		got, err = s.acquireOn(ctx, conn, want, ttl)
		return err
	})
	if err == nil {
		s.scratch.Add(want.Name)
	}
	return got, err
}

func (s *Store) acquireOn(ctx context.Context, conn *sql.Conn, want driver.Lease, ttl time.Duration) (driver.Lease, error) {
	if s.dialect.Take != nil {
		result, err := conn.ExecContext(ctx, s.dialect.Take(s.table), string(want.Value), want.ID, ttl.Microseconds(), want.Name)
		if err != nil {
			return want, err
		}
		taken, err := result.RowsAffected()
		if err != nil {
			return want, err
		}
		got, err := s.runAcquire(ctx, conn, want, want.Name)
		if taken > 0 || got.ID != "" && got.ID != want.ID || err != nil && !errors.Is(err, driver.ErrTaken) {
			return got, err
		}
	}
	args := []any{want.Name, want.ID, string(want.Value), ttl.Microseconds()}
	if s.dialect.Held != nil {
		var one int
		err := conn.QueryRowContext(ctx, s.dialect.Held(s.table), want.Name, want.ID).Scan(&one)
		switch {
		case err == nil:
			return s.runAcquire(ctx, conn, want, want.Name)
		case !errors.Is(err, sql.ErrNoRows):
			return want, err
		}
	}
	if s.dialect.Prepare != nil {
		if _, err := conn.ExecContext(ctx, s.dialect.Prepare(s.table), args...); err != nil {
			return want, err
		}
		args = args[:1]
	}
	return s.runAcquire(ctx, conn, want, args...)
}

// runAcquire runs the Acquire query and returns the resulting lease. It returns ErrTaken if the lease belongs to
// another owner.
func (s *Store) runAcquire(ctx context.Context, conn *sql.Conn, want driver.Lease, args ...any) (driver.Lease, error) {
	got := driver.Lease{Name: want.Name}
	err := scanLease(conn.QueryRowContext(ctx, s.acquire(), args...), &got)
	if errors.Is(err, sql.ErrNoRows) || err == nil && got.ID != want.ID {
		return got, driver.ErrTaken
	}
	return got, err
}

// LongestValue is the maximum number of characters of a lock's value that a dialect returns. The values that
// lockctl writes are always shorter.
const LongestValue = "131072"

// scanLease scans a row's leading columns into first, and the remaining columns into l. It clamps the values, because
// another program may have written them.
func scanLease(row interface{ Scan(...any) error }, l *driver.Lease, first ...any) error {
	var value string
	var token, locked, left int64
	if err := row.Scan(append(first, &l.ID, &token, &value, &locked, &left)...); err != nil {
		return err
	}
	l.Token, l.Value, l.Created = uint64(max(token, 0)), []byte(value), time.UnixMicro(locked).UTC()
	l.Left = time.Duration(min(left, math.MaxInt64/int64(time.Microsecond))) * time.Microsecond
	return nil
}

// Renew implements driver.Leaser.
func (s *Store) Renew(ctx context.Context, l driver.Lease, ttl time.Duration) error {
	err := s.updateRow(ctx, s.dialect.Renew(s.table), ttl.Microseconds(), string(l.Value), l.Name, l.ID, int64(l.Token))
	if errors.Is(err, recipes.ErrNoStore) { // ErrSessionOver makes the hold's error include the text
		return &reach.Error{Text: "table " + s.table + " no longer exists", Kind: driver.ErrSessionOver, Cause: driver.ErrGone}
	}
	return err
}

// Release implements driver.Leaser.
func (s *Store) Release(ctx context.Context, l driver.Lease) error {
	return s.updateRow(ctx, s.release(), l.Name, l.ID, int64(l.Token))
}

// updateRow executes a statement that changes one row. It returns ErrGone if no row matches.
func (s *Store) updateRow(ctx context.Context, statement string, args ...any) error {
	return s.write(ctx, func(conn *sql.Conn) error {
		if s.dialect.Queried {
			var done any
			err := conn.QueryRowContext(ctx, statement, args...).Scan(&done)
			if errors.Is(err, sql.ErrNoRows) {
				return driver.ErrGone
			}
			return err
		}
		result, err := conn.ExecContext(ctx, statement, args...)
		if err != nil {
			return err
		}
		changed, err := result.RowsAffected()
		if err == nil && changed == 0 {
			return driver.ErrGone
		}
		return err
	})
}

// List implements driver.Leaser.
func (s *Store) List(ctx context.Context, scope driver.Scope) ([]driver.Lease, error) {
	statement := s.dialect.Get
	if scope.Prefix {
		statement = s.dialect.List
	}
	var leases []driver.Lease
	connected := false // the database exists
	err := s.do(ctx, func(conn *sql.Conn) error {
		leases, connected = nil, true
		rows, err := conn.QueryContext(ctx, statement(s.table), scope.Name)
		if err != nil {
			return err
		}
		defer rows.Close()
		for rows.Next() {
			var l driver.Lease
			if err := scanLease(rows, &l, &l.Name); err != nil {
				return err
			}
			leases = append(leases, l)
		}
		return rows.Err()
	})
	switch {
	case err == nil:
		s.listed.Store(true)
	case s.allowMissing && connected && !s.listed.Load() && errors.Is(err, recipes.ErrNoStore):
		return nil, nil
	case s.existing && s.listed.Load() && errors.Is(err, recipes.ErrNoStore): // a watch continues until the table is recreated
		return nil, &reach.Error{Text: "table " + s.table + " no longer exists", Kind: recipes.ErrUnavailable, Cause: recipes.ErrNoStore}
	}
	return leases, err
}
