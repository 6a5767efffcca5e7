package recipes

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/lockctl/lockctl/internal/concurrency/retry"
	"github.com/lockctl/lockctl/internal/text/errdetail"
	"github.com/lockctl/lockctl/recipes/driver"
)

// A lock is a FIFO queue in the store. A caller adds an entry, waits until nothing ahead excludes it, and then holds
// the lock until it removes the entry. This file implements that flow from top to bottom, for every kind of lock and
// for both Lock and TryLock. session.go decides when a hold is lost.
//
//	Lock:    Enter the queue, which returns the new entry and its predecessor
//	         while there is a predecessor, Await it, and then read the next one with Ahead
//	         grant the hold, unless the session's deadline has passed
//	Unlock:  cancel the hold's context, and then retry Leave until the store confirms
//
// The calls that are marked as hooks lead to lock_hooks.go, for pools, multi-locks, builds, freezes and observers. To
// understand a plain mutex, skip them.

// A contender supplies the steps in which the kinds of locks differ: see lockMode and permitRequest.
type contender interface {
	// entry returns the metadata of a new entry, and the function that creates it.
	entry() (metaTemplate, enterFunc)
	// exclusive reports whether every other entry excludes the caller.
	exclusive() bool
	// checkFree returns a *HeldError if a new entry would have to wait.
	checkFree(ctx context.Context, l *lockable) error
	// awaitFront blocks until no entry ahead excludes qe. On error, it leaves the queue.
	awaitFront(ctx context.Context, qe *queueEntry) error
	// checkFront is like awaitFront, but returns a *HeldError instead of waiting.
	checkFront(ctx context.Context, qe *queueEntry) error
	// granted is called with the new hold.
	granted(h *Hold)
}

// An acquisition is one call that acquires a lock. A freeze or a failover can make it go through several entries.
type acquisition struct {
	lock      *lockable
	contender contender
	waits     bool        // false for TryLock
	turn      *localQueue // the lock's local queue if the caller has the turn in it; otherwise nil
	since     time.Time   // when the caller first joined the queue or parked
	hookState
}

// lock blocks until it acquires the lock.
func (l *lockable) lock(ctx context.Context, c contender) (*Hold, error) {
	return (&acquisition{lock: l, contender: c, waits: true}).start(ctx) // a hook, which calls run
}

// tryLock acquires the lock if that requires no waiting.
func (l *lockable) tryLock(ctx context.Context, c contender) (*Hold, error) {
	return (&acquisition{lock: l, contender: c}).start(ctx) // a hook, which calls run
}

// run takes the caller through the queue.
func (a *acquisition) run(ctx context.Context) (*Hold, error) {
	qe, err := a.takeTurn(ctx)
	if err != nil {
		return nil, err
	}
	for {
		if qe == nil {
			if qe, err = a.join(ctx); err != nil {
				return nil, err
			}
		}
		if err := a.reachFront(ctx, qe); err != nil {
			return nil, err
		}
		admitted, next, err := a.admit(ctx, qe) // hook
		if err != nil {
			return nil, err
		}
		if admitted {
			break
		}
		qe = next
	}
	hold, err := qe.grant(ctx)
	if err == nil {
		a.contender.granted(hold)
	}
	return hold, err
}

// takeTurn lets the caller take its turn among the goroutines that share the lock; see lock_local.go. It returns an
// entry if one was handed off or retained.
func (a *acquisition) takeTurn(ctx context.Context) (qe *queueEntry, err error) {
	l, mine := a.lock, false
	if err := l.checkReentry(ctx); err != nil {
		return nil, err
	}
	if qe, err = a.beforeTurn(ctx); qe != nil || err != nil { // hook
		return qe, err
	}
	if a.waits {
		qe, mine, err = l.local.awaitTurn(ctx, a)
	} else {
		qe, mine = l.local.tryTurn()
	}
	if mine {
		a.turn = l.local
	}
	return qe, err
}

// join adds an entry to the queue. TryLock joins only if the lock appears to be free.
func (a *acquisition) join(ctx context.Context) (qe *queueEntry, err error) {
	if !a.waits {
		err = a.contender.checkFree(ctx, a.lock)
	}
	err = a.beforeJoin(ctx, err) // hook
	if err == nil {
		value, send := a.newEntry()
		qe, err = a.lock.enterVia(ctx, value, send)
	}
	err = a.afterJoin(ctx, qe, err) // hook
	switch {
	case err == nil:
		if a.waits {
			qe.joined = a.since
		}
		a.turn.setEntry(qe)
	case a.waits:
		a.turn.enterFailed(ctx, err)
	default: // this error does not apply to the local waiters, so let the next one try
		a.turn.vacate(nil)
	}
	return qe, err
}

// newEntry returns the value of the caller's next entry, and the function that creates it.
func (a *acquisition) newEntry() ([]byte, enterFunc) {
	if a.since.IsZero() {
		a.since = time.Now()
	}
	meta, send := a.contender.entry()
	return meta.encode(a.since), send
}

// reachFront returns nil once neither another entry nor a lease client excludes qe. On error, it leaves the queue.
func (a *acquisition) reachFront(ctx context.Context, qe *queueEntry) error {
	if !a.waits {
		if err := a.contender.checkFront(ctx, qe); err != nil {
			return err
		}
		return qe.tryLease(ctx)
	}
	a.waitingAt(qe) // hook
	if err := a.contender.awaitFront(ctx, qe); err != nil {
		return err
	}
	return qe.awaitLease(ctx)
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
	thawed      bool          // the caller was parked before its latest hold
	joined      time.Time     // the Since in the entry's metadata; zero if the caller does not wait

	// Guarded by session.mu.
	stored       driver.Entry       // the entry as the store last confirmed it
	wake         context.CancelFunc // interrupts the wait after a break; nil until the wait starts
	broken       *LostError         // set when a break notice arrives
	hold         *Hold              // nil before the first hold and between holds
	holdCount    uint64             // the number of holds granted so far
	firstGranted time.Time          // when the first hold was granted
	noReuse      bool               // the current hold must be the last
	completing   bool               // a request other than Leave may have removed the entry; see beginCompleting
	removed      chan struct{}      // nil until removal starts; closed when the entry is gone
	// beforeRemove, if not nil, must succeed before the entry is removed. See detachedHolds.protectTwins.
	beforeRemove func(context.Context) error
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
	if enterer := qe.session.queues.detachable; qe.lock.mark != "" && qe.lock.queue.Space != driver.SpaceWait && enterer != nil {
		return enterer.EnterDetachable(qe.session.ctx, qe.lock.queue, value, qe.lock.mark)
	}
	if b := qe.session.batcher; b.mayEnter(qe) {
		return b.enter(qe.lock.queue, value)
	}
	return qe.session.queues.Enter(qe.session.ctx, qe.lock.queue, value)
}

// enterVia is like enter, but uses send to create the entry.
func (l *lockable) enterVia(ctx context.Context, value []byte, send enterFunc) (*queueEntry, error) {
	for attempt := 1; ; attempt++ {
		s, err := l.slot().session(ctx)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", l.describe(), err)
		}
		qe, err := l.enterWithSession(ctx, s, value, send)
		s.done()
		if lost := (*LostError)(nil); errors.As(err, &lost) && lost.Reason == LostSession && attempt < enterAttempts {
			continue
		}
		if err == nil && l.checkCanceled != nil && (attempt > 1 || qe.snapshot().Repeated) {
			if err := l.checkCanceled(ctx); err != nil {
				qe.removeAsync()
				return nil, err
			}
		}
		return qe, err
	}
}

// enterWithSession adds an entry that belongs to s. ctx limits only the wait for the reply: if ctx is done first,
// the request continues and the entry is removed once it is confirmed. The driver resolves lost replies.
func (l *lockable) enterWithSession(ctx context.Context, s *session, value []byte, send enterFunc) (*queueEntry, error) {
	s.client.pendingJoins.Add(1)
	defer s.client.pendingJoins.Add(-1)
	qe := &queueEntry{lock: l, session: s}
	replied := make(chan error, 1)
	if err := s.track(qe); err != nil {
		return nil, err
	}
	slot, ok := s.entering.Acquire(ctx, s.ctx.Done(), l.queue)
	if !ok {
		s.untrack(qe)
		if s.ended() {
			return nil, l.annotate(s.lossError(l.name))
		}
		return nil, fmt.Errorf("%s: %w", l.describe(),
			errdetail.Errorf(ErrUnavailable, "no reply to earlier requests to join a wait queue: %w", ctx.Err()))
	}
	if !s.client.spawn(func() {
		defer slot.Release()
		replied <- qe.create(value, send)
	}) {
		slot.Release()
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
		qe.removeOnceCreated(func() error { return <-replied })
		return nil, l.noReplyError(ctx)
	}
}

// removeOnceCreated abandons an entry whose creation is in flight. await waits for the result of create.
func (qe *queueEntry) removeOnceCreated(await func() error) {
	qe.markRemoving()
	qe.session.client.spawn(func() { // if the client is closed, the entry disappears with the session
		if await() == nil {
			_ = qe.remove(false) // the caller has already returned
		}
	})
}

// noReplyError returns the error for a caller whose ctx was done before the store confirmed its entry.
func (l *lockable) noReplyError(ctx context.Context) error {
	return fmt.Errorf("%s: %w", l.describe(), errdetail.Errorf(ErrUnavailable, "no reply to the request to join the wait queue: %w", ctx.Err()))
}

// create sends the request that adds the entry to the queue.
func (qe *queueEntry) create(value []byte, send enterFunc) error {
	return qe.created(send(qe, qe.session.withTTL(qe.lock.queue, value)))
}

// created handles the results of that request.
func (qe *queueEntry) created(entry driver.Entry, ahead *driver.Entry, err error) error {
	s, name := qe.session, qe.lock.name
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

// keepWaiting calls step until it returns true, and retries transient errors with backoff. If it returns an error,
// the caller no longer owns the entry.
func (qe *queueEntry) keepWaiting(ctx context.Context, step func(ctx context.Context) (done bool, err error)) error {
	waitCtx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(qe.session.ctx, cancel)()
	qe.setWake(cancel)

	var failures waitFailures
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
			failures.add(ctx, qe, err)
			backoff.Wait(waitCtx)
			continue
		}
		if done {
			return nil
		}
		backoff.Reset()
		failures = waitFailures{}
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
	s.watchNewHold(hold)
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
	if err := qe.prepareRemoval(s.ctx); err != nil {
		return err
	}
	for backoff := (retry.Backoff{}); ; retried = true {
		if s.ended() { // the driver's session may already be closed
			return qe.lock.annotate(s.lossError(name))
		}
		err := qe.removeOnce(s.ctx, retried)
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

// removeOnce sends one removal request. The request is canceled when ctx is done or the session ends. A retry is never part of a
// batch, which could fail in the same way again.
func (qe *queueEntry) removeOnce(ctx context.Context, retried bool) error {
	s, own := qe.session, qe.snapshot()
	reqCtx, cancel := s.removalContext()
	defer cancel()
	defer context.AfterFunc(ctx, cancel)()
	if !retried && s.batcher.mayLeave(own) {
		return s.batcher.leave(reqCtx, own)
	}
	return s.drv.Leave(reqCtx, own)
}

// removalContext returns the context of one request to remove entries.
func (s *session) removalContext() (context.Context, context.CancelFunc) {
	return context.WithTimeout(s.ctx, s.ttl()/renewDivisor)
}

// retryRemove keeps trying to remove an entry after the store rejected the removal. Permissions can be restored,
// and nothing else removes the entry while the session is alive.
func (qe *queueEntry) retryRemove() {
	for ctx := qe.session.ctx; ctx.Err() == nil; {
		retry.Sleep(ctx, retry.Jitter(2*retry.DefaultMax))
		err := qe.removeOnce(ctx, true)
		if err == nil || errors.Is(err, driver.ErrGone) || errors.Is(err, driver.ErrSessionOver) || errors.Is(err, driver.ErrClosed) {
			return
		}
	}
}
