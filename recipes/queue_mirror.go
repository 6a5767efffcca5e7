package recipes

import (
	"context"
	"time"
)

// takeFromMirror takes an item that the worker chooses from its cache of the queue. It returns nil, nil if the caller should
// start again.
//
// idle is ctx or a child of it. Canceling idle ends the wait with its cause, but does not interrupt a claim, which could
// count an attempt without delivering the item.
func (q *Queue[T]) takeFromMirror(ctx, idle context.Context) (*Item[T], error) {
	item, err := q.tryClaim(ctx)
	if item == nil && err == nil {
		item, err = q.waitAndClaim(ctx, idle)
	}
	if err != nil && idle.Err() != nil {
		err = context.Cause(idle)
	}
	return item, err
}

// claimAttempts is the number of items that tryClaim tries before the worker waits for the dispatch lock.
const claimAttempts = 8

// tryClaim is the fast path of Take. If the cache from an earlier Take shows several available items, it claims one
// without the dispatch lock. It returns nil if there are too few items or other workers won every race.
func (q *Queue[T]) tryClaim(ctx context.Context) (*Item[T], error) {
	cache := q.acquireCache(false)
	if cache == nil {
		return nil, nil
	}
	defer q.releaseCache(cache)
	for range claimAttempts {
		id := cache.pick(time.Now(), q.client.SessionID())
		if id == "" {
			break
		}
		if item, err := q.claimFrom(ctx, cache, id); item != nil || err != nil {
			return item, err
		}
	}
	return nil, nil
}

// waitAndClaim acquires the dispatch lock and then waits for an item. The lock only keeps workers from racing for
// the same item; claims are exclusive without it. It returns nil, nil if the caller should start again.
func (q *Queue[T]) waitAndClaim(ctx, idle context.Context) (*Item[T], error) {
	dispatch, err := q.dispatch.lock(idle, &lockMode{meta: q.template})
	if err != nil {
		return nil, err
	}
	defer dispatch.unlockAsync()
	cache := q.acquireCache(true)
	defer q.releaseCache(cache)

	waitCtx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(dispatch.ctx, cancel)()
	for {
		q.maintainPause(waitCtx, cache, dispatch)
		id, wait, changed, err := cache.next(time.Now(), q.client.SessionID())
		if err != nil {
			return nil, err
		}
		if id != "" {
			item, err := q.claimFrom(waitCtx, cache, id)
			switch {
			case item != nil:
				return item, nil
			case dispatch.ctx.Err() != nil:
				return nil, context.Cause(dispatch.ctx)
			case err != nil:
				return nil, err
			}
			continue
		}
		if cache.loadingBacklog() { // other new workers need not wait their turn to read it
			dispatch.unlockAsync()
			return nil, cache.awaitLoaded(idle)
		}
		timer := time.NewTimer(wait)
		select {
		case <-changed:
		case <-timer.C:
		case <-waitCtx.Done():
		case <-idle.Done():
		}
		timer.Stop()
		switch {
		case dispatch.ctx.Err() != nil:
			return nil, context.Cause(dispatch.ctx)
		case ctx.Err() != nil:
			return nil, ctx.Err()
		case idle.Err() != nil:
			return nil, idle.Err()
		}
	}
}
