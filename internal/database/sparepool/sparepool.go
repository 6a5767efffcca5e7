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
// and must use the same URL. release closes the pool if no dial has taken it.
func NewContext(parent context.Context) (ctx context.Context, release func()) {
	s := &spare{}
	return context.WithValue(parent, spareKey{}, s), func() {
		if s.db != nil {
			_ = s.db.Close() // its connections are idle
		}
	}
}

// Dial opens a pool, calls connect to send the first requests, and returns a client that owns the pool. newClient must
// send no requests, and its client must close the pool only if owned is set.
func Dial[C io.Closer](
	ctx context.Context,
	openPool func() (*sql.DB, error), connect func(*sql.DB) error, newClient func(db *sql.DB, owned bool) (C, error),
) (none C, err error) {
	s, shared := ctx.Value(spareKey{}).(*spare)
	if !shared {
		s = &spare{}
	}
	if s.loginDenied != nil {
		return none, s.loginDenied
	}
	if s.db == nil {
		if s.db, err = openPool(); err != nil {
			return none, err
		}
	}
	client, err := connectClient(s.db, connect, newClient)
	switch {
	case err == nil:
		s.db = nil
	case !shared:
		err = oneline.Join(err, s.db.Close())
	case errors.Is(err, recipes.ErrDenied) && !errors.Is(err, recipes.ErrNoStore) && s.db.Stats().OpenConnections == 0:
		s.loginDenied = err
	}
	return client, err
}

func connectClient[C io.Closer](db *sql.DB, connect func(*sql.DB) error, newClient func(*sql.DB, bool) (C, error)) (none C, err error) {
	trial, err := newClient(db, false) // rejects invalid options before connect creates any tables
	if err != nil {
		return none, err
	}
	if err := oneline.Join(trial.Close(), connect(db)); err != nil {
		return none, err
	}
	return newClient(db, true)
}
