package sqlite

import (
	"time"

	"github.com/lockctl/lockctl/internal/txstore"
	"github.com/lockctl/lockctl/recipes/driver"
)

// Fragments of statements.
const (
	rowColumns = "space, name, revision, id, version, token, COALESCE(session, ''), lease, created_at, value"
	selectRows = "SELECT " + rowColumns + " FROM {table}_entries "

	inQueue = "space = ? AND name = ?"
	hasKey  = inQueue + " AND revision = ? AND id = ?"
	inRange = "name >= ? AND name < ?"
)

// queueArgs returns the arguments of inQueue, followed by more.
func queueArgs(q driver.Queue, more ...any) []any {
	return append([]any{q.Space, []byte(q.Name)}, more...)
}

// keyArgs returns the arguments of hasKey.
func keyArgs(key txstore.Key) []any { return queueArgs(key.Queue, int64(key.Revision), key.ID) }

// rangeArgs returns the arguments of inRange, followed by more. No name contains the byte 0xff, because names are UTF-8.
func rangeArgs(scope driver.Scope, more ...any) []any {
	end := "\x00"
	if scope.Prefix {
		end = "\xff"
	}
	return append([]any{[]byte(scope.Name), []byte(scope.Name + end)}, more...)
}

// rowArgs returns the values of rowColumns, followed by more.
func rowArgs(r txstore.Row, more ...any) []any {
	var session any
	if r.Session != "" {
		session = r.Session
	}
	return append(append(keyArgs(r.Key), int64(r.Version), int64(r.Token), session, r.Lease, r.Created.UnixMicro(), r.Value), more...)
}

// A rowScanner receives rowColumns.
type rowScanner struct {
	txstore.Row
	created int64
}

// dest returns the destinations of rowColumns, followed by more.
func (s *rowScanner) dest(more ...any) []any {
	return append([]any{&s.Queue.Space, &s.Queue.Name, &s.Revision, &s.ID, &s.Version, &s.Token, &s.Session, &s.Lease, &s.created, &s.Value}, more...)
}

func (s *rowScanner) row() txstore.Row {
	s.Created = time.UnixMicro(s.created).UTC()
	return s.Row
}

// row returns the first row of a query that selects rowColumns, or else the zero row.
func (op *operation) row(query string, args ...any) (row txstore.Row, found bool) {
	var s rowScanner
	if !op.get(query, args, s.dest()...) {
		return row, false
	}
	return s.row(), true
}

// rows returns all rows of a query that selects rowColumns.
func (op *operation) rows(query string, args ...any) (rows []txstore.Row) {
	var s rowScanner
	op.each(query, args, s.dest(), func() bool {
		rows = append(rows, s.row())
		return true
	})
	return rows
}

// entry returns an entry, or a register if only key.Queue is set.
func (op *operation) entry(key txstore.Key) (txstore.Row, bool) {
	return op.row(selectRows+"WHERE "+hasKey, keyArgs(key)...)
}

func (op *operation) insert(r txstore.Row) {
	op.exec(`INSERT INTO {table}_entries (space, name, revision, id, version, token, session, lease, created_at, value)
VALUES (?, ?, ?, ?, ?, ?, ?, ?, ?, ?)`, rowArgs(r)...)
}
