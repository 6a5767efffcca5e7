package zk

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	gozk "github.com/go-zookeeper/zk"

	"github.com/lockctl/lockctl/zk/internal/wire"
)

const (
	// connCheckInterval is how often sessions and watchers check locally for a disconnect or reconnect. go-zookeeper
	// restores watches after a reconnect, but if another reply arrives first, it claims to have seen everything up to
	// that reply's zxid. The server then never reports the changes that happened while the client was disconnected.
	connCheckInterval = 250 * time.Millisecond
	// recheckInterval is how often a user's connection, whose reconnects can go undetected, polls for missed changes.
	recheckInterval = 30 * time.Second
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

	ctx  context.Context // see fired
	fire context.CancelFunc
}

func newWatch(key watchKey) *watch {
	w := &watch{key: key, ready: make(chan struct{})}
	w.ctx, w.fire = context.WithCancel(context.Background())
	return w
}

// fired returns a channel that is closed when the watch fires or may have missed an event, or when the session ends.
func (w *watch) fired() <-chan struct{} { return w.ctx.Done() }

// A watchSet holds the watches of a ZooKeeper session. go-zookeeper can't remove a watch, so each one is kept until it
// fires and is shared by all callers. A canceled wait leaves its watch for the next wait to reuse.
type watchSet struct {
	zk *zkSession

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
	ws.mu.Unlock()

	if fresh {
		ws.start(w)
	}
	if err := ws.zk.await(ctx, w.ready); err != nil {
		return nil, fresh, err
	}
	return w, fresh, opError("watch", path, w.err)
}

// start sends the request that sets w, without waiting for the reply.
func (ws *watchSet) start(w *watch) {
	conn := ws.zk.conn
	if p := conn.pipeline(); p != nil && w.key.kind == watchData {
		p.Send(&conn.calls, ws.pipelineRequest(w))
	} else if !conn.calls.Go(func() { ws.run(w) }) {
		ws.markReady(w, gozk.ErrClosing)
	}
}

// pipelineRequest returns a request that sets the data watch w. Unlike run, it needs no goroutine.
func (ws *watchSet) pipelineRequest(w *watch) *wire.Request {
	onReply := func(n wire.Node, err error) {
		w.data, w.stat = n.Data, n.Stat
		ws.markReady(w, err)
	}
	return wire.Watch(w.key.path, onReply, func(deleted bool) {
		w.deleted.Store(deleted)
		ws.drop(w)
	})
}

// markReady records the result of the request that sets w.
func (ws *watchSet) markReady(w *watch, err error) {
	if w.err = ws.zk.checkReply(err); w.err != nil {
		ws.drop(w) // before closing ready, so that a caller that retries gets a new watch
	}
	close(w.ready)
}

// run sets a watch through go-zookeeper, and waits for it to fire.
func (ws *watchSet) run(w *watch) {
	events, err := ws.request(w)
	if ws.markReady(w, err); w.err != nil {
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

// children lists a node's children, and returns a channel that is closed when they change.
func (ws *watchSet) children(ctx context.Context, path string) ([]string, <-chan struct{}, error) {
	w, fresh, err := ws.set(ctx, watchChildren, path)
	if err != nil {
		return nil, nil, err
	}
	if fresh {
		return w.names, w.fired(), nil
	}
	list, err := ws.zk.children(ctx, path) // the watch is already set, so no change is missed
	return list.Names, w.fired(), err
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
