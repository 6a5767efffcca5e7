package mysql

import (
	"context"
	"database/sql"

	"github.com/lockctl/lockctl/internal/concurrency/retry"
	"github.com/lockctl/lockctl/internal/connect/backendurl"
	"github.com/lockctl/lockctl/internal/txstore"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/sqldb"
	"github.com/lockctl/lockctl/sqldb/internal/routines"
)

// Dial connects to a database, and returns a client that runs every recipe. The URL has the form
// "mysql://user@host:3306/database?ttl=15s". Besides the parameters of [sqldb.ReadURL], it accepts socket (the path of a Unix
// socket), the TLS parameters tls, cacert, cert, key, server-name and fingerprint, and the URLs of other MySQL clients; see
// docs/reference/urls.md. Other parameters are passed to the MySQL driver, which sets those that it does not know as session
// variables. The client uses one connection while it is idle, and at most Options.MaxConns.
//
// Unless Options.Existing is set, Dial creates what [Migrate] creates, if that is missing. Otherwise it returns
// [recipes.ErrNoStore], as it also does if the user lacks the EXECUTE privilege. If the schema is of an earlier version, Dial
// upgrades it, or else calls Options.Warn and uses it as it is.
//
// Dial returns [recipes.ErrInvalid] if the URL or options are invalid or the URL has leases=true, [recipes.ErrDenied] if access is
// denied, and [recipes.ErrUnavailable] if the backend is unreachable.
// It also returns ErrInvalid for the servers that support only [DialLeases]: Galera, multi-primary Group Replication, and
// binlog_format=STATEMENT.
func Dial(ctx context.Context, rawURL string, opts *sqldb.Options) (*recipes.Client, error) {
	if err := backendurl.RefuseLeases(rawURL); err != nil {
		return nil, err
	}
	return dialURL(ctx, rawURL, opts, openRecipes, prepareRecipes)
}

// Open is like [Dial], but uses db, which must use the driver github.com/go-sql-driver/mysql. Closing the client does not close
// db. Open sends no requests and creates nothing; see [Migrate]. It returns [recipes.ErrInvalid] if the options are invalid.
func Open(db *sql.DB, opts *sqldb.Options) (*recipes.Client, error) {
	return openRecipes(db, opts, false)
}

func openRecipes(db *sql.DB, opts *sqldb.Options, owned bool) (*recipes.Client, error) {
	var o sqldb.Options
	if opts != nil {
		o = *opts
	}
	backend, err := newBackend(db, o, owned)
	if err != nil {
		return nil, err
	}
	return txstore.NewClient(backend, &o.Lease)
}

func newBackend(db *sql.DB, o sqldb.Options, owned bool) (txstore.Backend, error) {
	return new(caller).newBackend(db, o, owned)
}

func (c *caller) newBackend(db *sql.DB, o sqldb.Options, owned bool) (b txstore.Backend, err error) {
	o.AllowMissing = false
	d := dialect()
	leaser, err := sqldb.NewStore(db, d, &o, owned)
	if err != nil {
		return b, err
	}
	c.table, d.Classify, d.Conflict = leaser.Table(), classifyRecipes, retryable
	ops := &routines.Ops{
		Call:   c.call,
		Commit: "UPDATE " + c.table + "_revision SET revision = revision + 1 WHERE id = 1",
		Log:    "SELECT kind, space, name, revision, id FROM " + c.table + "_changes ORDER BY serial_no DESC",
	}
	ops.Store, err = sqldb.NewStore(db, d, &o, owned)
	noSign := func(context.Context) bool { return false } // a dump replaces each object within moments, and has no grants
	return txstore.Backend{
		Ops: newRecipeOps(ops, db, owned, c.table), Leaser: leaser, Failovers: &ops.Failovers, Clock: ops.Clock(clockToken),
		Restoring: noSign, Poll: txstore.DefaultPoll, CancelGrace: retry.StatementGrace,
		LacksTable: ops.LacksTable("_sessions", "_lanes", "_entries", "_changes", "_members", "_revision"),
	}, err
}
