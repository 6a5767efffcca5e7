// Package txmem is an in-memory database for package txstore. It does no I/O, so package txstore and the lease bridge can
// run under [testing/synctest]. It passes the same conformance suites as the SQL drivers and Redis.
package txmem

import (
	"context"
	"sync"
	"time"

	"github.com/lockctl/lockctl/internal/txstore"
	"github.com/lockctl/lockctl/recipes/driver"
)

// A DB is one namespace of a database. It implements [txstore.Ops] and [txstore.Notifier], and is safe for concurrent use.
type DB struct {
	mu        sync.Mutex
	offset    time.Duration // of the wall clock
	revision  uint64
	sessions  map[string]*session
	queues    map[driver.Queue][]*entry // ordered by revision, and never empty
	registers map[driver.Queue]txstore.Row
	leases    map[string]*lease

	log       []loggedChange
	pruned    int                            // the number of changes that precede log[0]
	listeners map[*func(txstore.Hint)]string // the topic of each listener
}

// New returns an empty database.
func New() *DB {
	return &DB{
		sessions: map[string]*session{}, queues: map[driver.Queue][]*entry{}, registers: map[driver.Queue]txstore.Row{},
		leases: map[string]*lease{}, listeners: map[*func(txstore.Hint)]string{},
	}
}

// Backend returns a backend with notifications, as on Redis.
func (db *DB) Backend() txstore.Backend {
	clock := func(ctx context.Context) (time.Time, error) {
		return query(ctx, db, func() (time.Time, error) { return db.now(), nil })
	}
	return txstore.Backend{Ops: db, Leaser: leaser{db}, Notifier: db, Clock: clock, Poll: txstore.DefaultPoll, WatchInbox: true}
}

// StepClock moves the database's wall clock forward, or back if d is negative.
func (db *DB) StepClock(d time.Duration) {
	db.mu.Lock()
	defer db.mu.Unlock()
	db.offset += d
}

func (db *DB) now() time.Time { return time.Now().Add(db.offset) }

// expired reports whether a request's Write.Until has passed.
func (db *DB) expired(until time.Time) bool { return !until.IsZero() && db.now().After(until) }

// query runs an operation atomically. The unexported methods of DB may be called only within an operation.
func query[T any](ctx context.Context, db *DB, operation func() (T, error)) (result T, err error) {
	err = db.exec(ctx, func() (err error) {
		result, err = operation()
		return err
	})
	return result, err
}

// exec is like query, for an operation without a result.
func (db *DB) exec(ctx context.Context, operation func() error) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	db.mu.Lock()
	defer db.mu.Unlock()
	return operation()
}

func (db *DB) nextRevision() uint64 {
	db.revision = max(db.revision, uint64(db.now().UnixMicro()/10)) + 1
	return db.revision
}

func later(a, b time.Time) time.Time {
	if a.After(b) {
		return a
	}
	return b
}
