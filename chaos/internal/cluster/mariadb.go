//go:build linux

package cluster

import (
	"context"
	"database/sql"
	"fmt"

	_ "github.com/go-sql-driver/mysql" // registers the "mysql" driver
)

// MariaDatabase is the empty database that the server creates when it starts.
const MariaDatabase = "test"

// A mariaStore accesses the driver's default tables directly.
type mariaStore struct{ db *sql.DB }

func newMariaStore(addr string) (store, error) {
	db, err := sql.Open("mysql", "root@tcp("+addr+")/"+MariaDatabase)
	if err != nil {
		return nil, err
	}
	db.SetMaxIdleConns(0) // the server restarts
	return &mariaStore{db}, nil
}

func (m *mariaStore) isLeader(ctx context.Context, _ int) (bool, error) {
	return true, m.db.PingContext(ctx)
}

func (m *mariaStore) version(ctx context.Context, _ int) (string, error) {
	var version string
	err := m.db.QueryRowContext(ctx,
		"SELECT CONCAT(IF(VERSION() LIKE '%MariaDB%', 'MariaDB ', 'MySQL '), SUBSTRING_INDEX(VERSION(), '-', 1))").Scan(&version)
	return version, err
}

// expire only moves the session's expiry, so the clients must notice that and remove its entries.
func (m *mariaStore) expire(ctx context.Context, session string) error {
	const now = "TIMESTAMPDIFF(MICROSECOND, '1970-01-01', UTC_TIMESTAMP(6))"
	result, err := m.db.ExecContext(ctx, "UPDATE distributed_locks_sessions SET expires = "+now+" - 1000000 WHERE id = ? AND expires > "+now, session)
	if err != nil {
		return err
	}
	expired, err := result.RowsAffected()
	if err == nil && expired == 0 {
		return fmt.Errorf("session %s has already expired", session)
	}
	return err
}

func (m *mariaStore) leftovers(ctx context.Context, _ string) ([]string, error) {
	rows, err := m.db.QueryContext(ctx, `
		SELECT CONCAT(space, ' ', name, ' ', id) FROM distributed_locks_entries WHERE session <> '' OR space = 'item'
		UNION ALL SELECT CONCAT('session ', id) FROM distributed_locks_sessions
		UNION ALL SELECT CONCAT('lane of session ', session) FROM distributed_locks_lanes WHERE session <> ''
		UNION ALL SELECT CONCAT('member of lease ', name) FROM distributed_locks_members
		UNION ALL SELECT CONCAT('lease ', name) FROM distributed_locks WHERE id <> '' AND expires_at > UTC_TIMESTAMP(6)`)
	if err != nil {
		return nil, err
	}
	defer rows.Close()
	var left []string
	for rows.Next() {
		var row string
		if err := rows.Scan(&row); err != nil {
			return nil, err
		}
		left = append(left, row)
	}
	return left, rows.Err()
}

// foreign is unsupported. The run on PostgreSQL covers the code that decodes values, which the SQL drivers share.
func (m *mariaStore) foreign(context.Context) (ForeignWriter, error) { return nil, ErrUnsupported }

func (m *mariaStore) close() error { return m.db.Close() }
