package zk

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	gozk "github.com/go-zookeeper/zk"

	"github.com/lockctl/lockctl/internal/concurrency/retry"
	"github.com/lockctl/lockctl/recipes/driver"
)

const (
	// listDelayPerNode extends the delay between listings of a space for each node in it.
	listDelayPerNode = 5 * time.Microsecond
	// deniedRetryInterval is the delay before an unreadable node is tried again.
	deniedRetryInterval = 5 * time.Second
	// existsWatchDelay postpones the watch on a missing queue on a user's connection, where it can't be removed. A caller such as
	// Barrier.Wait stops watching once it knows that the queue is missing.
	existsWatchDelay = 100 * time.Millisecond
)

var errDisconnected = errors.New("disconnected")

// A nodeWatcher reports the queues in scope, until the connection breaks, by watching individual nodes: the root for
// new spaces, each space for new queues, each queue for its entries, and each entry for its value. An entry is reread
// only when its watch fires. Workers list and read nodes. Only the caller's goroutine updates the state and calls sink.
type nodeWatcher struct {
	store *store
	zk    *zkSession
	dials int // the session's dial count at the start
	scope driver.Scope
	sink  func(driver.Event)

	lists   chan spaceList   // from the workers on the root and on spaces
	updates chan queueUpdate // from the workers on queues
	failed  chan error
	workers sync.WaitGroup

	spaces  map[string]*spaceState // by name; "" is the root
	queues  map[string]*queueState // by path
	pending int                    // workers that have not sent their first report
	synced  bool

	arrivals []*arrival // oldest first
}

// A spaceList is a listing of the root or of a space.
type spaceList struct {
	space string // "" for the root
	names []string
}

// A spaceState is the state of a watched space, or of the root.
type spaceState struct {
	queues     map[string]*queueState // by node name; can include deleted queues, and is nil for names out of scope
	generation int                    // number of listings so far
	relist     chan struct{}
	reported   bool // the worker has reported
}

// A queueState is the state of a watched queue, as last sent to the sink.
type queueState struct {
	entries    map[string]uint64 // versions, by ID
	reported   bool              // the worker has reported
	stopped    bool              // the worker has exited
	arrival    *arrival          // holds back the queue's updates, if not nil
	generation int               // the last generation of its space that listed the queue
}

// A queueUpdate is a worker's snapshot of one queue.
type queueUpdate struct {
	queue   driver.Queue
	dir     string
	entries []driver.Entry
	gone    bool // the queue's node does not exist, and the worker has exited
}

func newNodeWatcher(s *store, scope driver.Scope, sink func(driver.Event)) *nodeWatcher {
	return &nodeWatcher{
		store: s, scope: scope, sink: sink,
		lists: make(chan spaceList), updates: make(chan queueUpdate), failed: make(chan error, 1),
		spaces: map[string]*spaceState{}, queues: map[string]*queueState{},
	}
}

func (w *nodeWatcher) run(ctx context.Context) (err error) {
	w.zk, err = w.store.freshSession(ctx, freshnessOf(w.scope))
	if err == nil && w.zk.checkCurrent() != nil { // only a sync counts, and keepSyncing may be waiting to retry
		err = w.store.withConnectTimeout(ctx, w.zk.sync)
	}
	if err != nil {
		return err
	}
	w.dials = w.zk.dials() // before anything is read
	ctx, cancel := context.WithCancel(ctx)
	defer w.workers.Wait()
	defer cancel()

	w.sink(driver.Event{Type: driver.Reset})
	if w.scope.Prefix {
		w.startSpace(ctx, w.scope.Space)
	} else {
		w.startQueue(ctx, driver.Queue{Space: w.scope.Space, Name: w.scope.Name, Raw: w.scope.Raw})
	}
	return w.loop(ctx)
}

func (w *nodeWatcher) loop(ctx context.Context) error {
	ticker := time.NewTicker(connCheckInterval)
	defer ticker.Stop()
	for {
		if err := w.zk.checkCurrent(); err != nil {
			return err
		}
		if w.pending == 0 && !w.synced {
			w.synced = true
			w.sink(driver.Event{Type: driver.Synced})
		}
		select {
		case l := <-w.lists:
			w.applyList(ctx, l)
		case u := <-w.updates:
			w.receiveUpdate(u)
		case err := <-w.failed:
			return err
		case <-ticker.C:
			if !w.zk.connected() || w.zk.dials() != w.dials {
				return errDisconnected
			}
		case <-w.zk.ctx.Done():
			return fmt.Errorf("%w: %w", errDisconnected, context.Cause(w.zk.ctx))
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// startSpace starts the worker for a space or the root, unless it is already running.
func (w *nodeWatcher) startSpace(ctx context.Context, name string) {
	if w.spaces[name] != nil {
		return
	}
	space := &spaceState{relist: make(chan struct{}, 1)}
	w.spaces[name] = space
	w.pending++
	w.workers.Go(func() { w.watchSpace(ctx, name, space.relist) })
}

// applyList starts workers for the new spaces or queues in a listing.
func (w *nodeWatcher) applyList(ctx context.Context, l spaceList) {
	space := w.spaces[l.space]
	if !space.reported {
		space.reported = true
		w.pending--
	}
	if l.space == "" {
		for _, name := range l.names {
			w.startSpace(ctx, name)
		}
		return
	}
	w.startQueues(ctx, l, space)
}

// startQueues starts a worker for each listed queue that has none. A space can be large and change constantly, so known
// names must be cheap to skip.
func (w *nodeWatcher) startQueues(ctx context.Context, l spaceList, space *spaceState) {
	if len(space.queues) > 2*len(l.names) { // most cached queues were deleted
		space.queues = nil
	}
	if space.queues == nil {
		space.queues = make(map[string]*queueState, len(l.names))
	}
	space.generation++
	var added []*queueState
	for _, name := range l.names {
		queue, known := space.queues[name]
		if !known || queue != nil && queue.stopped {
			queue = nil
			if q := queuesOf([]string{name}, l.space, w.scope); len(q) > 0 {
				queue = w.startQueue(ctx, q[0])
			}
			space.queues[name] = queue
		}
		if queue != nil {
			queue.generation = space.generation
			if !queue.reported && queue.arrival == nil {
				added = append(added, queue)
			}
		}
	}
	if w.synced && l.space == driver.SpaceItem {
		w.holdUntilRead(added)
	}
}

// startQueue starts the worker for a queue, unless it is already running. If the queue's path is invalid, it fails the
// watch and returns nil.
func (w *nodeWatcher) startQueue(ctx context.Context, q driver.Queue) *queueState {
	dir, err := w.store.dir(q)
	if err != nil {
		w.fail(err)
		return nil
	}
	if w.queues[dir] == nil {
		w.queues[dir] = &queueState{}
		w.pending++
		r := newQueueReader(w.zk, q, dir)
		r.fired, r.bulk = make(chan struct{}, 1), w.scope.Prefix
		w.workers.Go(func() { w.watchQueue(ctx, r) })
	}
	return w.queues[dir]
}

// applyUpdate sends the differences from the queue's previous state to the sink.
func (w *nodeWatcher) applyUpdate(u queueUpdate) {
	state := w.queues[u.dir]
	if !state.reported {
		state.reported = true
		w.pending--
	}
	current := make(map[string]uint64, len(u.entries))
	for _, e := range u.entries {
		current[e.ID] = e.Version
		if old, ok := state.entries[e.ID]; !ok || old != e.Version {
			w.sink(driver.Event{Type: driver.Put, Entry: e})
		}
	}
	for id := range state.entries {
		if _, ok := current[id]; !ok {
			w.sink(driver.Event{Type: driver.Delete, Entry: driver.Entry{Queue: u.queue, ID: id}})
		}
	}
	state.entries = current
	if !u.gone {
		return
	}
	delete(w.queues, u.dir)
	state.stopped = true
	if space := w.spaces[u.queue.Space]; state.generation == space.generation { // recreated, or the listing is stale
		notify(space.relist)
	}
}

func (w *nodeWatcher) fail(err error) {
	select {
	case w.failed <- err:
	default: // keep the first error
	}
}

// watchSpace is the worker that lists a space or the root, initially and after each change.
func (w *nodeWatcher) watchSpace(ctx context.Context, space string, relist <-chan struct{}) {
	path := w.store.spacePath(space)
	for {
		names, changed, err := w.zk.watches.children(ctx, path)
		if errors.Is(err, gozk.ErrNoNode) {
			names = nil
			changed, err = w.awaitNode(ctx, path)
		}
		denied := errors.Is(err, driver.ErrDenied) && w.scope.Space == "" && mayOmit(w.scope, space)
		if err != nil && !denied {
			w.fail(err)
			return
		}
		select {
		case w.lists <- spaceList{space, names}:
		case <-ctx.Done():
			return
		}
		if denied {
			retry.Sleep(ctx, retry.Jitter(deniedRetryInterval))
			continue
		}
		changed.wait(ctx, w.zk.recheck(), relist)
		if ctx.Err() != nil {
			return
		}
		retry.Sleep(ctx, retry.Jitter(minListInterval+time.Duration(len(names))*listDelayPerNode))
	}
}

// awaitNode returns a watch that fires when the node exists.
func (w *nodeWatcher) awaitNode(ctx context.Context, path string) (*watch, error) {
	set, fresh, err := w.zk.watches.set(ctx, watchExists, path)
	if err != nil {
		return nil, err
	}
	exists := set.exists
	if !fresh {
		_, err = w.zk.stat(ctx, path)
		exists, err = err == nil, ignoreNoNode(err)
	}
	if exists {
		return timerWatch(0), err
	}
	return set, err
}

// watchQueue is the worker that reads a queue, initially and after each change. In a prefix scope, it exits when the
// queue's node is deleted.
func (w *nodeWatcher) watchQueue(ctx context.Context, r *queueReader) {
	defer r.close()
	for postponed := false; ; {
		entries, changed, err := r.read(ctx)
		gone := errors.Is(err, gozk.ErrNoNode)
		postponed = gone && !postponed && w.zk.conn.transport == nil && !w.scope.Lazy
		switch {
		case !gone || w.scope.Prefix:
		case postponed:
			gone, changed, err = false, timerWatch(existsWatchDelay), nil
		default:
			gone = false
			changed, err = w.awaitNode(ctx, r.dir)
		}
		denied := errors.Is(err, driver.ErrDenied) && mayOmit(w.scope, r.queue.Space)
		if err != nil && !gone && !denied {
			w.fail(err)
			return
		}
		select {
		case w.updates <- queueUpdate{r.queue, r.dir, entries, gone}:
		case <-ctx.Done():
			return
		}
		if gone {
			return
		}
		r.forgetValues()
		if denied {
			r.close() // the sink has dropped the entries, and will need their values again
			retry.Sleep(ctx, retry.Jitter(deniedRetryInterval))
			continue
		}
		changed.wait(ctx, w.zk.recheck(), r.fired)
		if ctx.Err() != nil {
			return
		}
		retry.Sleep(ctx, retry.Jitter(minListInterval))
	}
}
