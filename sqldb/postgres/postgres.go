package postgres

import (
	"cmp"
	"context"
	"database/sql"
	"fmt"
	"strings"
	"sync/atomic"
	"time"
	"unicode"

	"github.com/jackc/pgx/v5"

	"github.com/lockctl/lockctl/internal/text/oneline"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/driver"
	"github.com/lockctl/lockctl/sqldb"
	"github.com/lockctl/lockctl/sqldb/internal/routines"
)

// Options configures a client. A nil *Options selects the defaults.
type Options struct {
	sqldb.Options
	// ListenURL is the pgx connection string for the LISTEN connection, which receives release notifications.
	// If it is empty, Dial uses its own URL, and a client from Open polls instead of listening.
	ListenURL string
}

func (o *Options) common() *sqldb.Options {
	if o == nil {
		return nil
	}
	return &o.Options
}

func (o *Options) orDefaults() Options {
	if o == nil {
		return Options{}
	}
	return *o
}

// listenFunc returns the function that connects to ListenURL, or nil.
func (o *Options) listenFunc() connectFunc {
	if o.ListenURL == "" {
		return nil
	}
	return func(ctx context.Context) (*pgx.Conn, error) { return login(ctx, pgx.Connect, o.ListenURL) }
}

// MigrateLeases creates the lock table if it does not exist, and tries to add the indexes that older tables lack.
//
// Locks in different tables do not exclude each other, so MigrateLeases, like every client, returns [recipes.ErrInvalid] if
// an unqualified name matches a lock table in another schema. A schema-qualified Options.Table, or a search_path that the
// client has set itself, disables that check.
//
// MigrateLeases also calls Options.Warn if a publication with a replication slot includes the new table. [Dial] does the same,
// but refuses to create the table if it detects a subscriber.
func MigrateLeases(ctx context.Context, db *sql.DB, opts *Options) error {
	if err := sqldb.Migrate(ctx, db, creatingDialect(migratePolicy(opts)), opts.common()); err != nil {
		return err
	}
	return checkOtherTables(ctx, db, opts.common())
}

// DDL returns the CREATE TABLE statement that [MigrateLeases] executes for the given table name. MigrateLeases also creates an
// index of the held locks, which docs/reference/stores/postgresql.md shows.
func DDL(table string) string { return ddl(table)[0] }

// OpenLeases is like [Open], but returns a lease client; see [DialLeases] and [MigrateLeases].
func OpenLeases(db *sql.DB, opts *Options) (*recipes.LeaseClient, error) {
	o := opts.orDefaults()
	return open(db, o, o.listenFunc(), false)
}

// A connectFunc opens a connection.
type connectFunc func(ctx context.Context) (*pgx.Conn, error)

// open returns a client. If listen is nil, its waiters poll.
func open(db *sql.DB, o Options, listen connectFunc, owned bool) (*recipes.LeaseClient, error) {
	table, err := o.TableName()
	if err != nil {
		return nil, err
	}
	d := dialect()
	if !owned { // otherwise, dial checks the table
		d.Check = checkOnFirstUse(&o.Options)
	}
	var releases *listener
	if listen != nil {
		releases = newListener(listen, channel(table))
		d.Demoted = releases.notifier.Reset
	}
	leaser, err := newLeaser(db, d, &o.Options, releases, owned)
	if err != nil {
		return nil, err
	}
	return recipes.NewLeaseClient(leaser, &o.Lease)
}

// newLeaser returns the leaser for a table. releases may be nil.
func newLeaser(db *sql.DB, d sqldb.Dialect, o *sqldb.Options, releases *listener, owned bool) (driver.Leaser, error) {
	store, err := newStore(db, d, o, owned)
	switch {
	case err != nil:
		return nil, err
	case releases == nil:
		return store, nil
	}
	return &listeningStore{store, releases}, nil
}

// A store falls back to statements that leave synchronous_commit as it is if the user is not allowed to call set_config.
type store struct {
	*sqldb.Store
	plain           *sqldb.Store
	setConfigDenied atomic.Bool
	sameEncoding    atomic.Bool // checkEncoding has succeeded
}

func newStore(db *sql.DB, d sqldb.Dialect, o *sqldb.Options, owned bool) (s *store, err error) {
	s = &store{}
	s.Store, err = sqldb.NewStore(db, d, o, owned)
	if err != nil {
		return nil, err
	}
	d.Acquire, d.Renew, d.Release, d.Reassign = plainAcquire, renew, release, reassign
	s.plain, err = sqldb.NewStore(db, d, o, owned)
	return s, err
}

// Acquire implements driver.Leaser.
func (s *store) Acquire(ctx context.Context, want driver.Lease, ttl time.Duration) (driver.Lease, error) {
	if err := s.checkEncoding(ctx, want.Name); err != nil {
		return want, err
	}
	got, err := s.acquireOnce(ctx, want, ttl)
	if sqlState(err) == uniqueViolation {
		// ON CONFLICT (name) does not cover UNIQUE (name, token), which two clients violate if they insert a lock's row in
		// the same microsecond. The winner has committed by now, so one retry finds its row.
		return s.acquireOnce(ctx, want, ttl)
	}
	return got, err
}

// checkEncoding returns an error if the server would convert a name, so that other clients would use another row for it.
func (s *store) checkEncoding(ctx context.Context, name string) error {
	if s.sameEncoding.Load() || !strings.ContainsFunc(name, func(r rune) bool { return r > unicode.MaxASCII }) {
		return nil
	}
	var client, server string
	err := s.Do(ctx, func(conn *sql.Conn) error {
		return conn.QueryRowContext(ctx, "SELECT pg_client_encoding()::text, getdatabaseencoding()::text").Scan(&client, &server)
	})
	if err == nil && client != server && client != "SQL_ASCII" && server != "SQL_ASCII" {
		return fmt.Errorf("%w: client_encoding is %s, but the database uses %s, so other clients would not see a lock whose name is not ASCII: "+
			"set client_encoding=%[3]s, or use an ASCII name", recipes.ErrInvalid, client, server)
	}
	s.sameEncoding.Store(err == nil)
	return err
}

func (s *store) acquireOnce(ctx context.Context, want driver.Lease, ttl time.Duration) (got driver.Lease, err error) {
	err = s.write(func(leases *sqldb.Store) (err error) {
		got, err = leases.Acquire(ctx, want, ttl)
		return err
	})
	return got, err
}

// Renew implements driver.Leaser.
func (s *store) Renew(ctx context.Context, lease driver.Lease, ttl time.Duration) error {
	return s.write(func(leases *sqldb.Store) error { return leases.Renew(ctx, lease, ttl) })
}

// Release implements driver.Leaser.
func (s *store) Release(ctx context.Context, lease driver.Lease) error {
	return s.write(func(leases *sqldb.Store) error { return leases.Release(ctx, lease) })
}

// Reassign implements driver.Leaser.
func (s *store) Reassign(ctx context.Context, lease driver.Lease, id string) error {
	return s.write(func(leases *sqldb.Store) error { return leases.Reassign(ctx, lease, id) })
}

// write calls request with the statements that the user may execute.
func (s *store) write(request func(*sqldb.Store) error) error {
	if !s.setConfigDenied.Load() {
		if err := request(s.Store); !setConfigDenied(err) {
			return err
		}
		s.setConfigDenied.Store(true)
	}
	return request(s.plain)
}

// DialLeases is like [Dial], but returns a lease client, which has only mutexes and elections, does not serve waiters in FIFO
// order, and ignores freezes. The two kinds of client exclude each other. The URL may have leases=true.
// It needs only the lock table, which it creates as [MigrateLeases] does, and no stored functions.
func DialLeases(ctx context.Context, rawURL string, opts *Options) (*recipes.LeaseClient, error) {
	return dial(ctx, rawURL, opts, open, prepare)
}

// dial opens a pool for a URL, calls prepare, which sends the first requests, and returns a client that owns the pool.
func dial[C routines.Client](
	ctx context.Context, rawURL string, opts *Options,
	open func(db *sql.DB, o Options, listen connectFunc, owned bool) (C, error),
	prepare func(context.Context, *sql.DB, *sqldb.Options) error,
) (none C, err error) {
	o := opts.orDefaults()
	source, common, err := sqldb.ReadURL(rawURL, &o.Options, "postgres", "postgresql")
	if err != nil {
		return none, err
	}
	o.Options = *common
	connector, err := newConnector(source, &o.Options)
	if err != nil {
		return none, err
	}
	listen := o.listenFunc()
	if listen == nil && connector.listen {
		listen = connector.connect
	}
	db := connector.open()
	connect := func(ctx context.Context) error {
		return connector.tls.Explain(connector.service().Connect(ctx, o.Lease.Client.ConnectTimeout, func(ctx context.Context) error {
			if o.Table != common.Table { // the schema parameter qualified it
				if err := checkSchemaParameter(ctx, db, &o.Options); err != nil {
					return connector.explainError(err)
				}
			}
			return connector.explainError(prepare(ctx, db, &o.Options))
		}))
	}
	return routines.Dial(ctx, db, func() (C, error) { return open(db, o, listen, true) }, connect)
}

// Connect opens a connection pool in the same way as [Dial], for use with tables other than the lock table. It
// accepts listen but does not use it, and returns the same errors as Dial.
func Connect(ctx context.Context, source *sqldb.Source, opts *sqldb.Options) (*sql.DB, error) {
	var o sqldb.Options
	if opts != nil {
		o = *opts
	}
	connector, err := newConnector(source, nil)
	if err != nil {
		return nil, err
	}
	db := connector.open()
	db.SetConnMaxLifetime(time.Minute) // after a failover, new connections find the new primary
	if err := connector.ping(ctx, db, connector.service(), o.Lease.Client.ConnectTimeout); err != nil {
		return nil, oneline.Join(err, db.Close())
	}
	return db, nil
}

// Fault converts an error from a database opened by [Connect] to the corresponding error of package recipes.
func Fault(err error) error { return sqldb.Fault(cmp.Or(classify(err), err)) }

// Guard verifies within tx that hold still holds its lock, and prevents other clients from acquiring the lock until
// tx ends. If the lock was released or has another holder, Guard returns a [*recipes.LostError], which matches
// [recipes.ErrLost]. The options must specify the same table as the client's.
//
// At the REPEATABLE READ and SERIALIZABLE isolation levels, Guard fails with a serialization error (SQLSTATE 40001)
// if another client has acquired the lock since the transaction's first statement. When you retry the transaction,
// Guard returns ErrLost. If the lock was only released in that time, Guard returns nil and still blocks other
// clients.
//
// For a hold from [Dial] or [Open], the serialization error also occurs if a waiter has arrived in that
// time. Until tx ends, Unlock waits and no further reader or semaphore holder is admitted.
//
// Rolling back to a savepoint undoes any Guard call made after that savepoint.
//
// If the table lacks the unique index on (name, token), which [MigrateLeases] adds, Guard also blocks the hold's own
// renewals. In that case, call it immediately before Commit.
func Guard(ctx context.Context, tx *sql.Tx, hold *recipes.Hold, opts *Options) error {
	return sqldb.Guard(ctx, tx, dialect(), opts.common(), hold)
}

// GuardPgx is like [Guard], for pgx and pgxpool transactions. A nested pgx transaction is a savepoint, so rolling it
// back undoes the guard.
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

// GuardTx is like [Guard], but accepts a transaction from a library built on database/sql, or an *sql.Conn on which
// a transaction was started with BEGIN. It returns [recipes.ErrInvalid] if tx cannot be a transaction, such as an
// *sql.DB.
func GuardTx(ctx context.Context, tx sqldb.Tx, hold *recipes.Hold, opts *Options) error {
	return sqldb.GuardTx(ctx, tx, dialect(), opts.common(), hold)
}
