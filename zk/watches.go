package zk

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	gozk "github.com/go-zookeeper/zk"
)

const (
	// lookEvery is how often a session and a watch of queues look, without asking anybody,
	// whether the connection stands, and is the one that it was. The library sets watches
	// again on another one; but if some answer comes in there first, it says that it
	// has seen all up to that, and what changed during the break is never told.
	lookEvery = 250 * time.Millisecond
	// recheckEvery is how often the service is asked for what a watch may have missed, on a
	// user's connection: that does not show a break that is over.
	recheckEvery = 30 * time.Second
)

// recheck receives when what is waited for is to be looked at again, see recheckEvery.
func (z *zkSession) recheck() <-chan time.Time {
	if z.conn.dialer != nil {
		return nil
	}
	return time.After(recheckEvery)
}

// A watchKind says what a watch waits for.
type watchKind int

const (
	watchData     watchKind = iota // a change of the node's data, or its end
	watchChildren                  // a change of the node's children, or its end
	watchExists                    // that the node is made
)

type watchKey struct {
	kind watchKind
	path string
}

// A watch is one that the server holds for this session until it fires.
type watch struct {
	key      watchKey
	ready    chan struct{} // closed when the fields below are set
	err      error
	data     []byte   // for watchData, as it was when the watch was set
	names    []string // for watchChildren, likewise
	existing bool     // for watchExists, likewise
	stat     *gozk.Stat

	deleted atomic.Bool // it fired because the node is gone

	over context.Context // ends when it fired, is in doubt, or the session is over
	fire context.CancelFunc
}

func newWatch(key watchKey) *watch {
	w := &watch{key: key, ready: make(chan struct{})}
	w.over, w.fire = context.WithCancel(context.Background())
	return w
}

// fired is closed when the watch fired, is in doubt, or the session is over.
func (w *watch) fired() <-chan struct{} { return w.over.Done() }

// watches are those of a ZooKeeper session. There is no request to remove one, so each
// is kept until it fires and serves everybody who wants the same in the
// meantime: a wait that was given up leaves a watch that the next wait takes.
type watches struct {
	zk *zkSession

	mu   sync.Mutex
	live map[watchKey]*watch
}

// set returns a watch that is set. fresh says that it was set by this call, so
// that its fields are no older than that. An error is that of the request which
// was to set it, and leaves no watch.
func (ws *watches) set(ctx context.Context, kind watchKind, path string) (set *watch, fresh bool, err error) {
	key := watchKey{kind, path}
	ws.mu.Lock()
	w := ws.live[key]
	if fresh = w == nil; fresh {
		w = newWatch(key)
		if ws.live == nil {
			ws.live = map[watchKey]*watch{}
		}
		ws.live[key] = w
	}
	ws.mu.Unlock()

	if fresh {
		ws.begin(w)
	}
	if err := ws.zk.await(ctx, w.ready); err != nil {
		return nil, fresh, err
	}
	return w, fresh, at("watch", path, w.err)
}

// begin has a watch set.
func (ws *watches) begin(w *watch) {
	conn := ws.zk.conn
	if p := conn.dialer.pipeline(); p != nil && w.key.kind == watchData {
		p.send(&conn.calls, ws.exchange(w))
	} else if !conn.calls.Go(func() { ws.run(w) }) {
		ws.answered(w, gozk.ErrClosing)
	}
}

// exchange sets a watch on a node's data by a pipeline, where it needs no goroutine.
func (ws *watches) exchange(w *watch) *exchange {
	e := &exchange{op: opGetData, body: append(appendString(nil, w.key.path), 1)}
	e.watch = &dataWatch{
		path: w.key.path,
		answered: func() {
			n, err := result(e, (*fields).node)
			w.data, w.stat = n.data, n.stat
			ws.answered(w, err)
		},
		fired: func(deleted bool) {
			w.deleted.Store(deleted)
			ws.drop(w)
		},
	}
	return e
}

// answered notes how the request for a watch has ended.
func (ws *watches) answered(w *watch, err error) {
	if w.err = ws.zk.check(err); w.err != nil {
		ws.drop(w) // first, so that whoever learns of the error and tries again gets a new one
	}
	close(w.ready)
}

// run sets a watch by the library, and waits for it.
func (ws *watches) run(w *watch) {
	events, err := ws.request(w)
	if ws.answered(w, err); w.err != nil {
		return
	}
	select {
	case ev := <-events:
		w.deleted.Store(ev.Type == gozk.EventNodeDeleted)
	case <-w.over.Done():
	case <-ws.zk.ctx.Done():
	}
	ws.drop(w)
}

// drop fires a watch. Whoever is woken by that and looks again gets a new one.
func (ws *watches) drop(w *watch) {
	ws.mu.Lock()
	if ws.live[w.key] == w {
		delete(ws.live, w.key)
	}
	ws.mu.Unlock()
	w.fire()
}

// doubt fires all watches: there is another connection, on which they may have missed
// something, see lookEvery; or the session is over.
func (ws *watches) doubt() {
	ws.mu.Lock()
	live := ws.live
	ws.live = nil
	ws.mu.Unlock()
	for _, w := range live {
		w.fire()
	}
}

func (ws *watches) request(w *watch) (events <-chan gozk.Event, err error) {
	lib := ws.zk.conn.lib
	switch w.key.kind {
	case watchData:
		w.data, w.stat, events, err = lib.GetW(w.key.path)
	case watchChildren:
		w.names, w.stat, events, err = lib.ChildrenW(w.key.path)
	case watchExists:
		w.existing, w.stat, events, err = lib.ExistsW(w.key.path)
	}
	return events, err
}

// children lists the children of a node and returns a channel that is closed
// when they are others than those.
func (ws *watches) children(ctx context.Context, path string) ([]string, <-chan struct{}, error) {
	w, fresh, err := ws.set(ctx, watchChildren, path)
	if err != nil {
		return nil, nil, err
	}
	if fresh {
		return w.names, w.fired(), nil
	}
	list, err := ws.zk.children(ctx, path) // after the watch was set, so it misses nothing
	return list.names, w.fired(), err
}

// entry reads a node and returns the watch that fires when its data are others
// than those, or it is gone.
func (ws *watches) entry(ctx context.Context, path string) (node, *watch, error) {
	w, fresh, err := ws.set(ctx, watchData, path)
	if err != nil {
		return node{}, nil, err
	}
	if fresh {
		return node{w.data, w.stat}, w, nil
	}
	n, err := ws.zk.get(ctx, path) // after the watch was set, so it misses nothing
	return n, w, err
}
