package recipes

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/lockctl/lockctl/internal/text/errdetail"
	"github.com/lockctl/lockctl/recipes/driver"
)

// To take an item, a worker adds a claim to an empty queue that is named like the item, and rewrites the item with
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
		return nil, nil
	}
	item := q.nextAttempt(id, entry, rec)
	lock := &lockable{
		client: q.client, name: q.name + "/" + id, lockConfig: &q.client.defaultConfig,
		queue: driver.Queue{Space: driver.SpaceClaim, Name: seen.Queue.Name},
	}
	// An item with attempts may have a claim that the cache does not show yet, and a read is the cheapest way to tell.
	err = driver.ErrOccupied
	if claimer := s.queues.claimer; claimer != nil && rec.Attempts == 0 && item.rec.Dead == "" {
		err = item.claimAtomically(ctx, claimer, &queueEntry{lock: lock, session: s})
	}
	if errors.Is(err, driver.ErrOccupied) {
		err = item.claimInSteps(ctx, lock)
	}
	switch {
	case errors.Is(err, errItemChanged):
		return nil, nil
	case err != nil:
		return nil, err
	case item.rec.Dead != "":
		item.hold.unlockAsync()
		return nil, nil
	case cache.paused(): // paused during the claim
		item.abandon()
		return nil, nil
	}
	return item, nil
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

// nextAttempt returns the item with the record that its claim must write: the next attempt, or a dead letter.
func (q *Queue[T]) nextAttempt(id string, entry driver.Entry, rec itemRecord) *Item[T] {
	item := &Item[T]{queue: q, id: id, entry: entry, rec: rec}
	switch err := decodeValue(rec.Value, &item.Value); {
	case err != nil:
		item.rec.Dead = sanitize(fmt.Sprintf("the value cannot be decoded as %T: %v", item.Value, err))
	case rec.Attempts >= q.opts.MaxAttempts:
		item.rec.Dead = fmt.Sprintf("the worker was lost on attempt %d", rec.Attempts)
	default:
		item.rec.Attempts, item.rec.Returned = rec.Attempts+1, false
	}
	return item
}

// claimAtomically adds the claim qe and writes the item's record in one transaction. It returns errItemChanged if the
// item has changed, and driver.ErrOccupied if the caller must use claimInSteps instead.
//
// ctx limits only the wait for the reply. If ctx is done first, the request continues, and the item is released once
// the claim is confirmed.
func (i *Item[T]) claimAtomically(ctx context.Context, claimer driver.Claimer, qe *queueEntry) error {
	s := qe.session
	if err := ctx.Err(); err != nil {
		return err
	}
	if err := s.track(qe); err != nil {
		return err
	}
	replied := make(chan error)
	if !s.client.spawn(func() {
		err := i.sendClaim(ctx, claimer, qe)
		select {
		case replied <- err:
		case <-ctx.Done():
			if err == nil {
				i.abandon()
			}
		}
	}) {
		s.untrack(qe)
		return ErrClosed
	}
	select {
	case err := <-replied:
		return err
	case <-ctx.Done():
		return errdetail.Errorf(ErrUnavailable, "no reply to the request to claim item %s: %w", i.id, ctx.Err())
	}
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

// claimInSteps adds a claim and then writes the item's record. It returns errItemChanged if the item has changed or
// has another claim.
func (i *Item[T]) claimInSteps(ctx context.Context, lock *lockable) error {
	scope := lock.scope()
	scope.IDsOnly = true
	taken, err := lock.client.list(ctx, scope) // saves two commits if another worker has the item
	if err != nil {
		return err
	}
	if len(taken) > 0 {
		return errItemChanged
	}
	qe, err := lock.enter(ctx, i.queue.template.encode(time.Now()))
	if err != nil {
		return err
	}
	if qe.predecessor != nil {
		qe.leave()
		return errItemChanged
	}
	if i.hold, err = qe.grant(ctx); err != nil {
		return err
	}
	if i.entry, err = lock.client.swapItem(ctx, i.entry, &i.rec); err != nil {
		i.hold.unlockAsync()
	}
	return err
}

// abandon releases, in the background, an item that was claimed but will not be delivered.
func (i *Item[T]) abandon() {
	i.queue.client.spawn(func() { // if the client is closed, the claim ends with the session
		if i.Release(i.queue.client.ctx) != nil {
			i.hold.unlockAsync() // the attempt stays counted, but the claim must not block the item
		}
	})
}
