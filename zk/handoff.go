package zk

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lockctl/lockctl/recipes/driver"
)

// Who is told that the one ahead is gone has to list the queue: others may be ahead
// of that one, and the own node may be gone too. Sessions that take turns at a lock
// as fast as they can save that, because it is in the way of the hand-off. If the
// listing at the time of entering showed one ahead alone, only the own node is in
// doubt, and a watch on that tells. The service tells of changes in the order in
// which they were made, on one connection.

// Advance implements driver.Advancer.
func (s *session) Advance(ctx context.Context, own, ahead driver.Entry) (*driver.Entry, error) {
	dir, err := s.store.dir(own.Queue)
	if err != nil {
		return nil, err
	}
	if err := s.Await(ctx, ahead); err != nil {
		return nil, err
	}
	next, known := s.aheadByWatches(ctx, dir, own, ahead)
	if !known {
		next, err = s.Ahead(ctx, own)
	}
	if err == nil && next == nil {
		s.zk.turns.note(dir)
	}
	return next, err
}

// An ownNode is the Handle of an entry that this engine has made.
type ownNode struct {
	path    string
	version atomic.Int32 // the last known version of the node's data
	watch   *watch       // nil unless the session takes turns there and has one ahead
}

// watchOwn watches the own node, which has one ahead, if that may save a listing. It does not wait for the answer.
func (s *session) watchOwn(dir string, own *ownNode) {
	if p := s.zk.conn.dialer.pipeline(); p != nil && s.zk.turns.recent(dir) {
		own.watch = newWatch(watchKey{watchData, own.path})
		p.send(&s.zk.conn.calls, s.zk.watches.exchange(own.watch))
	}
}

// aheadByWatches is Ahead without a listing, after the only entry ahead has changed or gone. The watch on the own
// node fires with the end of its connection too. So while it has not, the node was there at the time of all that
// the service has told.
func (s *session) aheadByWatches(ctx context.Context, dir string, own, ahead driver.Entry) (next *driver.Entry, known bool) {
	node, ours := own.Handle.(*ownNode)
	w, watched := ahead.Handle.(*watch)
	if !ours || !watched || node.watch == nil || s.zk.await(ctx, node.watch.ready) != nil {
		return nil, false
	}
	var err error
	if !w.deleted.Load() && !isClosed(node.watch.fired()) {
		next, err = s.nearest(ctx, own.Queue, dir, []contender{{name: ahead.ID}})
	}
	return next, err == nil && !isClosed(node.watch.fired())
}

// turnTime is for how long a session that waited and became the first counts as one that
// takes turns.
const turnTime = 500 * time.Millisecond

// turns are the queues in which a session waited lately and became the first, by their nodes.
type turns struct {
	mu    sync.Mutex
	first map[string]time.Time // when it did

	// The last listing that has shown an entry of the session to be the first.
	holder string
	names  []string
}

func (t *turns) note(dir string) {
	now := time.Now()
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.first == nil {
		t.first = map[string]time.Time{}
	}
	t.first[dir] = now
	const few = 16
	if len(t.first) <= few {
		return
	}
	for d, at := range t.first {
		if now.Sub(at) > turnTime {
			delete(t.first, d)
		}
	}
}

func (t *turns) recent(dir string) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	at, ok := t.first[dir]
	return ok && time.Since(at) < turnTime
}

// noteListing keeps a listing in which an own entry is the first: a leader looks at its waiters next.
func (t *turns) noteListing(own string, list listing) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.holder, t.names = own, list.names
}

// takeListing returns that once, or nil. Who needs it gains nothing by a watch on the own node the next time.
func (t *turns) takeListing(dir, own string) (names []string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	delete(t.first, dir)
	if t.holder == own {
		names, t.names = t.names, nil
	}
	return names
}
