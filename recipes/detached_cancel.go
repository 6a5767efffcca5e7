package recipes

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"

	"github.com/lockctl/lockctl/internal/concurrency/retry"
	"github.com/lockctl/lockctl/internal/text/oneline"
	"github.com/lockctl/lockctl/recipes/driver"
)

// CancelDetached undoes every call that passed the given DetachedOptions.ID for one of the named locks. It releases
// their hold, and evicts those that still wait. Use it in a cleanup step, which needs no key.
//
// It returns the names of the locks that it released, and the number of waiters that it evicted. It is idempotent,
// and retries and fails as [Client.ReleaseDetached] does. Success is final: an earlier call that is stalled, paused or disconnected
// fails with [LostBroken] once it recovers. A later call with the ID starts over, as can one that started up to 100 ms earlier.
// If the backend refuses to record the ID, CancelDetached still releases what it finds, but returns the error.
func (c *Client) CancelDetached(ctx context.Context, id string, names ...string) (released []string, evicted int, err error) {
	return c.detachedHolds().cancel(ctx, id, names)
}

// CancelDetached is like [Client.CancelDetached], but cannot evict waiters, because a lease store does not record them.
func (c *leaseCore) CancelDetached(ctx context.Context, id string, names ...string) (released []string, evicted int, err error) {
	return c.detachedHolds().cancel(ctx, id, names)
}

func (s detachedHolds) cancel(ctx context.Context, id string, names []string) (released []string, evicted int, err error) {
	if err := s.checkLookup(id, names); err != nil {
		return nil, 0, err
	}
	x := &idSearch{holds: s, id: id, names: names}
	waiters := map[string]bool{} // by session, because the waiter of a pool has several entries
	for backoff := (retry.Backoff{}); ; backoff.Wait(ctx) {
		recordErr := s.recordCancellation(ctx, id, names)
		holds, err := s.evictAll(ctx, x, waiters)
		if err == nil { // only now, because a waiter would get the lock
			var more []string
			more, err = s.releaseAll(ctx, holds)
			released = append(released, more...)
		}
		if err != nil || !Retryable(recordErr) || errors.Is(recordErr, driver.ErrRefused) || ctx.Err() != nil {
			return released, len(waiters), cmp.Or(err, recordErr)
		}
	}
}

// evictAll evicts the waiters that x finds, adds them to evicted, and returns the remaining holds.
func (s detachedHolds) evictAll(ctx context.Context, x *idSearch, evicted map[string]bool) ([]DetachedHold, error) {
	for backoff := (retry.Backoff{}); ; {
		holds, others, err := x.find(ctx)
		if err != nil || len(others) == 0 {
			return holds, err
		}
		var owned []driver.Entry // by a process, which reads notices
		for _, e := range others {
			if !isDetachedWaiter(e) {
				owned, evicted[e.Session] = append(owned, e), true
				continue
			}
			result, err := s.withdrawWithRetries(ctx, e) // if it has just become a hold, the next search finds that
			if err != nil {
				return nil, fmt.Errorf("withdraw the waiter of lock %q: %w", e.Queue.Name, err)
			}
			if result == waiterRemoved {
				evicted[""] = true // all detached waiters with one ID are the same
			}
			x.withdrawn = append(x.withdrawn, e.ID)
		}
		if len(owned) == 0 {
			continue
		}
		if err := s.evict(ctx, x.id, owned); err != nil && !Retryable(err) {
			return nil, err
		}
		if retry.Sleep(ctx, backoff.Next()) != nil {
			return nil, fmt.Errorf("evict the waiter of lock %q: %w", owned[0].Queue.Name, mapError(ctx.Err()))
		}
	}
}

// releaseAll returns the names of the locks that it has released. It looks for no further holds, because a release can take a
// TTL, and a hold that appears meanwhile belongs to a later call.
func (s detachedHolds) releaseAll(ctx context.Context, holds []DetachedHold) (released []string, _ error) {
	for _, hold := range slices.CompactFunc(holds, func(a, b DetachedHold) bool { return a.Key == b.Key }) {
		ok, err := s.release(ctx, hold.Key)
		if err != nil {
			return released, err
		}
		if ok {
			released = append(released, hold.Key.name)
		}
	}
	return released, nil
}

// evict breaks entries concurrently, because a dead owner delays each break. A lease client only waits, because all that it
// can see is a hold that is about to be detached or to expire.
func (s detachedHolds) evict(ctx context.Context, id string, entries []driver.Entry) error {
	if s.queues == nil {
		return nil
	}
	// One notice ends a waiter's whole wait. Its other entries need no audit entry of their own.
	byWaiter := map[string][]driver.Entry{}
	for _, e := range entries {
		byWaiter[e.Session] = append(byWaiter[e.Session], e)
	}
	var wg sync.WaitGroup
	var mu sync.Mutex
	var result error
	for _, entries := range byWaiter {
		wg.Go(func() {
			err := s.evictWaiter(ctx, id, entries)
			mu.Lock()
			defer mu.Unlock()
			result = oneline.Join(result, err)
		})
	}
	wg.Wait()
	return result
}

func (s detachedHolds) evictWaiter(ctx context.Context, id string, entries []driver.Entry) error {
	first := readEntry(entries[0])
	if w, _ := readWaitRecord(entries[0]); entries[0].Queue.Space == driver.SpaceWait {
		first.frozen = w.Frozen
	}
	var gone, notified bool
	target, n, err := s.client.prepareBreak(ctx, entries[0].Queue.Name, first, cancellationReason(id))
	if err == nil {
		gone, notified, err = s.client.giveNotice(ctx, *target, first, n)
	}
	if errors.Is(err, driver.ErrRefused) { // beforeBreak fails if there is work that it cannot stop
		err = nil
	}
	// A waiter that responds removes its other entries itself, unless it has just acquired one. The caller then finds that hold.
	// Removing a silent waiter is safe, because no work starts under its entry before that is detached, which the seal prevents.
	for _, e := range entries {
		if gone || err != nil {
			break
		}
		if e, err = s.beforeBreak(ctx, e, n.Why, notified); err == nil {
			err = s.client.forceRemove(ctx, e)
		}
	}
	if err == nil || errors.Is(err, ErrConflict) { // the waiter has moved on
		return nil
	}
	return fmt.Errorf("evict the waiter of lock %q: %w", entries[0].Queue.Name, err)
}
