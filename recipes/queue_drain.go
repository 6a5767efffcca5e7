package recipes

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/lockctl/lockctl/recipes/driver"
)

// The reasons why [Queue.TakeRemaining] stops. An error matches at most one of them.
var (
	// ErrDrained means that the queue is empty: all work is done.
	ErrDrained = errors.New("the queue is drained")
	// ErrDeadLetters means that no item is pending, but the queue contains dead letters.
	ErrDeadLetters = errors.New("only dead letters remain")
	// ErrPaused means that items are pending, but the queue is paused until [Queue.Resume] is called.
	ErrPaused = errors.New("the queue is paused")
)

// TakeRemaining is like [Queue.Take], for a worker that should stop when the work is done. It waits for
// delayed items, for items that other workers have claimed and may give back, and for the end of a timed
// pause. When there is nothing left to wait for, it returns [ErrDrained], [ErrDeadLetters] or [ErrPaused].
// Other errors are those of Take.
//
// Any number of workers can drain a queue, alongside workers that call Take. The caller's own unsettled items
// count as pending, so acknowledge or return each item before waiting for the next. An item that is put
// concurrently with the last call may be left in the queue.
//
// Unlike with Take, every idle worker watches the queue. Before it stops, it recounts the remaining items.
func (q *Queue[T]) TakeRemaining(ctx context.Context) (*Item[T], error) {
	return q.traceTake(ctx, newTaker(true))
}

// drainMirror is like takeFromMirror, for TakeRemaining.
func (q *Queue[T]) drainMirror(ctx context.Context) (*Item[T], error) {
	// The worker needs its own view of the queue, because a worker that calls Take can hold the dispatch lock forever.
	cache := q.acquireCache(true)
	idle, stop := context.WithCancelCause(ctx)
	var watcher sync.WaitGroup
	watcher.Go(func() { stop(q.awaitEnd(idle, cache)) })
	item, err := q.takeFromMirror(ctx, idle)
	stop(nil)
	watcher.Wait()
	if item == nil {
		q.releaseCache(cache)
		return nil, err
	}
	// Keep the watch open during the work, however long it takes, so that the next call need not reread the queue.
	context.AfterFunc(item.Context(), func() { q.releaseCache(cache) })
	return item, nil
}

// awaitEnd blocks until there is nothing left to wait for, and returns the reason or the error that ended the wait.
func (q *Queue[T]) awaitEnd(ctx context.Context, cache *itemCache) error {
	for {
		ended, changed, err := cache.appearsEnded()
		// The cache may lag, for example behind this process's own Put. Check twice, because a ZooKeeper listing is not
		// atomic: it can miss both an item that is acknowledged and a follow-up item that is put in the meantime.
		if ended && q.checkEnd(ctx) != nil {
			err = q.checkEnd(ctx)
		}
		if err != nil {
			return err
		}
		select {
		case <-changed:
		case <-time.After(maxIdleWait):
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// appearsEnded reports whether the cache shows no claims, and either no pending items or an indefinite pause. changed
// is closed at the next change.
func (c *itemCache) appearsEnded() (ended bool, changed <-chan struct{}, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.err != nil || !c.isLive() {
		return false, c.nextChange(), c.err
	}
	idle := c.index.Pending() == 0 || c.pause != nil && c.pause.duration == 0
	return idle && !c.index.HasWorkers(), c.nextChange(), nil
}

// checkEnd reads the queue. It returns nil if there is something to wait for, and otherwise the reason to stop.
func (q *Queue[T]) checkEnd(ctx context.Context) error {
	items, err := readUntilClosed(ctx, q.client, q.countItems)
	if err != nil {
		return err
	}
	claims, err := q.client.list(ctx, q.scope(driver.SpaceClaim))
	if err != nil {
		return err
	}
	var pause *QueuePause
	for _, e := range claims {
		switch {
		case isPause(e.Queue):
			pause = readPause(e)
		case e.Session != "": // the worker may have put or returned an item since the first read
			return nil
		}
	}
	return drainEnd(items.pending, items.dead, pause != nil && pause.Until.IsZero())
}

// drainEnd returns the reason to stop draining a queue that has no claims, or nil if there is something to wait for.
func drainEnd(pending, dead int, pausedForGood bool) error {
	switch {
	case pending+dead == 0:
		return ErrDrained
	case pending == 0:
		return fmt.Errorf("%w (%d)", ErrDeadLetters, dead)
	case pausedForGood:
		return fmt.Errorf("%w, with %s pending", ErrPaused, pluralize(pending, "item"))
	}
	return nil
}
