package sqldb

import (
	"cmp"
	"context"
	"database/sql"
	sqldriver "database/sql/driver"
	"errors"
	"math/rand/v2"
	"time"

	"github.com/lockctl/lockctl/internal/concurrency/retry"
	"github.com/lockctl/lockctl/internal/connect/reach"
)

// Backoff bounds for retries after a transaction conflict.
const (
	minBackoff = time.Millisecond
	maxBackoff = 50 * time.Millisecond
)

// do runs a request on one pooled connection. It retries if the request conflicts with another transaction, which can
// happen on clusters and at isolation levels stricter than READ COMMITTED.
func (s *Store) do(ctx context.Context, request func(*sql.Conn) error) error {
	for backoff := minBackoff; ; backoff = min(2*backoff, maxBackoff) {
		err := s.retryStale(ctx, request)
		if err == nil || s.dialect.Conflict == nil || !s.dialect.Conflict(err) {
			return s.mapError(err)
		}
		select {
		case <-ctx.Done():
			return s.mapError(err)
		case <-time.After(rand.N(backoff)):
		}
	}
}

// Do runs a request as the Store's own methods do, and converts its error to one of package driver. The request may be
// called again after an attempt that had no effect. Do is intended for the subpackages.
func (s *Store) Do(ctx context.Context, request func(*sql.Conn) error) error {
	return s.do(ctx, request)
}

// Write is like Do, but explains a timeout. It is intended for the subpackages.
func (s *Store) Write(ctx context.Context, request func(*sql.Conn) error) error {
	return s.write(ctx, request)
}

// write is like do, but explains a timeout of a statement that was sent. Such a statement is usually waiting for a
// database lock, often one that the holder's own work has taken.
func (s *Store) write(ctx context.Context, request func(*sql.Conn) error) error {
	sent := false
	err := s.do(ctx, func(conn *sql.Conn) error {
		sent = true
		return request(conn)
	})
	if !sent || !errors.Is(err, context.DeadlineExceeded) {
		return err
	}
	text := "the write to table " + s.table + " was blocked or not answered"
	if s.dialect.Blockers != "" {
		text += " (" + s.dialect.Blockers + ")"
	}
	return &reach.Error{Text: text, Kind: context.DeadlineExceeded, Cause: err}
}

// writeWithGrace is like write, but gives a login or a request that has started time to finish; see retry.StatementGrace.
// That delays no caller, because package recipes does not wait for a Store that is not prompt.
func (s *Store) writeWithGrace(ctx context.Context, request func(context.Context, *sql.Conn) error) error {
	grace := retry.StatementGrace
	if s.Prompt() {
		grace = 0
	}
	lenient, stop := retry.WithGrace(ctx, grace)
	defer stop()
	blameCaller := func(err error) error { // the grace period ends with a cancellation, even if ctx timed out
		if errors.Is(err, context.Canceled) {
			return cmp.Or(ctx.Err(), err)
		}
		return err
	}
	return blameCaller(s.write(lenient, func(conn *sql.Conn) error {
		if err := ctx.Err(); err != nil {
			return err
		}
		return blameCaller(request(lenient, conn))
	}))
}

// asWriter calls write, after the store's earlier writes if the database has a single writer.
func (s *Store) asWriter(ctx context.Context, write func() error) error {
	if s.writer != nil {
		select {
		case s.writer <- struct{}{}:
			defer func() { <-s.writer }()
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return write()
}

// exec executes a statement that writes, and returns the number of affected rows.
func (s *Store) exec(ctx context.Context, conn *sql.Conn, statement string, args ...any) (affected int64, err error) {
	err = s.asWriter(ctx, func() error {
		result, err := conn.ExecContext(ctx, statement, args...)
		if err == nil {
			affected, err = result.RowsAffected()
		}
		return err
	})
	return affected, err
}

// retryStale retries a request that fails on a stale connection until the pool has opened a new one, which reaches the
// new primary after a failover. Retrying is safe because the failed statement had no effect.
func (s *Store) retryStale(ctx context.Context, request func(*sql.Conn) error) error {
	stale, err := s.attempt(ctx, request)
	if !stale {
		return err
	}
	for left := s.db.Stats().OpenConnections; stale && left >= 0; left-- {
		stale, err = s.attempt(ctx, request)
	}
	return err
}

// attempt runs a request once. If the connection is broken or its server is read-only, attempt removes the connection
// from the pool and reports it as stale.
func (s *Store) attempt(ctx context.Context, request func(*sql.Conn) error) (stale bool, err error) {
	s.sizer.awaitIdle(ctx)
	conn, err := s.db.Conn(ctx)
	if err != nil {
		return false, err
	}
	defer func() { _ = conn.Close() }() // fails if the connection was discarded
	s.sizer.scheduleShrink()
	if s.dialect.Check != nil {
		err = s.dialect.Check(ctx, conn)
	}
	if err == nil {
		err = request(conn)
		err = cmp.Or(s.Verify(conn), err)
	}
	if err == nil || s.dialect.ReadOnly == nil || !s.dialect.ReadOnly(err) {
		return errors.Is(err, sqldriver.ErrBadConn), err
	}
	discard(conn)
	if s.dialect.Demoted != nil {
		s.dialect.Demoted()
	}
	return true, err
}

// Verify calls Dialect.Verify, if there is one. It is intended for the subpackages.
func (s *Store) Verify(conn *sql.Conn) error {
	if s.dialect.Verify == nil {
		return nil
	}
	return s.dialect.Verify(conn)
}

// discard closes a connection instead of returning it to the pool.
func discard(conn *sql.Conn) {
	_ = conn.Raw(func(any) error { return sqldriver.ErrBadConn }) // Raw only returns the same error
}
