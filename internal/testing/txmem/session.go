package txmem

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/lockctl/lockctl/internal/txstore"
	"github.com/lockctl/lockctl/recipes/driver"
)

type session struct {
	expires time.Time
	lanes   [txstore.MaxLanes]uint64 // the highest sequence numbers
	entries []*entry                 // ordered by revision
}

// liveSession returns a session, or driver.ErrSessionOver.
func (db *DB) liveSession(id string) (*session, error) {
	if s := db.sessions[id]; s != nil && s.expires.After(db.now()) {
		return s, nil
	}
	return nil, driver.ErrSessionOver
}

func (db *DB) expiries() (e txstore.Expiries) {
	for id, s := range db.sessions {
		if left := s.expires.Sub(db.now()); left > 0 {
			e.Next = min(cmp.Or(e.Next, left), left)
		} else {
			e.Expired = append(e.Expired, id)
		}
	}
	return e
}

// OpenSession implements txstore.Ops.
func (db *DB) OpenSession(ctx context.Context, id string, ttl time.Duration) error {
	return db.exec(ctx, func() error {
		if db.sessions[id] == nil {
			db.sessions[id] = &session{expires: db.now().Add(ttl)}
		}
		return nil
	})
}

// Renew implements txstore.Ops.
func (db *DB) Renew(ctx context.Context, id string, ttl time.Duration) (txstore.Renewal, error) {
	return query(ctx, db, func() (r txstore.Renewal, _ error) {
		s, err := db.liveSession(id)
		if err != nil {
			return r, err
		}
		s.expires = later(s.expires, db.now().Add(ttl))
		for _, e := range s.entries {
			r.Entries = append(r.Entries, e.Key)
			if db.isMember(e) {
				db.lease(e.Queue.Name).extend(s.expires)
			} else if e.Lease != "" {
				r.Lost = append(r.Lost, e.Row)
			}
		}
		r.Expiries, r.Inbox = db.expiries(), db.queues[driver.Queue{Space: driver.SpaceInbox, Name: id}] != nil
		return r, nil
	})
}

// EndSession implements txstore.Ops.
func (db *DB) EndSession(ctx context.Context, id string, ifExpired bool) (removed int, done bool, err error) {
	err = db.exec(ctx, func() error {
		s := db.sessions[id]
		if s == nil || ifExpired && s.expires.After(db.now()) {
			return nil
		}
		removed = len(s.entries)
		// Waiters leave first, so that none of them appears to hold the lock in between.
		for _, e := range slices.Backward(slices.Clone(s.entries)) {
			db.remove(e, txstore.Expire, false)
		}
		delete(db.sessions, id)
		return nil
	})
	return removed, err == nil, err
}
