package zk

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	gozk "github.com/go-zookeeper/zk"

	"github.com/lockctl/lockctl/internal/concurrency/retry"
	"github.com/lockctl/lockctl/zk/internal/wire"
)

const (
	// connCheckInterval is how often sessions and watchers check locally for a disconnect or reconnect. go-zookeeper
	// restores watches after a reconnect, but if another reply arrives first, it claims to have seen everything up to
	// that reply's zxid. The server then never reports the changes that happened while the client was disconnected.
	connCheckInterval = 250 * time.Millisecond
	// recheckInterval is how often a user's connection, whose reconnects can go undetected, polls for missed changes.
	recheckInterval = 30 * time.Second
	// watchLinger is how long an unused watch remains for the next wait to reuse. It is removed within twice that time.
	watchLinger = time.Second
)

// recheck returns a channel that receives after recheckInterval on a user's connection. With Dial, it returns nil.
func (z *zkSession) recheck() <-chan time.Time {
	if z.conn.transport != nil {
		return nil
	}
	return time.After(recheckInterval)
}

type watchKind int

const (
	watchData     watchKind = iota // fires when the node is written or deleted
	watchChildren                  // fires when the node's children change or the node is deleted
	watchExists                    // fires when the node is created
)

type watchKey struct {
	kind watchKind
	path string
}

// A watch is a one-shot ZooKeeper watch, with the state of its node at the time it was set.
type watch struct {
	key    watchKey
	ready  chan struct{} // closed when the fields below are set
	err    error
	data   []byte   // for watchData
	names  []string // for watchChildren
	exists bool     // for watchExists
	stat   *gozk.Stat

	deleted atomic.Bool // the watch fired because the node was deleted

	pipeline *wire.Pipeline // the one that set the watch, or nil for go-zookeeper
	users    atomic.Int32   // see use
	touched  atomic.Bool    // the watch was requested or released since the last call of removeUnused

	ctx  context.Context // see fired
	fire context.CancelFunc
}

func newWatch(key watchKey) *watch {
	w := &watch{key: key, ready: make(chan struct{})}
	w.ctx, w.fire = context.WithCancel(context.Background())
	return w
}

// timerWatch returns a watch that belongs to no node, and fires after d.
func timerWatch(d time.Duration) *watch {
	w := newWatch(watchKey{})
	time.AfterFunc(d, w.fire)
	return w
}

// fired returns a channel that is closed when the watch fires or may have missed an event, or when the session ends.
func (w *watch) fired() <-chan struct{} { return w.ctx.Done() }

// use keeps the watch from being removed until release is called. Removal fires a watch, so a caller that is late merely wakes up early.
func (w *watch) use() (release func()) {
	w.users.Add(1)
	return func() {
		w.touched.Store(true)
		w.users.Add(-1)
	}
}

// wait reports whether the watch fires before ctx is done, or timeout or wake receives. Those channels may be nil.
func (w *watch) wait(ctx context.Context, timeout <-chan time.Time, wake <-chan struct{}) bool {
	defer w.use()()
	select {
	case <-w.fired():
		return true
	case <-timeout:
	case <-wake:
	case <-ctx.Done():
	}
	return false
}

// A watchSet holds the watches of a ZooKeeper session, each of which is shared by all callers. go-zookeeper can't remove a
// watch, so one that it has set is kept until it fires.
type watchSet struct {
	zk      *zkSession
	refused func(path string, err error) // receives the error of each failed request, or is nil

	mu     sync.Mutex
	active map[watchKey]*watch
}

// set returns an established watch. fresh reports whether this call created the watch; otherwise, its node state can be
// older than the call. A failed request leaves no watch behind.
func (ws *watchSet) set(ctx context.Context, kind watchKind, path string) (set *watch, fresh bool, err error) {
	key := watchKey{kind, path}
	ws.mu.Lock()
	w := ws.active[key]
	if fresh = w == nil; fresh {
		w = newWatch(key)
		if ws.active == nil {
			ws.active = map[watchKey]*watch{}
		}
		ws.active[key] = w
	}
	w.touched.Store(true)
	ws.mu.Unlock()

	if fresh {
		ws.start(w)
	}
	if err := ws.zk.await(ctx, w.ready); err != nil {
		return nil, fresh, err
	}
	if w.err != nil && ws.refused != nil {
		ws.refused(path, w.err)
	}
	return w, fresh, opError("watch", path, w.err)
}

// start sends the request that sets w, without waiting for the reply.
func (ws *watchSet) start(w *watch) {
	conn := ws.zk.conn
	w.pipeline = conn.pipeline()
	if w.pipeline != nil {
		w.pipeline.Send(&conn.calls, ws.pipelineRequest(w))
	} else if !conn.calls.Go(func() { ws.run(w) }) {
		ws.markReady(w, gozk.ErrClosing)
	}
}

// pipelineRequest returns a request that sets w. Unlike run, it needs no goroutine.
func (ws *watchSet) pipelineRequest(w *watch) *wire.Request {
	onFire := func(deleted bool) {
		w.deleted.Store(deleted)
		ws.drop(w)
	}
	switch w.key.kind {
	case watchChildren:
		return wire.WatchChildren(w.key.path, func(list wire.Listing, err error) {
			w.names, w.stat = list.Names, list.Stat
			ws.markReady(w, err)
		}, onFire)
	case watchExists:
		return wire.WatchExists(w.key.path, func(stat *gozk.Stat, err error) {
			w.exists, w.stat = err == nil, stat
			ws.markReady(w, ignoreNoNode(err))
		}, onFire)
	default:
		return wire.Watch(w.key.path, func(n wire.Node, err error) {
			w.data, w.stat = n.Data, n.Stat
			ws.markReady(w, err)
		}, onFire)
	}
}

// markReady records the result of the request that sets w.
func (ws *watchSet) markReady(w *watch, err error) {
	w.err = ws.zk.checkReply(err)
	if w.err != nil {
		ws.drop(w) // before closing ready, so that a caller that retries gets a new watch
	}
	close(w.ready)
}

// run sets a watch through go-zookeeper, and waits for it to fire.
func (ws *watchSet) run(w *watch) {
	events, err := ws.request(w)
	ws.markReady(w, err)
	if w.err != nil {
		return
	}
	select {
	case ev := <-events:
		w.deleted.Store(ev.Type == gozk.EventNodeDeleted)
	case <-w.ctx.Done():
	case <-ws.zk.ctx.Done():
	}
	ws.drop(w)
}

// drop removes w from the set and then fires it, so that a caller that wakes up gets a new watch.
func (ws *watchSet) drop(w *watch) {
	ws.mu.Lock()
	if ws.active[w.key] == w {
		delete(ws.active, w.key)
	}
	ws.mu.Unlock()
	w.fire()
}

// removeUnused removes the watches that have had no user since its last call, here and on the server. Their nodes may never change.
func (ws *watchSet) removeUnused() {
	var unused []*watch
	ws.mu.Lock()
	for key, w := range ws.active {
		select {
		case <-w.ready:
			if w.pipeline != nil && w.users.Load() == 0 && !w.touched.Swap(false) {
				delete(ws.active, key)
				unused = append(unused, w)
			}
		default:
		}
	}
	ws.mu.Unlock()
	for batch := range slices.Chunk(unused, maxConcurrentReads) { // a large backlog would delay renewals
		var done <-chan struct{}
		for _, w := range batch {
			w.fire()
			done = w.pipeline.Send(&ws.zk.conn.calls, wire.Unwatch(w.key.path, w.key.kind == watchChildren))
		}
		if ws.zk.await(ws.zk.ctx, done) != nil {
			return
		}
	}
}

// keepRemovingUnused calls removeUnused until the session ends.
func (ws *watchSet) keepRemovingUnused() {
	for retry.Sleep(ws.zk.ctx, watchLinger) == nil {
		ws.removeUnused()
	}
}

// fireAll drops all watches. It is called after a reconnect (see connCheckInterval) and when the session ends.
func (ws *watchSet) fireAll() {
	ws.mu.Lock()
	active := ws.active
	ws.active = nil
	ws.mu.Unlock()
	for _, w := range active {
		w.fire()
	}
}

func (ws *watchSet) request(w *watch) (events <-chan gozk.Event, err error) {
	lib := ws.zk.conn.lib
	switch w.key.kind {
	case watchData:
		w.data, w.stat, events, err = lib.GetW(w.key.path)
	case watchChildren:
		w.names, w.stat, events, err = lib.ChildrenW(w.key.path)
	case watchExists:
		w.exists, w.stat, events, err = lib.ExistsW(w.key.path)
	}
	return events, err
}

// children lists a node's children, and returns a watch that fires when they change.
func (ws *watchSet) children(ctx context.Context, path string) ([]string, *watch, error) {
	w, fresh, err := ws.set(ctx, watchChildren, path)
	if err != nil {
		return nil, nil, err
	}
	if fresh {
		return w.names, w, nil
	}
	list, err := ws.zk.children(ctx, path) // the watch is already set, so no change is missed
	return list.Names, w, err
}

// entry reads a node, and returns a watch that fires when the node is written or deleted.
//
// The watch of a register does not keep the value, which can be large and which no waiter reads.
func (ws *watchSet) entry(ctx context.Context, path string, register bool) (wire.Node, *watch, error) {
	w, fresh, err := ws.set(ctx, watchData, path)
	if err != nil {
		return wire.Node{}, nil, err
	}
	if fresh {
		n := wire.Node{Data: w.data, Stat: w.stat}
		if register {
			w.data = nil
		}
		return n, w, nil
	}
	n, err := ws.zk.get(ctx, path) // the watch is already set, so no change is missed
	return n, w, err
}
