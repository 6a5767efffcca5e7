package zk

import (
	"cmp"
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lockctl/lockctl/internal/overlap"
	"github.com/lockctl/lockctl/recipes/driver"
	"github.com/lockctl/lockctl/zk/internal/wire"
)

// When its predecessor is deleted, a waiter normally lists the queue, because other entries may be ahead and its own
// node may be gone. That listing delays the handoff, so a session that contends for a lock continuously avoids it. If
// the listing in Enter showed a single entry ahead, the only open question is whether the waiter's own node still
// exists. A watch on that node answers it, because a connection delivers events in the order of the changes.

// Advance implements driver.Advancer.
func (s *session) Advance(ctx context.Context, own, ahead driver.Entry) (*driver.Entry, error) {
	dir, err := s.store.dir(own.Queue)
	if err != nil {
		return nil, err
	}
	if err := s.Await(ctx, ahead); err != nil {
		return nil, err
	}
	slot, err := s.wakeups.Acquire(ctx, s.Done())
	if err != nil {
		return nil, cmp.Or(context.Cause(s.zk.ctx), err)
	}
	defer slot.Release(nil) // waiters retry through an outage
	next, known := s.aheadFromWatches(ctx, dir, own, ahead)
	if !known {
		next, known = s.updatedPredecessor(ctx, dir, own, ahead)
	}
	if !known {
		if w, watched := ahead.Handle.(*watch); !watched || w.deleted.Load() { // a reconnect also wakes every waiter
			overlap.Start(ctx)
		}
		next, err = s.Ahead(ctx, own)
	}
	if err == nil && next == nil {
		s.zk.handoffs.recordHandoff(dir)
	}
	return next, err
}

// An ownNode is the Handle of an entry that Enter created.
type ownNode struct {
	path       string
	createdDir bool         // the entry's transaction also created the queue's container
	version    atomic.Int32 // the last known version of the node's data
	watch      *watch       // set only if the lock is contended and a single entry is ahead

	verified atomic.Pointer[watch] // the watch that Verify set, or nil
}

// firstPredecessor is predecessorOf for a new entry. If two clients take turns, the predecessor is usually gone by the time
// it is read. The watch on the new node then saves the round trip that would check it; see aheadFromWatches.
func (s *session) firstPredecessor(ctx context.Context, own driver.Entry, dir string, queue []contender, i int) (*driver.Entry, error) {
	node := own.Handle.(*ownNode)
	if i == 1 {
		s.watchOwn(dir, node)
	}
	ahead, err := s.watchPredecessor(ctx, own.Queue, dir, queue[:i])
	if i > 1 && ahead != nil && ahead.ID == queue[0].name {
		s.watchOwn(dir, node)
	}
	if ahead != nil || err != nil || i == 0 {
		return ahead, err
	}
	s.zk.handoffs.recordHandoff(dir)
	if w := node.watch; w != nil && s.zk.await(ctx, w.ready) == nil && w.ctx.Err() == nil {
		return nil, nil
	}
	return nil, s.checkExists(ctx, node.path)
}

// watchOwn watches the waiter's own node if that is likely to save a round trip. It does not wait for the reply.
func (s *session) watchOwn(dir string, own *ownNode) {
	if p := s.zk.conn.pipeline(); p != nil && s.zk.handoffs.contended(dir) {
		own.watch = newWatch(watchKey{watchData, own.path})
		p.Send(&s.zk.conn.calls, s.zk.watches.pipelineRequest(own.watch))
	}
}

// aheadFromWatches is Ahead without a listing, for use after the only entry ahead has changed or was deleted. The watch
// on the waiter's own node also fires when its connection closes. So if that watch has not fired, the node existed at
// the time of every event and reply received so far.
func (s *session) aheadFromWatches(ctx context.Context, dir string, own, ahead driver.Entry) (next *driver.Entry, known bool) {
	node, ours := own.Handle.(*ownNode)
	w, watched := ahead.Handle.(*watch)
	if !ours || !watched || node.watch == nil || s.zk.await(ctx, node.watch.ready) != nil {
		return nil, false
	}
	var err error
	if !w.deleted.Load() && node.watch.ctx.Err() == nil {
		next, err = s.watchPredecessor(ctx, own.Queue, dir, []contender{{name: ahead.ID}})
	}
	return next, err == nil && node.watch.ctx.Err() == nil
}

// updatedPredecessor watches ahead again if it was only updated, as a detached hold is by each renewal. Entries are only
// appended, so it is still the predecessor. After any other wakeup, such as a reconnect, the waiter lists the queue.
func (s *session) updatedPredecessor(ctx context.Context, dir string, own, ahead driver.Entry) (next *driver.Entry, known bool) {
	if node, ours := own.Handle.(*ownNode); ours && node.watch != nil && node.watch.deleted.Load() {
		return nil, false
	}
	if w, watched := ahead.Handle.(*watch); !watched || w.deleted.Load() {
		return nil, false
	}
	next, err := s.watchEntry(ctx, own.Queue, dir, ahead.ID)
	return next, err == nil && next.Version > ahead.Version
}

// contentionWindow is how long a lock counts as contended after the session waited for it and reached the front.
const contentionWindow = 500 * time.Millisecond

// A handoffCache remembers the queues in which a session recently waited and reached the front.
type handoffCache struct {
	mu       sync.Mutex
	acquired map[string]time.Time // by queue path

	// The last listing in which one of the session's entries was first, and that entry's ID.
	holder string
	names  []string
}

func (h *handoffCache) recordHandoff(dir string) {
	now := time.Now()
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.acquired == nil {
		h.acquired = map[string]time.Time{}
	}
	h.acquired[dir] = now
	const pruneThreshold = 16
	if len(h.acquired) <= pruneThreshold {
		return
	}
	for d, at := range h.acquired {
		if now.Sub(at) > contentionWindow {
			delete(h.acquired, d)
		}
	}
}

func (h *handoffCache) contended(dir string) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	at, ok := h.acquired[dir]
	return ok && time.Since(at) < contentionWindow
}

// saveListing saves a listing in which the entry own is first, because a new leader lists its waiters next.
func (h *handoffCache) saveListing(own string, list wire.Listing) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.holder, h.names = own, list.Names
}

// takeListing returns the saved listing once, or nil. A caller that needs listings gains nothing from watchOwn, so
// takeListing also marks the lock as uncontended.
func (h *handoffCache) takeListing(dir, own string) (names []string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	delete(h.acquired, dir)
	if h.holder == own {
		names, h.names = h.names, nil
	}
	return names
}
