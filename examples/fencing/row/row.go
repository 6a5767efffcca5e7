// Package row protects data in a SQL database with fencing tokens. Its statements work on
// both PostgreSQL and SQLite.
package row

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
)

// ErrStale is returned when a statement is rejected because a later holder has presented a
// larger fencing token. The caller has lost the lock.
var ErrStale = errors.New("rejected: stale fencing token")

// Schema creates this package's tables if they do not exist.
const Schema = `
CREATE TABLE IF NOT EXISTS report (
	name  text   PRIMARY KEY,
	value text   NOT NULL,
	token bigint NOT NULL -- of the holder that wrote last
);
CREATE TABLE IF NOT EXISTS fence (
	lock  text   PRIMARY KEY,
	token bigint NOT NULL -- of the last holder that has been here
);
CREATE TABLE IF NOT EXISTS journal (
	number bigint PRIMARY KEY,
	line   text   NOT NULL
);`

// An equal token belongs to the same hold, which may write more than once.
const write = `
INSERT INTO report AS r (name, value, token) VALUES ($1, $2, $3)
ON CONFLICT (name) DO UPDATE SET value = excluded.value, token = excluded.token
WHERE r.token <= excluded.token`

// Write writes a row that stores its own fencing token. It uses a single statement, so the
// check and the write are atomic.
func Write(ctx context.Context, db *sql.DB, name, value string, token uint64) error {
	result, err := db.ExecContext(ctx, write, name, value, int64(token)) // tokens fit in 63 bits
	if err != nil {
		return fmt.Errorf("write row %q with token %d: %w", name, token, err)
	}
	return checkAffected(result, "write row", name, token)
}

const read = `
INSERT INTO report AS r (name, value, token) VALUES ($1, '', $2)
ON CONFLICT (name) DO UPDATE SET token = excluded.token
WHERE r.token <= excluded.token
RETURNING value`

// Read returns the value that [Write] stored, or "" if the row does not exist. It also stores
// the token, which fences out all earlier holders. The value therefore stays current until the
// caller or a later holder writes it.
func Read(ctx context.Context, db *sql.DB, name string, token uint64) (value string, err error) {
	err = db.QueryRowContext(ctx, read, name, int64(token)).Scan(&value)
	if errors.Is(err, sql.ErrNoRows) {
		err = ErrStale
	}
	if err != nil {
		return "", fmt.Errorf("read row %q with token %d: %w", name, token, err)
	}
	return value, nil
}

const enter = `
INSERT INTO fence AS f (lock, token) VALUES ($1, $2)
ON CONFLICT (lock) DO UPDATE SET token = excluded.token
WHERE f.token <= excluded.token`

// Do runs f in a transaction whose first statement fences out all earlier holders of the lock.
// f may read and write any number of tables that the lock protects, provided that it uses only
// tx and that every program accesses those tables through Do.
//
// The first statement also locks the lock's row in the fence table until the transaction ends.
// As a result, a later holder waits for f, and f sees everything that earlier holders committed.
func Do(ctx context.Context, db *sql.DB, lock string, token uint64, f func(tx *sql.Tx) error) error {
	tx, err := db.BeginTx(ctx, nil)
	if err != nil {
		return fmt.Errorf("begin transaction for lock %q: %w", lock, err)
	}
	defer func() { _ = tx.Rollback() }() // no-op after Commit
	result, err := tx.ExecContext(ctx, enter, lock, int64(token))
	if err != nil {
		return fmt.Errorf("begin transaction for lock %q: %w", lock, err)
	}
	if err := checkAffected(result, "begin transaction for lock", lock, token); err != nil {
		return err
	}
	if err := f(tx); err != nil {
		return err
	}
	if err := tx.Commit(); err != nil {
		return fmt.Errorf("commit transaction for lock %q: %w", lock, err)
	}
	return nil
}

// checkAffected returns ErrStale if the statement affected no rows.
func checkAffected(result sql.Result, what, name string, token uint64) error {
	n, err := result.RowsAffected()
	if err == nil && n == 0 {
		err = ErrStale
	}
	if err != nil {
		return fmt.Errorf("%s %q with token %d: %w", what, name, token, err)
	}
	return nil
}
