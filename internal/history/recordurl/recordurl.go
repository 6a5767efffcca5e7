// Package recordurl opens a history database by its URL:
//
//	sqlite:history.db
//	sqlite:///var/lib/lockctl/history.db?keep=90d&size=10GiB
//	postgres://user@host/database?password-file=/run/secret
//
// keep and size set the limits in record.Options. Package sqldb/postgres defines the other PostgreSQL parameters, so
// the URL of a lock backend also works, unless it has ttl, poll or table.
package recordurl

import (
	"context"
	"database/sql"
	"errors"
	"fmt"

	"github.com/lockctl/lockctl/internal/text/oneline"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/record"
	"github.com/lockctl/lockctl/sqldb"
	"github.com/lockctl/lockctl/sqldb/postgres"
)

// Options configure Open. A nil *Options selects the defaults. Limits in the URL take precedence over limits here.
type Options struct {
	record.Options
	// Warn, if not nil, receives messages for an operator. It is also the default for record.Options.Log.
	Warn func(problem string)
	// Created, if not nil, is called with the name of a SQLite file that Open has created.
	Created func(file string)
}

// A Record is a record.Record that owns its database handle.
type Record struct {
	*record.Record
	db *sql.DB
}

// Close closes the database. The Record must not be used afterward.
func (r *Record) Close() error { return r.db.Close() }

// Open opens a history database, and creates it if necessary unless Options.ReadOnly is set. Error messages are a
// single line. An error matches recipes.ErrInvalid if the URL is invalid or the file belongs to another program, and
// otherwise ErrNoStore, ErrDenied or ErrUnavailable.
func Open(ctx context.Context, rawURL string, opts *Options) (*Record, error) {
	var o Options
	if opts != nil {
		o = *opts
	}
	if o.Log == nil {
		o.Log = o.Warn
	}
	source, unused, err := sqldb.ReadURL(rawURL, &sqldb.Options{Warn: o.Warn}, "sqlite", "postgres", "postgresql")
	if err == nil && (unused.Table != "" || unused.Lease.TTL != 0 || unused.Lease.Poll != 0) {
		err = invalid("has a ttl, poll or table parameter, which applies only to lock backends: remove it")
	}
	if err == nil {
		err = parseLimits(source, &o.Options)
	}
	if err != nil {
		return nil, wrapError(err)
	}
	dialect, connect := record.PostgreSQL, connectPostgres
	if source.URL().Scheme == "sqlite" {
		dialect, connect = record.SQLite, connectSQLite
	}
	db, err := connect(ctx, source, &o)
	if err != nil {
		return nil, wrapError(err)
	}
	r, err := record.Open(ctx, db, dialect, &o.Options)
	if err != nil {
		if dialect == record.PostgreSQL && !errors.Is(err, recipes.ErrNoStore) {
			err = postgres.Fault(err)
		}
		return nil, wrapError(oneline.Join(err, db.Close()))
	}
	return &Record{r, db}, nil
}

func connectPostgres(ctx context.Context, source *sqldb.Source, o *Options) (*sql.DB, error) {
	return postgres.Connect(ctx, source, &sqldb.Options{Warn: o.Warn})
}

// wrapError makes clear that err concerns the history database rather than a backend.
func wrapError(err error) error {
	if invalidErr := (*recipes.InvalidError)(nil); errors.As(err, &invalidErr) && invalidErr.Field == "URL" {
		return &recipes.InvalidError{Field: "history database URL", Problem: invalidErr.Problem}
	}
	return fmt.Errorf("history database: %w", err)
}

func invalid(problem string) error { return &recipes.InvalidError{Field: "URL", Problem: problem} }
