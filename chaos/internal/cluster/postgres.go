//go:build linux

package cluster

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/lockctl/lockctl/internal/concurrency/retry"
	"github.com/lockctl/lockctl/recipes/driver"
)

// PostgresUser is the superuser of a PostgreSQL cluster. It needs no password.
const PostgresUser = "postgres"

// A postgresStore accesses the driver's default tables directly. It keeps no connection, because the server restarts.
type postgresStore struct{ url string }

// queryColumn runs one statement on a new connection, and returns its only column.
func queryColumn[T any](ctx context.Context, url, statement string, args ...any) ([]T, error) {
	conn, err := pgx.Connect(ctx, url)
	if err != nil {
		return nil, err
	}
	defer func() { _ = conn.Close(ctx) }()         // the statement is complete
	rows, _ := conn.Query(ctx, statement, args...) // CollectRows reports the error
	return pgx.CollectRows(rows, pgx.RowTo[T])
}

func (p *postgresStore) isLeader(ctx context.Context, i int) (bool, error) {
	_, err := p.version(ctx, i)
	return true, err
}

func (p *postgresStore) version(ctx context.Context, _ int) (string, error) {
	versions, err := queryColumn[string](ctx, p.url, "SHOW server_version")
	if err != nil {
		return "", err
	}
	version, _, _ := strings.Cut(versions[0], " ") // the packager's name follows
	return "PostgreSQL " + version, nil
}

// expire only moves the session's expiry, so the clients must notice that and remove its entries.
func (p *postgresStore) expire(ctx context.Context, session string) error {
	expired, err := queryColumn[string](ctx, p.url, `UPDATE distributed_locks_sessions SET expires_at = clock_timestamp() - interval '1 second'
		WHERE id = $1 AND expires_at > clock_timestamp() RETURNING id`, session)
	if err == nil && len(expired) == 0 {
		return fmt.Errorf("session %s has already expired", session)
	}
	return err
}

func (p *postgresStore) leftovers(ctx context.Context, _ string) ([]string, error) {
	return queryColumn[string](ctx, p.url, `
		SELECT space || ' ' || encode(name, 'escape') || ' ' || id FROM distributed_locks_entries WHERE session IS NOT NULL OR space = 'item'
		UNION ALL SELECT 'session ' || id FROM distributed_locks_sessions
		UNION ALL SELECT 'lane of session ' || session FROM distributed_locks_lanes
		UNION ALL SELECT 'lease ' || name FROM distributed_locks WHERE id <> '' AND expires_at > clock_timestamp()`)
}

func (p *postgresStore) close() error { return nil }

// A postgresForeign writes through the driver's functions, so that watches see its data.
type postgresForeign struct {
	url       string
	conn      *pgx.Conn // nil until the first use
	session   string
	sequence  int
	registers []driver.Queue // those that Close must delete
}

func (p *postgresStore) foreign(ctx context.Context) (ForeignWriter, error) {
	f := &postgresForeign{url: p.url, session: rand.Text()}
	if err := f.exec(ctx, "SELECT distributed_locks_v1_open($1, $2)", f.session, foreignTTL.Microseconds()); err != nil {
		f.disconnect(ctx)
		return nil, err
	}
	return f, nil
}

// exec runs a statement. It reconnects if a fault has broken the connection.
func (f *postgresForeign) exec(ctx context.Context, statement string, args ...any) (err error) {
	ctx, cancel := context.WithTimeout(ctx, statusTimeout)
	defer cancel()
	if f.conn == nil || f.conn.IsClosed() {
		f.conn, err = pgx.Connect(ctx, f.url)
		if err != nil {
			return err
		}
	}
	_, err = f.conn.Exec(ctx, statement, args...)
	return err
}

func (f *postgresForeign) disconnect(ctx context.Context) {
	if f.conn != nil {
		_ = f.conn.Close(ctx) // no statement is pending
	}
}

func (f *postgresForeign) Values(ctx context.Context, _ string) ([][]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, statusTimeout)
	defer cancel()
	return queryColumn[[]byte](ctx, f.url, "SELECT value FROM distributed_locks_entries LIMIT $1", maxSamples)
}

func (f *postgresForeign) Write(ctx context.Context, _ string, q driver.Queue, form Form, value []byte) error {
	if value == nil {
		value = []byte{} // NULL would delete a register
	}
	switch form {
	case Entry:
		f.sequence++
		return f.exec(ctx, "SELECT distributed_locks_v1_enter($1, 0, $2, $3, $4, $5, $6, false, NULL, NULL, NULL)",
			f.session, f.sequence, q.Space, []byte(q.Name), rand.Text(), value)
	case Unrecognized:
		q.Space = unknownSpace
	}
	f.registers = append(f.registers, q)
	return f.exec(ctx, "SELECT distributed_locks_v1_swap($1, $2, 0, $3, false)", q.Space, []byte(q.Name), value)
}

func (f *postgresForeign) Close(ctx context.Context) error {
	defer f.disconnect(ctx)
	ctx, cancel := context.WithTimeout(ctx, startTimeout)
	defer cancel()
	for _, q := range f.registers {
		if err := untilDone(ctx, func() error {
			return f.exec(ctx, `SELECT distributed_locks_v1_swap(space, name, version, NULL, false) FROM distributed_locks_entries
				WHERE space = $1 AND name = $2 AND revision = 0`, q.Space, []byte(q.Name))
		}); err != nil {
			return err
		}
	}
	// The clients remove the entries of an expired session.
	return untilDone(ctx, func() error {
		return f.exec(ctx, "UPDATE distributed_locks_sessions SET expires_at = 'epoch' WHERE id = $1", f.session)
	})
}

// unknownSpace holds the Unrecognized data on a database, where every key in a known space has a meaning.
const unknownSpace = "foreign"

// untilDone retries a request while the server recovers from a concurrent fault.
func untilDone(ctx context.Context, request func() error) error {
	for {
		err := request()
		if err == nil || retry.Sleep(ctx, 100*time.Millisecond) != nil {
			return err
		}
	}
}

// AwaitStandby waits until a PostgreSQL primary streams its log to a synchronous standby.
func (a *Admin) AwaitStandby(ctx context.Context) error {
	return awaitReady(ctx, func(ctx context.Context) error {
		if err := a.checkHealth(ctx, 1); err != nil {
			return err
		}
		standbys, err := queryColumn[int](ctx, a.url, "SELECT pid FROM pg_stat_replication WHERE state = 'streaming' AND sync_state = 'sync'")
		if err == nil && len(standbys) == 0 {
			return errors.New("the primary has no synchronous standby")
		}
		return err
	})
}
