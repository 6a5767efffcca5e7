package txmem

import (
	"context"
	"strconv"
	"time"

	"github.com/lockctl/lockctl/internal/txstore"
	"github.com/lockctl/lockctl/recipes/driver"
)

// logRetention is the shortest that txstore.Ops allows, so that tests encounter expired cursors.
const logRetention = 15 * time.Second

type loggedChange struct {
	txstore.Change
	at time.Time
}

// record logs a change, and announces it unless the request is quiet.
func (db *DB) record(change txstore.Change, hint txstore.Hint, quiet bool) {
	db.log = append(db.log, loggedChange{change, db.now()})
	if !quiet {
		db.announce(change.Queue.Name, hint)
	}
}

func (db *DB) announce(name string, hint txstore.Hint) {
	changed := txstore.Topic(name)
	for deliver, topic := range db.listeners {
		if topic == changed {
			(*deliver)(hint)
		}
	}
}

// cursor returns the number of changes so far.
func (db *DB) cursor() string { return strconv.Itoa(db.pruned + len(db.log)) }

// Changes implements txstore.Ops.
func (db *DB) Changes(ctx context.Context, scope driver.Scope, cursor string) (txstore.Batch, error) {
	return query(ctx, db, func() (txstore.Batch, error) {
		seen, err := strconv.Atoi(cursor)
		seen -= db.pruned
		if err != nil || seen < 0 || seen > len(db.log) || len(db.log)-seen > txstore.MaxChanges {
			return txstore.Batch{}, txstore.ErrCursorExpired
		}
		batch := txstore.Batch{Expiries: db.expiries(), Cursor: db.cursor()}
		for _, c := range db.log[seen:] {
			if scope.Has(c.Queue) {
				c.Age = db.now().Sub(c.at)
				batch.Changes = append(batch.Changes, c.Change)
			}
		}
		return batch, nil
	})
}

// Evicted implements txstore.Ops.
func (db *DB) Evicted(ctx context.Context) ([]txstore.Key, error) {
	return query(ctx, db, func() (keys []txstore.Key, _ error) {
		for _, c := range db.log {
			if c.Kind == txstore.Expire && c.Queue.Space == driver.SpaceLock {
				keys = append(keys, c.Key)
			}
		}
		return keys, nil
	})
}

// Prune implements txstore.Ops.
func (db *DB) Prune(ctx context.Context) error {
	return db.exec(ctx, func() error {
		for len(db.log) > 0 && db.now().Sub(db.log[0].at) > logRetention {
			db.log, db.pruned = db.log[1:], db.pruned+1
		}
		return nil
	})
}

// Listen implements txstore.Notifier.
func (db *DB) Listen(ctx context.Context, topic string, ready func(), deliver func(txstore.Hint)) error {
	db.mu.Lock()
	db.listeners[&deliver] = topic
	ready()
	db.mu.Unlock()

	<-ctx.Done()
	db.mu.Lock()
	defer db.mu.Unlock()
	delete(db.listeners, &deliver)
	return ctx.Err()
}
