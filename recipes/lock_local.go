package recipes

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/lockctl/lockctl/internal/text/errdetail"
	"github.com/lockctl/lockctl/recipes/driver"
)

const (
	// maxHoldsPerEntry is the number of fencing tokens that an entry derives from its revision; see tokenCount.
	maxHoldsPerEntry = 1 << handoffBits
	// handoffWindow limits how long goroutines pass an entry among themselves while other processes may be waiting.
	handoffWindow = 20 * time.Millisecond
)

// A localQueue is a FIFO queue of the goroutines that share a Mutex. Only the goroutine whose turn it is has an
// entry in the store. When it unlocks, it hands the entry to the next goroutine, which costs no request and delays
// other processes by a bounded time. If no goroutine is waiting, the entry can be retained.
//
// A nil *localQueue is valid and disables both handoffs and retention.
type localQueue struct {
	lock   *lockable
	retain time.Duration

	mu      sync.Mutex
	busy    bool           // a goroutine has the turn: it holds the lock or is acquiring it
	entry   *queueEntry    // that goroutine's entry, or the retained one; nil until one is confirmed
	waiters []chan handoff // the other goroutines, in order; each channel has capacity 1
	watch   *retainWatch   // nil unless the wait queue is being watched for retention
}

// A handoff is the message that wakes a local waiter. It either gives the waiter its turn, possibly with the
// previous goroutine's entry, or carries an error that applies to all waiters.
type handoff struct {
	entry *queueEntry
	err   error
}

// retains reports whether the lock has MutexOptions.Retain.
func (q *localQueue) retains() bool { return q != nil && q.retain > 0 }

// awaitTurn blocks until it is the caller's turn, and returns the entry that comes with the turn, if any. If there
// is none, the caller must create one and then call setEntry or enterFailed. The turn ends with vacate, handOff or
// reuse.
//
// mine is false if the caller must go on without a turn: a freeze lets it through, but not the goroutines ahead of it.
func (q *localQueue) awaitTurn(ctx context.Context) (qe *queueEntry, mine bool, err error) {
	if q == nil {
		return nil, false, nil
	}
	for {
		switch qe, err = q.enqueue(ctx); {
		case errors.Is(err, errSkipTurn):
			return nil, false, nil
		case qe == nil || !qe.stale():
			return qe, err == nil, err
		}
		qe.leave()
	}
}

var errSkipTurn = errors.New("the caller skips the local queue")

// enqueue is like awaitTurn, but the returned entry may be stale.
func (q *localQueue) enqueue(ctx context.Context) (*queueEntry, error) {
	q.mu.Lock()
	if !q.busy {
		defer q.mu.Unlock()
		q.busy = true
		return q.entry, nil
	}
	turn := make(chan handoff, 1)
	q.waiters = append(q.waiters, turn)
	q.mu.Unlock()

	observerOf(ctx, q.lock).setExclusive()
	var recheck <-chan time.Time
	if enclosingHold(ctx) != nil || len(enclosingSessions(ctx)) > 0 {
		recheck = time.Tick(observeDelay)
	}
	var h handoff
	for h.err == nil {
		select {
		case h = <-turn:
			return h.entry, h.err
		case <-recheck:
			if q.lock.skipsLocalQueue(ctx) {
				h.err = errSkipTurn
			}
		case <-ctx.Done():
			h.err = q.waitError(ctx.Err())
		case <-q.lock.client.ctx.Done():
			h.err = ErrClosed
		}
	}
	if !q.dequeue(turn) {
		h = <-turn // a handoff was sent concurrently, and must not be dropped
	}
	return h.entry, h.err
}

// tryTurn is like awaitTurn, but returns false instead of blocking if another goroutine has the turn.
func (q *localQueue) tryTurn() (qe *queueEntry, mine bool) {
	if q == nil {
		return nil, false
	}
	for {
		q.mu.Lock()
		busy, qe := q.busy, q.entry
		q.busy = true
		q.mu.Unlock()
		switch {
		case busy:
			return nil, false
		case qe == nil || !qe.stale():
			return qe, true
		}
		qe.leave()
	}
}

// dequeue removes a waiter from the queue. It returns false if the waiter has already been sent a handoff.
func (q *localQueue) dequeue(turn chan handoff) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	i := slices.Index(q.waiters, turn)
	if i >= 0 {
		q.waiters = slices.Delete(q.waiters, i, i+1)
	}
	return i >= 0
}

// waitError returns the error for a goroutine whose context was done before its turn came.
func (q *localQueue) waitError(cause error) error {
	q.mu.Lock()
	defer q.mu.Unlock()
	if f := q.lock.knownFreeze(q.entry != nil); f != nil { // without an entry, the turn may be parked
		return &HeldError{Name: q.lock.name, Freeze: f, Err: cause}
	}
	if q.entry == nil {
		return fmt.Errorf("lock %q: %w", q.lock.name,
			errdetail.Errorf(ErrUnavailable, "the request to join the wait queue was not confirmed: %w", cause))
	}
	if !q.entry.wasGranted() {
		return newHeldError(q.lock.name, nil, cause)
	}
	own := q.entry.snapshot()
	return newHeldError(q.lock.name, &own, cause)
}

// setEntry records the entry that was created for the current turn.
func (q *localQueue) setEntry(qe *queueEntry) {
	if q == nil {
		return
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	q.entry = qe
}

// detach separates qe from the current turn, which continues without an entry. It returns false if the turn has already
// ended, because the session has.
func (q *localQueue) detach(qe *queueEntry) bool {
	if q == nil {
		return true
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.entry != qe {
		return false
	}
	q.entry = nil
	return true
}

// enterFailed ends the turn of a goroutine that could not create an entry. It fails all local waiters with the same
// error, because each would otherwise wait for its own timeout in sequence. Errors that are specific to the
// caller's context or session are not passed on.
func (q *localQueue) enterFailed(ctx context.Context, err error) {
	if q == nil {
		return
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	if ctx.Err() == nil && !errors.Is(err, ErrLost) {
		for q.wakeNext(handoff{err: err}) {
		}
	}
	q.busy = q.wakeNext(handoff{})
}

// vacate ends the current turn if its entry is qe, which is nil for a turn without an entry. The next waiter
// creates a new entry.
func (q *localQueue) vacate(qe *queueEntry) {
	if q == nil {
		return
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.entry == qe {
		q.entry = nil
		q.busy = q.wakeNext(handoff{})
	}
}

// handOff passes the entry of an abandoned wait to the next waiter. It returns false if there is no waiter.
func (q *localQueue) handOff(qe *queueEntry) bool {
	if q == nil {
		return false
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.entry == qe && q.wakeNext(handoff{entry: qe})
}

// reuse ends h, and either hands its entry to the next waiter or retains it. If the entry must be removed instead,
// reuse does nothing and returns false.
func (q *localQueue) reuse(h *Hold) bool {
	if q == nil {
		return false
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	qe := h.entry
	switch {
	case q.entry != qe:
		return false
	case len(q.waiters) > 0 && !q.watch.uncontended(qe) && time.Since(qe.firstGranted) >= handoffWindow:
		return false
	case len(q.waiters) == 0 && !q.mayRetain(qe):
		return false
	case !qe.reclaim(h):
		return false
	}
	h.cancel(errReleaseCause) // must precede the next hold
	q.busy = q.wakeNext(handoff{entry: qe})
	return true
}

// wakeNext sends h to the first waiter. It returns false if there is no waiter. The caller must hold q.mu.
func (q *localQueue) wakeNext(h handoff) bool {
	if len(q.waiters) == 0 {
		return false
	}
	q.waiters[0] <- h
	q.waiters[0] = nil
	q.waiters = q.waiters[1:]
	return true
}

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
