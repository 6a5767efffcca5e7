package sqlite

import (
	"cmp"
	"context"

	"github.com/lockctl/lockctl/internal/txstore"
	"github.com/lockctl/lockctl/recipes/driver"
)

// Enter implements txstore.Ops.
func (o *ops) Enter(ctx context.Context, request txstore.Enter) (txstore.Position, error) {
	return inSession(ctx, o, access{write: true}, func(op *operation) (p txstore.Position, _ error) {
		expires, err := op.session(request.Session)
		if err != nil {
			return p, err
		}
		// A register never gets an old version back, so a late copy of a claim that conflicts needs no lane.
		conflict := request.Claim != nil && (request.Claim.Old == 0 || op.version(request.Claim.Register) != request.Claim.Old)
		if conflict || !op.advanceLane(request.Session, request.Lane, request.Sequence) {
			own, found := op.row(selectRows+"WHERE session = ? AND id = ?", request.Session, request.ID)
			switch {
			case found:
				return op.position(own), nil
			case conflict:
				return p, driver.ErrConflict
			}
			return p, txstore.ErrDuplicate
		}
		return op.enter(request, expires)
	})
}

// advanceLane stores a request's sequence number, and reports whether it is the highest of its lane.
func (op *operation) advanceLane(session string, lane int, sequence uint64) bool {
	return op.exec(`INSERT INTO {table}_lanes (session, lane, sequence) VALUES (?, ?, ?)
ON CONFLICT (session, lane) DO UPDATE SET sequence = excluded.sequence WHERE sequence < excluded.sequence`,
		session, lane, int64(sequence))
}

// enter creates the entry of a new request. expires is the expiry of its session.
func (op *operation) enter(request txstore.Enter, expires int64) (p txstore.Position, err error) {
	last, occupied := op.row(selectRows+"WHERE "+inQueue+" ORDER BY revision DESC LIMIT 1", queueArgs(request.Queue)...)
	if occupied && request.Claim != nil {
		return p, driver.ErrOccupied
	}
	revision := op.nextRevision()
	p.Last, p.Own = true, txstore.Row{
		Key:     txstore.Key{Queue: request.Queue, Revision: revision, ID: request.ID},
		Version: revision, Session: request.Session, Value: request.Value, Created: op.now,
	}
	if request.Queue.Space == driver.SpaceLock {
		l := op.lease(request.Queue.Name)
		p.Own.Token = max(op.firstToken(l), last.Token+driver.JointTokens)
		if !op.checkTokens(p.Own.Token) {
			return p, nil
		}
		var renumbered bool
		p.Lease, renumbered = op.join(&p.Own, l, expires)
		if renumbered {
			last, _ = op.entry(last.Key)
		}
	}
	if occupied {
		p.Ahead = &last
	}
	op.insert(p.Own)
	op.log(txstore.Put, p.Own)
	if request.Claim != nil {
		op.store(*request.Claim, revision)
	}
	return p, nil
}

func (op *operation) position(own txstore.Row) txstore.Position {
	p := txstore.Position{Own: own}
	if ahead, found := op.row(selectRows+"WHERE "+inQueue+" AND revision < ? ORDER BY revision DESC LIMIT 1",
		queueArgs(own.Queue, int64(own.Revision))...); found {
		p.Ahead = &ahead
	}
	if own.Queue.Space == driver.SpaceLock {
		p.Lease = op.lease(own.Queue.Name).id
	}
	return p
}

// own returns an entry and the expiry of the caller's session, or else driver.ErrSessionOver or driver.ErrGone.
func (op *operation) own(session string, key txstore.Key) (own txstore.Row, expires int64, err error) {
	if expires, err = op.session(session); err != nil {
		return own, 0, err
	}
	own, found := op.entry(key)
	if !found {
		return own, 0, driver.ErrGone
	}
	return own, expires, nil
}

// Locate implements txstore.Ops.
func (o *ops) Locate(ctx context.Context, session string, key txstore.Key) (txstore.Position, error) {
	return inSession(ctx, o, access{poll: true}, func(op *operation) (txstore.Position, error) {
		own, _, err := op.own(session, key)
		if err != nil {
			return txstore.Position{}, err
		}
		return op.position(own), nil
	})
}

// Join implements txstore.Ops.
func (o *ops) Join(ctx context.Context, session string, key txstore.Key) (txstore.Row, error) {
	return inSession(ctx, o, access{write: true}, func(op *operation) (txstore.Row, error) {
		own, expires, err := op.own(session, key)
		if err != nil {
			return own, err
		}
		before := own.Lease
		if lease, _ := op.join(&own, op.lease(key.Queue.Name), expires); own.Lease == "" || own.Lease != lease {
			return txstore.Row{}, driver.ErrTaken
		}
		if own.Lease != before {
			op.saveMembership(own)
		}
		return own, nil
	})
}

// Update implements txstore.Ops.
func (o *ops) Update(ctx context.Context, session string, key txstore.Key, sequence uint64, value []byte) (txstore.Row, error) {
	return inSession(ctx, o, access{write: true}, func(op *operation) (txstore.Row, error) {
		own, _, err := op.own(session, key)
		if err != nil {
			return own, err
		}
		version := op.nextRevision()
		if !op.exec("UPDATE {table}_entries SET updates = ?1, version = ?2, value = ?3 WHERE updates < ?1 AND "+hasKey,
			append([]any{int64(sequence), int64(version), value}, keyArgs(key)...)...) {
			return own, nil
		}
		own.Version, own.Value = version, value
		op.log(txstore.Put, own)
		if own.Lease != "" && !op.get("SELECT 1 FROM {table}_entries WHERE "+inQueue+" AND revision < ?", queueArgs(key.Queue, int64(key.Revision)), new(int)) {
			op.exec("UPDATE {table} SET locked_by = ? WHERE name = ? AND id = ?", string(value), key.Queue.Name, own.Lease)
		}
		return own, nil
	})
}

// Leave implements txstore.Ops.
func (o *ops) Leave(ctx context.Context, session string, key txstore.Key) error {
	_, err := inSession(ctx, o, access{write: true}, func(op *operation) (any, error) {
		_, over := op.session(session)
		switch {
		case fileIsGone(over): // the entry may have survived, but it did not keep other processes out
			return nil, over
		case op.remove(key, txstore.Delete):
			return nil, nil
		}
		return nil, cmp.Or(over, driver.ErrGone)
	})
	return err
}

// remove removes an entry, and reports whether it existed.
func (op *operation) remove(key txstore.Key, kind txstore.ChangeKind) bool {
	removed := txstore.Row{Key: key, Created: op.now}
	if !op.get("SELECT lease FROM {table}_entries WHERE "+hasKey, keyArgs(key), &removed.Lease) {
		return false
	}
	op.exec("DELETE FROM {table}_entries WHERE "+hasKey, keyArgs(key)...)
	op.log(kind, removed)
	if removed.Lease != "" {
		op.leaveLease(removed)
	}
	return true
}
