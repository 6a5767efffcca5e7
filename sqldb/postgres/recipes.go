package postgres

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/lockctl/lockctl/internal/reach"
	"github.com/lockctl/lockctl/internal/txstore"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/sqldb"
	"github.com/lockctl/lockctl/sqldb/internal/routines"
)

// DialRecipes is like [Dial], but returns a client that runs every recipe. Its locks are FIFO, and exclude the locks of
// clients from Dial and [Open] that use the same table.
//
// Unless Options.Existing is set, DialRecipes creates what [MigrateRecipes] creates, if that is missing. Otherwise it
// returns [recipes.ErrNoStore]. Options.AllowMissing has no effect.
//
// The client uses one connection while it is idle and at most Options.MaxConns, plus one that listens while it waits or
// watches.
func DialRecipes(ctx context.Context, rawURL string, opts *Options) (*recipes.Client, error) {
	return dial(ctx, rawURL, opts, openRecipes, prepareRecipes)
}

// OpenRecipes is like [Open], but returns a client that runs every recipe; see [DialRecipes]. It sends no requests and
// creates nothing; see [MigrateRecipes]. Renewals need a connection of db, so a lock is lost if the application, including
// its guarded transactions, occupies the whole pool for about a TTL.
func OpenRecipes(db *sql.DB, opts *Options) (*recipes.Client, error) {
	o := opts.orDefaults()
	return openRecipes(db, o, o.listenFunc(), false)
}

// MigrateRecipes calls [Migrate], and then creates the tables and functions that [OpenRecipes] needs, in the lock table's
// schema, unless they exist. [RecipesDDL] returns the statements. Existing clients are unaffected. MigrateRecipes returns
// [recipes.ErrInvalid] if an unrelated table has one of the names.
func MigrateRecipes(ctx context.Context, db *sql.DB, opts *Options) error {
	table, err := opts.common().TableName()
	if err != nil {
		return err
	}
	if err := Migrate(ctx, db, opts); err != nil {
		return err
	}
	return createRecipes(ctx, db, table)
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

// cancelGrace lets most statements finish when their caller gives up. To interrupt one, pgx discards its connection and
// sends a cancel request, which can crash PgBouncer 1.18 and 1.19.
const cancelGrace = 250 * time.Millisecond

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
	b = txstore.Backend{Ops: ops, Poll: txstore.DefaultPoll, CancelGrace: cancelGrace}
	var l *listener
	if listen != nil {
		l = newListener(listen, channel(table))
		l.hints, l.ping = hintChannel(table), func(ctx context.Context) {
			ctx, cancel := context.WithTimeout(ctx, pingTimeout)
			defer cancel()
			_, _ = db.ExecContext(ctx, "NOTIFY "+pgx.Identifier{l.hints}.Sanitize()) // otherwise, clients poll until another one arrives
		}
		d.Demoted, ops.Silent, b.Notifier = l.reset, l.reset, l
	}
	if b.Leaser, err = newLeaser(db, d, &o.Options, l, owned); err != nil {
		return b, err
	}
	d.Classify = classifyRecipes
	ops.Store, err = sqldb.NewStore(db, d, &o.Options, owned)
	return b, err
}

// prepareRecipes checks that the client can use the tables and functions, and creates them if it may.
func prepareRecipes(ctx context.Context, db *sql.DB, o *sqldb.Options) error {
	strict := *o
	strict.AllowMissing = false
	switch err := prepare(ctx, db, &strict); {
	case errors.Is(err, sqldb.ErrCreateDenied):
		return cannotCreate(o, err)
	case err != nil:
		return err
	}
	backend, err := newBackend(db, Options{Options: strict}, nil, false)
	if err != nil {
		return err
	}
	table, _ := o.TableName() // newBackend has checked it
	var exist bool            // calling a missing function would put an error into the server's log
	switch err := db.QueryRowContext(ctx, recipesExist, table).Scan(&exist); {
	case err != nil:
		return Fault(err)
	case exist:
		return sqldb.Fault(txstore.Check(ctx, backend.Ops))
	case o.Existing:
		return missingRecipes("their names start with "+table+"_", nil)
	}
	if err = Fault(MigrateRecipes(ctx, db, &Options{Options: strict})); errors.Is(err, recipes.ErrDenied) {
		return cannotCreate(o, err)
	}
	return err
}

func cannotCreate(o *sqldb.Options, cause error) error {
	table, _ := o.TableName() // it was valid enough to be denied
	return &reach.Error{Kind: recipes.ErrDenied, Cause: errors.Join(cause, recipes.ErrNoStore), Text: fmt.Sprintf(
		"cannot create the tables and functions for %s: %s: %s", table, serverMessage(cause), sqldb.SchemaAdvice)}
}
