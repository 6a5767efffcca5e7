// Package recordurl opens the record that a URL names:
//
//	sqlite:history.db
//	sqlite:///var/lib/lockctl/history.db?keep=90d&size=10GiB
//	postgres://user@host/database?password-file=/run/secret
//
// keep and size are the limits of record.Options. Other parameters of PostgreSQL are those of package sqldb/postgres.
package recordurl

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"strings"

	"github.com/lockctl/lockctl/internal/oneline"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/record"
	"github.com/lockctl/lockctl/sqldb"
	"github.com/lockctl/lockctl/sqldb/postgres"
)

// Options adjust Open. A nil *Options means all defaults. Limits that the URL has go before those here.
type Options struct {
	record.Options
	// Warn receives messages for an operator: that the URL sends a password to another machine without TLS, and those of
	// record.Options.Log if Log is nil. Defaults to nil.
	Warn func(problem string)
	// Created, if not nil, is called with the name of a SQLite file that Open has created.
	Created func(file string)
}

// A Record is one with a database of its own, which Close closes.
type Record struct {
	*record.Record
	db *sql.DB
}

// Close closes the database. Nothing may use the record then.
func (r *Record) Close() error { return r.db.Close() }

// Open opens a record and, unless Options.ReadOnly says not to, makes it where there is none. It returns an error of one line,
// which is ErrInvalid for a URL that is of no use and for a file of another program, or else ErrNoStore, ErrDenied or
// ErrUnavailable.
func Open(ctx context.Context, rawURL string, opts *Options) (*Record, error) {
	var o Options
	if opts != nil {
		o = *opts
	}
	if o.Log == nil {
		o.Log = o.Warn
	}
	scheme, _, _ := strings.Cut(rawURL, ":")
	source, unused, err := sqldb.ReadURL(rawURL, nil, "sqlite", "postgres", "postgresql")
	if err == nil && (unused.Table != "" || unused.Lease.TTL != 0 || unused.Lease.Poll != 0) {
		err = invalid("has a ttl, poll or table parameter, which applies only to lock backends: remove it")
	}
	if err == nil {
		err = readLimits(source, &o.Options)
	}
	if err != nil {
		return nil, ofRecord(err)
	}
	dialect, connect := record.PostgreSQL, connectPostgres
	if scheme == "sqlite" {
		dialect, connect = record.SQLite, connectSQLite
	}
	db, err := connect(ctx, source, &o)
	if err != nil {
		return nil, ofRecord(err)
	}
	r, err := record.Open(ctx, db, dialect, &o.Options)
	if err != nil {
		if dialect == record.PostgreSQL && !errors.Is(err, recipes.ErrNoStore) {
			err = postgres.Fault(err)
		}
		return nil, ofRecord(oneline.Join(err, db.Close()))
	}
	return &Record{r, db}, nil
}

func connectPostgres(ctx context.Context, source *sqldb.Source, o *Options) (*sql.DB, error) {
	return postgres.Connect(ctx, source, &sqldb.Options{Warn: o.Warn})
}

// ofRecord has errors tell which URL is meant.
func ofRecord(err error) error {
	if known := (*recipes.InvalidError)(nil); errors.As(err, &known) && known.Field == "URL" {
		return &recipes.InvalidError{Field: "history database URL", Problem: known.Problem}
	}
	return fmt.Errorf("history database: %w", err)
}

func invalid(problem string) error { return &recipes.InvalidError{Field: "URL", Problem: problem} }
