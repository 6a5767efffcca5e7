package zk

import (
	"cmp"
	"path"
	"slices"
	"strings"
	"time"

	gozk "github.com/go-zookeeper/zk"

	"github.com/lockctl/lockctl/recipes/driver"
)

// A treeCache tracks which entries a treeWatcher has reported, and which it must read or report next. It keeps a value
// only until the sink has received it. The cost of an event does not depend on the size of the cache.
type treeCache struct {
	store      *store
	prefix     string // the store's root and a slash
	namePrefix string // how the node of every queue in scope begins
	scope      driver.Scope
	sink       func(driver.Event)

	synced    bool                  // the sink has received the initial state
	queues    map[string]*treeQueue // by path
	dirty     []*treeQueue          // queues for the next flush
	deferred  []deferral            // in order of due time; see driver.Scope.Coalesce
	lastEvent time.Time             // when a register's value last changed
}

// A treeQueue is the cached state of one queue.
type treeQueue struct {
	queue    driver.Queue
	dir      string
	nodes    map[string]*treeNode // by name
	created  int                  // a lower bound of the number of children ever created; see missed.go
	pending  []*treeNode          // nodes with changes that the sink has not received
	dirty    bool                 // the queue is in treeCache.dirty or in a running flush
	deferred bool                 // the queue's changes wait in treeCache.deferred
	replaced bool                 // a register's value was deleted since the last request, so the next value's event may be in flight
}

// A treeNode is the cached state of one entry.
type treeNode struct {
	name     string
	unsent   *driver.Entry // the entry, if the sink has not received this version
	revision uint64        // revision and version are from the last read, or 0
	version  uint64
	sent     bool // the sink has received some version
	pending  bool // the node is in treeQueue.pending
	stale    bool // an event has arrived since the last read request
	gone     bool
	released bool // an event has reported the marker of a release
	lost     bool // an event has reported the deletion, without the marker that the name announces
}

// A deferral is a replaced register that is read at the due time, unless it is deleted first.
type deferral struct {
	queue *treeQueue
	due   time.Time
}

func newTreeCache(s *store, scope driver.Scope, sink func(driver.Event)) *treeCache {
	c := &treeCache{store: s, prefix: s.opts.Root + "/", scope: scope, sink: sink, queues: map[string]*treeQueue{}}
	if strings.Trim(scope.Name, ".") != "" { // a name of only dots is escaped differently from its extensions
		c.namePrefix = driver.Escape(scope.Name)
	}
	return c
}

// mayContain reports false for most paths that are out of scope. Unlike the other methods, it is safe for concurrent
// use.
func (c *treeCache) mayContain(node string) bool {
	space, rest, _ := strings.Cut(strings.TrimPrefix(node, c.prefix), "/")
	if inGroup, ok := strings.CutPrefix(rest, groupsNode+"/"); ok {
		_, rest, _ = strings.Cut(inGroup, "/")
	}
	return (c.scope.Space == "" || space == c.scope.Space) && strings.HasPrefix(rest, c.namePrefix)
}

// parseDir returns the queue at dir. It reports false if dir is not the path of a queue in scope.
func (c *treeCache) parseDir(dir string) (driver.Queue, bool) {
	below, ok := strings.CutPrefix(dir, c.prefix)
	space, _, nested := strings.Cut(below, "/")
	if !ok || !nested {
		return driver.Queue{}, false
	}
	f, element := folder{space, path.Dir(dir)}, path.Base(dir)
	queues := c.store.queuesIn(f, []string{element}, c.scope)
	if len(queues) == 0 {
		return driver.Queue{}, false
	}
	return queues[0].Queue, true
}

// queueFor returns the queue at dir, adding it if necessary. It returns nil unless name is an entry of a queue in scope.
func (c *treeCache) queueFor(dir, name string) *treeQueue {
	q := c.queues[dir]
	if q != nil {
		if _, ours := parseSequence(name, q.queue.IsRegister()); !ours {
			return nil
		}
		return q
	}
	queue, inScope := c.parseDir(dir)
	if _, ours := parseSequence(name, queue.IsRegister()); !ours || !inScope {
		return nil
	}
	q = &treeQueue{queue: queue, dir: dir, nodes: map[string]*treeNode{}}
	c.queues[dir] = q
	return q
}

// apply records an event.
func (c *treeCache) apply(ev nodeEvent, now time.Time) {
	end := strings.LastIndexByte(ev.path, '/')
	if end < 0 {
		return
	}
	dir, name := ev.path[:end], ev.path[end+1:]
	if ev.kind == gozk.EventNodeDeleted {
		if q := c.queues[dir]; q != nil {
			c.applyDelete(q, name, now)
		}
		return
	}
	q := c.queueFor(dir, name)
	if q != nil && ev.kind == gozk.EventNodeCreated {
		q.created = createdUpTo(name)
	}
	switch {
	case q == nil:
	case q.queue.IsRegister():
		c.lastEvent = now
		c.markStale(q, name)
	case !c.scope.PresenceOnly:
		c.markStale(q, name)
	case ev.kind == gozk.EventNodeCreated:
		n := q.node(name)
		n.gone = false
		if !n.sent {
			n.unsent = &driver.Entry{Queue: q.queue, ID: name}
		}
		c.markPending(q, n)
	}
}

func (c *treeCache) applyDelete(q *treeQueue, name string, now time.Time) {
	if entry, isMarker := strings.CutSuffix(name, releasedSuffix); isMarker && q.nodes[entry] != nil {
		q.nodes[entry].released = true
		q.created++
		return
	}
	register := q.queue.IsRegister()
	if n := q.nodes[name]; n != nil {
		n.lost = !n.released && marksRelease(name)
		if register && !q.dirty && !q.deferred && now.Sub(c.lastEvent) < c.scope.Coalesce {
			q.deferred = true
			c.deferred = append(c.deferred, deferral{q, now.Add(c.scope.Coalesce)})
		}
		c.markGone(q, n)
	} else if register && name == presentNode { // the register was deleted, so no next value is in flight
		q.replaced = false
		c.markDirty(q)
	}
}

// reconcile marks a queue's entries as stale if they are listed but not cached, or cached but not listed. Only a read
// can settle the difference, because the cache may have applied events that are newer than the listing.
func (c *treeCache) reconcile(dir string, names []string) {
	listed := make(map[string]bool, len(names))
	for _, name := range names {
		listed[name] = true
		q := c.queueFor(dir, name)
		if q == nil {
			continue
		}
		q.created = max(q.created, createdUpTo(name))
		if q.nodes[name] == nil {
			c.markStale(q, name)
		}
	}
	if q := c.queues[dir]; q != nil {
		for name, n := range q.nodes {
			if !listed[name] && !n.gone {
				c.markStale(q, name)
			}
		}
	}
}

// node returns the named node, adding it if necessary.
func (q *treeQueue) node(name string) *treeNode {
	n := q.nodes[name]
	if n == nil {
		n = &treeNode{name: name}
		q.nodes[name] = n
	}
	return n
}

// setEntry records the result of a read.
func (n *treeNode) setEntry(e driver.Entry) {
	if e.Version != n.version {
		n.unsent, n.revision, n.version = &e, e.Revision, e.Version
	}
}

// markStale schedules an entry to be read.
func (c *treeCache) markStale(q *treeQueue, name string) {
	n := q.node(name)
	n.stale, n.gone = true, false
	c.markPending(q, n)
}

func (c *treeCache) markGone(q *treeQueue, n *treeNode) {
	n.stale, n.gone = false, true
	q.replaced = q.queue.IsRegister()
	c.markPending(q, n)
}

// markPending schedules an entry to be sent to the sink.
func (c *treeCache) markPending(q *treeQueue, n *treeNode) {
	if !n.pending {
		n.pending = true
		q.pending = append(q.pending, n)
	}
	if !q.deferred {
		c.markDirty(q)
	}
}

// markDirty adds a queue to the next flush.
func (c *treeCache) markDirty(q *treeQueue) {
	q.deferred = false
	if !q.dirty {
		q.dirty = true
		c.dirty = append(c.dirty, q)
	}
}

// nextFlush returns the time until a flush has work to do. It reports false if there is none.
func (c *treeCache) nextFlush(now time.Time) (time.Duration, bool) {
	for len(c.deferred) > 0 && !c.deferred[0].queue.deferred {
		c.deferred = c.deferred[1:]
	}
	switch {
	case len(c.dirty) > 0:
		return 0, true
	case len(c.deferred) > 0:
		return c.deferred[0].due.Sub(now), true
	}
	return 0, false
}

// takeDirty returns the queues to flush, each of which the caller must emit. If a deferred queue is due, or a request
// is needed anyway, the result includes all deferred queues.
func (c *treeCache) takeDirty(now time.Time) []*treeQueue {
	due := slices.ContainsFunc(c.dirty, (*treeQueue).needsRequest)
	if i := slices.IndexFunc(c.deferred, func(d deferral) bool { return d.queue.deferred }); i >= 0 {
		due = due || !now.Before(c.deferred[i].due)
	}
	if due {
		for _, d := range c.deferred {
			if d.queue.deferred {
				c.markDirty(d.queue)
			}
		}
		c.deferred = nil
	}
	dirty := c.dirty
	c.dirty = nil
	return dirty
}

// needsRequest reports whether the queue's current state is unknown until the next reply.
func (q *treeQueue) needsRequest() bool {
	return q.replaced || slices.ContainsFunc(q.pending, func(n *treeNode) bool { return n.stale })
}

// hasUnsentQueue reports whether the sink has received no entry of some queue, because its entries were replaced faster
// than they could be read.
func (c *treeCache) hasUnsentQueue() bool {
	return slices.ContainsFunc(c.dirty, func(q *treeQueue) bool {
		for _, n := range q.nodes {
			if n.sent {
				return false
			}
		}
		return true
	})
}

// emit sends a queue's pending changes to the sink.
func (c *treeCache) emit(q *treeQueue) {
	pending, last := q.pending, q.lastValue()
	q.pending, q.dirty = nil, false
	slices.SortStableFunc(pending, func(a, b *treeNode) int { return cmp.Compare(a.revision, b.revision) })
	for _, n := range pending {
		n.pending = false
		if n.stale || n == last && n.gone {
			c.markPending(q, n)
		}
		if n.unsent != nil && (!n.gone || n == last) {
			n.sent = true
			c.sink(driver.Event{Type: driver.Put, Entry: *n.unsent})
		}
		n.unsent = nil
	}
	for _, n := range pending {
		if !n.gone || n == last {
			continue
		}
		delete(q.nodes, n.name)
		if n.sent {
			c.sink(driver.Event{
				Type: driver.Delete, Entry: driver.Entry{Queue: q.queue, ID: n.name}, Released: n.released,
				SessionOver: n.lost && c.synced, // before Synced, it would refer to the previous snapshot
			})
		}
	}
	if len(q.nodes) == 0 {
		delete(c.queues, q.dir)
	}
}

// lastValue returns the newest value of a register that is being replaced, or nil. That value remains visible until the
// next one has been read.
func (q *treeQueue) lastValue() (last *treeNode) {
	if !q.queue.IsRegister() || !q.needsRequest() {
		return nil
	}
	for _, n := range q.nodes {
		if n.version != 0 && (last == nil || n.revision > last.revision) {
			last = n
		}
	}
	return last
}
