package recipes

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"
	"sync"
	"time"

	"github.com/lockctl/lockctl/internal/watchloop"
	"github.com/lockctl/lockctl/recipes/driver"
)

// A ChangeKind identifies what a [Change] reports.
type ChangeKind int

// The kinds of changes. See [Client.Watch].
const (
	// ObjectChanged reports a new, changed or removed object.
	ObjectChanged ChangeKind = iota + 1
	// WatchSynced reports that the current state has been delivered in full. Later changes are live.
	WatchSynced
	// WatchLost reports that the backend is unreachable or not current, so the delivered state may be stale. The watch
	// keeps retrying, and reports WatchSynced when it has caught up.
	WatchLost
)

// A Change is one element of the sequence that [Client.Watch] yields.
type Change struct {
	Kind   ChangeKind
	Object Object // set for ObjectChanged; see Object.Gone
	Err    error  // set for WatchLost: the connection error
}

// Watch streams the objects that match the filter: first the current state of each, then [WatchSynced], and
// then every change. If an object is removed, or a lock changes to a kind that the filter excludes, Watch
// yields an object for which [Object.Gone] is true.
//
// A slow consumer skips intermediate states and receives the latest state of each object, so memory use is
// bounded by the number of objects. The final state is always delivered. A work queue with 1,000 or more items
// is reported at most once every 4 ms per 1,000 items.
//
// The sequence ends without an error when ctx is done or the consumer stops iterating. It ends with an error
// if retrying cannot help: [ErrInvalid], [ErrDenied] or [ErrClosed].
//
// Watch does not need a session. It costs one watch. With Filter.Name, and on etcd with Filter.Prefix, it instead costs
// one for each namespace of the selected kinds, and does not receive the changes of other objects. On ZooKeeper, each
// entry of a named lock costs a watch too, and a client from zk.Open needs one for each namespace, wait queue and entry.
func (c *Client) Watch(ctx context.Context, filter Filter) iter.Seq2[Change, error] {
	return func(yield func(Change, error) bool) {
		if err := filter.validate(); err != nil {
			yield(Change{}, err)
			return
		}
		spaces := filter.spaces()
		if len(spaces) > 1 && filter.Name == "" {
			spaces = []space{{}}
		}
		var scopes []driver.Scope
		for _, s := range spaces {
			scopes = append(scopes, filter.scope(s))
		}
		for change, err := range c.watchInto(ctx, scopes, newObjectCache(locateObject, filter), nil) {
			if !yield(change, err) {
				return
			}
		}
	}
}

// watchQueues is like Watch, but reports each queue in scope as a separate object, whatever its recipe. It updates status, and
// stops it at the end.
func (c *Client) watchQueues(ctx context.Context, scope driver.Scope, status *watchStatus) iter.Seq2[Change, error] {
	return c.watchInto(ctx, []driver.Scope{scope}, newObjectCache(locateQueue, Filter{}), status)
}

// watchInto feeds a watch of scopes into cache, and yields the resulting changes. status may be nil.
func (c *Client) watchInto(ctx context.Context, scopes []driver.Scope, cache *objectCache, status *watchStatus) iter.Seq2[Change, error] {
	return func(yield func(Change, error) bool) {
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()
		defer context.AfterFunc(c.ctx, cancel)()

		ended, sink := make(chan error, 1), cache.apply
		if status != nil {
			sink = status.track(sink)
			defer status.stop()
		}
		watch := func(ctx context.Context, scope driver.Scope, sink func(driver.Event)) error {
			return c.readerFor(cache.filter, scope).Watch(ctx, scope, sink)
		}
		if !c.spawn(func() { ended <- watchloop.Merge(ctx, scopes, watch, sink) }) {
			yield(Change{}, ErrClosed)
			return
		}
		var postponed <-chan time.Time
		for {
			select {
			case <-cache.wake:
			case <-postponed:
			case err := <-ended:
				switch {
				case c.ctx.Err() != nil:
					yield(Change{}, ErrClosed)
				case ctx.Err() == nil || errors.Is(err, driver.ErrDenied):
					yield(Change{}, fmt.Errorf("watch: %w", mapError(err)))
				}
				return
			}
			changes, wait := cache.drain(time.Now())
			postponed = nil
			if wait > 0 {
				postponed = time.After(wait)
			}
			for _, change := range changes {
				if !yield(change, nil) {
					return
				}
			}
		}
	}
}

// An objectCache holds the objects that a watch has reported, and decouples the driver from the consumer. The
// driver applies events, and the consumer drains the changes since its last call.
type objectCache struct {
	wake       chan struct{} // signaled when there are changes to drain
	locate     locator
	filter     Filter
	keepSource bool // see lockModel.keepSource

	mu     sync.Mutex
	live   map[objectKey]*cacheEntry
	next   map[objectKey]*cacheEntry // replaces live at Synced; nil except between Reset and Synced
	dirty  []objectKey               // the objects to report, without duplicates
	synced bool                      // WatchSynced is pending
	lost   error                     // WatchLost is pending
}

// A cacheEntry is one object in an objectCache.
type cacheEntry struct {
	model
	reported  Kind      // the kind last reported; "" if the object was not reported or was gone
	dirty     bool      // the object is in objectCache.dirty
	notBefore time.Time // the earliest time of the next report; see queueModel.reportDelay
}

func newObjectCache(locate locator, filter Filter) *objectCache {
	return &objectCache{
		wake: make(chan struct{}, 1), locate: locate, filter: filter,
		live: map[objectKey]*cacheEntry{},
	}
}

func (c *objectCache) apply(ev driver.Event) {
	c.mu.Lock()
	defer c.mu.Unlock()
	switch ev.Type {
	case driver.Reset:
		c.next = make(map[objectKey]*cacheEntry, len(c.live))
	case driver.Put, driver.Delete:
		c.applyChange(ev)
	case driver.Synced:
		c.finishResync()
		c.synced, c.lost = true, nil
	case driver.Lost:
		c.synced, c.lost = false, ev.Err
	}
	if c.synced || c.lost != nil || len(c.dirty) > 0 {
		select {
		case c.wake <- struct{}{}:
		default:
		}
	}
}

// applyChange handles a Put or Delete event. The caller must hold c.mu.
func (c *objectCache) applyChange(ev driver.Event) {
	q := ev.Entry.Queue
	key, part, ok := c.locate(q)
	if !ok {
		return
	}
	objects := c.live
	if c.next != nil {
		objects = c.next
	}
	e := objects[key]
	if e == nil {
		e = &cacheEntry{model: key.family.newModel()}
		if lock, ok := e.model.(*lockModel); ok {
			lock.keepSource = lock.keepSource || c.keepSource
		}
		objects[key] = e
	}
	if ev.Type == driver.Put {
		e.put(ev.Entry, part)
	} else {
		e.remove(q, part, ev.Entry.ID)
	}
	if c.next == nil { // a live change rather than part of a snapshot
		if lock, ok := e.model.(*lockModel); ok {
			lock.updateHolders(time.Now())
		}
		if !e.dirty {
			e.dirty, c.dirty = true, append(c.dirty, key)
		}
	}
}

// finishResync replaces the live objects with those received since Reset. Entries that still hold a lock keep their
// observed grant times. The caller must hold c.mu.
func (c *objectCache) finishResync() {
	if c.next == nil {
		return
	}
	for key, old := range c.live {
		e := c.next[key]
		if e == nil { // removed during the resync
			e = &cacheEntry{model: key.family.newModel()}
			c.next[key] = e
		}
		e.reported = old.reported
		if lock, ok := e.model.(*lockModel); ok {
			lock.inherit(old.model)
		}
	}
	c.dirty = make([]objectKey, 0, len(c.next))
	for key, e := range c.next {
		e.dirty, c.dirty = true, append(c.dirty, key)
		if lock, ok := e.model.(*lockModel); ok {
			lock.updateHolders(time.Time{})
		}
	}
	c.live, c.next = c.next, nil
}

// drain returns and clears the pending changes, with the objects in sorted order. If it postpones any, wait is the time
// until the first of them is due.
func (c *objectCache) drain(now time.Time) (changes []Change, wait time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	changes = make([]Change, 0, len(c.dirty)+1)
	var postponed []objectKey
	for _, key := range c.dirty {
		e := c.live[key]
		if left := e.notBefore.Sub(now); left > 0 && !c.synced && c.lost == nil {
			postponed, wait = append(postponed, key), min(left, cmp.Or(wait, left))
			continue
		}
		if queue, ok := e.model.(*queueModel); ok {
			e.notBefore = now.Add(queue.reportDelay())
		}
		if o, ok := c.report(key); ok {
			changes = append(changes, Change{Kind: ObjectChanged, Object: o})
		}
	}
	slices.SortFunc(changes, func(a, b Change) int { return compareObjects(a.Object, b.Object) })
	c.dirty = postponed
	if c.synced {
		changes = append(changes, Change{Kind: WatchSynced})
	}
	if c.lost != nil {
		changes = append(changes, Change{Kind: WatchLost, Err: mapError(c.lost)})
	}
	c.synced, c.lost = false, nil
	return changes, wait
}

// report returns the current state of an object and marks it as reported. ok is false if the filter excludes the
// object and it was not reported before. The caller must hold c.mu.
func (c *objectCache) report(key objectKey) (o Object, ok bool) {
	e := c.live[key]
	before := e.reported
	e.reported, e.dirty = "", false
	o = e.snapshot(key.name)
	if e.empty() {
		delete(c.live, key)
	}
	if o.Gone() {
		o.Kind = cmp.Or(before, o.Kind)
	}
	switch {
	case !c.filter.matches(o):
		return Object{Kind: before, Name: key.name}, before != ""
	case !o.Gone():
		e.reported = o.Kind
	}
	return o, true
}

// objects returns the existing objects that match the filter, in sorted order. It does not lock c.mu, so it is only
// for a cache that was filled from a listing.
func (c *objectCache) objects() []Object {
	objects := []Object{}
	for key, e := range c.live {
		if o := e.snapshot(key.name); c.filter.matches(o) && !o.Gone() {
			objects = append(objects, o)
		}
	}
	slices.SortFunc(objects, compareObjects)
	return objects
}

func compareObjects(a, b Object) int {
	return cmp.Or(cmp.Compare(a.Name, b.Name), cmp.Compare(a.Kind, b.Kind))
}
