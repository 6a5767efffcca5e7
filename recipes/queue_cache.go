package recipes

import (
	"context"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/lockctl/lockctl/recipes/driver"
)

const (
	// minCacheLinger is how long a queue's watch outlives the last Take, so that a busy worker does not reread the
	// queue for each item. A cache that was slow to fill is kept for lingerFactor times as long as it took, up to
	// maxCacheLinger.
	minCacheLinger = 2 * time.Second
	lingerFactor   = 20
	maxCacheLinger = time.Minute
	// skipDuration is how long an item is skipped after an attempt to claim it, unless the watch reports a change
	// to it sooner.
	skipDuration = 50 * time.Millisecond
	// maxSpread limits how far from the head of the queue pickRandom selects an item.
	maxSpread = 64
	// maxIdleWait is the longest that a loop waits for a change before it rechecks. Correctness does not depend on
	// it.
	maxIdleWait = time.Minute
)

// An itemCache mirrors a queue's items and claims through two watches. It may be stale, so workers check the store
// before they act on it.
type itemCache struct {
	stop      context.CancelFunc
	startedAt time.Time

	mu           sync.Mutex
	items        map[string]itemRecord // by ID, without values; excludes dead letters
	claims       map[string]string     // item ID to the session ID of its worker
	skipUntil    map[string]time.Time  // by item ID; see skipDuration
	live         map[string]bool       // by space: whether its watch is up to date
	syncTime     time.Duration         // how long the initial sync of both watches took
	changed      chan struct{}         // closed and replaced at each change
	err          error                 // why a watch ended
	pause        *observedPause        // nil if the queue is not paused
	lastUnpaused time.Time             // when the queue was last seen unpaused; zero if never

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
			stop: stop, startedAt: time.Now(), items: map[string]itemRecord{}, claims: map[string]string{},
			skipUntil: map[string]time.Time{}, live: map[string]bool{}, changed: make(chan struct{}),
			lastUnpaused: q.lastUnpaused,
		}
		q.cache.watchSpace(ctx, q.client, q.scope(driver.SpaceItem), locateItem)
		q.cache.watchSpace(ctx, q.client, q.scope(driver.SpaceClaim), locateQueue)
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

// dropCache stops the watches of c, unless it is in use again.
func (q *Queue[T]) dropCache(c *itemCache) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if c.users > 0 {
		return
	}
	c.stop()
	if q.cache == c {
		q.cache = nil
	}
}

// watchSpace starts a goroutine that keeps one space of the cache up to date until ctx is done.
func (c *itemCache) watchSpace(ctx context.Context, client *Client, scope driver.Scope, locate locator) {
	if !client.spawn(func() {
		for change, err := range client.watchInto(ctx, scope, newObjectCache(locate, Filter{})) {
			c.apply(scope.Space, change, err)
		}
	}) {
		c.apply(scope.Space, Change{}, ErrClosed)
	}
}

func (c *itemCache) apply(space string, change Change, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	id := itemID(change.Object.Name)
	switch {
	case err != nil:
		c.err = err
	case change.Kind != ObjectChanged:
		c.live[space] = change.Kind == WatchSynced
		if c.syncTime == 0 && c.isLive() {
			c.syncTime = time.Since(c.startedAt)
		}
	case space == driver.SpaceClaim && id == "":
		c.applyPause(change.Object.Entries, time.Now())
	case space == driver.SpaceClaim:
		delete(c.skipUntil, id)
		delete(c.claims, id)
		if len(change.Object.Entries) > 0 {
			c.claims[id] = change.Object.Entries[0].Session
		}
	default:
		delete(c.skipUntil, id)
		delete(c.items, id)
		if item, ok := change.Object.State.(itemState); ok && item.Dead == "" {
			c.items[id] = itemRecord(item)
		}
	}
	close(c.changed)
	c.changed = make(chan struct{})
}

func (c *itemCache) watchErr() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.err
}

// skip excludes an item from selection for skipDuration.
func (c *itemCache) skip(id string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.skipUntil[id] = time.Now().Add(skipDuration)
}

// next returns the first item that is due and appears to be unclaimed. If there is none, id is empty, and the
// caller should retry after wait or when changed is closed.
func (c *itemCache) next(now time.Time) (id string, wait time.Duration, changed <-chan struct{}, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.err != nil || !c.isLive() {
		return "", maxIdleWait, c.changed, c.err
	}
	if left := c.pausedFor(now); left > 0 {
		return "", left, c.changed, nil
	}
	first, _, wait := c.available(now, 1)
	if len(first) > 0 {
		id = first[0].id
	}
	return id, wait, c.changed, nil
}

// pickRandom returns a random item near the head of the queue, or "" if fewer than two are available. The range
// grows with the number of items that other sessions have claimed, so that concurrent workers rarely pick the same
// item.
func (c *itemCache) pickRandom(now time.Time, session string) (id string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.err != nil || !c.isLive() || c.pausedFor(now) > 0 {
		return ""
	}
	busy := 0
	for _, by := range c.claims {
		if by != session {
			busy++
		}
	}
	first, total, _ := c.available(now, min(1+2*busy, maxSpread))
	if total < 2 { // leave the last item to the holder of the dispatch lock
		return ""
	}
	return first[rand.N(len(first))].id
}

func (c *itemCache) isLive() bool { return c.live[driver.SpaceItem] && c.live[driver.SpaceClaim] }

// An availableItem is an item that is due and appears to be unclaimed.
type availableItem struct {
	id  string
	rec itemRecord
}

// available returns up to limit available items of the highest priority, in order. It also returns the total number
// of available items, and the time until another may become available. The caller must hold c.mu.
func (c *itemCache) available(now time.Time, limit int) (first []availableItem, total int, wait time.Duration) {
	wait = maxIdleWait
	for id, rec := range c.items {
		until := rec.Due
		if skipped, ok := c.skipUntil[id]; ok && skipped.After(until) {
			until = skipped
		}
		switch {
		case c.claims[id] != "":
			continue
		case until.After(now):
			wait = min(wait, until.Sub(now))
			continue
		}
		total++
		i := len(first)
		for i > 0 && rec.compare(&first[i-1].rec) < 0 {
			i--
		}
		if i < limit {
			first = slices.Insert(first, i, availableItem{id, rec})[:min(len(first)+1, limit)]
		}
	}
	for skipped, until := range c.skipUntil {
		if !until.After(now) {
			delete(c.skipUntil, skipped)
		}
	}
	for len(first) > 1 && first[len(first)-1].rec.Priority < first[0].rec.Priority {
		first = first[:len(first)-1]
	}
	return first, total, wait
}
