package recipes

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/lockctl/lockctl/internal/retry"
	"github.com/lockctl/lockctl/recipes/driver"
)

// A lock is a FIFO queue in the store. A caller adds an entry, waits until the entry has no predecessor, and then
// holds the lock until it removes the entry. This file implements that flow from top to bottom. session.go decides
// when a hold is lost, lock_local.go lets the goroutines of one process share an entry, and lock_freeze.go makes a
// caller wait outside the queue during a freeze.

// lock joins the wait queue, blocks until it acquires the lock, and returns the hold.
func (l *lockable) lock(ctx context.Context, tmpl metaTemplate, shared bool) (*Hold, error) {
	if err := l.checkReentry(ctx); err != nil {
		return nil, err
	}
	if err := l.prepareFreezeCheck(ctx); err != nil {
		return nil, err
	}
	observer := observerOf(ctx, l)
	if !shared {
		observer.setExclusive()
	}
	qe, err := l.local.awaitTurn(ctx) // non-nil if an entry was handed off or retained
	if err != nil {
		return nil, err
	}
	for a := (acquisition{lock: l, meta: tmpl}); ; qe = nil {
		if qe == nil {
			if qe, err = a.join(ctx, enterFuncOf(shared)); err != nil {
				l.local.enterFailed(ctx, err)
				return nil, err
			}
			l.local.setEntry(qe)
		}
		qe.shared = shared
		observer.setEntry(qe)
		if err := qe.wait(ctx); err != nil {
			return nil, err
		}
		if err := qe.awaitLease(ctx); err != nil {
			return nil, err
		}
		switch parked, err := a.parkIfFrozen(ctx, qe); {
		case err != nil:
			return nil, err
		case !parked:
			return qe.grant(ctx)
		}
	}
}

// A queueEntry is this process's handle on an entry in a wait queue, from the request that creates the entry until
// its removal. The entry waits until it has no predecessor and is then granted to a hold. When that hold ends, the
// entry is either removed or reused for another hold in the same process.
type queueEntry struct {
	lock        *lockable
	session     *session
	predecessor *driver.Entry // the last known entry that blocks this one; nil if there is none
	leaseHolder *driver.Entry // the last known plain lease that blocks this one; see lock_join.go
	shared      bool          // shared entries do not block each other
	joined      time.Time     // the Since in the entry's metadata; zero if the caller does not wait
	unconfirmed bool          // the store may have other metadata than stored; guarded by Hold.writeSem

	// Guarded by session.mu.
	stored       driver.Entry       // the entry as the store last confirmed it
	wake         context.CancelFunc // interrupts the wait after a break; nil until the wait starts
	broken       *LostError         // set when a break notice arrives
	hold         *Hold              // nil before the first hold and between holds
	holdCount    uint64             // the number of holds granted so far
	firstGranted time.Time          // when the first hold was granted
	noReuse      bool               // the current hold must be the last
	removed      chan struct{}      // nil until removal starts; closed when the entry is gone
}

// enterAttempts is the maximum number of sessions that one call to enter tries.
const enterAttempts = 3

// enter adds an entry to the end of the queue. If the store reports that the session has ended, the entry cannot
// exist, so enter retries with a new session.
func (l *lockable) enter(ctx context.Context, value []byte) (*queueEntry, error) {
	return l.enterVia(ctx, value, (*queueEntry).sendEnter)
}

// An enterFunc sends the request that creates qe in the store. Its results are those of driver.Line.Enter.
type enterFunc func(qe *queueEntry, value []byte) (own driver.Entry, ahead *driver.Entry, err error)

// sendEnter is the default enterFunc.
func (qe *queueEntry) sendEnter(value []byte) (driver.Entry, *driver.Entry, error) {
	return qe.session.queues.Enter(qe.session.ctx, qe.lock.queue, value)
}

// enterVia is like enter, but uses send to create the entry.
func (l *lockable) enterVia(ctx context.Context, value []byte, send enterFunc) (*queueEntry, error) {
	for attempt := 1; ; attempt++ {
		s, err := l.client.session(ctx)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", l.describe(), err)
		}
		qe, err := l.enterWithSession(ctx, s, value, send)
		s.done()
		if lost := (*LostError)(nil); errors.As(err, &lost) && lost.Reason == LostSession && attempt < enterAttempts {
			continue
		}
		return qe, err
	}
}

// enterWithSession adds an entry that belongs to s. ctx limits only the wait for the reply: if ctx is done first,
// the request continues and the entry is removed once it is confirmed. The driver resolves lost replies.
func (l *lockable) enterWithSession(ctx context.Context, s *session, value []byte, send enterFunc) (*queueEntry, error) {
	qe := &queueEntry{lock: l, session: s}
	replied := make(chan error, 1)
	if err := s.track(qe); err != nil {
		return nil, err
	}
	if !s.entering.acquire(ctx, s.ctx.Done(), l.queue) {
		s.untrack(qe)
		if s.ended() {
			return nil, l.annotate(s.lossError(l.name))
		}
		return nil, fmt.Errorf("%s: %w: no reply to earlier requests to join the wait queue: %w", l.describe(), ErrUnavailable, ctx.Err())
	}
	if !s.client.spawn(func() {
		defer s.entering.release(l.queue)
		replied <- qe.create(value, send)
	}) {
		s.entering.release(l.queue)
		s.untrack(qe)
		return nil, ErrClosed
	}
	select {
	case err := <-replied:
		if err != nil {
			return nil, err
		}
		return qe, nil
	case <-ctx.Done():
		qe.markRemoving()
		s.client.spawn(func() { // if the client is closed, the entry disappears with the session
			if err := <-replied; err == nil {
				_ = qe.remove(false) // the caller has already returned
			}
		})
		return nil, fmt.Errorf("%s: %w: no reply to the request to join the wait queue: %w",
			l.describe(), ErrUnavailable, ctx.Err())
	}
}

// create sends the request that adds the entry to the queue.
func (qe *queueEntry) create(value []byte, send enterFunc) error {
	s, name := qe.session, qe.lock.name
	entry, ahead, err := send(qe, appendTTL(value, s.displayedTTL(qe.lock.queue)))
	if err == nil {
		if qe.lock.queue.Space == driver.SpaceLock { // only locks receive notices
			s.watchInbox()
		}
		s.confirm(qe, entry)
		qe.predecessor = ahead
		if entry.Revision <= maxRevision {
			return nil
		}
		_ = qe.remove(false) // the error below takes precedence
		return fmt.Errorf("%s: revision %d is too large for a fencing token", qe.lock.describe(), entry.Revision)
	}
	defer s.untrack(qe)
	switch {
	case errors.Is(err, driver.ErrSessionOver):
		s.terminate(&LostError{Reason: LostSession, Err: err})
		return qe.lock.lostError(LostSession, err)
	case s.ended():
		return qe.lock.annotate(s.lossError(name))
	}
	return fmt.Errorf("%s: %w", qe.lock.describe(), mapError(err))
}

// wait blocks until the entry has no predecessor. On error, it leaves the queue.
func (qe *queueEntry) wait(ctx context.Context) error {
	if qe.predecessor == nil {
		return nil
	}
	return qe.keepWaiting(ctx, func(ctx context.Context) (bool, error) {
		updated, err := qe.awaitPredecessor(ctx)
		if err != nil && (isPermanent(err) || ctx.Err() != nil) {
			return false, err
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

// keepWaiting calls step until it returns true, and retries transient errors with backoff. If it returns an error,
// the caller no longer owns the entry.
func (qe *queueEntry) keepWaiting(ctx context.Context, step func(ctx context.Context) (done bool, err error)) error {
	waitCtx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(qe.session.ctx, cancel)()
	qe.setWake(cancel)

	for backoff := (retry.Backoff{}); ; {
		done, err := step(waitCtx)
		if lost := qe.lossError(); lost != nil {
			qe.leave()
			return lost
		}
		if err != nil {
			if fatal := qe.abandonIfFatal(ctx, waitCtx, err); fatal != nil {
				return fatal
			}
			backoff.Wait(waitCtx)
			continue
		}
		if done {
			return nil
		}
		backoff.Reset()
	}
}

// abandonIfFatal returns nil if a wait that failed with err should be retried. Otherwise, it disposes of the entry
// and returns the error for the caller. ctx is the caller's context, and waitCtx is also canceled by a loss.
func (qe *queueEntry) abandonIfFatal(ctx, waitCtx context.Context, err error) (fatal error) {
	switch {
	case errors.Is(err, driver.ErrSessionOver):
		qe.session.terminate(&LostError{Reason: LostSession, Err: err})
		fatal = qe.lossError()
		qe.leave()
	case errors.Is(err, driver.ErrGone):
		if _, fatal = qe.confirmLoss(waitCtx); fatal != nil { // nil if the entry may still exist
			qe.session.untrack(qe)
		}
	case ctx.Err() != nil:
		fatal = qe.heldError(ctx.Err())
		if !qe.lock.local.handOff(qe) { // a goroutine in the local queue can take over the entry and its position
			qe.leave()
		}
	case isPermanent(err):
		fatal = fmt.Errorf("%s: %w", qe.lock.describe(), mapError(err))
		qe.leave()
	}
	return fatal
}

// grant creates a hold for an entry that has no predecessor, provided that the session's deadline has not passed.
// On error, it leaves the queue.
func (qe *queueEntry) grant(ctx context.Context) (*Hold, error) {
	s, now := qe.session, time.Now()
	s.checkDeadline(now)
	s.mu.Lock()
	lost := qe.lossErrorLocked()
	var hold *Hold
	if lost == nil {
		hold = newHold(ctx, qe, now)
	}
	s.mu.Unlock()
	if lost != nil {
		qe.leave()
		return nil, lost
	}
	hold.recordAcquired()
	return hold, nil
}

// leave abandons the entry and removes it in the background. The next goroutine in the local queue can create its
// own entry without waiting for the removal.
func (qe *queueEntry) leave() {
	qe.removeAsync()
	qe.lock.local.vacate(qe)
}

// removeAsync starts removing the entry in the background, unless its removal has already started.
func (qe *queueEntry) removeAsync() {
	if qe.markRemoving() {
		qe.session.client.spawn(func() { _ = qe.remove(false) }) // no caller waits for the result
	}
}

// remove removes the entry from the store. It retries until the store confirms the removal or the session ends,
// which also removes the entry.
//
// retried indicates that an earlier request had an unknown outcome. If the entry is then missing, remove assumes
// that the earlier request removed it, rather than reporting a break.
func (qe *queueEntry) remove(retried bool) error {
	s, name := qe.session, qe.lock.name
	qe.markRemoving()
	defer s.untrack(qe)
	for backoff := (retry.Backoff{}); ; retried = true {
		if s.ended() { // the driver's session may already be closed
			return qe.lock.annotate(s.lossError(name))
		}
		err := qe.removeOnce(s.ctx)
		switch {
		case err == nil, retried && errors.Is(err, driver.ErrGone):
			return nil
		case errors.Is(err, driver.ErrGone):
			return qe.lock.lostError(LostBroken, nil)
		case errors.Is(err, driver.ErrSessionOver):
			return qe.lock.lostError(LostSession, err)
		case s.ended():
			return qe.lock.annotate(s.lossError(name))
		case isPermanent(err):
			s.client.spawn(qe.retryRemove)
			return fmt.Errorf("release %q: %w", name, mapError(err))
		}
		backoff.Wait(s.ctx)
	}
}

// removeOnce sends one removal request. The request is canceled when ctx is done or the session ends.
func (qe *queueEntry) removeOnce(ctx context.Context) error {
	reqCtx, cancel := context.WithTimeout(qe.session.ctx, qe.session.ttl()/renewDivisor)
	defer cancel()
	defer context.AfterFunc(ctx, cancel)()
	return qe.session.drv.Leave(reqCtx, qe.snapshot())
}

// retryRemove keeps trying to remove an entry after the store rejected the removal. Permissions can be restored,
// and nothing else removes the entry while the session is alive.
func (qe *queueEntry) retryRemove() {
	for ctx := qe.session.ctx; ctx.Err() == nil; {
		retry.Sleep(ctx, retry.Jitter(2*retry.DefaultMax))
		err := qe.removeOnce(ctx)
		if err == nil || errors.Is(err, driver.ErrGone) || errors.Is(err, driver.ErrSessionOver) || errors.Is(err, driver.ErrClosed) {
			return
		}
	}
}

// tryLock acquires the lock if that requires no waiting.
func (l *lockable) tryLock(ctx context.Context, tmpl metaTemplate, shared bool) (*Hold, error) {
	if err := l.checkReentry(ctx); err != nil {
		return nil, err
	}
	if err := l.prepareFreezeCheck(ctx); err != nil {
		return nil, err
	}
	qe, turn := l.local.tryTurn()
	if qe == nil {
		var err error
		qe, err = l.tryEnter(ctx, tmpl, shared)
		switch {
		case turn && err == nil:
			l.local.setEntry(qe)
		case turn: // this error does not apply to the local waiters, so let the next one try
			l.local.vacate(nil)
		}
		if err != nil {
			return nil, err
		}
	}
	if err := qe.refuseIfFrozen(ctx); err != nil {
		return nil, err
	}
	return qe.grant(ctx)
}

// tryEnter returns an entry that has no predecessor, or an error. It joins the queue only if the lock appears to be
// free, and leaves again if another owner joined first.
func (l *lockable) tryEnter(ctx context.Context, tmpl metaTemplate, shared bool) (*queueEntry, error) {
	var removals []chan struct{}
	s := l.client.currentSession()
	if s != nil {
		removals = s.pendingRemovals(l.queue)
	}
	blocker, err := l.findBlocker(ctx, shared)
	// The blocker may be left over from a wait that this client abandoned. If so, recheck after its removal.
	if blocker != nil && len(removals) > 0 && blocker.Session == s.drv.ID() {
		for _, gone := range removals {
			select {
			case <-gone:
			case <-ctx.Done():
			}
		}
		blocker, err = l.findBlocker(ctx, shared)
	}
	if err != nil {
		return nil, fmt.Errorf("%s: %w", l.describe(), err)
	}
	if err := l.refuseIfFrozen(ctx); err != nil {
		return nil, err
	}
	if blocker != nil {
		return nil, l.annotate(newHeldError(l.name, blocker, nil))
	}
	qe, err := l.enterVia(ctx, tmpl.encode(time.Now()), enterFuncOf(shared))
	if err != nil {
		return nil, err
	}
	qe.shared = shared
	// A predecessor without a revision is only a hint from the driver, and may already be gone.
	if qe.predecessor != nil && (shared || qe.predecessor.Revision == 0) {
		if err := qe.refreshPredecessor(ctx); err != nil {
			return nil, qe.leaveAfterReadError(ctx, err)
		}
	}
	if qe.predecessor != nil {
		qe.leave()
		return nil, qe.heldError(nil)
	}
	if err := qe.tryLease(ctx); err != nil {
		return nil, err
	}
	return qe, nil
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

// confirmLoss asks the store whether the entry was lost and why. A listing that lacks the entry cannot distinguish
// a break from an expired session. lost is nil if the entry still exists or the store did not reply. In the latter
// case, known is false.
func (qe *queueEntry) confirmLoss(ctx context.Context) (known bool, lost error) {
	_, err := qe.session.queues.Ahead(ctx, qe.snapshot())
	switch {
	case err == nil:
		return true, nil
	case errors.Is(err, driver.ErrGone):
		return true, qe.lock.lostError(LostBroken, nil)
	case errors.Is(err, driver.ErrSessionOver):
		qe.session.terminate(&LostError{Reason: LostSession, Err: err})
		return true, qe.lock.annotate(qe.session.lossError(qe.lock.name))
	}
	return false, nil
}

// leaveAfterReadError leaves the queue and returns the error for a caller that failed to read its position.
func (qe *queueEntry) leaveAfterReadError(ctx context.Context, err error) error {
	defer qe.leave()
	if errors.Is(err, driver.ErrGone) { // a listing does not show why the entry is gone
		if _, lost := qe.confirmLoss(ctx); lost != nil {
			return lost
		}
		err = errors.New("cannot determine the position in the wait queue")
	}
	return fmt.Errorf("%s: %w", qe.lock.describe(), mapError(err))
}

// heldError returns a *HeldError that names the predecessor, or else the holder of the plain lease.
func (qe *queueEntry) heldError(cause error) error {
	err := newHeldError(qe.lock.name, cmp.Or(qe.predecessor, qe.leaseHolder), cause)
	err.Freeze = qe.lock.knownFreeze(true)
	return qe.lock.annotate(err)
}

// newHeldError returns the error for a caller that is blocked by the given entry, which is nil if unknown.
func newHeldError(name string, blocker *driver.Entry, cause error) *HeldError {
	err := &HeldError{Name: name, Err: cause}
	if blocker != nil {
		meta, ok := decodeMeta(blocker.Value)
		if ok {
			err.Holder, err.Since, err.Expires = meta.Owner, meta.Since, meta.Expires.UTC().Truncate(time.Second)
		}
		// An entry with neither a revision nor a session was never read, so its format is unknown.
		err.foreign = !ok && (blocker.Revision != 0 || blocker.Session != "")
	}
	return err
}
