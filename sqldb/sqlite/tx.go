package sqlite

import (
	"context"
	"database/sql"
	sqldriver "database/sql/driver"
	"strings"
	"sync"
)

// statements expands statements for one lock table, and remembers the results.
type statements struct {
	table    string
	expanded sync.Map // by template
}

func (s *statements) text(template string) string {
	text, ok := s.expanded.Load(template)
	if !ok {
		text = expand(template, s.table)
		s.expanded.Store(template, text)
	}
	return text.(string)
}

// A tx is a transaction whose statements are templates for expand. After the first error, its methods do nothing and find
// no rows, and run returns that error.
type tx struct {
	ctx        context.Context // checked between rows
	detached   context.Context // for statements; interrupting one would cost a goroutine each, and break the connection
	conn       *sql.Conn
	statements *statements
	err        error
}

func newTx(ctx context.Context, conn *sql.Conn, s *statements) *tx {
	return &tx{ctx: ctx, detached: context.WithoutCancel(ctx), conn: conn, statements: s}
}

// lockFile acquires the write lock, and waits for it as BEGIN IMMEDIATE does. Unlike that statement, it leaves alone the
// other files that the application has attached to the connection.
const lockFile = "DELETE FROM {table} WHERE 0"

// run calls body in a transaction, and commits unless a statement has failed. It does not use sql.Tx, whose locking depends
// on how the pool was opened.
func (t *tx) run(write bool, body func()) error {
	t.exec("BEGIN")
	if t.err != nil {
		return t.err
	}
	committed := false
	defer func() {
		if !committed {
			t.rollback()
		}
	}()
	if write {
		t.exec(lockFile)
	}
	t.fail(t.ctx.Err())
	if t.err == nil { // the wait for the lock may have outlasted the caller
		body()
	}
	t.exec("COMMIT")
	committed = t.err == nil
	return t.err
}

// rollback ends the transaction. If that fails, it closes the connection, which must not return to the pool with a lock.
func (t *tx) rollback() {
	_, err := t.conn.ExecContext(t.detached, "ROLLBACK")
	if err != nil && !strings.Contains(err.Error(), "no transaction is active") { // some errors roll back by themselves
		_ = t.conn.Raw(func(any) error { return sqldriver.ErrBadConn }) // Raw only returns the same error
	}
}

// fail records err, unless it is nil or there is an earlier error.
func (t *tx) fail(err error) {
	if t.err == nil {
		t.err = err
	}
}

// exec executes a statement, and reports whether it changed a row.
func (t *tx) exec(template string, args ...any) (changed bool) {
	if t.err != nil {
		return false
	}
	result, err := t.conn.ExecContext(t.detached, t.statements.text(template), args...)
	t.fail(err)
	if err != nil {
		return false
	}
	affected, err := result.RowsAffected()
	t.fail(err)
	return affected > 0
}

// each scans each row of a query into dest and calls next, until that returns false. next must not use t.
func (t *tx) each(template string, args, dest []any, next func() bool) {
	if t.err != nil {
		return
	}
	rows, err := t.conn.QueryContext(t.detached, t.statements.text(template), args...)
	t.fail(err)
	if err != nil {
		return
	}
	for rows.Next() {
		t.fail(rows.Scan(dest...))
		if t.err != nil || !next() {
			break
		}
		t.fail(t.ctx.Err())
	}
	t.fail(rows.Err())
	t.fail(rows.Close())
}

// get scans the first row of a query into dest, and reports whether there is one.
func (t *tx) get(template string, args []any, dest ...any) (found bool) {
	t.each(template, args, dest, func() bool {
		found = true
		return false
	})
	return found && t.err == nil
}
