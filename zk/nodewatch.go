package zk

import (
	"context"
	"errors"
	"fmt"
	"path"
	"sync"
	"time"

	gozk "github.com/go-zookeeper/zk"

	"github.com/lockctl/lockctl/internal/concurrency/retry"
	"github.com/lockctl/lockctl/recipes/driver"
)

const (
	// deniedRetryInterval is the delay before an unreadable node is tried again.
	deniedRetryInterval = 5 * time.Second
	// existsWatchDelay postpones the watch on a missing queue on a user's connection, where it can't be removed. A caller such as
	// Barrier.Wait stops watching once it knows that the queue is missing.
	existsWatchDelay = 100 * time.Millisecond
)

var errDisconnected = errors.New("disconnected")

// A nodeWatcher reports the queues in scope, until the connection breaks, by watching individual nodes: the root for
// new spaces, each folder for new queues, each queue for its entries, and each entry for its value. An entry is reread
// only when its watch fires. Workers list and read nodes. Only the caller's goroutine updates the state and calls sink.
type nodeWatcher struct {
	store *store
	zk    *zkSession
	dials int // the session's dial count at the start
	scope driver.Scope
	sink  func(driver.Event)

	lists   chan folderList  // from the workers on folders and their ancestors
	updates chan queueUpdate // from the workers on queues
	failed  chan error
	workers sync.WaitGroup

	folders map[string]*folderState // by path, including their ancestors
	queues  map[string]*queueState  // by path
	pending int                     // workers that have not sent their first report
	synced  bool

	arrivals []*arrival // oldest first
}

// A queueState is the state of a watched queue, as last sent to the sink.
type queueState struct {
	entries    map[string]uint64 // versions, by ID
	reported   bool              // the worker has reported
	stopped    bool              // the worker has exited
	arrival    *arrival          // holds back the queue's updates, if not nil
	generation int               // the last generation of its folder that listed the queue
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
		lists: make(chan folderList), updates: make(chan queueUpdate), failed: make(chan error, 1),
		folders: map[string]*folderState{}, queues: map[string]*queueState{},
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
		return w.loop(ctx)
	}
	q := driver.Queue{Space: w.scope.Space, Name: w.scope.Name, Raw: w.scope.Raw}
	dir, err := w.store.dir(q)
	if err != nil {
		return err
	}
	flatDir, err := w.store.flatDir(ctx, q)
	if err != nil {
		return err
	}
	if flatDir != "" {
		w.startQueue(ctx, queueNode{q, flatDir})
	}
	w.startQueue(ctx, queueNode{q, dir})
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

// startQueue starts the worker for a queue, unless it is already running.
func (w *nodeWatcher) startQueue(ctx context.Context, q queueNode) *queueState {
	if w.queues[q.dir] == nil {
		w.queues[q.dir] = &queueState{}
		w.pending++
		r := newQueueReader(w.zk, q.Queue, q.dir)
		r.fired, r.bulk = make(chan struct{}, 1), w.scope.Prefix
		w.workers.Go(func() { w.watchQueue(ctx, r) })
	}
	return w.queues[q.dir]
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
	if f := w.folders[path.Dir(u.dir)]; f != nil && state.generation == f.generation { // recreated, or the listing is stale
		notify(f.relist)
	}
}

func (w *nodeWatcher) fail(err error) {
	select {
	case w.failed <- err:
	default: // keep the first error
	}
}

// awaitNode returns a watch that fires when the node exists.
func (w *nodeWatcher) awaitNode(ctx context.Context, node string) (*watch, error) {
	set, fresh, err := w.zk.watches.set(ctx, watchExists, node)
	if err != nil {
		return nil, err
	}
	exists := set.exists
	if !fresh {
		_, err = w.zk.stat(ctx, node)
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
	var listing *watch                // of the latest listing
	var listedAt, sideRetry time.Time // the latter is when to use followLongQueue again
	for postponed := false; ctx.Err() == nil; {
		entries, changed, err := r.read(ctx)
		if changed != nil {
			listing, listedAt = changed, time.Now()
		}
		gone := errors.Is(err, gozk.ErrNoNode)
		postponed = gone && !postponed && w.zk.conn.transport == nil && !w.scope.Lazy
		switch {
		case !gone || w.scope.Prefix:
		case postponed:
			gone, listing, err = false, timerWatch(existsWatchDelay), nil
		default:
			gone = false
			listing, err = w.awaitNode(ctx, r.dir)
		}
		denied := errors.Is(err, driver.ErrDenied) && mayOmit(w.scope, r.queue.Space)
		if err != nil && !gone && !denied {
			w.fail(err)
			return
		}
		if !w.report(ctx, queueUpdate{r.queue, r.dir, entries, gone}) || gone {
			return
		}
		r.forgetValues()
		switch {
		case denied:
			r.close() // the sink has dropped the entries, and will need their values again
			retry.Sleep(ctx, retry.Jitter(deniedRetryInterval))
		case !w.scope.Prefix && w.store.userConn == nil && isLongQueue(entries) && time.Now().After(sideRetry):
			if w.followLongQueue(ctx, r) != nil {
				sideRetry = time.Now().Add(relistInterval)
			}
		default:
			listing.wait(ctx, w.zk.recheck(), r.fired)
			retry.Sleep(ctx, retry.Jitter(minListInterval))
			if listing.ctx.Err() == nil && time.Since(listedAt) < recheckInterval {
				r.listed = entryNames(entries) // only a value has changed, as it does when a detached waiter is renewed
			}
		}
	}
}

// report sends a worker's update. It returns false if ctx is done first.
func (w *nodeWatcher) report(ctx context.Context, u queueUpdate) bool {
	select {
	case w.updates <- u:
		return true
	case <-ctx.Done():
		return false
	}
}
