package recipes

import (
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
// and retries and fails as [Client.ReleaseDetached] does. A waiter that is paused or disconnected fails with
// [LostBroken] once it recovers, even if its session has expired by then. It misses a later call with the ID, and one that
// is in no wait queue because it has just given way to another call with its ID.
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
	waiters := map[string]bool{} // by waiterOf
	for backoff, first := (retry.Backoff{}), true; ; first = false {
		holds, others, err := s.collect(ctx, id, names)
		if first && err == nil && (len(holds) == 0 || len(others) > 0) { // an unlisted waiter may have lost its session
			s.recordCancellation(ctx, id, names, len(others) > 0)
		}
		switch {
		case err != nil:
			return nil, len(waiters), err
		case len(others) == 0: // only now, because a waiter would get the lock
			released, err = s.releaseAll(ctx, holds)
			return released, len(waiters), err
		}
		if err := s.evict(ctx, id, others); err != nil && !Retryable(err) {
			return nil, len(waiters), err
		}
		for _, e := range others {
			waiters[waiterOf(e)] = true
		}
		if retry.Sleep(ctx, backoff.Next()) != nil {
			return nil, len(waiters), fmt.Errorf("evict the waiter of lock %q: %w", others[0].Queue.Name, mapError(ctx.Err()))
		}
	}
}

// waiterOf identifies the waiter that e belongs to. The waiter of a pool has several entries in one session, and all detached
// waiters with one ID are the same.
func waiterOf(e driver.Entry) string {
	if isDetachedWaiter(e) {
		return ""
	}
	return e.Session
}

// withdrawAll withdraws detached waiters. If one has just become a hold, the caller's next listing finds that.
func (s detachedHolds) withdrawAll(ctx context.Context, entries []driver.Entry) error {
	for _, e := range entries {
		if _, err := s.withdrawWithRetries(ctx, e); err != nil {
			return fmt.Errorf("withdraw the waiter of lock %q: %w", e.Queue.Name, err)
		}
	}
	return nil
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

// collect returns the detached holds with the given ID, and the other entries that have it.
func (s detachedHolds) collect(ctx context.Context, id string, names []string) (holds []DetachedHold, others []driver.Entry, err error) {
	for _, name := range names {
		scopes := waiterScopes(name)
		scopes = append(scopes, scopes[0])
		if s.queues == nil { // a waiter can move from either place to the other
			scopes = scopes[:1]
		}
		for _, scope := range scopes {
			entries, err := s.list(ctx, scope)
			if err != nil {
				return nil, nil, err
			}
			for _, e := range entries {
				if readEntry(e).HoldID() != id {
					continue
				}
				if err := checkCaller(ctx, e); err != nil {
					return nil, nil, err
				}
				if hold, ok := s.holdWithID(e, id); ok {
					holds = append(holds, hold)
				} else if !slices.ContainsFunc(others, func(o driver.Entry) bool { return o.ID == e.ID }) {
					others = append(others, e)
				}
			}
		}
	}
	return holds, others, nil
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
		byWaiter[waiterOf(e)] = append(byWaiter[waiterOf(e)], e)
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
	if isDetachedWaiter(entries[0]) { // no owner reads a notice
		return s.withdrawAll(ctx, entries)
	}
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
