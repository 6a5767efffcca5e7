package sqlite

import (
	"cmp"
	"context"
	"database/sql"
	"errors"
	"fmt"
	"time"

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

// DialRecipes is like [Dial], but returns a client that runs every recipe. Its locks are FIFO, and exclude the locks of
// clients from Dial and [Open] that use the same table.
//
// Unless Options.Existing is set, DialRecipes creates the file and what [MigrateRecipes] creates, if they are missing.
// Otherwise it returns [recipes.ErrNoStore], and a client that only reads needs no write permission.
// Options.AllowMissing has no effect. Options.Lease.Poll defaults to 50 ms, or to 250 ms for a user who cannot write to
// the file.
//
// If the file is deleted or replaced, the client's session is lost, and its next session is in the new file at the same
// path.
func DialRecipes(ctx context.Context, rawURL string, opts *sqldb.Options) (*recipes.Client, error) {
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

// OpenRecipes is like [Open], but returns a client that runs every recipe; see [DialRecipes]. It sends no requests and
// creates nothing; see [MigrateRecipes].
//
// The client uses at most 4 of db's connections at a time, and works with a pool of one.
func OpenRecipes(db *sql.DB, opts *sqldb.Options) (*recipes.Client, error) {
	o := copyOf(opts)
	o.AllowMissing = false
	source, err := newPoolSource(db, recipesDialect(), o, false)
	if err != nil {
		return nil, err
	}
	return txstore.NewClient(backendOf(newOps(source, o), store{source}), &o.Lease)
}

// MigrateRecipes calls [Migrate], and then creates the tables that [OpenRecipes] needs, unless they exist. [RecipesDDL]
// returns the statements. Existing clients are unaffected, and concurrent calls are safe if db has a busy_timeout. While
// the file is locked, MigrateRecipes may wait until ctx is done.
func MigrateRecipes(ctx context.Context, db *sql.DB, opts *sqldb.Options) error {
	if err := Migrate(ctx, db, opts); err != nil {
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

// recipesProfile is the profile of a client from DialRecipes.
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
