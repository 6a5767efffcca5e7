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
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/driver"
)

const (
	defaultTable          = "distributed_locks"
	defaultConnectTimeout = 5 * time.Second
)

// Options adjust a client. A nil *Options means all defaults.
type Options struct {
	// Table is the table of the locks, as "table" or "schema.table", of letters, digits
	// and underscores. Defaults to "distributed_locks".
	Table string
	// Existing has Dial functions make nothing: a table, or the file of SQLite, that is
	// not there is an error, recipes.ErrNoStore.
	Existing bool
	// Warn is called by Dial functions, before they connect, if a password would go to another machine
	// without TLS. On PostgreSQL, Dial and Migrate also call it if an unqualified Table matches a lock
	// table in another schema. The text is for people. Defaults to nil.
	Warn func(problem string)
	// Lease has the options that all clients of leases share.
	Lease recipes.LeaseOptions
}

// isPlainTable reports whether a name of a table, or of a schema and a table, needs no
// quoting in any database.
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

// TableName is the table that the options name. It returns ErrInvalid for a name that
// would need quoting.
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

// A Dialect is how a kind of database does what a store of leases has to do. The
// packages below have them.
type Dialect struct {
	// Engine is the name of the database, such as "postgres".
	Engine string
	// DDL are the statements that make the table, unless it is there.
	DDL func(table string) []string
	// Create is called instead of executing DDL. It may be nil.
	Create func(ctx context.Context, db *sql.DB, table string) error
	// Check is called before each request with its connection. An error fails the request. It may be nil.
	Check func(ctx context.Context, conn *sql.Conn) error
	// Acquire is given name, id, value and the TTL in microseconds. It returns the row as
	// it is then: id, token, value, microseconds from 1970 until it was locked, and
	// microseconds until it expires; or no row if another has it that can't be seen. None
	// may be NULL, whatever others have written.
	Acquire func(table string) string
	// Prepare is executed before Acquire, with the same arguments, where that needs two
	// statements. It may be nil.
	Prepare func(table string) string
	// Take is for databases that can't do in one statement what Prepare does. It is given
	// value, id, the TTL in microseconds and name, and takes the row if it is there and
	// free. Prepare then only makes a row that is missing, or prolongs the lease if it has
	// this id. It may be nil.
	Take func(table string) string
	// Held is for databases in which a write waits for every other one, and a read for none. It is given name and id, and
	// returns a row if another has the lock: then Prepare is left out, so that waiters are in no writer's way. It may be nil.
	Held func(table string) string
	// Renew is given the TTL in microseconds, value, name, id and token.
	Renew func(table string) string
	// Release is given name, id, and the token or 0.
	Release func(table string) string
	// Queried says that Renew and Release return a row each if they did something;
	// otherwise the number of rows that they have affected tells.
	Queried bool
	// Get and List return locks that are held, with the name before what Acquire
	// returns: that of the name given, and all whose names begin with the text given.
	Get, List func(table string) string
	// Guard is given name, id and token. It returns a row if the lease is that, which
	// stays so until the transaction ends.
	Guard func(table string) string
	// Index are the statements that make the index with which renewals need not wait for
	// Guard, and Indexed returns a row if it is there. They are for tables that DDL made
	// without it, and may be nil.
	Index   func(table string) []string
	Indexed func(table string) string
	// ReadOnly reports whether an error says that the server is read-only, as a demoted primary is. The store
	// then closes the connection, calls Demoted, and retries on another. Both may be nil.
	ReadOnly func(err error) bool
	Demoted  func()
	// Conflict reports whether an error says that the statement did nothing because of another
	// transaction, and is to be repeated. It may be nil.
	Conflict func(err error) bool
	// Classify returns an error that wraps driver.ErrDenied or recipes.ErrInvalid where
	// trying again can't help, and nil otherwise.
	Classify func(err error) error
	// Prompt says that statements end with their contexts, whatever the network does, with the
	// driver that Dial functions use.
	Prompt bool
}

// A Store is a driver.Leaser on a table.
type Store struct {
	db      *sql.DB
	dialect Dialect
	table   string
	owned   bool // the db is closed with the store

	existing bool        // Options.Existing
	listed   atomic.Bool // List has seen the table

	acquire, release func() string // the statements that each lock needs, made when first used
}

var (
	_ driver.Leaser = (*Store)(nil)
	_ driver.Prompt = (*Store)(nil)
)

// NewStore makes a store over a database, which Close closes if it is owned. It sends
// nothing. It returns ErrInvalid for options that are out of range. The packages of
// databases call it.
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
	return &Store{db: db, dialect: d, table: table, owned: owned, existing: o != nil && o.Existing, acquire: acquire, release: release}, nil
}

// Open makes a client over NewStore's store. The packages of databases whose stores can't
// tell of releases call it.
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

// Migrate makes the table unless it is there, and an index that an older table lacks. A user
// who may not make that gets no error: the table is of use without it.
func Migrate(ctx context.Context, db *sql.DB, d Dialect, o *Options) error {
	table, err := o.TableName()
	if err != nil {
		return err
	}
	err = create(ctx, db, d, table)
	if err != nil { // PostgreSQL fails if another client has just created the table, which exists then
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

// addIndex makes the index if it can, over a connection that nobody uses after it: the
// statements may change what holds for the session.
func addIndex(ctx context.Context, db *sql.DB, d Dialect, table string) {
	conn, err := db.Conn(ctx)
	if err != nil {
		return
	}
	defer func() { _ = conn.Close() }() // it fails if it is closed already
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

// maxConns is how many connections a client has that was dialled: for requests, none of
// which is long.
const maxConns = 4

// Bound has a database that a Dial function opens use 4 connections at the most.
func Bound(db *sql.DB) {
	db.SetMaxOpenConns(maxConns)
	db.SetMaxIdleConns(maxConns)
	db.SetConnMaxIdleTime(time.Minute)
}

// Prepare is Migrate for a Dial function, whose user may not be allowed to make tables
// that are there, and which others call at the same time. Its errors are those of
// package recipes.
func Prepare(ctx context.Context, db *sql.DB, d Dialect, o *Options) error {
	s, err := NewStore(db, d, o, false)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, connectTimeout(o))
	defer cancel()
	look := func() error {
		_, err := s.List(ctx, driver.Scope{})
		return err
	}
	err = look()
	if errors.Is(err, recipes.ErrInvalid) && (o == nil || !o.Existing) { // there is no table
		if err = Migrate(ctx, db, d, o); err != nil && look() == nil {
			return nil // another has made it
		}
		if err = s.failed(err); errors.Is(err, driver.ErrDenied) {
			err = reach.Denied(err, fmt.Sprintf("cannot create the lock table %s: %v: as a user with the CREATE privilege, "+
				"call %s.Migrate or run the DDL shown in docs/reference/stores", s.table, err, d.Engine))
		}
	}
	return Fault(err)
}

// Fault is an error of a Store as one of package recipes.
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

// Table is the name of the table.
func (s *Store) Table() string { return s.table }

// Close implements driver.Leaser.
func (s *Store) Close() error {
	if !s.owned {
		return nil
	}
	return s.db.Close()
}

// failed is the driver's error for one of the database.
func (s *Store) failed(err error) error {
	if errors.Is(err, driver.ErrTaken) || errors.Is(err, driver.ErrGone) {
		return err
	}
	err = oneline.Error(err)
	if err == nil || errors.Is(err, context.Canceled) || errors.Is(err, context.DeadlineExceeded) {
		return err
	}
	if known := s.dialect.Classify(err); known != nil {
		return known
	}
	if err.Error() == closedDB {
		return fmt.Errorf("%w: %w", driver.ErrClosed, err)
	}
	return err
}

// closedDB is what package sql says of a DB that was closed, by an error of no name.
const closedDB = "sql: database is closed"

// Acquire implements driver.Leaser.
func (s *Store) Acquire(ctx context.Context, want driver.Lease, ttl time.Duration) (driver.Lease, error) {
	got := want
	err := s.do(ctx, func(conn *sql.Conn) (err error) {
		got, err = s.acquireOn(ctx, conn, want, ttl)
		return err
	})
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
		got, err := s.acquired(ctx, conn, want, want.Name)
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
			return s.acquired(ctx, conn, want, want.Name)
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
	return s.acquired(ctx, conn, want, args...)
}

// acquired returns the lease as it is after an attempt to get it, and ErrTaken if it is another.
func (s *Store) acquired(ctx context.Context, conn *sql.Conn, want driver.Lease, args ...any) (driver.Lease, error) {
	got := driver.Lease{Name: want.Name}
	err := scan(conn.QueryRowContext(ctx, s.acquire(), args...), &got)
	if errors.Is(err, sql.ErrNoRows) || err == nil && got.ID != want.ID {
		return got, driver.ErrTaken
	}
	return got, err
}

// LongestValue is how many characters of a lock's value dialects return. None that this project writes is
// as long.
const LongestValue = "131072"

// scan reads what is known of a lease, after the columns that go into first. Another program can have
// written any of it.
func scan(row interface{ Scan(...any) error }, l *driver.Lease, first ...any) error {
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
	err := s.change(ctx, s.dialect.Renew(s.table), ttl.Microseconds(), string(l.Value), l.Name, l.ID, int64(l.Token))
	if errors.Is(err, recipes.ErrNoStore) { // ErrSessionOver makes the hold's error include the text
		return &reach.Error{Text: "table " + s.table + " no longer exists", Kind: driver.ErrSessionOver, Cause: driver.ErrGone}
	}
	return err
}

// Release implements driver.Leaser.
func (s *Store) Release(ctx context.Context, l driver.Lease) error {
	return s.change(ctx, s.release(), l.Name, l.ID, int64(l.Token))
}

// change executes a statement that changes one row, or returns ErrGone.
func (s *Store) change(ctx context.Context, statement string, args ...any) error {
	return s.do(ctx, func(conn *sql.Conn) error {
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
	err := s.do(ctx, func(conn *sql.Conn) error {
		leases = nil
		rows, err := conn.QueryContext(ctx, statement(s.table), scope.Name)
		if err != nil {
			return err
		}
		defer rows.Close()
		for rows.Next() {
			var l driver.Lease
			if err := scan(rows, &l, &l.Name); err != nil {
				return err
			}
			leases = append(leases, l)
		}
		return rows.Err()
	})
	switch {
	case err == nil:
		s.listed.Store(true)
	case s.existing && s.listed.Load() && errors.Is(err, recipes.ErrNoStore): // a watch continues until the table is recreated
		return nil, &reach.Error{Text: "table " + s.table + " no longer exists", Kind: recipes.ErrUnavailable, Cause: recipes.ErrNoStore}
	}
	return leases, err
}
