package zk

import (
	"context"
	"errors"
	"time"

	gozk "github.com/go-zookeeper/zk"

	"github.com/lockctl/lockctl/internal/concurrency/retry"
	"github.com/lockctl/lockctl/recipes/driver"
)

// This file has the part of a nodeWatcher that finds the queues of a prefix scope. It treats the root and the parent of a space's
// groups as folders too.

// listDelayPerNode extends the delay between listings of a folder for each node in it.
const listDelayPerNode = 5 * time.Microsecond

// A folderList is a listing of a folder.
type folderList struct {
	folder
	names []string
	gone  bool // the folder is a group that was deleted, and the worker has exited
}

// A folderState is the state of a watched folder.
type folderState struct {
	queues     map[string]*queueState // by node name; can include deleted queues, and is nil for names out of scope
	generation int                    // number of listings so far
	relist     chan struct{}
	reported   bool // the worker has reported
}

// startSpace starts the workers for a space, or for the root.
func (w *nodeWatcher) startSpace(ctx context.Context, space string) {
	w.startFolder(ctx, w.store.spaceFolder(space), false)
	if group, ok := w.store.folderOf(space, w.scope.Name); ok {
		w.startFolder(ctx, group, false)
	} else if isGrouped(space) {
		w.startFolder(ctx, folder{space, w.store.groupsPath(space)}, false)
	}
}

// startFolder starts the worker for a folder, unless it is already running. If transient is set, the worker exits when the folder
// is deleted.
func (w *nodeWatcher) startFolder(ctx context.Context, f folder, transient bool) {
	if w.folders[f.path] != nil {
		return
	}
	state := &folderState{relist: make(chan struct{}, 1)}
	w.folders[f.path] = state
	w.pending++
	w.workers.Go(func() { w.watchFolder(ctx, f, transient, state.relist) })
}

// applyList starts workers for the new spaces, groups or queues in a listing.
func (w *nodeWatcher) applyList(ctx context.Context, l folderList) {
	state := w.folders[l.path]
	if !state.reported {
		state.reported = true
		w.pending--
	}
	switch {
	case l.gone:
		delete(w.folders, l.path)
		notify(w.folders[w.store.groupsPath(l.space)].relist) // it may have been recreated
	case l.space == "":
		for _, name := range l.names {
			w.startSpace(ctx, name)
		}
	case l.path == w.store.groupsPath(l.space):
		for _, group := range w.store.groupsIn(l.space, l.names, w.scope) {
			w.startFolder(ctx, group, true)
		}
	default:
		w.startQueues(ctx, l, state)
	}
}

// startQueues starts a worker for each listed queue that has none. A folder can be large and change constantly, so known
// names must be cheap to skip.
func (w *nodeWatcher) startQueues(ctx context.Context, l folderList, state *folderState) {
	if len(state.queues) > 2*len(l.names) { // most cached queues were deleted
		state.queues = nil
	}
	if state.queues == nil {
		state.queues = make(map[string]*queueState, len(l.names))
	}
	state.generation++
	var added []*queueState
	for _, name := range l.names {
		queue, known := state.queues[name]
		if !known || queue != nil && queue.stopped {
			queue = nil
			if q := w.store.queuesIn(l.folder, []string{name}, w.scope); len(q) > 0 {
				queue = w.startQueue(ctx, q[0])
			}
			state.queues[name] = queue
		}
		if queue != nil {
			queue.generation = state.generation
			if !queue.reported && queue.arrival == nil {
				added = append(added, queue)
			}
		}
	}
	if w.synced && l.space == driver.SpaceItem {
		w.holdUntilRead(added)
	}
}

// watchFolder is the worker that lists a folder, initially and after each change.
func (w *nodeWatcher) watchFolder(ctx context.Context, f folder, transient bool, relist <-chan struct{}) {
	for {
		names, changed, err := w.zk.watches.children(ctx, f.path)
		missing := errors.Is(err, gozk.ErrNoNode)
		if missing && !transient {
			names = nil
			changed, err = w.awaitNode(ctx, f.path)
		}
		gone := missing && transient
		denied := errors.Is(err, driver.ErrDenied) && w.scope.Space == "" && mayOmit(w.scope, f.space)
		if err != nil && !denied && !gone {
			w.fail(err)
			return
		}
		select {
		case w.lists <- folderList{f, names, gone}:
		case <-ctx.Done():
			return
		}
		if gone {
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
