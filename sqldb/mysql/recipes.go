package mysql

import (
	"context"
	"database/sql"

	"github.com/lockctl/lockctl/internal/concurrency/retry"
	"github.com/lockctl/lockctl/internal/txstore"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/sqldb"
	"github.com/lockctl/lockctl/sqldb/internal/routines"
)

// DialRecipes is like [Dial], but returns a client that runs every recipe. Its locks are FIFO, and exclude the locks of
// clients from Dial and [Open] that use the same table. The client uses one connection while it is idle, and at most
// Options.MaxConns.
//
// Unless Options.Existing is set, DialRecipes creates what [MigrateRecipes] creates, if that is missing. Otherwise it
// returns [recipes.ErrNoStore]. Options.AllowMissing has no effect. If the schema is of an earlier version, DialRecipes
// upgrades it, or else calls Options.Warn and uses it as it is.
//
// The error also matches ErrNoStore if the user lacks the EXECUTE privilege ([recipes.ErrDenied]), and if the server
// supports only Dial ([recipes.ErrInvalid]): Galera, multi-primary Group Replication, and binlog_format=STATEMENT.
func DialRecipes(ctx context.Context, rawURL string, opts *sqldb.Options) (*recipes.Client, error) {
	return dialURL(ctx, rawURL, opts, openRecipes, prepareRecipes)
}

// OpenRecipes is like [Open], but returns a client that runs every recipe; see [DialRecipes]. It sends no requests and
// creates nothing; see [MigrateRecipes].
func OpenRecipes(db *sql.DB, opts *sqldb.Options) (*recipes.Client, error) {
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
		Ops: newRecipeOps(ops, db, owned, c.table), Leaser: leaser, Failovers: &ops.Failovers,
		Restoring: noSign, Poll: txstore.DefaultPoll, CancelGrace: retry.StatementGrace,
		LacksTable: ops.LacksTable("_sessions", "_lanes", "_entries", "_changes", "_members", "_revision"),
	}, err
}
