package recipes

import (
	"context"
	"time"

	"github.com/lockctl/lockctl/recipes/driver"
)

// This file implements MutexOptions.Retain: a local queue keeps an unused entry until another owner wants the lock.

// A retainWatch watches the wait queue of a retained lock in order to detect other owners. Its fields are guarded
// by localQueue.mu.
type retainWatch struct {
	session  *session
	cancel   context.CancelFunc
	timer    *time.Timer
	lastUsed time.Time           // when the lock was last retained
	synced   bool                // entries is complete
	failed   bool                // the backend is unreachable, so entries may be stale
	entries  map[string]struct{} // the IDs of all entries in the queue, including this process's
}

// mayRetain reports whether qe can be retained: no other owner is known to be waiting, and a watch will report any
// that arrive. It starts the watch if necessary. The caller must hold q.mu.
func (q *localQueue) mayRetain(qe *queueEntry) bool {
	if q.retain == 0 {
		return false
	}
	if (q.watch == nil || q.watch.session != qe.session) && !q.startWatch(qe.session) {
		return false
	}
	q.watch.lastUsed = time.Now()
	return !q.watch.failed && !q.watch.hasOthers(qe.snapshot().ID)
}

// releaseRetainedLocked removes the retained entry, if there is one. The caller must hold q.mu.
func (q *localQueue) releaseRetainedLocked() {
	if qe := q.entry; qe != nil && !q.busy {
		q.entry = nil
		qe.removeAsync()
	}
}

// releaseIfRetained removes qe if it is retained. It is called when a release request or a break targets qe.
func (q *localQueue) releaseIfRetained(qe *queueEntry) {
	if q == nil {
		return
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.entry == qe {
		q.releaseRetainedLocked()
	}
}

// startWatch starts a retainWatch. It returns false if the client is closed. The caller must hold q.mu.
func (q *localQueue) startWatch(s *session) bool {
	ctx, stop := context.WithCancel(s.ctx)
	w := &retainWatch{session: s, cancel: stop, entries: map[string]struct{}{}}
	if !s.client.spawn(func() { // exits when the watch has been idle for q.retain, or the session ends
		defer s.client.keepFreezesFresh()()
		_ = s.client.store.Watch(ctx, q.lock.scope(), func(ev driver.Event) { q.handleEvent(w, ev) })
		q.watchEnded(w)
	}) {
		stop()
		return false
	}
	if q.watch != nil {
		q.watch.stop()
	}
	q.watch = w
	w.timer = time.AfterFunc(q.retain, func() { q.onRetainTimer(w) })
	return true
}

func (w *retainWatch) stop() {
	w.cancel()
	w.timer.Stop()
}

// watchEnded releases the retained entry after w has ended, because other owners can no longer be detected.
func (q *localQueue) watchEnded(w *retainWatch) {
	q.mu.Lock()
	defer q.mu.Unlock()
	w.stop()
	if q.watch == w {
		q.watch = nil
		q.releaseRetainedLocked()
	}
}

// onRetainTimer releases the retained entry and stops the watch once the lock has been idle for q.retain.
func (q *localQueue) onRetainTimer(w *retainWatch) {
	q.mu.Lock()
	defer q.mu.Unlock()
	left := q.retain - time.Since(w.lastUsed)
	switch {
	case q.watch != w:
	case q.busy:
		w.timer.Reset(q.retain)
	case left > 0:
		w.timer.Reset(left)
	default:
		q.releaseRetainedLocked()
		w.stop() // leads to watchEnded
	}
}

// handleEvent applies an event from w, and releases the retained entry if another owner may be waiting.
func (q *localQueue) handleEvent(w *retainWatch, ev driver.Event) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.watch != w {
		return
	}
	own := ""
	if q.entry != nil {
		own = q.entry.snapshot().ID
	}
	switch ev.Type {
	case driver.Reset:
		clear(w.entries)
		w.synced = false
	case driver.Put:
		w.entries[ev.Entry.ID] = struct{}{}
		if ev.Entry.ID != own {
			q.releaseRetainedLocked()
		}
	case driver.Delete:
		delete(w.entries, ev.Entry.ID)
		if ev.Entry.ID == own {
			q.entryRemoved()
		}
	case driver.Synced:
		w.synced, w.failed = true, false
		if _, ok := w.entries[own]; !ok && own != "" { // removed before the watch started
			q.entryRemoved()
		}
	case driver.Lost:
		w.synced, w.failed = false, true
		q.releaseRetainedLocked()
	}
}

// entryRemoved handles the removal of the current entry by another client. A holder finds out through verifyHolds.
// The caller must hold q.mu.
func (q *localQueue) entryRemoved() {
	q.entry.disableReuse()
	q.releaseRetainedLocked()
}

// uncontended reports whether qe is known to be the only entry in the wait queue. w may be nil.
func (w *retainWatch) uncontended(qe *queueEntry) bool {
	return w != nil && w.synced && !w.hasOthers(qe.snapshot().ID)
}

// hasOthers reports whether the wait queue contains an entry with a different ID.
func (w *retainWatch) hasOthers(own string) bool {
	for id := range w.entries {
		if id != own {
			return true
		}
	}
	return false
}
