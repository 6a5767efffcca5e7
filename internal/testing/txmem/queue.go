package txmem

import (
	"cmp"
	"context"
	"slices"

	"github.com/lockctl/lockctl/internal/txstore"
	"github.com/lockctl/lockctl/recipes/driver"
)

type entry struct {
	txstore.Row
	updates uint64 // the highest sequence number of an update
}

// find returns an entry and the number of entries ahead of it. The entry is nil if it is gone.
func (db *DB) find(key txstore.Key) (*entry, int) {
	for i, e := range db.queues[key.Queue] {
		if e.Revision == key.Revision && e.ID == key.ID {
			return e, i
		}
	}
	return nil, 0
}

// withEntry is like query, for an operation that needs a live session and an existing entry.
func withEntry[T any](ctx context.Context, db *DB, session string, key txstore.Key, operation func(*entry) (T, error)) (T, error) {
	return query(ctx, db, func() (zero T, _ error) {
		e, _ := db.find(key)
		if _, err := db.liveSession(session); err != nil || e == nil {
			return zero, cmp.Or(err, driver.ErrGone)
		}
		return operation(e)
	})
}

// Enter implements txstore.Ops.
func (db *DB) Enter(ctx context.Context, request txstore.Enter) (txstore.Position, error) {
	return query(ctx, db, func() (none txstore.Position, _ error) {
		s, err := db.liveSession(request.Session)
		if err != nil {
			return none, err
		}
		if request.Sequence <= s.lanes[request.Lane] {
			if i := slices.IndexFunc(s.entries, func(e *entry) bool { return e.ID == request.ID }); i >= 0 {
				return db.position(s.entries[i]), nil
			}
			return none, txstore.ErrDuplicate
		}
		claim := request.Claim
		if claim != nil && (claim.Old == 0 || !db.matches(*claim)) {
			return none, driver.ErrConflict
		}
		s.lanes[request.Lane] = request.Sequence
		if claim != nil && db.queues[request.Queue] != nil {
			return none, driver.ErrOccupied
		}
		return db.position(db.enter(s, request)), nil
	})
}

func (db *DB) enter(s *session, request txstore.Enter) *entry {
	q, revision := request.Queue, db.nextRevision()
	e := &entry{Row: txstore.Row{
		Key:     txstore.Key{Queue: q, Revision: revision, ID: request.ID},
		Version: revision, Session: request.Session, Value: slices.Clone(request.Value), Created: db.now(),
	}}
	ahead := db.queues[q]
	db.queues[q], s.entries = append(ahead, e), append(s.entries, e)
	if q.Space == driver.SpaceLock {
		e.Token = db.lease(q.Name).nextToken()
		if len(ahead) > 0 {
			e.Token = max(e.Token, ahead[len(ahead)-1].Token+driver.JointTokens)
		}
		db.join(e)
	}
	db.record(txstore.Change{Kind: txstore.Put, Row: e.Row}, txstore.Added, request.Quiet)
	if request.Claim != nil {
		claim := *request.Claim
		claim.Quiet = request.Quiet
		db.store(claim, revision)
	}
	return e
}

func (db *DB) position(e *entry) txstore.Position {
	queue := db.queues[e.Queue]
	i := slices.Index(queue, e)
	p := txstore.Position{Own: e.Row, Last: i == len(queue)-1}
	if i > 0 {
		p.Ahead = new(queue[i-1].Row)
	}
	if e.Queue.Space == driver.SpaceLock {
		p.Lease = db.lease(e.Queue.Name).ID
	}
	return p
}

// Locate implements txstore.Ops.
func (db *DB) Locate(ctx context.Context, session string, key txstore.Key) (txstore.Position, error) {
	return withEntry(ctx, db, session, key, func(e *entry) (txstore.Position, error) { return db.position(e), nil })
}

// Update implements txstore.Ops.
func (db *DB) Update(ctx context.Context, session string, key txstore.Key, sequence uint64, value []byte) (txstore.Row, error) {
	return withEntry(ctx, db, session, key, func(e *entry) (txstore.Row, error) {
		if sequence > e.updates {
			e.updates, e.Version, e.Value = sequence, db.nextRevision(), slices.Clone(value)
			db.record(txstore.Change{Kind: txstore.Put, Row: e.Row}, txstore.Updated+txstore.Hint(e.ID), false)
			if db.isMember(e) && db.queues[e.Queue][0] == e {
				db.lease(e.Queue.Name).Value = e.Value
			}
		}
		return e.Row, nil
	})
}

// Leave implements txstore.Ops.
func (db *DB) Leave(ctx context.Context, session string, key txstore.Key) error {
	return db.exec(ctx, func() error {
		if e, _ := db.find(key); e != nil {
			db.remove(e, txstore.Delete, false)
			return nil
		}
		_, err := db.liveSession(session)
		return cmp.Or(err, driver.ErrGone)
	})
}

func (db *DB) remove(e *entry, kind txstore.ChangeKind, quiet bool) {
	s, isRemoved := db.sessions[e.Session], func(other *entry) bool { return other == e }
	s.entries = slices.DeleteFunc(s.entries, isRemoved)
	db.queues[e.Queue] = slices.DeleteFunc(db.queues[e.Queue], isRemoved)
	if len(db.queues[e.Queue]) == 0 {
		delete(db.queues, e.Queue)
	}
	db.record(txstore.Change{Kind: kind, Row: txstore.Row{Key: e.Key}}, txstore.Removed+txstore.Hint(e.ID), quiet)
	if db.isMember(e) {
		db.leaveLease(e)
	}
}
