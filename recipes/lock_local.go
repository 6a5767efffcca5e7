package recipes

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/lockctl/lockctl/internal/text/errdetail"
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
func (q *localQueue) awaitTurn(ctx context.Context, a *acquisition) (qe *queueEntry, mine bool, err error) {
	if q == nil {
		return nil, false, nil
	}
	for {
		switch qe, err = q.enqueue(ctx, a); {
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
func (q *localQueue) enqueue(ctx context.Context, a *acquisition) (*queueEntry, error) {
	q.mu.Lock()
	if !q.busy {
		defer q.mu.Unlock()
		q.busy = true
		return q.entry, nil
	}
	turn := make(chan handoff, 1)
	q.waiters = append(q.waiters, turn)
	q.mu.Unlock()

	recheck := a.waitingLocally(ctx) // hook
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
