package sqlite

import (
	"context"
	"errors"
	"time"

	"github.com/lockctl/lockctl/internal/connect/reach"
	"github.com/lockctl/lockctl/internal/txstore"
	"github.com/lockctl/lockctl/recipes"
	"github.com/lockctl/lockctl/recipes/driver"
)

// endBatchSize is the number of entries that EndSession removes in one transaction.
const endBatchSize = 500

// errSessionReplaced ends a session whose files are gone. Even if its rows survived, other processes may have held its
// locks since.
var errSessionReplaced = &reach.Error{Text: errReplaced.Error(), Kind: driver.ErrSessionOver, Cause: errReplaced}

// inSession is like transact, for an operation whose session ends with the file or the tables.
func inSession[T any](ctx context.Context, o *ops, a access, body func(*operation) (T, error)) (T, error) {
	result, err := transact(ctx, o, a, body)
	switch {
	case fileIsGone(err):
		err = errSessionReplaced
	case errors.Is(err, recipes.ErrNoStore):
		err = &reach.Error{Kind: driver.ErrSessionOver, Cause: recipes.ErrNoStore,
			Text: "the tables for " + o.statements.table + " were dropped, or the SQLite file was deleted or replaced"}
	}
	return result, err
}

// session returns the expiry of a session, in microseconds, or driver.ErrSessionOver.
func (op *operation) session(id string) (expires int64, err error) {
	if files, own := op.ops.opened.Load(id); own && files != op.files {
		return 0, errSessionReplaced
	}
	if !op.get("SELECT expires_at FROM {table}_sessions WHERE id = ?", []any{id}, &expires) || expires <= op.now.UnixMicro() {
		return 0, driver.ErrSessionOver
	}
	return expires, nil
}

// expiries describes all sessions. There is one per client, so an index would cost more than it saves.
func (op *operation) expiries() (e txstore.Expiries) {
	var next, expired int64
	now := []any{op.now.UnixMicro()}
	op.get(`SELECT COALESCE(min(expires_at) FILTER (WHERE expires_at > ?1) - ?1, 0), count(*) FILTER (WHERE expires_at <= ?1)
FROM {table}_sessions`, now, &next, &expired)
	e.Next = time.Duration(next) * time.Microsecond
	if expired > 0 {
		var id string
		op.each("SELECT id FROM {table}_sessions WHERE expires_at <= ?", now, []any{&id}, func() bool {
			e.Expired = append(e.Expired, id)
			return true
		})
	}
	return e
}

// OpenSession implements txstore.Ops.
func (o *ops) OpenSession(ctx context.Context, session string, ttl time.Duration) error {
	files, err := transact(ctx, o, access{write: true, create: true, urgent: true, ttl: ttl}, func(op *operation) (string, error) {
		op.exec("INSERT OR IGNORE INTO {table}_sessions (id, ttl, expires_at, files) VALUES (?, ?, ?, ?)",
			session, ttl.Microseconds(), op.now.Add(ttl).UnixMicro(), op.files)
		return op.files, nil
	})
	if err == nil {
		o.opened.LoadOrStore(session, files)
	}
	return err
}

// Renew implements txstore.Ops.
func (o *ops) Renew(ctx context.Context, session string, ttl time.Duration) (txstore.Renewal, error) {
	return inSession(ctx, o, access{write: true, urgent: true, ttl: ttl}, func(op *operation) (r txstore.Renewal, _ error) {
		expires, err := op.session(session)
		if err != nil {
			return r, err
		}
		op.extend(session, expires, ttl)
		r.Lost = op.rows(selectRows+`e WHERE session = ? AND lease <> ''
AND NOT EXISTS (SELECT 1 FROM {table} l WHERE l.name = CAST(e.name AS TEXT) AND l.id = e.lease)`, session)
		var key txstore.Key
		op.each("SELECT space, name, revision, id FROM {table}_entries WHERE session = ?", []any{session},
			[]any{&key.Queue.Space, &key.Queue.Name, &key.Revision, &key.ID}, func() bool {
				r.Entries = append(r.Entries, key)
				return true
			})
		r.Inbox = op.get("SELECT 1 FROM {table}_entries WHERE "+inQueue, queueArgs(driver.Queue{Space: driver.SpaceInbox, Name: session}), new(int))
		r.Expiries = op.expiries()
		return r, nil
	})
}

// extend makes a session, which has the given expiry, and its joint leases last for at least ttl.
func (op *operation) extend(session string, expires int64, ttl time.Duration) {
	const ownLeases = " WHERE (name, id) IN (SELECT CAST(name AS TEXT), lease FROM {table}_entries WHERE session = ? AND lease <> '')"
	now, left := op.now.UnixMicro(), int64(0)
	op.get("SELECT ttl FROM {table}_sessions WHERE id = ?", []any{session}, &left)
	left = max(min(left, expires-now), ttl.Microseconds())
	op.exec("UPDATE {table}_sessions SET ttl = ?, expires_at = ? WHERE id = ?", left, now+left, session)
	if now+left < expires { // the clock was set back
		op.exec(`UPDATE {table} AS l SET expires_at = (
	SELECT strftime('%Y-%m-%d %H:%M:%f', (max(s.expires_at) + 999) / 1e6, 'unixepoch') FROM {table}_entries e JOIN {table}_sessions s ON s.id = e.session
	WHERE e.space = 'lock' AND e.name = CAST(l.name AS BLOB) AND e.lease = l.id)`+ownLeases, session)
	}
	op.exec("UPDATE {table} SET expires_at = max(expires_at, ?)"+ownLeases, leaseExpiry(now+left), session)
}

// EndSession implements txstore.Ops. No entry is ever guarded, because a guarded transaction has the write lock.
func (o *ops) EndSession(ctx context.Context, session string, ifExpired bool) (removed int, done bool, err error) {
	removed, err = transact(ctx, o, access{write: true}, func(op *operation) (int, error) {
		if ifExpired && op.get("SELECT 1 FROM {table}_sessions WHERE id = ? AND expires_at > ?", []any{session, op.now.UnixMicro()}, new(int)) {
			return 0, nil
		}
		op.exec("UPDATE {table}_sessions SET expires_at = 0 WHERE id = ?", session)
		// Waiters leave first, so that none of them appears to hold the lock in between.
		batch := op.rows(selectRows+`WHERE rowid IN (SELECT rowid FROM {table}_entries WHERE session = ? ORDER BY revision DESC LIMIT ?)
ORDER BY revision DESC`, session, endBatchSize)
		for _, row := range batch {
			op.remove(row.Key, txstore.Expire)
		}
		if len(batch) < endBatchSize {
			op.exec("DELETE FROM {table}_lanes WHERE session = ?", session)
			op.exec("DELETE FROM {table}_sessions WHERE id = ?", session)
		}
		return len(batch), nil
	})
	if fileIsGone(err) || errors.Is(err, recipes.ErrNoStore) {
		err = nil
	}
	if done = err == nil && removed < endBatchSize; done && !ifExpired {
		o.opened.Delete(session)
	}
	return removed, done, err
}
