package record

import (
	"context"
	"database/sql"
	"slices"
	"strconv"
	"strings"
)

// chunkSizes lists the numbers of rows that one statement may insert. Using few sizes keeps the statements cached.
// SQLite inserts single rows, because a multi-row statement needs a statement journal for partial rollback.
var chunkSizes = map[Dialect][]int{SQLite: {1}, PostgreSQL: {100, 10, 1}}

// An executor runs one statement in a transaction, whether or not the statement is prepared.
type executor struct {
	exec  func(ctx context.Context, args ...any) (sql.Result, error)
	query func(ctx context.Context, args ...any) (*sql.Rows, error)
}

// insert executes a statement for all rows, replacing {rows} with placeholders. It calls scan for each returned row. If
// the statement returns no rows, scan must be nil.
func (d Dialect) insert(ctx context.Context, tx *sql.Tx, text string, rows [][]any, scan func(*sql.Rows) error) error {
	for _, size := range chunkSizes[d] {
		if len(rows) < size {
			continue
		}
		e, closeStmt, err := d.prepare(ctx, tx, strings.Replace(d.expand(text), "{rows}", d.placeholders(size, len(rows[0])), 1))
		if err != nil {
			return err
		}
		for ; len(rows) >= size && err == nil; rows = rows[size:] {
			err = e.execute(ctx, slices.Concat(rows[:size]...), scan)
		}
		closeStmt()
		if err != nil {
			return err
		}
	}
	return nil
}

// prepare returns an executor for a statement. It prepares the statement only on SQLite, because PostgreSQL drivers do
// so automatically.
func (d Dialect) prepare(ctx context.Context, tx *sql.Tx, statement string) (e executor, closeStmt func(), err error) {
	if d == SQLite {
		s, err := tx.PrepareContext(ctx, statement)
		if err != nil {
			return e, nil, err
		}
		return executor{s.ExecContext, s.QueryContext}, func() { _ = s.Close() }, nil // the rows are already written
	}
	e.exec = func(ctx context.Context, args ...any) (sql.Result, error) {
		return tx.ExecContext(ctx, statement, args...)
	}
	e.query = func(ctx context.Context, args ...any) (*sql.Rows, error) {
		return tx.QueryContext(ctx, statement, args...)
	}
	return e, func() {}, nil
}

func (e executor) execute(ctx context.Context, args []any, scan func(*sql.Rows) error) error {
	if scan == nil {
		_, err := e.exec(ctx, args...)
		return err
	}
	found, err := e.query(ctx, args...)
	if err != nil {
		return err
	}
	defer found.Close()
	for found.Next() {
		if err := scan(found); err != nil {
			return err
		}
	}
	return found.Err()
}

// placeholders returns the placeholders of a VALUES list, such as "($1, $2), ($3, $4)" for 2 rows of 2 columns. SQLite
// gets question marks.
func (d Dialect) placeholders(rows, columns int) string {
	var b strings.Builder
	for i := range rows * columns {
		switch {
		case i == 0:
			b.WriteString("(")
		case i%columns == 0:
			b.WriteString("), (")
		default:
			b.WriteString(", ")
		}
		if d == SQLite {
			b.WriteString("?")
		} else {
			b.WriteString("$" + strconv.Itoa(i+1))
		}
	}
	b.WriteString(")")
	return b.String()
}
