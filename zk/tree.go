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
)

const (
	// readFirst is how many of many nodes the first request reads, and readTogether how many a later one does at the most:
	// fewer where they are large, so that an answer mostly stays below answerSize.
	readFirst    = 16
	readTogether = 256
	answerSize   = 1 << 20
	// requestSize bounds the paths of one request: a server drops the connection of one above jute.maxbuffer.
	requestSize = 128 << 10
	// mostReads is how often nodes are read again that change meanwhile, before what is known is told.
	mostReads = 4
	// auditEvery is how often everything is listed again. From ZooKeeper 3.8.4 on a watch says nothing of
	// nodes that may not be read, and such a one may hold a lock.
	auditEvery = 30 * time.Second
)

// A tree shows all queues of a space, or of all, by one watch on the node above them. It has a connection of
// its own, as another watch on that node would replace this one before ZooKeeper 3.9.
//
// An event names the node that was made, changed or removed, and follows the answers that don't have the change yet. So
// each node is read when there was an event since it was last asked for.
type tree struct {
	store *store
	conn  *direct
	top   string // the node with the watch
	scope driver.Scope
	sink  func(driver.Event)

	queues  map[string]*treeQueue // by their nodes' paths
	changed map[*treeQueue]bool   // of which the sink has to be told
	synced  bool
}

// A treeQueue is a queue with its entries, by the names of their nodes.
type treeQueue struct {
	queue    driver.Queue
	dir      string
	nodes    map[string]*treeNode
	news     []*treeNode // of which the sink has to be told
	replaced bool        // a register's value has gone since the server was last asked: it may be about to tell of the next one
}

// A treeNode is an entry.
type treeNode struct {
	name   string
	entry  driver.Entry
	told   uint64 // the version that the sink knows, or 0
	noted  bool   // it is among the news
	unread bool   // there was an event since it was asked for
	gone   bool
}

func newTree(s *store, scope driver.Scope, sink func(driver.Event)) *tree {
	return &tree{
		store: s, top: s.space(scope.Space), scope: scope, sink: sink,
		queues: map[string]*treeQueue{}, changed: map[*treeQueue]bool{},
	}
}

// run shows everything until a connection by the dialer breaks. It returns unimplemented or noAuth if a single watch
// would not tell of everything: the server has no such watches, or some of the nodes may not be read.
func (t *tree) run(ctx context.Context, d *dialer) (err error) {
	if t.conn, err = t.store.direct(ctx, d, t.hear); err != nil {
		return err
	}
	defer t.store.hangUp(t.conn)
	if _, err := t.conn.ask(opAddWatch, append(appendString(nil, t.top), 0, 0, 0, recursively)); err != nil {
		return err
	}
	if _, err := t.conn.ask(opSync, appendString(nil, t.top)); err != nil {
		return err
	}
	if err := t.list(); err != nil {
		return err
	}
	t.sink(driver.Event{Type: driver.Reset})
	for try := 0; try == 0 || try < mostReads && t.missing(); try++ {
		if err := t.update(); err != nil {
			return err
		}
	}
	t.synced = true
	t.sink(driver.Event{Type: driver.Synced})
	return t.follow(ctx)
}

// missing reports whether there is a queue of which the sink knows nothing yet, since its entries were replaced faster
// than they were read.
func (t *tree) missing() bool {
	for q := range t.changed {
		if !slices.ContainsFunc(slices.Collect(maps.Values(q.nodes)), func(n *treeNode) bool { return n.told != 0 }) {
			return true
		}
	}
	return false
}

// follow tells of changes. After each time it rests, and what happens meanwhile comes together.
func (t *tree) follow(ctx context.Context) error {
	audit := time.Now().Add(retry.Jitter(auditEvery))
	for {
		for len(t.changed) == 0 || t.conn.in.Buffered() > 0 {
			if _, err := t.conn.read(audit); err != nil {
				return err
			}
			if time.Now().Before(audit) {
				continue
			}
			audit = time.Now().Add(retry.Jitter(auditEvery))
			if err := t.list(); err != nil {
				return err
			}
		}
		if err := t.update(); err != nil {
			return err
		}
		if err := retry.Sleep(ctx, listEvery); err != nil {
			return err
		}
	}
}

// hear takes in an event.
func (t *tree) hear(kind gozk.EventType, path string) {
	end := strings.LastIndexByte(path, '/')
	if end < 0 {
		return
	}
	q := t.at(path[:end])
	if q == nil {
		return
	}
	name := path[end+1:]
	if _, ours := sequence(name, q.queue.IsRegister()); !ours {
		return
	}
	if kind != gozk.EventNodeDeleted {
		t.doubt(q, name)
	} else if n := q.nodes[name]; n != nil {
		t.remove(q, n)
	}
}

// doubt has an entry read.
func (t *tree) doubt(q *treeQueue, name string) {
	n := q.nodes[name]
	if n == nil {
		n = &treeNode{name: name}
		q.nodes[name] = n
	}
	n.unread, n.gone = true, false
	t.note(q, n)
}

func (t *tree) remove(q *treeQueue, n *treeNode) {
	n.unread, n.gone = false, true
	q.replaced = q.queue.IsRegister()
	t.note(q, n)
}

// note has the sink told of an entry.
func (t *tree) note(q *treeQueue, n *treeNode) {
	t.changed[q] = true
	if !n.noted {
		n.noted = true
		q.news = append(q.news, n)
	}
}

// at is the queue with this node, or nil if no queue can have it.
func (t *tree) at(dir string) *treeQueue {
	if q := t.queues[dir]; q != nil {
		return q
	}
	below, ok := strings.CutPrefix(dir, t.store.opts.Root+"/")
	space, element, two := strings.Cut(below, "/")
	if !ok || !two || strings.Contains(element, "/") {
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

// list compares what there is with what is known.
func (t *tree) list() error {
	spaces := []string{t.scope.Space}
	if t.scope.Space == "" {
		top, err := t.children([]string{t.top})
		if err != nil {
			return err
		}
		spaces = top[0]
	}
	dirs := make([]string, len(spaces))
	for i, name := range spaces {
		dirs[i] = t.store.space(name)
	}
	found, err := t.children(dirs)
	if err != nil {
		return err
	}
	for i, elements := range found {
		for _, element := range elements {
			t.at(dirs[i] + "/" + element)
		}
	}
	dirs = slices.Collect(maps.Keys(t.queues)) // also those that are gone
	entries, err := t.children(dirs)
	if err != nil {
		return err
	}
	for i, dir := range dirs {
		t.compare(t.queues[dir], entries[i])
	}
	return nil
}

// compare has entries read that are listed and not known, or the other way round.
func (t *tree) compare(q *treeQueue, names []string) {
	present := make(map[string]bool, len(names))
	for _, name := range names {
		if _, ours := sequence(name, q.queue.IsRegister()); ours {
			present[name] = true
			if q.nodes[name] == nil {
				t.doubt(q, name)
			}
		}
	}
	for name := range q.nodes {
		if !present[name] {
			t.doubt(q, name)
		}
	}
	if len(q.nodes) == 0 {
		delete(t.queues, q.dir)
	}
}

// children lists what is below each of the nodes.
func (t *tree) children(dirs []string) ([][]string, error) {
	ops := make([]readOp, len(dirs))
	for i, dir := range dirs {
		ops[i] = readOp{op: opGetChildren, path: dir}
	}
	err := t.read(ops)
	all := make([][]string, len(dirs))
	for i, o := range ops {
		all[i] = o.names
	}
	return all, err
}

// read fills in the answers to all, of which some may be that there is no such node.
func (t *tree) read(ops []readOp) error {
	for next := readFirst; len(ops) > 0; {
		some := fitting(ops[:min(next, len(ops))])
		ops = ops[len(some):]
		if err := t.conn.readMany(some); err != nil {
			return err
		}
		for _, o := range some {
			if o.err != nil && !errors.Is(o.err, noNode) {
				return o.err
			}
		}
		next = max(1, min(2*next, readTogether, answerSize*len(some)/len(t.conn.buf)))
	}
	return nil
}

// fitting returns the first operations whose paths fit into requestSize, and at least one.
func fitting(ops []readOp) []readOp {
	size := 0
	for i, o := range ops {
		if size += len(o.path); size > requestSize && i > 0 {
			return ops[:i]
		}
	}
	return ops
}

// update reads what has changed and tells the sink.
func (t *tree) update() error {
	for range mostReads {
		if more, err := t.readNews(); err != nil {
			return err
		} else if !more {
			break
		}
	}
	changed := t.changed
	t.changed = map[*treeQueue]bool{}
	for q := range changed {
		t.tell(q)
	}
	return nil
}

// readNews reads the entries of which there are events. It reports whether there was anything to ask the server.
func (t *tree) readNews() (bool, error) {
	var nodes []*treeNode
	var queues []*treeQueue
	var ops []readOp
	replaced := false
	for q := range t.changed {
		replaced = replaced || q.replaced
		q.replaced = false
		for _, n := range q.news {
			if n.unread {
				n.unread = false
				nodes, queues, ops = append(nodes, n), append(queues, q), append(ops, readOp{op: opGetData, path: q.dir + "/" + n.name})
			}
		}
	}
	if len(ops) == 0 && replaced { // any answer will do
		return true, t.read([]readOp{{op: opGetData, path: t.top}})
	}
	if err := t.read(ops); err != nil {
		return true, err
	}
	for i, n := range nodes {
		if ops[i].err == nil {
			n.entry = entryOf(queues[i].queue, n.name, ops[i].node)
		} else if !n.unread {
			t.remove(queues[i], n)
		}
	}
	return len(ops) > 0, nil
}

// tell has the sink know what is new in a queue.
func (t *tree) tell(q *treeQueue) {
	news, last := q.news, q.lastValue()
	q.news = nil
	slices.SortFunc(news, func(a, b *treeNode) int { return cmp.Compare(a.entry.Revision, b.entry.Revision) })
	for _, n := range news {
		n.noted = false
		if n.unread || n == last && n.gone {
			t.note(q, n)
		}
		if n.entry.Version != n.told && (!n.gone || n == last) {
			n.told = n.entry.Version
			t.sink(driver.Event{Type: driver.Put, Entry: n.entry})
		}
	}
	for _, n := range news {
		if !n.gone || n == last {
			continue
		}
		delete(q.nodes, n.name)
		if n.told != 0 {
			t.sink(driver.Event{Type: driver.Delete, Entry: driver.Entry{Queue: q.queue, ID: n.name}})
		}
	}
	if len(q.nodes) == 0 {
		delete(t.queues, q.dir)
	}
}

// lastValue is the newest value of a register that is being replaced. It counts until the next one is read.
func (q *treeQueue) lastValue() (last *treeNode) {
	if !q.queue.IsRegister() || !q.replaced && !slices.ContainsFunc(q.news, func(n *treeNode) bool { return n.unread }) {
		return nil
	}
	for _, n := range q.nodes {
		if n.entry.Version != 0 && (last == nil || n.entry.Revision > last.entry.Revision) {
			last = n
		}
	}
	return last
}
