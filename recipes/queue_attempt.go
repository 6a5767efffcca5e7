package recipes

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/lockctl/lockctl/internal/concurrency/retry"
	"github.com/lockctl/lockctl/internal/text/errdetail"
)

// This file decides what happens to an item that a worker has claimed, whether the worker or the server chose it.

const (
	// suspectAfter is the number of consecutive lost attempts after which an item may be what crashes its workers. A
	// single loss usually has another cause, and must not slow down the redelivery of a busy worker's items.
	suspectAfter = 2
	// Each suspect that has to wait is delayed by suspectDelay more than the previous one, up to maxSuspectDelay.
	suspectDelay    = 500 * time.Millisecond
	maxSuspectDelay = time.Minute
)

// startAttempt decodes the value and counts an attempt in the item's record. If it returns false, it has made the record a
// dead letter or delayed it instead. It needs the item's hold unless this is the first attempt.
func (i *Item[T]) startAttempt() bool {
	rec, maxAttempts := &i.rec, i.queue.opts.MaxAttempts
	if err := decodeValue(rec.Value, &i.Value); err != nil {
		rec.Dead = sanitize(fmt.Sprintf("the value cannot be decoded as %T: %v", i.Value, err))
		return false
	}
	if rec.Attempts >= maxAttempts {
		rec.Dead = fmt.Sprintf("the worker was lost on attempt %d", rec.Attempts)
		return false
	}
	lost := 0
	if rec.Attempts > 0 && !rec.Returned {
		lost = rec.Lost + 1
	}
	if lost >= suspectAfter || lost > 0 && rec.Attempts+1 == maxAttempts {
		if delay := i.hold.entry.session.quarantine.admit(i.hold); delay > 0 {
			rec.Due = time.Now().Add(delay)
			return false
		}
	}
	rec.Attempts, rec.Lost, rec.Returned = rec.Attempts+1, lost, false
	return true
}

// storeAttempt writes the record of a claimed item. It returns the item if deliver is set and no other client has changed
// it, and otherwise releases the claim.
func (i *Item[T]) storeAttempt(ctx context.Context, deliver bool) (*Item[T], error) {
	i.rec.Due = i.rec.Due.UTC() // servers read no other zone
	i.rec.noteClaim(i.hold)
	err := i.countAttempt(ctx, func() (err error) {
		i.entry, err = i.queue.client.swapItem(i.hold.ctx, i.entry, &i.rec)
		if err == nil && deliver {
			return nil
		}
		defer i.hold.unlockAsync()
		return cmp.Or(i.lost(), err, errItemChanged)
	})
	switch {
	case err == nil:
		return i, nil
	case errors.Is(err, errItemChanged):
		return nil, nil
	}
	return nil, err
}

// countAttempt calls write, which returns nil if the item is claimed and ready for delivery. ctx limits only the wait for
// it. If ctx is done first, write continues, and the item is then released, so that a shutdown uses no attempt.
func (i *Item[T]) countAttempt(ctx context.Context, write func() error) error {
	replied := make(chan error)
	if !i.queue.client.spawnSettlement(func() {
		err := write()
		select {
		case replied <- err:
		case <-ctx.Done():
			if err == nil {
				i.abandon()
			}
		}
	}) {
		return ErrClosed
	}
	select {
	case err := <-replied:
		return err
	case <-ctx.Done():
		return errdetail.Errorf(ErrUnavailable, "no reply to the request to claim item %s: %w", i.id, ctx.Err())
	}
}

// abandon releases, in the background, an item that was claimed but will not be delivered.
func (i *Item[T]) abandon() {
	i.queue.client.spawnSettlement(func() { // if the client is closed, the claim ends with the session
		if i.Release(i.queue.client.ctx) != nil {
			i.hold.unlockAsync() // the attempt stays counted, but the claim must not block the item
		}
	})
}

// A quarantine limits a client to one suspect item at a time, across all queues. The items that died with a crashing item
// become suspects too, and therefore never run beside it again. The zero value is ready to use.
type quarantine struct {
	mu      sync.Mutex
	current *Hold         // the claim of the latest suspect
	delay   time.Duration // of the last suspect that had to wait for it
}

// admit returns 0 if the suspect with the given claim may run now, and otherwise how long to delay it.
func (q *quarantine) admit(claim *Hold) time.Duration {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.current == nil || q.current.ctx.Err() != nil {
		q.current, q.delay = claim, 0
		return 0
	}
	q.delay = min(q.delay+suspectDelay, maxSuspectDelay)
	return retry.Jitter(q.delay)
}
