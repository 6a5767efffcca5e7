package sqldb

import (
	"cmp"
	"context"
	"database/sql"
	"errors"
	"fmt"
	"math"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lockctl/lockctl/internal/checkup/scratch"
	"github.com/lockctl/lockctl/internal/connect/reach"
	"github.com/lockctl/lockctl/internal/text/lazyregexp"
	"github.com/lockctl/lockctl/internal/text/oneline"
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
	// AllowMissing, together with Existing, makes DialLeases accept a table or SQLite file that has not been created
	// yet. The client lists no locks until another client creates it. The database or directory must exist.
	AllowMissing bool
	// Warn, if not nil, receives human-readable warnings. Migrate calls it if it cannot add an index, and Dial
	// if the schema is of an earlier version.
	Warn func(problem string)
	// MaxConns limits the pool of a client from Dial or DialLeases, not counting a connection that listens. It must be at
	// least 2, because one is reserved for renewals. Defaults to 5. SQLite ignores it.
	//
	// MariaDB can show many more connections for a lease client: a canceled statement leaves the pool, but stays on the
	// server while it waits for a row that another transaction has locked.
	MaxConns int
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

// syntaxErrorNear finds the word at which PostgreSQL, MySQL or SQLite reports a syntax error.
var syntaxErrorNear = lazyregexp.New(`syntax .*near ["'](\w+)|near "(\w+)": syntax error`)

// reservedWordError returns an error if err is a syntax error at the table's name, and otherwise nil.
func reservedWordError(err error, table string) error {
	if m := syntaxErrorNear().FindStringSubmatch(err.Error()); m == nil || !strings.EqualFold(m[1]+m[2], table) {
		return nil
	}
	return &recipes.InvalidError{Field: "Options.Table", Problem: fmt.Sprintf("%q is a reserved word in SQL: use a different name", table)}
}

// A Store implements [driver.Leaser] on a database table.
type Store struct {
	db      *sql.DB
	dialect Dialect
	table   string
	owned   bool       // Close also closes db
	sizer   *poolSizer // nil for a user's pool, and for SQLite

	existing     bool        // Options.Existing
	allowMissing bool        // Options.AllowMissing
	listed       atomic.Bool // List has found the table at least once
	triggered    atomic.Bool // the current pass of Prune has verified the trigger
	scratch      scratch.Names
	writer       chan struct{} // a FIFO mutex for writes; nil unless Dialect.SingleWriter is set

	acquire, release func() string // hot-path statements, built on first use
}

var (
	_ driver.Leaser = (*Store)(nil)
	_ driver.Prompt = (*Store)(nil)
	_ driver.Pooled = (*Store)(nil)
	_ driver.Pruner = (*Store)(nil)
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
	if o = cmp.Or(o, &Options{}); o.MaxConns < 0 || o.MaxConns == 1 {
		return nil, &recipes.InvalidError{Field: "Options.MaxConns", Problem: "must be at least 2, because one connection is reserved for renewals"}
	}
	if d.SingleWriter {
		s.writer = make(chan struct{}, 1)
	} else if owned {
		s.sizer = newPoolSizer(db, o)
	}
	s.existing, s.allowMissing = o.Existing, o.Existing && o.AllowMissing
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

// PoolSize implements driver.Pooled.
func (s *Store) PoolSize() int { return s.db.Stats().MaxOpenConnections }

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
	if mapped := cmp.Or(reservedWordError(err, s.table), s.dialect.Classify(err)); mapped != nil {
		return mapped
	}
	if s.dialect.ReadOnly != nil && s.dialect.ReadOnly(err) {
		return fmt.Errorf("%w (%w): unless a failover is in progress, use the address of a writable primary", ErrReadOnly, err)
	}
	if err.Error() == closedDBMessage {
		return fmt.Errorf("%w: %w", driver.ErrClosed, err)
	}
	return err
}

// ErrReadOnly is wrapped by the error of a write to a read-only server, such as a replica.
var ErrReadOnly = errors.New("the database is read-only")

// closedDBMessage is the text of the unexported error that database/sql returns for a closed DB.
const closedDBMessage = "sql: database is closed"

// Acquire implements driver.Leaser. Unless the Store is prompt, a request that has started gets another 250 ms after ctx is done.
func (s *Store) Acquire(ctx context.Context, want driver.Lease, ttl time.Duration) (driver.Lease, error) {
	got := want
	err := s.writeWithGrace(ctx, func(ctx context.Context, conn *sql.Conn) (err error) {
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
		taken, err := s.exec(ctx, conn, s.dialect.Take(s.table), string(want.Value), want.ID, ttl.Microseconds(), want.Name)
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
		if _, err := s.exec(ctx, conn, s.dialect.Prepare(s.table), args...); err != nil {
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

// VariableTTL implements driver.VariableTTL.
func (s *Store) VariableTTL() bool { return s.dialect.NeverShortens }

// DetachesLeases implements driver.LeaseDetacher.
func (s *Store) DetachesLeases() bool { return s.dialect.NeverShortens }

// Renew implements driver.Leaser.
func (s *Store) Renew(ctx context.Context, l driver.Lease, ttl time.Duration) error {
	err := s.renew(ctx, l, ttl)
	if err != nil && errors.Is(ctx.Err(), context.DeadlineExceeded) {
		s.DropIdle()
	}
	if errors.Is(err, recipes.ErrNoStore) { // ErrSessionOver makes the hold's error include the text
		return &reach.Error{Text: "table " + s.table + " no longer exists", Kind: driver.ErrSessionOver, Cause: driver.ErrGone}
	}
	return err
}

// renew takes one statement, unless the lease is gone or the server's clock was set back. A statement that could shorten the
// lease is not sent routinely, because a blocked one would use the time at which it started.
func (s *Store) renew(ctx context.Context, l driver.Lease, ttl time.Duration) error {
	statement, args := s.dialect.Renew(s.table), []any{ttl.Microseconds(), string(l.Value), l.Name, l.ID, int64(l.Token)}
	if l.MaxTTL > 0 && s.dialect.Rewind != nil {
		fromNow := func(d time.Duration) string { return s.dialect.FromNow(strconv.FormatInt(d.Microseconds(), 10)) }
		ifPlausible := strings.Replace(statement, "WHERE ", "WHERE expires_at < "+fromNow(2*l.MaxTTL)+" AND ", 1)
		if err := s.updateRow(ctx, ifPlausible, args...); !errors.Is(err, driver.ErrGone) {
			return err
		}
		if err := s.updateRow(ctx, s.dialect.Rewind(s.table, fromNow(l.MaxTTL)), args[1:]...); err != nil && !errors.Is(err, driver.ErrGone) {
			return err
		}
	}
	return s.updateRow(ctx, statement, args...)
}

// Release implements driver.Leaser.
func (s *Store) Release(ctx context.Context, l driver.Lease) error {
	return s.updateRow(ctx, s.release(), l.Name, l.ID, int64(l.Token))
}

// Reassign implements driver.Leaser.
func (s *Store) Reassign(ctx context.Context, l driver.Lease, id string) error {
	return s.updateRow(ctx, s.dialect.Reassign(s.table), id, l.Name, l.ID, int64(l.Token))
}

// updateRow executes a statement that changes one row. It returns ErrGone if no row matches.
func (s *Store) updateRow(ctx context.Context, statement string, args ...any) error {
	return s.write(ctx, func(conn *sql.Conn) error {
		if s.dialect.Queried {
			err := s.asWriter(ctx, func() error { return conn.QueryRowContext(ctx, statement, args...).Scan(new(any)) })
			if errors.Is(err, sql.ErrNoRows) {
				return driver.ErrGone
			}
			return err
		}
		changed, err := s.exec(ctx, conn, statement, args...)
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
