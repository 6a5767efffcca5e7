package recipes

import (
	"context"
	"errors"
	"strings"
	"time"

	"github.com/lockctl/lockctl/recipes/driver"
)

// To take an item, a mirroring worker adds a claim to an empty queue that is named like the item, and rewrites it with
// compare-and-swap to count the attempt. The claim excludes other workers, and the rewrite invalidates the version that
// any earlier worker has. Both steps are checked by the store, so the reads before them may be stale.

// claim claims an item that the cache shows as available. It returns nil if the item is no longer available or has
// become a dead letter.
func (q *Queue[T]) claim(ctx context.Context, cache *itemCache, id string) (*Item[T], error) {
	s, err := q.client.session(ctx)
	defer s.done()
	if err != nil {
		return nil, err
	}
	seen := cache.stored(id)
	seen.Queue = q.itemKey(id)
	entry, err := s.peekItem(ctx, seen)
	if err != nil || entry.ID == "" {
		return nil, err
	}
	rec := readRecord(entry)
	if rec.Dead != "" || rec.Due.After(time.Now()) || cache.paused() {
		cache.correct(entry, rec)
		return nil, nil
	}
	item, err := (&Item[T]{queue: q, id: id, entry: entry, rec: rec}).claim(ctx, s)
	if item != nil && cache.paused() { // paused during the claim
		item.abandon()
		return nil, nil
	}
	return item, err
}

// claimLock returns the lock that represents the claims on the item whose register has the given name.
func (c *Client) claimLock(name string) *lockable {
	return &lockable{
		client: c, name: strings.Replace(name, driver.PartSeparator, "/", 1), lockConfig: &c.defaultConfig,
		queue: driver.Queue{Space: driver.SpaceClaim, Name: name},
	}
}

// claim adds a claim and starts an attempt. It returns nil if the item has changed, has another claim or must not be
// delivered.
func (i *Item[T]) claim(ctx context.Context, s *session) (*Item[T], error) {
	lock, stored := s.client.claimLock(i.entry.Queue.Name), i.rec
	// An item with attempts may have a claim that the cache does not show yet, and a read is the cheapest way to tell.
	if claimer := s.queues.claimer; claimer != nil && stored.Attempts == 0 && i.startAttempt() {
		switch err := i.claimAtomically(ctx, claimer, &queueEntry{lock: lock, session: s}); {
		case err == nil:
			return i, nil
		case errors.Is(err, errItemChanged):
			return nil, nil
		case !errors.Is(err, driver.ErrOccupied):
			return nil, err
		}
	}
	i.rec, i.Value = stored, *new(T)
	return i.claimInSteps(ctx, lock)
}

// peekItem reads the item that a watch reported as seen. The returned entry has no ID if the item is gone, and may
// have none if the item has changed, which usually means that another worker has claimed it.
func (s *session) peekItem(ctx context.Context, seen driver.Entry) (driver.Entry, error) {
	if claimer := s.queues.claimer; claimer != nil && seen.ID != "" {
		reqCtx, cancel := context.WithTimeout(s.ctx, s.ttl()/renewDivisor)
		defer cancel()
		defer context.AfterFunc(ctx, cancel)()
		switch entry, err := claimer.Peek(reqCtx, seen); {
		case err == nil:
			return entry, nil
		case errors.Is(err, driver.ErrConflict):
			return driver.Entry{}, nil
		}
	}
	return s.client.readValue(ctx, seen.Queue) // retries, and reports the cause of a lasting failure
}

// claimAtomically adds the claim qe and writes the item's record in one transaction. It returns errItemChanged if the
// item has changed, and driver.ErrOccupied if the caller must use claimInSteps instead.
func (i *Item[T]) claimAtomically(ctx context.Context, claimer driver.Claimer, qe *queueEntry) error {
	s := qe.session
	if err := ctx.Err(); err != nil {
		return err
	}
	if err := s.track(qe); err != nil {
		return err
	}
	return i.countAttempt(ctx, func() error { return i.sendClaim(ctx, claimer, qe) })
}

// sendClaim sends the transaction of claimAtomically and grants the hold, which inherits the values of ctx.
func (i *Item[T]) sendClaim(ctx context.Context, claimer driver.Claimer, qe *queueEntry) error {
	var written driver.Entry
	err := qe.create(i.queue.template.encode(time.Now()), func(qe *queueEntry, claim []byte) (own driver.Entry, _ *driver.Entry, err error) {
		own, written, err = claimer.Claim(qe.session.ctx, qe.lock.queue, claim, i.entry, i.rec.encode())
		return own, nil, err
	})
	switch {
	case errors.Is(err, driver.ErrConflict):
		return errItemChanged
	case err != nil:
		return err
	}
	i.entry = written
	i.hold, err = qe.grant(ctx)
	return err
}

// claimInSteps is like claim, with separate requests for the claim and the record.
func (i *Item[T]) claimInSteps(ctx context.Context, lock *lockable) (*Item[T], error) {
	scope := lock.scope()
	scope.IDsOnly = true
	taken, err := lock.client.list(ctx, scope) // saves two commits if another worker has the item
	if err != nil || len(taken) > 0 {
		return nil, err
	}
	qe, err := lock.enter(ctx, i.queue.template.encode(time.Now()))
	if err != nil {
		return nil, err
	}
	if qe.predecessor != nil {
		qe.leave()
		return nil, nil
	}
	i.hold, err = qe.grant(ctx)
	if err != nil {
		return nil, err
	}
	return i.storeAttempt(ctx, i.startAttempt())
}
