// Package sparepool lets a caller try two clients of one SQL database over the same connection. The CLI first dials the
// client for all recipes, and falls back to the lease client if the tables are missing. A second login would double both
// the start time of each command and its load on the server.
package sparepool

import (
	"context"
	"database/sql"
	"errors"
	"io"

	"github.com/lockctl/lockctl/internal/text/oneline"
	"github.com/lockctl/lockctl/recipes"
)

// A spare keeps the connection pool of a failed dial.
type spare struct {
	db          *sql.DB
	loginDenied error // another attempt would only count toward a lockout
}

type spareKey struct{}

// NewContext returns a context under which a failed [Dial] leaves its pool to the next one. The dials must be sequential,
// and must use the same URL. They ignore AllowUnavailable, because the choice of client depends on the server's reply.
// release closes the pool if no dial has taken it.
func NewContext(parent context.Context) (ctx context.Context, release func()) {
	s := &spare{}
	return context.WithValue(parent, spareKey{}, s), func() {
		if s.db != nil {
			_ = s.db.Close() // its connections are idle
		}
	}
}

// A Client is a *recipes.Client or a *recipes.LeaseClient.
type Client interface {
	io.Closer
	Prepare(ctx context.Context, setup func(context.Context) error) error
}

// Dial opens a pool, calls connect to send the first requests, and returns a client that owns the pool. newClient must
// send no requests, and its client must close the pool only if owned is set.
func Dial[C Client](
	ctx context.Context,
	openPool func() (*sql.DB, error), connect func(context.Context, *sql.DB) error, newClient func(db *sql.DB, owned bool) (C, error),
) (none C, err error) {
	if s, shared := ctx.Value(spareKey{}).(*spare); shared {
		return dialShared(ctx, s, openPool, connect, newClient)
	}
	db, err := openPool()
	if err != nil {
		return none, err
	}
	client, err := newClient(db, true)
	if err != nil {
		return none, oneline.Join(err, db.Close())
	}
	if err := client.Prepare(ctx, func(ctx context.Context) error { return connect(ctx, db) }); err != nil {
		return none, err
	}
	return client, nil
}

// dialShared is like Dial, but leaves the pool in s if it fails.
func dialShared[C Client](
	ctx context.Context, s *spare,
	openPool func() (*sql.DB, error), connect func(context.Context, *sql.DB) error, newClient func(db *sql.DB, owned bool) (C, error),
) (none C, err error) {
	if s.loginDenied != nil {
		return none, s.loginDenied
	}
	if s.db == nil {
		s.db, err = openPool()
		if err != nil {
			return none, err
		}
	}
	trial, err := newClient(s.db, false) // rejects invalid options before connect creates any tables
	if err != nil {
		return none, err
	}
	if err := oneline.Join(trial.Close(), connect(ctx, s.db)); err != nil {
		if errors.Is(err, recipes.ErrDenied) && !errors.Is(err, recipes.ErrNoStore) && s.db.Stats().OpenConnections == 0 {
			s.loginDenied = err
		}
		return none, err
	}
	client, err := newClient(s.db, true)
	if err == nil {
		s.db = nil
	}
	return client, err
}
