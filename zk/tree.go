package zk

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/lockctl/lockctl/internal/concurrency/parallel"
	"github.com/lockctl/lockctl/internal/concurrency/retry"
	"github.com/lockctl/lockctl/recipes/driver"
	"github.com/lockctl/lockctl/zk/internal/wire"
)

const (
	// maxReadAttempts limits the rereads of nodes that keep changing. After that, the last known state is reported.
	maxReadAttempts = 4
	// minEmitInterval is the delay after reporting changes that needed no read.
	minEmitInterval = time.Millisecond
	// relistInterval is how often a space is listed again. Since ZooKeeper 3.8.4, a watch does not report nodes that
	// the client may not read, and such a node can hold a lock.
	relistInterval = 30 * time.Second
	// relistDelayPerNode stretches relistInterval for a large space, so that the average cost does not grow with it.
	relistDelayPerNode = 20 * time.Millisecond
)

// A treeWatcher reports the queues in a prefix scope, using one recursive watch on a sideConn. It sends the requests,
// and its treeCache decides what to read and what to report.
//
// An event names a node that was created, written or deleted, and is in the inbox before any reply that follows the
// change. It is therefore enough to reread a node if an event for it was applied since its last read request.
type treeWatcher struct {
	*treeCache
	side  *sideConn
	root  string // the watched node
	inbox *eventInbox

	listings, values batchReader
	nextList         map[string]time.Time // by space: the earliest time to list it again
}

func newTreeWatcher(s *store, side *sideConn, scope driver.Scope, sink func(driver.Event)) *treeWatcher {
	cache := newTreeCache(s, scope, sink)
	root, _ := s.folderOf(scope.Space, scope.Name)
	return &treeWatcher{
		treeCache: cache, side: side, root: root.path,
		inbox:    &eventInbox{wants: cache.mayContain, wake: make(chan struct{}, 1)},
		listings: newBatchReader(side.conn), values: newBatchReader(side.conn), nextList: map[string]time.Time{},
	}
}

// run reports changes until the connection breaks. It returns wire.Unimplemented or wire.Unprocessable if the server has no
// recursive watches, and wire.NoAuth if some nodes are unreadable, because one watch is not enough in those cases.
func (t *treeWatcher) run(ctx context.Context, last *lastSynced) error {
	defer t.side.subscribe(t.inbox)()
	if err := t.side.conn.Watch(ctx, t.root); err != nil {
		return err
	}
	if _, err := t.side.conn.Sync(ctx, t.root); err != nil {
		return err
	}
	if err := t.relist(ctx); err != nil {
		return err
	}
	t.sink(driver.Event{Type: driver.Reset})
	for try := 0; try == 0 || try < maxReadAttempts && t.hasUnsentQueue(); try++ {
		if _, err := t.flush(ctx); err != nil {
			return err
		}
	}
	if err := t.reportMissedLosses(ctx, last); err != nil {
		return err
	}
	t.synced, last.queues = true, t.queues
	t.sink(driver.Event{Type: driver.Synced})
	return t.follow(ctx)
}

// follow reports changes as they happen. It pauses after each flush, so that rapid changes are coalesced.
func (t *treeWatcher) follow(ctx context.Context) error {
	relist := time.NewTicker(retry.Jitter(relistInterval))
	defer relist.Stop()
	timer := time.NewTimer(0)
	defer timer.Stop()
	for {
		if wait, ok := t.nextFlush(time.Now()); ok {
			timer.Reset(wait)
		} else {
			timer.Stop()
		}
		select {
		case <-t.inbox.wake:
		case <-timer.C:
		case <-relist.C:
			if err := t.relist(ctx); err != nil {
				return err
			}
		case <-t.side.conn.Done():
			return t.side.conn.Err()
		case <-ctx.Done():
			return ctx.Err()
		}
		requested, err := t.flush(ctx)
		if err != nil {
			return err
		}
		pause := minEmitInterval
		if requested {
			pause = minListInterval
		}
		if err := retry.Sleep(ctx, pause); err != nil {
			return err
		}
	}
}

// applyEvents moves the inbox's events into the cache.
func (t *treeWatcher) applyEvents() error {
	events, err := t.inbox.take()
	now := time.Now()
	for _, ev := range events {
		t.apply(ev, now)
	}
	return err
}

// relist lists the spaces that are due, and reconciles the cache with them.
func (t *treeWatcher) relist(ctx context.Context) error {
	spaces := []string{t.scope.Space}
	if t.scope.Space == "" {
		top, err := t.listings.list(ctx, t.root)
		if err = cmp.Or(err, firstError(top)); err != nil {
			return err
		}
		spaces = top[0].Names
	}
	now := time.Now()
	dirs := map[string]bool{}
	for dir, q := range t.queues { // finds deleted queues
		if !now.Before(t.nextList[q.queue.Space]) {
			dirs[dir] = true
		}
	}
	folders, err := t.findFolders(ctx, slices.DeleteFunc(spaces, func(space string) bool { return now.Before(t.nextList[space]) }))
	if err != nil {
		return err
	}
	found, err := t.listings.list(ctx, pathsOf(folders)...)
	if err = cmp.Or(err, firstError(found)); err != nil {
		return err
	}
	var flat []string
	sizes := map[string]int{}
	for i, f := range folders {
		sizes[f.space] += len(found[i].Names)
		t.nextList[f.space] = now.Add(time.Duration(sizes[f.space]) * relistDelayPerNode)
		for _, q := range t.store.queuesIn(f, found[i].Names, t.scope) {
			if !dirs[q.dir] && len(f.path) < len(t.root) {
				flat = append(flat, q.dir)
			}
			dirs[q.dir] = true
		}
	}
	// A group's watch does not cover flat nodes, and one on their space would report other work queues for good.
	err = parallel.For(ctx, len(flat), maxBatchOps, func(ctx context.Context, i int) error { return t.side.conn.Watch(ctx, flat[i]) })
	if err != nil {
		return err
	}
	return t.relistQueues(ctx, slices.Collect(maps.Keys(dirs)))
}

// findFolders returns the folders of spaces that can have queues in scope.
func (t *treeWatcher) findFolders(ctx context.Context, spaces []string) (folders []folder, _ error) {
	for _, space := range spaces {
		groups, err := t.store.findGroups(t.scope, space, func(node string) ([]string, error) {
			found, err := t.listings.list(ctx, node)
			return found[0].Names, cmp.Or(err, firstError(found))
		})
		if err != nil {
			return nil, err
		}
		folders = append(append(folders, t.store.spaceFolder(space)), groups...)
	}
	return folders, nil
}

// relistQueues lists the queues at dirs, and reconciles the cache with them.
func (t *treeWatcher) relistQueues(ctx context.Context, dirs []string) error {
	for chunk := range slices.Chunk(dirs, maxBatchOps) {
		found, err := t.listings.list(ctx, chunk...)
		if err = cmp.Or(err, firstError(found), t.applyEvents()); err != nil {
			return err
		}
		for _, queue := range found {
			t.reconcile(queue.Path, queue.Names)
		}
	}
	return nil
}

// flush reads the stale entries and sends the pending changes to the sink. It works in batches, so that only the values
// of one batch are in memory. It reports whether it sent a request.
func (t *treeWatcher) flush(ctx context.Context) (requested bool, err error) {
	if err := t.applyEvents(); err != nil {
		return false, err
	}
	for dirty := t.takeDirty(time.Now()); len(dirty) > 0; {
		n := 0
		for nodes := 0; n < len(dirty) && nodes < t.values.size; n++ {
			nodes += len(dirty[n].pending)
		}
		batch := dirty[:n]
		dirty = dirty[n:]
		for range maxReadAttempts {
			more, err := t.readStale(ctx, batch)
			if err != nil {
				return true, err
			}
			if !more {
				break
			}
			requested = true
		}
		for _, q := range batch {
			t.emit(q)
		}
	}
	return requested, nil
}

// readStale reads the stale entries of the given queues. It reports whether it sent a request.
func (t *treeWatcher) readStale(ctx context.Context, batch []*treeQueue) (bool, error) {
	var nodes []*treeNode
	var queues []*treeQueue
	var ops []wire.ReadOp
	replaced := false
	for _, q := range batch {
		replaced = replaced || q.replaced
		q.replaced = false
		for _, n := range q.pending {
			if n.stale {
				n.stale = false
				nodes, queues, ops = append(nodes, n), append(queues, q), append(ops, wire.ReadOp{Path: q.dir + "/" + n.name})
			}
		}
	}
	if len(ops) == 0 {
		if !replaced {
			return false, nil
		}
		ops = []wire.ReadOp{{Path: t.root}} // any round trip delivers the events in flight
	}
	if err := t.values.read(ctx, ops); err != nil {
		return true, err
	}
	if err := cmp.Or(firstError(ops), t.applyEvents()); err != nil {
		return true, err
	}
	for i, n := range nodes {
		if !errors.Is(ops[i].Err, wire.NoNode) {
			n.setEntry(entryOf(queues[i].queue, n.name, ops[i].Node))
		} else if !n.stale && !n.gone {
			t.markGone(queues[i], n)
		}
	}
	return true, nil
}
