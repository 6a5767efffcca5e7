package zk

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"strings"
	"time"

	gozk "github.com/go-zookeeper/zk"

	"github.com/lockctl/lockctl/internal/retry"
	"github.com/lockctl/lockctl/recipes/driver"
	"github.com/lockctl/lockctl/zk/internal/wire"
)

const (
	// A batch of reads starts with firstBatchOps nodes and grows to maxBatchOps. It shrinks if the nodes are large, to
	// keep most replies below targetReplyBytes.
	firstBatchOps    = 16
	maxBatchOps      = 256
	targetReplyBytes = 1 << 20
	// maxRequestBytes limits the paths in one request. A server closes the connection on a request over jute.maxbuffer.
	maxRequestBytes = 128 << 10
	// maxReadAttempts limits the rereads of nodes that keep changing. After that, the last known state is reported.
	maxReadAttempts = 4
	// relistInterval is how often the whole tree is listed again. Since ZooKeeper 3.8.4, a watch does not report nodes
	// that the client may not read, and such a node can hold a lock.
	relistInterval = 30 * time.Second
)

// A treeWatcher reports all queues of one space, or of all spaces, using one recursive watch. It needs its own
// connection, because before ZooKeeper 3.9 any other watch on the same node would replace the recursive one.
//
// An event names a node that was created, written or deleted, and arrives after all replies that predate the change. It
// is therefore enough to reread a node if an event for it has arrived since its last read request.
type treeWatcher struct {
	store *store
	conn  *wire.TreeConn
	root  string // the watched node
	scope driver.Scope
	sink  func(driver.Event)

	queues map[string]*treeQueue // by path
	dirty  map[*treeQueue]bool   // queues with pending nodes
	synced bool
}

// A treeQueue is the cached state of one queue.
type treeQueue struct {
	queue    driver.Queue
	dir      string
	nodes    map[string]*treeNode // by name
	pending  []*treeNode          // nodes with changes that the sink has not received
	replaced bool                 // a register's value was deleted since the last request, so the next value's event may be in flight
}

// A treeNode is the cached state of one entry.
type treeNode struct {
	name        string
	entry       driver.Entry
	sentVersion uint64 // the last version sent to the sink, or 0
	pending     bool   // the node is in treeQueue.pending
	stale       bool   // an event has arrived since the last read request
	gone        bool
}

func newTreeWatcher(s *store, scope driver.Scope, sink func(driver.Event)) *treeWatcher {
	return &treeWatcher{
		store: s, root: s.spacePath(scope.Space), scope: scope, sink: sink,
		queues: map[string]*treeQueue{}, dirty: map[*treeQueue]bool{},
	}
}

func (s *store) newTreeDialer() *wire.TreeDialer {
	return wire.NewTreeDialer(wire.TreeConfig{
		Servers: s.orderServers(s.servers), Timeout: s.opts.TTL, TLS: s.opts.tls,
		User: s.opts.User, Password: s.opts.password, Closers: &s.background,
	})
}

// run connects and reports changes until the connection breaks. It returns wire.Unimplemented if the server has no
// recursive watches, and wire.NoAuth if some nodes are unreadable, because one watch is not enough in those cases.
func (t *treeWatcher) run(ctx context.Context, d *wire.TreeDialer) (err error) {
	if t.store.ctx.Err() != nil {
		return driver.ErrClosed
	}
	if t.conn, err = d.Dial(ctx, t.handleEvent); err != nil {
		return err
	}
	defer t.conn.Close()
	if err := t.conn.Watch(t.root); err != nil {
		return err
	}
	if err := t.conn.Sync(t.root); err != nil {
		return err
	}
	if err := t.relist(); err != nil {
		return err
	}
	t.sink(driver.Event{Type: driver.Reset})
	for try := 0; try == 0 || try < maxReadAttempts && t.hasUnsentQueue(); try++ {
		if err := t.flush(); err != nil {
			return err
		}
	}
	t.synced = true
	t.sink(driver.Event{Type: driver.Synced})
	return t.follow(ctx)
}

// hasUnsentQueue reports whether the sink has received no entry of some queue, because its entries were replaced faster
// than they could be read.
func (t *treeWatcher) hasUnsentQueue() bool {
	for q := range t.dirty {
		if !slices.ContainsFunc(slices.Collect(maps.Values(q.nodes)), func(n *treeNode) bool { return n.sentVersion != 0 }) {
			return true
		}
	}
	return false
}

// follow reports changes as they happen. It pauses after each flush, so that rapid changes are coalesced.
func (t *treeWatcher) follow(ctx context.Context) error {
	nextRelist := time.Now().Add(retry.Jitter(relistInterval))
	for {
		for len(t.dirty) == 0 || t.conn.Buffered() {
			if err := t.conn.Poll(nextRelist); err != nil {
				return err
			}
			if time.Now().Before(nextRelist) {
				continue
			}
			nextRelist = time.Now().Add(retry.Jitter(relistInterval))
			if err := t.relist(); err != nil {
				return err
			}
		}
		if err := t.flush(); err != nil {
			return err
		}
		if err := retry.Sleep(ctx, minListInterval); err != nil {
			return err
		}
	}
}

func (t *treeWatcher) handleEvent(kind gozk.EventType, path string) {
	end := strings.LastIndexByte(path, '/')
	if end < 0 {
		return
	}
	q := t.queueAt(path[:end])
	if q == nil {
		return
	}
	name := path[end+1:]
	if _, ours := parseSequence(name, q.queue.IsRegister()); !ours {
		return
	}
	if kind != gozk.EventNodeDeleted {
		t.markStale(q, name)
	} else if n := q.nodes[name]; n != nil {
		t.markGone(q, n)
	}
}

// markStale schedules an entry to be read.
func (t *treeWatcher) markStale(q *treeQueue, name string) {
	n := q.nodes[name]
	if n == nil {
		n = &treeNode{name: name}
		q.nodes[name] = n
	}
	n.stale, n.gone = true, false
	t.markPending(q, n)
}

func (t *treeWatcher) markGone(q *treeQueue, n *treeNode) {
	n.stale, n.gone = false, true
	q.replaced = q.queue.IsRegister()
	t.markPending(q, n)
}

// markPending schedules an entry to be sent to the sink.
func (t *treeWatcher) markPending(q *treeQueue, n *treeNode) {
	t.dirty[q] = true
	if !n.pending {
		n.pending = true
		q.pending = append(q.pending, n)
	}
}

// queueAt returns the queue at dir, adding it if necessary. It returns nil if dir is not the path of a queue in scope.
func (t *treeWatcher) queueAt(dir string) *treeQueue {
	if q := t.queues[dir]; q != nil {
		return q
	}
	below, ok := strings.CutPrefix(dir, t.store.opts.Root+"/")
	space, element, nested := strings.Cut(below, "/")
	if !ok || !nested || strings.Contains(element, "/") {
		return nil
	}
	queues := queuesOf([]string{element}, space, t.scope)
	if len(queues) == 0 {
		return nil
	}
	q := &treeQueue{queue: queues[0], dir: dir, nodes: map[string]*treeNode{}}
	t.queues[dir] = q
	return q
}

// relist lists the whole tree and reconciles the cache with it.
func (t *treeWatcher) relist() error {
	spaces := []string{t.scope.Space}
	if t.scope.Space == "" {
		top, err := t.children([]string{t.root})
		if err != nil {
			return err
		}
		spaces = top[0]
	}
	dirs := make([]string, len(spaces))
	for i, name := range spaces {
		dirs[i] = t.store.spacePath(name)
	}
	found, err := t.children(dirs)
	if err != nil {
		return err
	}
	for i, elements := range found {
		for _, element := range elements {
			t.queueAt(dirs[i] + "/" + element)
		}
	}
	dirs = slices.Collect(maps.Keys(t.queues)) // includes deleted queues
	entries, err := t.children(dirs)
	if err != nil {
		return err
	}
	for i, dir := range dirs {
		t.reconcile(t.queues[dir], entries[i])
	}
	return nil
}

// reconcile marks entries as stale if they are listed but not cached, or cached but not listed.
func (t *treeWatcher) reconcile(q *treeQueue, names []string) {
	present := make(map[string]bool, len(names))
	for _, name := range names {
		if _, ours := parseSequence(name, q.queue.IsRegister()); ours {
			present[name] = true
			if q.nodes[name] == nil {
				t.markStale(q, name)
			}
		}
	}
	for name := range q.nodes {
		if !present[name] {
			t.markStale(q, name)
		}
	}
	if len(q.nodes) == 0 {
		delete(t.queues, q.dir)
	}
}

// children lists the children of each node in dirs.
func (t *treeWatcher) children(dirs []string) ([][]string, error) {
	ops := make([]wire.ReadOp, len(dirs))
	for i, dir := range dirs {
		ops[i] = wire.ReadOp{Path: dir, List: true}
	}
	err := t.read(ops)
	all := make([][]string, len(dirs))
	for i, o := range ops {
		all[i] = o.Names
	}
	return all, err
}

// read runs ops in batches and stores their results. A missing node is not an error.
func (t *treeWatcher) read(ops []wire.ReadOp) error {
	for next := firstBatchOps; len(ops) > 0; {
		batch := limitBatch(ops[:min(next, len(ops))])
		ops = ops[len(batch):]
		size, err := t.conn.MultiRead(batch)
		if err != nil {
			return err
		}
		for _, o := range batch {
			if o.Err != nil && !errors.Is(o.Err, wire.NoNode) {
				return o.Err
			}
		}
		next = max(1, min(2*next, maxBatchOps, targetReplyBytes*len(batch)/size))
	}
	return nil
}

// limitBatch returns the longest prefix of ops whose paths fit in maxRequestBytes, but at least one operation.
func limitBatch(ops []wire.ReadOp) []wire.ReadOp {
	size := 0
	for i, o := range ops {
		if size += len(o.Path); size > maxRequestBytes && i > 0 {
			return ops[:i]
		}
	}
	return ops
}

// flush reads the stale entries and sends all pending changes to the sink.
func (t *treeWatcher) flush() error {
	for range maxReadAttempts {
		if more, err := t.readStale(); err != nil {
			return err
		} else if !more {
			break
		}
	}
	dirty := t.dirty
	t.dirty = map[*treeQueue]bool{}
	for q := range dirty {
		t.emit(q)
	}
	return nil
}

// readStale reads the stale entries. It reports whether it sent a request.
func (t *treeWatcher) readStale() (bool, error) {
	var nodes []*treeNode
	var queues []*treeQueue
	var ops []wire.ReadOp
	replaced := false
	for q := range t.dirty {
		replaced = replaced || q.replaced
		q.replaced = false
		for _, n := range q.pending {
			if n.stale {
				n.stale = false
				nodes, queues, ops = append(nodes, n), append(queues, q), append(ops, wire.ReadOp{Path: q.dir + "/" + n.name})
			}
		}
	}
	if len(ops) == 0 && replaced { // any round trip delivers the events in flight
		return true, t.read([]wire.ReadOp{{Path: t.root}})
	}
	if err := t.read(ops); err != nil {
		return true, err
	}
	for i, n := range nodes {
		if ops[i].Err == nil {
			n.entry = entryOf(queues[i].queue, n.name, ops[i].Node)
		} else if !n.stale {
			t.markGone(queues[i], n)
		}
	}
	return len(ops) > 0, nil
}

// emit sends a queue's pending changes to the sink.
func (t *treeWatcher) emit(q *treeQueue) {
	pending, last := q.pending, q.lastValue()
	q.pending = nil
	slices.SortFunc(pending, func(a, b *treeNode) int { return cmp.Compare(a.entry.Revision, b.entry.Revision) })
	for _, n := range pending {
		n.pending = false
		if n.stale || n == last && n.gone {
			t.markPending(q, n)
		}
		if n.entry.Version != n.sentVersion && (!n.gone || n == last) {
			n.sentVersion = n.entry.Version
			t.sink(driver.Event{Type: driver.Put, Entry: n.entry})
		}
	}
	for _, n := range pending {
		if !n.gone || n == last {
			continue
		}
		delete(q.nodes, n.name)
		if n.sentVersion != 0 {
			t.sink(driver.Event{Type: driver.Delete, Entry: driver.Entry{Queue: q.queue, ID: n.name}})
		}
	}
	if len(q.nodes) == 0 {
		delete(t.queues, q.dir)
	}
}

// lastValue returns the newest value of a register that is being replaced, or nil. That value remains visible until the
// next one has been read.
func (q *treeQueue) lastValue() (last *treeNode) {
	if !q.queue.IsRegister() || !q.replaced && !slices.ContainsFunc(q.pending, func(n *treeNode) bool { return n.stale }) {
		return nil
	}
	for _, n := range q.nodes {
		if n.entry.Version != 0 && (last == nil || n.entry.Revision > last.entry.Revision) {
			last = n
		}
	}
	return last
}
