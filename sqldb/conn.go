package sqldb

import (
	"context"
	"database/sql"
	sqldriver "database/sql/driver"
	"errors"
	"math/rand/v2"
	"time"
)

// The pauses between retries after conflicts.
const (
	firstPause = time.Millisecond
	lastPause  = 50 * time.Millisecond
)

// do runs a request on one connection of the pool. It retries while the request conflicts with other
// transactions, as it can above the isolation level READ COMMITTED and on clusters.
func (s *Store) do(ctx context.Context, request func(*sql.Conn) error) error {
	for pause := firstPause; ; pause = min(2*pause, lastPause) {
		err := s.skipStale(ctx, request)
		if err == nil || s.dialect.Conflict == nil || !s.dialect.Conflict(err) {
			return s.failed(err)
		}
		select {
		case <-ctx.Done():
			return s.failed(err)
		case <-time.After(rand.N(pause)):
		}
	}
}

// skipStale retries a request that fails on a stale connection until the pool has had to open a new one. After a
// failover, that one reaches the new primary. The failed statement has changed nothing, so the retry is safe.
func (s *Store) skipStale(ctx context.Context, request func(*sql.Conn) error) error {
	stale, err := s.attempt(ctx, request)
	if !stale {
		return err
	}
	for left := s.db.Stats().OpenConnections; stale && left >= 0; left-- {
		stale, err = s.attempt(ctx, request)
	}
	return err
}

// attempt runs a request once. It reports whether the connection was broken or led to a read-only
// server, and has then removed it from the pool.
func (s *Store) attempt(ctx context.Context, request func(*sql.Conn) error) (stale bool, err error) {
	conn, err := s.db.Conn(ctx)
	if err != nil {
		return false, err
	}
	defer func() { _ = conn.Close() }() // it fails if the connection was discarded
	if s.dialect.Check != nil {
		err = s.dialect.Check(ctx, conn)
	}
	if err == nil {
		err = request(conn)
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

// discard closes a connection instead of returning it to the pool.
func discard(conn *sql.Conn) {
	_ = conn.Raw(func(any) error { return sqldriver.ErrBadConn }) // returns that error
}
