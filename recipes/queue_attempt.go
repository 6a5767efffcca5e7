package recipes

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/lockctl/lockctl/internal/concurrency/retry"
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
func (i *Item[T]) storeAttempt(ctx context.Context, deliver bool) (_ *Item[T], err error) {
	i.rec.Due = i.rec.Due.UTC() // servers read no other zone
	if i.entry, err = i.queue.client.swapItem(ctx, i.entry, &i.rec); err == nil && deliver {
		return i, nil
	}
	if i.hold.unlockAsync(); errors.Is(err, errItemChanged) {
		return nil, nil
	}
	return nil, err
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
