package mysql

import (
	"context"
	"database/sql"
	"errors"
	"fmt"

	"github.com/lockctl/lockctl/internal/reach"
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
// returns [recipes.ErrNoStore]. Options.AllowMissing has no effect.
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

// MigrateRecipes calls [Migrate], and then creates the tables and stored procedures that [OpenRecipes] needs, in the lock
// table's database, unless they exist. [RecipesDDL] returns the statements. Existing clients are unaffected. It is safe
// to call concurrently, and completes the work of a call that was interrupted.
func MigrateRecipes(ctx context.Context, db *sql.DB, opts *sqldb.Options) error {
	table, err := opts.TableName()
	if err != nil {
		return err
	}
	if err := withConn(ctx, db, func(conn *sql.Conn) error { return checkServer(ctx, conn) }); err != nil {
		return err
	}
	if err := Migrate(ctx, db, opts); err != nil {
		return err
	}
	return withConn(ctx, db, func(conn *sql.Conn) error { return createRecipes(ctx, conn, table) })
}

func withConn(ctx context.Context, db *sql.DB, f func(*sql.Conn) error) error {
	conn, err := db.Conn(ctx)
	if err != nil {
		return err
	}
	defer func() { _ = conn.Close() }() // fails if the connection was discarded
	return f(conn)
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

func newBackend(db *sql.DB, o sqldb.Options, owned bool) (b txstore.Backend, err error) {
	o.AllowMissing = false
	d := dialect()
	leaser, err := sqldb.NewStore(db, d, &o, owned)
	if err != nil {
		return b, err
	}
	d.Classify, d.Conflict = classifyRecipes, retryable
	ops := &routines.Ops{
		Call:   (&caller{table: leaser.Table()}).call,
		Commit: "UPDATE " + leaser.Table() + "_revision SET revision = revision + 1 WHERE id = 1",
		Log:    "SELECT kind, space, name, revision, id FROM " + leaser.Table() + "_changes ORDER BY serial_no DESC",
	}
	ops.Store, err = sqldb.NewStore(db, d, &o, owned)
	return txstore.Backend{Ops: ops, Leaser: leaser, Poll: txstore.DefaultPoll}, err
}

// prepareRecipes checks that the client can use the tables and procedures, and creates them if it may.
func prepareRecipes(ctx context.Context, db *sql.DB, o *sqldb.Options) error {
	backend, err := newBackend(db, *o, false)
	if err != nil {
		return err
	}
	err = txstore.Check(ctx, backend.Ops)
	table, _ := o.TableName()                                                            // newBackend has checked it
	if o.Existing && errorNumber(err) == noSuchProcedure && hasEntries(ctx, db, table) { // ErrNoStore would suggest that there is no data
		return fmt.Errorf("%w: table %s_entries has data, but its procedures are missing, as after a dump without --routines: %s",
			recipes.ErrInvalid, table, sqldb.SchemaAdvice)
	}
	if !errors.Is(err, recipes.ErrNoStore) || errorNumber(err) == noSuchDatabase || o.Existing {
		return sqldb.Fault(err)
	}
	failure := MigrateRecipes(ctx, db, o)
	if err = txstore.Check(ctx, backend.Ops); err == nil || failure == nil { // another client may have succeeded
		return sqldb.Fault(err)
	}
	switch mapped := classifyRecipes(failure); {
	case readOnly(failure):
		failure = &reach.Error{Kind: recipes.ErrNoStore, Cause: failure, Text: fmt.Sprintf("%v: use the address of a writable primary", failure)}
	case errors.Is(sqldb.Fault(mapped), recipes.ErrDenied):
		return &reach.Error{Kind: recipes.ErrDenied, Cause: errors.Join(recipes.ErrNoStore, mapped), Text: fmt.Sprintf(
			"cannot create or use the tables and procedures for %s: %s: %s", table, serverMessage(failure), sqldb.SchemaAdvice)}
	case mapped != nil:
		failure = mapped
	}
	return sqldb.Fault(failure)
}

// hasEntries reports whether the table of entries exists and has a row. The server does not log the query's errors.
func hasEntries(ctx context.Context, db *sql.DB, table string) bool {
	return db.QueryRowContext(ctx, "SELECT 1 FROM "+table+"_entries LIMIT 1").Scan(new(int)) == nil
}
