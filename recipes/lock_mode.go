package recipes

import (
	"context"
	"fmt"

	"github.com/lockctl/lockctl/internal/overlap"
	"github.com/lockctl/lockctl/recipes/driver"
)

// A lockMode is the contender for a mutex, a writer or a reader, which waits for one predecessor at a time. It is
// immutable.
type lockMode struct {
	meta   metaTemplate
	shared bool
}

func (m *lockMode) entry() (metaTemplate, enterFunc) {
	if m.shared {
		return m.meta, (*queueEntry).sendEnterShared
	}
	return m.meta, (*queueEntry).sendEnter
}

func (m *lockMode) exclusive() bool { return !m.shared }

func (m *lockMode) checkFree(ctx context.Context, l *lockable) error {
	var removals []chan struct{}
	s := l.slot().live()
	if s != nil {
		removals = s.pendingRemovals(l.queue)
	}
	blocker, err := l.findBlocker(ctx, m.shared)
	// The blocker may be left over from a wait that this client abandoned. If so, recheck after its removal.
	if blocker != nil && len(removals) > 0 && blocker.Session == s.drv.ID() {
		awaitRemovals(ctx, removals)
		blocker, err = l.findBlocker(ctx, m.shared)
	}
	for l.client.store.reap(ctx, blocker) {
		blocker, err = l.findBlocker(ctx, m.shared)
	}
	switch {
	case err != nil:
		return fmt.Errorf("%s: %w", l.describe(), err)
	case blocker != nil:
		return l.annotate(newHeldError(l.name, blocker, nil))
	}
	return nil
}

func (m *lockMode) awaitFront(ctx context.Context, qe *queueEntry) error { return qe.wait(ctx) }

func (m *lockMode) checkFront(ctx context.Context, qe *queueEntry) error {
	// A predecessor without a revision is only a hint from the driver, and may already be gone.
	if qe.predecessor != nil && (m.shared || qe.predecessor.Revision == 0) {
		if err := qe.refreshPredecessor(ctx); err != nil {
			return qe.leaveAfterReadError(ctx, err)
		}
	}
	if qe.predecessor != nil {
		qe.leave()
		return qe.heldError(nil)
	}
	return nil
}

func (m *lockMode) granted(*Hold) {}

// wait blocks until the entry has no predecessor. On error, it leaves the queue.
func (qe *queueEntry) wait(ctx context.Context) error {
	if qe.predecessor == nil {
		return nil
	}
	return qe.keepWaiting(ctx, func(ctx context.Context) (bool, error) {
		ctx = qe.lock.withGrantHints(ctx)
		updated, err := qe.awaitPredecessor(ctx)
		if err != nil && (isPermanent(err) || ctx.Err() != nil) {
			return false, err
		}
		if err == nil && !updated {
			overlap.Start(ctx)
		}
		// Read the queue even if the watch failed, so that the waiter falls back to polling.
		if err != nil || !updated {
			if err := qe.refreshPredecessor(ctx); err != nil {
				return false, err
			}
		}
		if qe.predecessor == nil {
			return true, nil
		}
		return false, err
	})
}

// withGrantHints describes the requests that follow a handoff. After a long wait, the cache of the freezes has expired.
func (l *lockable) withGrantHints(ctx context.Context) context.Context {
	hints := overlap.Hints{ListsWaiters: l.kind == KindElection}
	if l.freezable() && l.client.overlapsFreezeReads() {
		hints.Requests = l.client.prefetchFreezesForGrant
	}
	return overlap.With(ctx, hints)
}

// findBlocker returns an entry that would block a new entry, or nil if there is none.
func (l *lockable) findBlocker(ctx context.Context, shared bool) (*driver.Entry, error) {
	if shared {
		return l.findWriter(ctx)
	}
	scope := l.scope()
	scope.First = true
	entries, err := l.client.list(ctx, scope)
	if len(entries) > 0 {
		return &entries[0], err
	}
	return nil, err
}

// awaitPredecessor blocks until the predecessor changes or is removed. It reports whether it also updated
// qe.predecessor; if not, the caller must call refreshPredecessor.
func (qe *queueEntry) awaitPredecessor(ctx context.Context) (updated bool, err error) {
	queues := qe.session.queues
	if qe.shared {
		if qe.predecessor.Revision == 0 || isShared(*qe.predecessor) {
			return false, nil
		}
		return false, queues.Await(ctx, *qe.predecessor)
	}
	if queues.advancer == nil {
		return false, queues.Await(ctx, *qe.predecessor)
	}
	ahead, err := queues.advancer.Advance(ctx, qe.snapshot(), *qe.predecessor)
	if err == nil {
		qe.predecessor = ahead
	}
	return true, err
}

// refreshPredecessor reads the current predecessor from the store. For an exclusive entry, that is the entry
// directly ahead. For a shared entry, it is the nearest exclusive entry ahead, so all readers behind a writer wait
// for that writer and acquire the lock together.
func (qe *queueEntry) refreshPredecessor(ctx context.Context) (err error) {
	var ahead *driver.Entry
	if qe.shared {
		ahead, err = qe.writerAhead(ctx)
	} else {
		ahead, err = qe.session.queues.Ahead(ctx, qe.snapshot())
	}
	if err == nil {
		qe.predecessor = ahead
	}
	return err
}
