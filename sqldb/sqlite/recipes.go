package sqlite

import (
	"cmp"
	"context"
	"database/sql"
	"errors"
	"fmt"
	"time"

	"github.com/lockctl/lockctl/internal/connect/backendurl"
	"github.com/lockctl/lockctl/internal/connect/reach"
	"github.com/lockctl/lockctl/internal/database/sqlitefile"
	"github.com/lockctl/lockctl/internal/text/oneline"
	"github.com/lockctl/lockctl/internal/txstore"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/driver"
	"github.com/lockctl/lockctl/sqldb"
)

const (
	// recipesPoll is the default of the longest polling interval. A poll is one short read of a local file.
	recipesPoll = 50 * time.Millisecond
	// defaultConnectTimeout is the default of recipes.ClientOptions.ConnectTimeout.
	defaultConnectTimeout = 5 * time.Second
)

// Dial opens a SQLite file, and returns a client that runs every recipe. The URL has the form "sqlite:locks.db?ttl=15s" or
// "sqlite:///var/lib/locks.db", and its parameters are ttl, poll and table. For tests, "sqlite::memory:" opens a database that
// no other client can see. Options.Lease.Poll defaults to 50 ms, or to 250 ms for a user who cannot write to the file.
//
// By default, Dial creates the file and what [Migrate] creates, if they are missing, and enables write-ahead logging (WAL). With
// Options.Existing, it returns [recipes.ErrNoStore] instead, and a client that only reads does not modify the file or need write
// permission.
//
// Dial returns [recipes.ErrInvalid] if the URL or options are invalid or the URL has leases=true, [recipes.ErrDenied] if the user
// lacks permission for the file or its directory, and [recipes.ErrUnavailable] if the file cannot be used for another reason.
//
// If the file is deleted or replaced, holds are lost at their next renewal, and the client switches to the new file at the same
// path.
func Dial(ctx context.Context, rawURL string, opts *sqldb.Options) (*recipes.Client, error) {
	if err := backendurl.RefuseLeases(rawURL); err != nil {
		return nil, err
	}
	file, o, err := parseURL(rawURL, opts)
	if err != nil {
		return nil, err
	}
	o.AllowMissing = false
	backend, connect, err := newBackend(file, o)
	if err != nil {
		return nil, err
	}
	client, err := txstore.NewClient(backend, &o.Lease)
	if err != nil {
		return nil, err
	}
	err = client.Prepare(ctx, func(ctx context.Context) error {
		ctx, cancel := context.WithTimeout(ctx, cmp.Or(o.Lease.Client.ConnectTimeout, defaultConnectTimeout))
		defer cancel()
		return dialError(file, connect(ctx))
	})
	if err != nil {
		return nil, err
	}
	return client, nil
}

// Open is like [Dial], but uses db. Closing the client does not close db. Open sends no requests and creates nothing; see
// [Migrate]. It returns [recipes.ErrInvalid] if the options are invalid. The client uses at most 4 of db's connections at a time,
// and works with a pool of one.
//
// Set busy_timeout on db. Otherwise, concurrent requests fail and are retried later. Durability follows db's
// synchronous setting. To use an attached database, set Options.Table to "SCHEMA.TABLE", and attach it on every connection.
//
// If the file is deleted or replaced, holds are lost at their next renewal and later calls return ErrInvalid. To
// recover, close db, then open a new database and a new client. A replacement before the client's first request is
// detected only if another client, Migrate or Guard has already used the same connection.
func Open(db *sql.DB, opts *sqldb.Options) (*recipes.Client, error) {
	o := copyOf(opts)
	o.AllowMissing = false
	source, err := newPoolSource(db, recipesDialect(), o, false)
	if err != nil {
		return nil, err
	}
	return txstore.NewClient(backendOf(newOps(source, o), store{source}), &o.Lease)
}

// Migrate calls [MigrateLeases], and then creates the tables that [Open] needs, unless they exist. [RecipesDDL]
// returns the statements. Existing clients are unaffected, and concurrent calls are safe if db has a busy_timeout. While
// the file is locked, Migrate may wait until ctx is done.
func Migrate(ctx context.Context, db *sql.DB, opts *sqldb.Options) error {
	if err := MigrateLeases(ctx, db, opts); err != nil {
		return err
	}
	o := copyOf(opts)
	o.Existing = false
	return sqldb.Fault(ensureTables(ctx, db, o))
}

// copyOf returns a copy of opts, or the defaults if opts is nil.
func copyOf(opts *sqldb.Options) *sqldb.Options {
	if opts == nil {
		return &sqldb.Options{}
	}
	return new(*opts)
}

func backendOf(o *ops, leaser driver.Leaser) txstore.Backend {
	return txstore.Backend{Ops: o, Leaser: leaser, Poll: recipesPoll, WatchInbox: true}
}

// recipesProfile is the profile of a client from Dial.
func recipesProfile() profile {
	return profile{dialect: recipesDialect(), pool: sqlitefile.CachingDB, prepare: func(ctx context.Context, db *sql.DB, o *sqldb.Options) error {
		if err := sqldb.Prepare(ctx, db, recipesDialect(), o); err != nil {
			return err
		}
		return ensureTables(ctx, db, o)
	}}
}

// newBackend returns the backend for a file, without opening it. connect checks that the file is usable, and creates
// what is missing if the options allow that.
func newBackend(file string, o *sqldb.Options) (b txstore.Backend, connect func(context.Context) error, err error) {
	if file == sqlitefile.Memory {
		return newMemoryBackend(o)
	}
	source, err := newFileSource(file, recipesProfile(), o)
	if err != nil {
		return b, nil, err
	}
	r, operations := newReader(source, o), newOps(source, o)
	find := func(ctx context.Context) error {
		return r.view(ctx, func(table *sqldb.Store) error { return findTables(ctx, table) })
	}
	if o.Existing {
		operations.reader = r
		b = backendOf(operations, r)
		if sqlitefile.CheckWritable(source.path) != nil {
			b.Poll = txstore.DefaultPoll // each poll opens the file
		}
		return b, find, nil
	}
	return backendOf(operations, store{source}), func(ctx context.Context) error {
		err := source.use(ctx, 0, true, func(*sqldb.Store, string) error { return nil })
		if errors.Is(err, driver.ErrDenied) && errors.Is(find(ctx), recipes.ErrNoStore) {
			return &reach.Error{Kind: driver.ErrDenied, Cause: errors.Join(err, recipes.ErrNoStore), Text: fmt.Sprintf(
				"cannot create the tables: %v; alternatively, %s", err, sqldb.SchemaAdvice)}
		}
		return err
	}, nil
}

// newMemoryBackend is like newBackend, for an in-memory database.
func newMemoryBackend(o *sqldb.Options) (b txstore.Backend, connect func(context.Context) error, err error) {
	p := recipesProfile()
	db, err := memoryPool(p.pool)
	if err != nil {
		return b, nil, err
	}
	source, err := newPoolSource(db, p.dialect, o, true)
	if err != nil {
		return b, nil, oneline.Join(err, db.Close())
	}
	return backendOf(newOps(source, o), store{source}), func(ctx context.Context) error { return p.prepare(ctx, db, o) }, nil
}
