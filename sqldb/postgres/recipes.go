package postgres

import (
	"context"
	"database/sql"
	"errors"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/lockctl/lockctl/internal/concurrency/retry"
	"github.com/lockctl/lockctl/internal/connect/backendurl"
	"github.com/lockctl/lockctl/internal/txstore"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/sqldb"
	"github.com/lockctl/lockctl/sqldb/internal/routines"
)

// Dial connects to a database, and returns a client that runs every recipe. The URL has the form
// "postgres://user@host:5432/database?ttl=15s". Besides the parameters of [sqldb.ReadURL], it accepts listen, pgbouncer, socket
// (the path of a Unix socket), the TLS parameters tls, cacert, cert, key, server-name and fingerprint, and the URLs of other
// PostgreSQL clients; see docs/reference/urls.md. Other parameters are passed to pgx.
//
// Unless Options.Existing is set, Dial creates what [Migrate] creates, if that is missing. Otherwise it returns
// [recipes.ErrNoStore]. If the schema is of an earlier version, Dial upgrades it. If it cannot, it uses the schema as it is, and
// calls Options.Warn if that lacks fixes.
//
// The client uses one connection while it is idle and at most Options.MaxConns, plus one that listens while it waits or watches,
// unless the URL has listen=false. Behind a transaction-mode pooler, set pgbouncer=true, which disables listening and prepared
// statements. Options.ListenURL can then bypass the pooler.
//
// Dial returns [recipes.ErrInvalid] if the URL or options are invalid or the URL has leases=true, [recipes.ErrDenied] if access is
// denied, and [recipes.ErrUnavailable] if the backend is unreachable.
func Dial(ctx context.Context, rawURL string, opts *Options) (*recipes.Client, error) {
	if err := backendurl.RefuseLeases(rawURL); err != nil {
		return nil, err
	}
	return dial(ctx, rawURL, opts, openRecipes, prepareRecipes)
}

// Open is like [Dial], but uses db, which can use any PostgreSQL driver. Closing the client does not close db. Open sends no
// requests and creates nothing; see [Migrate]. It returns [recipes.ErrInvalid] if the options are invalid.
//
// Renewals need a connection of db, so a lock is lost if the application, including its guarded transactions, occupies the whole
// pool for about a TTL.
func Open(db *sql.DB, opts *Options) (*recipes.Client, error) {
	o := opts.orDefaults()
	return openRecipes(db, o, o.listenFunc(), false)
}

// openRecipes returns a client. If listen is nil, it polls.
func openRecipes(db *sql.DB, o Options, listen connectFunc, owned bool) (*recipes.Client, error) {
	backend, err := newBackend(db, o, listen, owned)
	if err != nil {
		return nil, err
	}
	return txstore.NewClient(backend, &o.Lease)
}

// pingTimeout limits listener.ping, which delays the delivery of notifications.
const pingTimeout = time.Second

func newBackend(db *sql.DB, o Options, listen connectFunc, owned bool) (b txstore.Backend, err error) {
	table, err := o.TableName()
	if err != nil {
		return b, err
	}
	o.AllowMissing = false
	d, ops := dialect(), &routines.Ops{
		Call: (&caller{table: table}).call, Commit: emptyCommit(table),
		Log: "SELECT kind, (entry).space, (entry).name, (entry).revision, (entry).id FROM " + table + "_changes ORDER BY xid DESC",
	}
	if !owned { // otherwise, dial checks the table
		d.Check = checkOnFirstUse(&o.Options)
	}
	b = txstore.Backend{Ops: newRecipeOps(ops, db, owned, table), Failovers: &ops.Failovers, Poll: txstore.DefaultPoll, CancelGrace: retry.StatementGrace}
	b.Clock = ops.Clock(clockToken)
	b.Restoring = func(ctx context.Context) bool { return errors.Is(checkRestore(ctx, db, table), errRestoring) }
	b.LacksTable = ops.LacksTable("_sessions", "_lanes", "_entries", "_changes", "_pruning", "_revision")
	var l *listener
	if listen != nil {
		l = newListener(listen, channel(table))
		l.hints, l.ping = hintChannel(table), func(ctx context.Context) {
			ctx, cancel := context.WithTimeout(ctx, pingTimeout)
			defer cancel()
			_, _ = db.ExecContext(ctx, "NOTIFY "+pgx.Identifier{l.hints}.Sanitize()) // otherwise, clients poll until another one arrives
		}
		d.Demoted, ops.Silent, b.Notifier = l.notifier.Reset, l.notifier.Reset, l
	}
	b.Leaser, err = newLeaser(db, d, &o.Options, l, owned)
	if err != nil {
		return b, err
	}
	d.Classify = classifyRecipes
	ops.Store, err = sqldb.NewStore(db, d, &o.Options, owned)
	return b, err
}
