package sqldb

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"strings"

	"github.com/lockctl/lockctl/internal/checkup/scratch"
	"github.com/lockctl/lockctl/internal/connect/reach"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/driver"
)

const noOldClientsAdvice = "upgrade every client and use --no-old-clients (PruneOptions.NoOldClients)"

// ensureTrigger adds Dialect.Trigger to the table, unless it is there. Older versions insert a missing row with the
// fencing token 1, so without the trigger, deleting a row could make its lock's tokens go backward.
func (s *Store) ensureTrigger(ctx context.Context) error {
	if ok, err := s.hasTrigger(ctx); ok || err != nil {
		return err
	}
	if s.dialect.ManualTrigger {
		return &reach.Error{Kind: recipes.ErrInvalid, Cause: errors.New("no trigger"), Text: fmt.Sprintf(
			"table %s lacks the trigger that keeps older versions from restarting fencing tokens: %s, "+
				"or run this as a user who will always have the TRIGGER privilege: %s",
			s.table, noOldClientsAdvice, strings.ReplaceAll(strings.Join(s.dialect.Trigger(s.table), "; "), "\n", " "))}
	}
	failure := s.mapError(execAndDiscard(ctx, s.db, s.dialect.Trigger(s.table)))
	if ok, err := s.hasTrigger(ctx); ok || err != nil { // another client may have added it
		return err
	}
	kind, advice := recipes.ErrUnavailable, "enable the trigger if it exists"
	switch {
	case failure == nil:
		kind, failure = recipes.ErrInvalid, errors.New("it has no effect")
	case errors.Is(failure, driver.ErrDenied):
		kind, advice = recipes.ErrDenied, "prune once as a user who may create triggers"
	case errors.Is(failure, recipes.ErrInvalid):
		kind = recipes.ErrInvalid
	}
	return &reach.Error{Kind: kind, Cause: failure, Text: fmt.Sprintf(
		"cannot add the trigger that keeps older versions from restarting fencing tokens in table %s (%v): %s, or %s",
		s.table, failure, advice, noOldClientsAdvice)}
}

// hasTrigger inserts a row as an older version would, in a transaction that it rolls back. Unlike a query of the
// catalog, this needs no privilege on the trigger, and detects a disabled one.
func (s *Store) hasTrigger(ctx context.Context) (bool, error) {
	name := scratch.Unique() // needs no escaping
	var token int64
	probe := func(conn *sql.Conn) error {
		tx, err := conn.BeginTx(ctx, nil)
		if err != nil {
			return err
		}
		defer func() { _ = tx.Rollback() }() // if this fails, the connection is discarded, which also rolls back
		if _, err := tx.ExecContext(ctx, fmt.Sprintf(`INSERT INTO %s (name, id, token, locked_by, locked_at, expires_at)
VALUES ('%s', 'probe', 1, '{}', '2000-01-01 00:00:00', '2000-01-01 00:00:00')`, s.table, name)); err != nil {
			return err
		}
		if err := tx.QueryRowContext(ctx, fmt.Sprintf("SELECT token FROM %s WHERE name = '%s'", s.table, name)).Scan(&token); err != nil {
			return err
		}
		// A user who cannot prune should find that out before the schema changes.
		_, err = tx.ExecContext(ctx, fmt.Sprintf("DELETE FROM %s WHERE name = '%s'", s.table, name))
		return err
	}
	err := s.write(ctx, func(conn *sql.Conn) error { return s.asWriter(ctx, func() error { return probe(conn) }) })
	return err == nil && token > 1, s.explainDenial(err)
}
