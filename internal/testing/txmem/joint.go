package txmem

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/lockctl/lockctl/internal/txstore"
	"github.com/lockctl/lockctl/recipes/driver"
)

// Join implements txstore.Ops, which has the rules for joint leases.
func (db *DB) Join(ctx context.Context, session string, key txstore.Key) (txstore.Row, error) {
	return withEntry(ctx, db, session, key, func(e *entry) (txstore.Row, error) {
		before := e.Lease
		db.join(e)
		if !db.isMember(e) {
			return txstore.Row{}, driver.ErrTaken
		}
		if e.Lease != before {
			db.record(txstore.Change{Kind: txstore.Put, Row: e.Row}, txstore.Added, false)
		}
		return e.Row, nil
	})
}

func (db *DB) isMember(e *entry) bool { return e.Lease != "" && e.Lease == db.lease(e.Queue.Name).ID }

// join makes e a member of its lock's lease, unless a plain lease is held. The caller must log the change of e.
func (db *DB) join(e *entry) {
	l, queue := db.lease(e.Queue.Name), db.queues[e.Queue]
	if !slices.ContainsFunc(queue, db.isMember) {
		if l.held() {
			return
		}
		if queue[0].Token <= l.Token {
			first := l.nextToken()
			for i, other := range queue {
				other.Token = first + uint64(i)*driver.JointTokens
				if other != e {
					db.record(txstore.Change{Kind: txstore.Put, Row: other.Row}, txstore.Added, false)
				}
			}
		}
		l.ID = fmt.Sprintf("%s%s-%d", driver.JointLeasePrefix, e.ID, db.nextRevision())
		l.Value, l.Created = queue[0].Value, db.now()
	}
	e.Lease, l.Token = l.ID, max(l.Token, e.Token+driver.JointTokens-1)
	l.extend(db.sessions[e.Session].expires)
}

// leaveLease releases the lease of a member that was removed, or passes it on to the remaining members.
func (db *DB) leaveLease(removed *entry) {
	l := db.lease(removed.Queue.Name)
	members := slices.DeleteFunc(slices.Clone(db.queues[removed.Queue]), func(e *entry) bool { return e.Lease != l.ID })
	if len(members) == 0 {
		l.release()
		return
	}
	if members[0].Revision > removed.Revision {
		l.Token, l.Value, l.Created = l.Token+1, members[0].Value, db.now()
	}
	l.expires = time.Time{}
	for _, e := range members {
		l.extend(db.sessions[e.Session].expires)
	}
}
