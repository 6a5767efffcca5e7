package sqlite

import (
	"cmp"
	"context"
	"database/sql"
	"errors"
	"sync"
	"time"

	"github.com/lockctl/lockctl/internal/txstore"
	"github.com/lockctl/lockctl/sqldb"
)

// ops implements txstore.Ops. Each operation is one transaction. This file runs the transactions, and the files named
// ops_*.go have the operations.
type ops struct {
	source     source
	reader     *reader // nil unless the client was dialed with Options.Existing
	statements *statements
	writes     *writeQueue
	opened     sync.Map // the files in which the client opened each of its sessions, by ID, until EndSession
}

var _ txstore.Ops = (*ops)(nil)

// newOps returns the operations on a source, which has checked the options.
func newOps(s source, o *sqldb.Options) *ops {
	table, _ := o.TableName()
	return &ops{source: s, statements: &statements{table: table}, writes: newWriteQueue()}
}

// An access describes how an operation uses the file.
type access struct {
	write  bool
	create bool          // create a missing file, instead of failing with errNoFile
	urgent bool          // see writeQueue.do
	poll   bool          // the operation will be repeated, so the file should stay open
	ttl    time.Duration // of the session that the operation extends
}

// An operation is the state of one transaction.
type operation struct {
	*tx
	files    string // the suffix that identifies the open files
	ops      *ops
	now      time.Time // by the same clock as SQLite's 'now', but with microseconds
	revision uint64    // the latest revision that the operation has taken, or 0
}

// transact runs body in a transaction. An error from body is the operation's answer, such as driver.ErrConflict, so the
// transaction still commits. body may be called again after an attempt that had no effect.
func transact[T any](ctx context.Context, o *ops, a access, body func(*operation) (T, error)) (T, error) {
	var result T
	var answer error
	err := o.use(ctx, a, func(table *sqldb.Store, files string) error {
		do := table.Do
		if a.urgent { // the holder's error then names what may have blocked it
			do = table.Write
		}
		return do(ctx, func(conn *sql.Conn) error {
			// A read takes the time before its snapshot, so that a session is not reported as expired after a renewal.
			op := &operation{tx: newTx(ctx, conn, o.statements), files: files, ops: o, now: time.Now()}
			return op.run(a.write, func() {
				if a.write {
					op.now = time.Now() // after the wait for the lock
				}
				op.now = time.UnixMicro(op.now.UnixMicro()).UTC()
				result, answer = body(op)
			})
		})
	})
	if err != nil {
		var zero T
		return zero, err
	}
	return result, answer
}

// use calls request with the table in the current file.
func (o *ops) use(ctx context.Context, a access, request func(table *sqldb.Store, files string) error) (err error) {
	if !a.write {
		return o.open(ctx, a, request)
	}
	queued := o.writes.do(ctx, a.urgent, func() (shared bool) {
		err = o.open(ctx, a, func(table *sqldb.Store, files string) error {
			shared = files != ""
			return request(table, files)
		})
		return shared
	})
	return cmp.Or(queued, err)
}

// open is like use, without the queue. With Options.Existing, the file is not opened for writing until that is necessary.
func (o *ops) open(ctx context.Context, a access, request func(*sqldb.Store, string) error) error {
	r := o.reader
	if r == nil {
		return o.source.use(ctx, a.ttl, a.create, request)
	}
	if !a.write && !r.attached.Load() && (!a.poll || !r.writable()) {
		return missingIsTemporary(r.view(ctx, func(table *sqldb.Store) error { return request(table, "") }))
	}
	return missingIsTemporary(o.source.use(ctx, a.ttl, false, func(table *sqldb.Store, files string) error {
		r.attached.Store(true)
		return request(table, files)
	}))
}

// isEmpty reports whether err means that the file is missing, and that the client's next write will create it. Reads then
// find nothing.
func (o *ops) isEmpty(err error) bool { return o.reader == nil && errors.Is(err, errNoFile) }

// ignoreEmpty returns err, or nil if isEmpty reports true.
func (o *ops) ignoreEmpty(err error) error {
	if o.isEmpty(err) {
		return nil
	}
	return err
}
