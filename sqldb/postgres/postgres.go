package postgres

import (
	"cmp"
	"context"
	"database/sql"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/lockctl/lockctl/internal/oneline"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/driver"
	"github.com/lockctl/lockctl/sqldb"
)

// Options adjust a client. A nil *Options means all defaults.
type Options struct {
	sqldb.Options
	// ListenURL is where to connect for hearing of releases, as pgx takes it. Defaults
	// to not listening: those who wait poll.
	ListenURL string
}

func (o *Options) common() *sqldb.Options {
	if o == nil {
		return nil
	}
	return &o.Options
}

// Migrate creates the table unless it exists.
//
// Locks in different tables do not exclude each other. So if the table's name is unqualified and only a schema
// outside the search_path has such a table, Migrate returns ErrInvalid, unless the client set search_path itself.
// If several schemas have one, it calls Options.Warn. A qualified Options.Table disables both checks.
func Migrate(ctx context.Context, db *sql.DB, opts *Options) error {
	if err := sqldb.Migrate(ctx, db, dialect(), opts.common()); err != nil {
		return err
	}
	warnOfOtherTables(ctx, db, opts.common())
	return nil
}

// DDL is what Migrate executes, for a table of that name.
func DDL(table string) string { return ddl(table)[0] }

// Open makes a client over a database, which stays open when the client is closed. It
// sends nothing. Any driver of PostgreSQL will do. It returns ErrInvalid for options
// that are out of range.
func Open(db *sql.DB, opts *Options) (*recipes.LeaseClient, error) {
	var o Options
	if opts != nil {
		o = *opts
	}
	var listen connect
	if o.ListenURL != "" {
		listen = connectTo(o.ListenURL)
	}
	return open(db, o, listen, false)
}

// A connect makes a connection.
type connect func(ctx context.Context) (*pgx.Conn, error)

func connectTo(url string) connect {
	return func(ctx context.Context) (*pgx.Conn, error) { return pgx.Connect(ctx, url) }
}

// open makes a client. It does not listen if listen is nil.
func open(db *sql.DB, o Options, listen connect, owned bool) (*recipes.LeaseClient, error) {
	table, err := o.TableName()
	if err != nil {
		return nil, err
	}
	d := dialect()
	var releases *listener
	if listen != nil {
		releases = newListener(listen, channel(table))
		d.Demoted = releases.reset
	}
	store, err := newStore(db, d, &o.Options, owned)
	if err != nil {
		return nil, err
	}
	var leaser driver.Leaser = store
	if releases != nil {
		leaser = &listeningStore{store, releases}
	}
	return recipes.NewLeaseClient(leaser, &o.Lease)
}

// A store goes on with plainAcquire where the user may not call set_config.
type store struct {
	*sqldb.Store
	plain  *sqldb.Store
	denied atomic.Bool
}

func newStore(db *sql.DB, d sqldb.Dialect, o *sqldb.Options, owned bool) (s *store, err error) {
	s = &store{}
	if s.Store, err = sqldb.NewStore(db, d, o, owned); err != nil {
		return nil, err
	}
	d.Acquire = plainAcquire
	s.plain, err = sqldb.NewStore(db, d, o, owned)
	return s, err
}

// Acquire implements driver.Leaser.
func (s *store) Acquire(ctx context.Context, want driver.Lease, ttl time.Duration) (driver.Lease, error) {
	if !s.denied.Load() {
		got, err := s.Store.Acquire(ctx, want, ttl)
		if !errors.Is(err, driver.ErrDenied) || !strings.Contains(err.Error(), "set_config") {
			return got, err
		}
		s.denied.Store(true)
	}
	return s.plain.Acquire(ctx, want, ttl)
}

// Dial connects to a database by its URL, such as
// "postgres://user@host:5432/database?ttl=15s", creates the table as Migrate does, and
// listens for releases, unless the URL says listen=false, as it must where a pooler shares
// connections between transactions. Other parameters than that and those of sqldb.ParseURL are
// pgx's. It returns ErrInvalid for a URL or options that are out of range, ErrDenied or
// ErrUnavailable.
func Dial(ctx context.Context, rawURL string, opts *Options) (*recipes.LeaseClient, error) {
	var o Options
	if opts != nil {
		o = *opts
	}
	source, common, err := sqldb.ReadURL(rawURL, &o.Options, "postgres", "postgresql")
	if err != nil {
		return nil, err
	}
	o.Options = *common
	listening := source.Take("listen")
	connector, err := newConnector(source)
	if err != nil {
		return nil, err
	}
	connector.warn(o.Warn)
	listen := connector.connect
	switch {
	case o.ListenURL != "":
		listen = connectTo(o.ListenURL)
	case listening == "false":
		listen = nil
	case listening != "" && listening != "true":
		return nil, &recipes.InvalidError{Field: "URL", Problem: fmt.Sprintf("has an invalid listen value %q: expected true or false", listening)}
	}
	db := connector.open()
	sqldb.Bound(db)
	client, err := open(db, o, listen, true)
	if err != nil {
		return nil, oneline.Join(err, db.Close())
	}
	err = connector.service().Connect(ctx, o.Lease.Client.ConnectTimeout, func(ctx context.Context) error {
		return connector.explained(prepare(ctx, db, &o.Options))
	})
	if err != nil {
		return nil, oneline.Join(err, client.Close())
	}
	return client, nil
}

// Connect opens the database of a URL, as Dial does, for tables other than those of locks. It returns ErrInvalid, ErrDenied
// or ErrUnavailable if that can't be used.
func Connect(ctx context.Context, source *sqldb.Source, opts *sqldb.Options) (*sql.DB, error) {
	var o sqldb.Options
	if opts != nil {
		o = *opts
	}
	connector, err := newConnector(source)
	if err != nil {
		return nil, err
	}
	connector.warn(o.Warn)
	db := connector.open()
	sqldb.Bound(db)
	db.SetConnMaxLifetime(time.Minute) // after a failover, new ones find the server that writes
	err = connector.service().Connect(ctx, o.Lease.Client.ConnectTimeout, func(ctx context.Context) error {
		err := oneline.Error(db.PingContext(ctx))
		if err == nil {
			return nil
		}
		return connector.explained(Fault(err))
	})
	if err != nil {
		return nil, oneline.Join(err, db.Close())
	}
	return db, nil
}

// Fault is an error of a database that Connect has opened, as one of package recipes.
func Fault(err error) error { return sqldb.Fault(cmp.Or(classify(err), err)) }

// Guard returns ErrLost, as a *recipes.LostError, if another has the lock of the hold
// or if it was released. Otherwise the lock stays the hold's until the transaction
// ends: whoever wants it waits for that. The table is that of the client's options.
//
// At the isolation levels REPEATABLE READ and SERIALIZABLE it fails with SQLSTATE 40001, as
// other statements do there, if another has taken the lock since the first statement of the
// transaction: in a new one it returns ErrLost. If the lock was only released since then, it
// returns nil, and others wait all the same.
//
// The rollback of a savepoint undoes a Guard that came after it. In a table without a unique
// index over name and token, which Migrate adds, the hold's own renewals wait as well: call
// it last there, right before Commit.
func Guard(ctx context.Context, tx *sql.Tx, hold *recipes.Hold, opts *Options) error {
	return sqldb.Guard(ctx, tx, dialect(), opts.common(), hold)
}

// GuardPgx is Guard for transactions of pgx and pgxpool. One that was begun within another is
// a savepoint.
func GuardPgx(ctx context.Context, tx pgx.Tx, hold *recipes.Hold, opts *Options) error {
	return sqldb.GuardBy(func(statement string, args ...any) (bool, error) {
		rows, err := tx.Query(ctx, statement, args...)
		if err != nil {
			return false, err
		}
		held := rows.Next()
		rows.Close()
		return held, rows.Err()
	}, dialect(), opts.common(), hold)
}

// GuardTx is Guard for transactions of libraries over database/sql, and for an *sql.Conn on
// which one was begun by a statement. It returns ErrInvalid for what can't be a transaction,
// such as an *sql.DB.
func GuardTx(ctx context.Context, tx sqldb.Tx, hold *recipes.Hold, opts *Options) error {
	return sqldb.GuardTx(ctx, tx, dialect(), opts.common(), hold)
}
