package recipes

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/lockctl/lockctl/internal/dispatch"
	"github.com/lockctl/lockctl/recipes/driver"
	"github.com/lockctl/lockctl/recipes/internal/itemindex"
	"github.com/lockctl/lockctl/recipes/internal/mirror"
)

const (
	// minCacheLinger is how long a queue's watch outlives the last Take, so that a busy worker does not reread the
	// queue for each item. A cache that was slow to fill is kept for lingerFactor times as long as it took, up to
	// maxCacheLinger.
	minCacheLinger = 2 * time.Second
	lingerFactor   = 20
	maxCacheLinger = time.Minute
	// coalesceRewrites is how late the watch of a busy queue may report a rewritten item. Most rewrites count an
	// attempt, and the item is deleted soon afterward.
	coalesceRewrites = 100 * time.Millisecond
	// maxIdleWait is the longest that a loop waits for a change before it rechecks. Correctness does not depend on
	// it.
	maxIdleWait = time.Minute
	// slowLoadItems is the number of items above which a worker gives up the dispatch lock while it reads the queue.
	slowLoadItems = 1000
)

// An itemCache mirrors a queue's items and claims through two watches. It may be stale, so workers check the store
// before they act on it.
type itemCache struct {
	stop      context.CancelFunc
	startedAt time.Time

	mu           sync.Mutex
	index        *itemindex.Index
	live         map[string]bool // by space: whether its watch is up to date
	syncTime     time.Duration   // how long the initial sync of both watches took
	changed      chan struct{}   // closed at the next change; nil if no caller is waiting for one
	err          error           // why a watch ended
	storedPause  mirror.Register[driver.Entry]
	pause        *observedPause // nil if the queue is not paused
	lastUnpaused time.Time      // when the queue was last seen unpaused; zero if never
	working      int            // the number of items that this process took and has not settled
	unusedEvents int            // the number of events since the last Take

	users  int         // users and linger are guarded by Queue.mu
	linger *time.Timer // drops the cache; runs while there are no users
}

// acquireCache returns the queue's cache, which the caller must pass to releaseCache. If there is none, it starts
// one if start is true, and otherwise returns nil.
func (q *Queue[T]) acquireCache(start bool) *itemCache {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.cache == nil || q.cache.watchErr() != nil {
		if !start {
			return nil
		}
		ctx, stop := context.WithCancel(q.client.ctx)
		q.cache = &itemCache{
			stop: stop, startedAt: time.Now(), index: itemindex.New(), live: map[string]bool{}, lastUnpaused: q.lastUnpaused,
		}
		items, claims := q.scope(driver.SpaceItem), q.scope(driver.SpaceClaim)
		items.Coalesce, claims.PresenceOnly = coalesceRewrites, true
		status := q.client.newWatchStatus(ctx, fmt.Sprintf("queue %q", q.name)) // one is enough, because the watches share a connection
		context.AfterFunc(ctx, status.stop)
		q.cache.watch(ctx, q.client, items, status.track(q.cache.applyItem))
		q.cache.watch(ctx, q.client, claims, q.cache.applyClaim)
	}
	if q.cache.linger != nil {
		q.cache.linger.Stop()
	}
	q.cache.users++
	return q.cache
}

// releaseCache undoes acquireCache. The last user starts the linger timer.
func (q *Queue[T]) releaseCache(c *itemCache) {
	q.mu.Lock()
	defer q.mu.Unlock()
	c.users--
	q.lastUnpaused = c.unpaused()
	if c.users > 0 {
		return
	}
	if c.watchErr() != nil {
		c.stop()
		return
	}
	if c.linger == nil {
		c.linger = time.AfterFunc(c.lingerTime(), func() { q.dropCache(c) })
		return
	}
	c.linger.Reset(c.lingerTime())
}

// lingerTime returns how long the cache is worth keeping while unused.
func (c *itemCache) lingerTime() time.Duration {
	c.mu.Lock()
	defer c.mu.Unlock()
	return min(max(minCacheLinger, lingerFactor*c.syncTime), maxCacheLinger)
}

// dropCache stops the watches of c, unless it is in use again or is worth keeping for longer.
func (q *Queue[T]) dropCache(c *itemCache) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if c.users > 0 {
		return
	}
	if c.worthKeeping() {
		c.linger.Reset(c.lingerTime())
		return
	}
	c.stop()
	if q.cache == c {
		q.cache = nil
	}
}

// worthKeeping reports whether a worker that is still processing an item should keep watching the queue. That is the
// case until watching has cost as much as rereading a large queue would.
func (c *itemCache) worthKeeping() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.err == nil && c.working > 0 && c.index.Len() >= max(itemindex.MinBacklog, c.unusedEvents)
}

// claimFrom claims an item that c has returned, as claim does, and records the result in c.
func (q *Queue[T]) claimFrom(ctx context.Context, c *itemCache, id string) (*Item[T], error) {
	item, err := q.claim(ctx, c, id)
	c.mu.Lock()
	defer c.mu.Unlock()
	switch {
	case item != nil:
		c.working, c.unusedEvents = c.working+1, 0
		c.index.MarkWon(id, item.entry.Revision, time.Now())
		context.AfterFunc(item.Context(), func() {
			q.mu.Lock()
			defer q.mu.Unlock()
			if c.endWork() && c.users == 0 && q.cache == c && c.linger != nil { // leave time for the next Take
				c.linger.Reset(c.lingerTime())
			}
		})
	case err != nil:
		c.index.Unskip(id, time.Now())
		c.notify()
	default:
		c.index.LostRace(time.Now())
	}
	return item, err
}

// endWork records that an item was settled or lost, and reports whether the queue is large.
func (c *itemCache) endWork() (large bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.working--
	return c.index.Len() >= itemindex.MinBacklog
}

// watch starts a goroutine that passes the events in scope to apply until ctx is done.
func (c *itemCache) watch(ctx context.Context, client *Client, scope driver.Scope, apply func(driver.Event)) {
	if !client.spawn(func() {
		switch err := client.reader.Watch(ctx, scope, apply); {
		case client.ctx.Err() != nil:
			c.fail(ErrClosed)
		case ctx.Err() == nil || errors.Is(err, driver.ErrDenied):
			c.fail(fmt.Errorf("watch: %w", mapError(err)))
		}
	}) {
		c.fail(ErrClosed)
	}
}

func (c *itemCache) fail(err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.err = err
	c.notify()
}

// applyItem handles an event from the watch of the items.
func (c *itemCache) applyItem(ev driver.Event) {
	var version itemindex.Version
	if ev.Type == driver.Put {
		version = itemVersion(ev.Entry, skimRecord(ev.Entry)) // decoding must not block the workers
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	switch now := time.Now(); ev.Type {
	case driver.Reset:
		c.index.ClearItems()
	case driver.Put:
		c.index.PutItem(itemID(ev.Entry.Queue.Name), version, c.live[driver.SpaceItem], now)
	case driver.Delete:
		c.index.RemoveItem(itemID(ev.Entry.Queue.Name), ev.Entry.ID, now)
	}
	c.finishEvent(driver.SpaceItem, ev.Type)
}

// skimRecord is like readRecord, but usually skips the value. It therefore misses a malformed one; see itemCache.correct.
func skimRecord(e driver.Entry) itemRecord {
	header := e
	header.Value = dispatch.WithoutValue(e.Value)
	if rec := readRecord(header); rec.Malformed == nil {
		return rec
	}
	return readRecord(e)
}

// correct replaces the result of skimRecord with that of readRecord, unless the item has changed since.
func (c *itemCache) correct(e driver.Entry, rec itemRecord) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if id := itemID(e.Queue.Name); c.index.Version(id).Revision == e.Revision {
		c.index.PutItem(id, itemVersion(e, rec), false, time.Now())
		c.notify()
	}
}

func itemVersion(e driver.Entry, rec itemRecord) itemindex.Version {
	return itemindex.Version{
		EntryID: e.ID, Revision: e.Revision,
		Priority: rec.Priority, First: rec.First, Due: rec.Due, Attempts: rec.Attempts, Dead: rec.Dead != "",
	}
}

// applyClaim handles an event from the watch of the claims, which include the pause.
func (c *itemCache) applyClaim(ev driver.Event) {
	c.mu.Lock()
	defer c.mu.Unlock()
	now, ofPause := time.Now(), isPause(ev.Entry.Queue)
	switch {
	case ev.Type == driver.Reset:
		c.index.ClearClaims(now)
		c.storedPause = mirror.Register[driver.Entry]{} // c.pause stays in effect until Synced
	case ev.Type == driver.Put && ofPause:
		c.storedPause.Put(ev.Entry, ev.Entry)
	case ev.Type == driver.Delete && ofPause:
		c.storedPause.Remove(ev.Entry.ID)
	case ev.Type == driver.Put:
		c.index.PutClaim(itemID(ev.Entry.Queue.Name), ev.Entry.ID, ev.Entry.Session, now)
	case ev.Type == driver.Delete:
		c.index.RemoveClaim(itemID(ev.Entry.Queue.Name), ev.Entry.ID, now)
	}
	if ev.Type == driver.Synced || ofPause && c.live[driver.SpaceClaim] {
		c.applyPause(now)
	}
	c.finishEvent(driver.SpaceClaim, ev.Type)
}

// finishEvent updates the state of a space's watch, and wakes the waiting callers. The caller must hold c.mu.
func (c *itemCache) finishEvent(space string, event driver.EventType) {
	switch event {
	case driver.Reset, driver.Lost, driver.Synced:
		c.live[space] = event == driver.Synced
	default:
		c.unusedEvents++
	}
	if !c.isLive() {
		if c.index.Len() == slowLoadItems {
			c.notify()
		}
		return
	}
	if c.syncTime == 0 {
		c.syncTime = time.Since(c.startedAt)
	}
	c.notify()
}

// loadingBacklog reports whether the cache is still reading a large queue.
func (c *itemCache) loadingBacklog() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.syncTime == 0 && !c.isLive() && c.index.Len() >= slowLoadItems
}

// awaitLoaded blocks until the cache is up to date, its watch fails or ctx is done.
func (c *itemCache) awaitLoaded(ctx context.Context) error {
	for {
		c.mu.Lock()
		live, err, changed := c.isLive(), c.err, c.nextChange()
		c.mu.Unlock()
		if live || err != nil {
			return err
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// notify wakes the callers that wait for a change. The caller must hold c.mu.
func (c *itemCache) notify() {
	if c.changed != nil {
		close(c.changed)
		c.changed = nil
	}
}

// nextChange returns a channel that is closed at the next change. The caller must hold c.mu.
func (c *itemCache) nextChange() <-chan struct{} {
	if c.changed == nil {
		c.changed = make(chan struct{})
	}
	return c.changed
}

func (c *itemCache) watchErr() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.err
}

// stored returns the ID and revision of an item's entry, or the zero Entry if the cache lacks the item.
func (c *itemCache) stored(id string) driver.Entry {
	c.mu.Lock()
	defer c.mu.Unlock()
	version := c.index.Version(id)
	return driver.Entry{ID: version.EntryID, Revision: version.Revision}
}

func (c *itemCache) isLive() bool { return c.live[driver.SpaceItem] && c.live[driver.SpaceClaim] }

// next returns an item for the holder of the dispatch lock to claim. That is the first available item, unless other
// workers are busy with a backlog. If there is none, id is empty, and the caller should retry after wait or when
// changed is closed.
func (c *itemCache) next(now time.Time, session string) (id string, wait time.Duration, changed <-chan struct{}, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.err != nil || !c.isLive() {
		return "", maxIdleWait, c.nextChange(), c.err
	}
	if left := c.pausedFor(now); left > 0 {
		return "", left, c.nextChange(), nil
	}
	wait = c.index.Advance(now)
	if c.index.Ready() == 0 {
		return "", min(wait, maxIdleWait), c.nextChange(), nil
	}
	return c.index.PickInOrder(session, now), 0, nil, nil
}

// pick returns an item near the head of the queue for a worker to claim without the dispatch lock, or "" if fewer than
// two are available.
func (c *itemCache) pick(now time.Time, session string) (id string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.err != nil || !c.isLive() || c.pausedFor(now) > 0 {
		return ""
	}
	c.index.Advance(now)
	if c.index.Ready() < 2 { // leave the last item to the holder of the dispatch lock
		return ""
	}
	return c.index.Pick(session, now)
}
