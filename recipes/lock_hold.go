package recipes

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lockctl/lockctl/internal/batch"
	"github.com/lockctl/lockctl/internal/concurrency/retry"
	"github.com/lockctl/lockctl/recipes/driver"
)

// handoffBits is the number of low bits in a fencing token that count handoffs within a process. A handoff does not
// write to the store, so it has no revision of its own. The remaining bits are the revision that created the entry.
const handoffBits = 12

// maxRevision is the largest revision whose fencing tokens fit in 63 bits, the range of a SQL bigint. An etcd
// revision counts writes and never gets this large in practice. A ZooKeeper zxid does after about 500,000 leader
// elections.
const maxRevision = 1<<(63-handoffBits) - 1

// firstToken returns the fencing token of the entry's first hold.
func firstToken(entry driver.Entry) uint64 {
	if entry.Token != 0 {
		return entry.Token
	}
	return entry.Revision << handoffBits
}

// tokenCount returns the number of fencing tokens that the entry can issue without a write.
func tokenCount(entry driver.Entry) uint64 {
	if entry.Token != 0 {
		return driver.JointTokens
	}
	return maxHoldsPerEntry
}

// A Hold represents one acquisition of a lock. It lasts until Unlock is called or the lock is lost. Run the
// protected work with [Hold.Context], and pass [Hold.Token] to the resource that the lock protects.
//
// Holds are returned by Lock and TryLock; the zero value is not usable. A Hold is safe for concurrent use.
type Hold struct {
	// Keep this struct small, because a program may hold 100,000 locks. Common settings belong in lockable, and
	// rarely used fields are allocated on demand.

	entry *queueEntry
	lock  *lockable
	token uint64
	outer *Hold // the innermost hold in lockCtx, or nil

	granted      time.Time
	maxHoldTimer *time.Timer // nil without MaxHold

	// Guarded by session.mu, and allocated on demand.
	notices *holdNotices
	updater *updater

	// changingMode is set from the start of a Downgrade or Upgrade until an Upgrade has succeeded.
	changingMode atomic.Bool
	// unused is set if a Multi releases the hold before any work has run under it. MinHold then does not apply.
	unused atomic.Bool

	lockCtx context.Context // the context passed to Lock; only its values are used
	ctx     context.Context
	cancel  context.CancelCauseFunc
	traced  atomic.Pointer[tracedHold] // nil without a Trace, and until the grant has been traced

	releaseOnce sync.Once
	inTime      bool               // the release started before the session's deadline
	endGrace    context.CancelFunc // cuts short the work's grace period after a loss; otherwise nil
	released    chan struct{}      // closed once err is set; stays nil if the entry was handed off or retained
	err         error              // the result of Unlock
}

// errReleased indicates that a hold was released rather than lost. errReleaseCause is the cause with which the
// context of such a hold is canceled.
var (
	errReleased     = errors.New("lock was released")
	errReleaseCause = fmt.Errorf("%w: %w", errReleased, context.Canceled)
)

// holdKey is the context key for the innermost hold.
type holdKey struct{}

// newHold creates the next hold of qe. The caller must hold session.mu.
func newHold(ctx context.Context, qe *queueEntry, now time.Time) *Hold {
	h := &Hold{entry: qe, lock: qe.lock, token: firstToken(qe.stored) + qe.holdCount, granted: now, lockCtx: ctx}
	h.outer, _ = ctx.Value(holdKey{}).(*Hold)
	h.ctx, h.cancel = context.WithCancelCause((*holdParent)(h))
	if qe.holdCount == 0 {
		qe.firstGranted = now
	}
	qe.hold = h
	qe.holdCount++
	for _, n := range qe.session.inbox.notices {
		if n.Kind == noticeAsk && n.targets(qe.stored) {
			h.deliverRequestLocked(n.request())
		}
	}
	if h.lock.maxHold > 0 {
		h.maxHoldTimer = time.AfterFunc(h.lock.maxHold, h.onMaxHold)
	}
	return h
}

// A holdParent is the parent of a hold's context. It is never canceled, and provides the values of the context
// passed to Lock plus the hold itself. Converting the Hold to this type avoids allocating a separate context.
type holdParent Hold

func (h *holdParent) Deadline() (deadline time.Time, ok bool) { return time.Time{}, false }
func (h *holdParent) Done() <-chan struct{}                   { return nil }
func (h *holdParent) Err() error                              { return nil }

func (h *holdParent) Value(key any) any {
	if key == (holdKey{}) {
		return (*Hold)(h)
	}
	if t := h.traced.Load(); t != nil {
		return t.values.Value(key)
	}
	return h.lockCtx.Value(key)
}

// alreadyHolds reports whether ctx is derived from a live hold that c has on q.
func alreadyHolds(ctx context.Context, c *Client, q driver.Queue) bool {
	h, _ := ctx.Value(holdKey{}).(*Hold)
	id := lockID{c, q}
	for h = multiCallOf(ctx).skipOthers(h, id); h != nil; h = h.outer {
		if h.lockID() == id && h.ctx.Err() == nil {
			return true
		}
	}
	return false
}

// A lockID identifies a lock within a process.
type lockID struct {
	client *Client
	queue  driver.Queue
}

func (h *Hold) lockID() lockID { return lockID{h.lock.client, h.lock.queue} }

// derivedFromHold reports whether ctx is derived from the context of a hold that satisfies match.
func derivedFromHold(ctx context.Context, match func(*Hold) bool) bool {
	h, _ := ctx.Value(holdKey{}).(*Hold)
	for h != nil && !match(h) {
		h = h.outer
	}
	return h != nil
}

// Context returns a context that is canceled when Unlock is called or the lock is lost. On a loss, it is
// canceled before the backend can grant the lock to another owner, and [context.Cause] returns a
// [*LostError].
//
// The context inherits the values of the context passed to Lock, but not its deadline or cancellation.
func (h *Hold) Context() context.Context { return h.ctx }

// Token returns the hold's fencing token, which is larger than that of every earlier holder of the lock,
// across all sessions. Fencing tokens are nonzero and fit in 63 bits. Only their order is meaningful.
//
// The protected resource should remember the largest token it has seen and reject smaller ones. This prevents
// writes from a holder that has not yet noticed that it lost the lock.
func (h *Hold) Token() uint64 { return h.token }

// Deadline returns the time at which the hold will be lost unless a renewal succeeds, or the end of MaxHold
// if that is earlier. Each renewal extends the deadline. It is measured on the local monotonic clock.
func (h *Hold) Deadline() time.Time {
	deadline := h.entry.session.currentDeadline()
	if end := h.granted.Add(h.lock.maxHold); h.lock.maxHold > 0 && end.Before(deadline) {
		return end
	}
	return deadline
}

// Owner returns the holder's identity, as written to its entry.
func (h *Hold) Owner() Owner { return h.lock.owner }

// Name returns the name of the lock.
func (h *Hold) Name() string { return h.lock.name }

// SessionID returns the ID of the hold's session, in the format that the store's own tools use. For a hold from
// [Client.AttachDetached], it is the [Entry.OwnerID].
func (h *Hold) SessionID() string { return h.entry.session.drv.ID() }

// Pin returns the hold's driver-level entry. It is intended for driver authors, to implement functions such
// as etcd.Guard and zk.Guard.
//
// After Pin, the entry belongs to this hold alone: Unlock removes it instead of handing it to another
// goroutine or retaining it (see [Mutex]). The existence of the entry therefore proves that the hold has not
// ended.
//
// Pin returns [ErrLost] if the hold has ended and its entry was already handed off or retained.
func (h *Hold) Pin() (driver.Entry, error) {
	s := h.entry.session
	s.mu.Lock()
	defer s.mu.Unlock()
	if !h.pinLocked() {
		return driver.Entry{}, h.lock.lostError(LostUnknown, errReleased)
	}
	return h.entry.stored, nil
}

// pinLocked prevents the hold's entry from being reused. It returns false if the entry was already handed off or
// retained. The caller must hold session.mu.
func (h *Hold) pinLocked() bool {
	if h.entry.hold != h {
		return false
	}
	h.entry.noReuse = true
	return true
}

// Unlock releases the lock. It cancels the hold's context and then removes the entry, provided that the entry
// still belongs to this hold. It returns nil once the backend has confirmed the release, and is safe to call
// again. If the hold was already lost, Unlock changes nothing and returns [ErrLost]. Any other error means that the lock was
// held until the call, but may not be free yet: [ErrUnavailable] or [ErrClosed] if it lasts until the session expires. After
// [ErrDenied], the client keeps trying in the background, and further calls return the same error.
//
// The entry is not always removed immediately. With MutexOptions.MinHold, it remains until that time has
// passed. It may also be handed to another goroutine that is waiting on the same [Mutex], or kept because of
// MutexOptions.Retain.
//
// If ctx is done before the release is confirmed, Unlock returns the context's error. The release continues
// in the background, and [Client.Close] completes it. A ctx derived from the hold's own context is a special
// case, because Unlock itself cancels it: Unlock then waits for at most MinHold plus CloseTimeout.
func (h *Hold) Unlock(ctx context.Context) error {
	return h.unlock(ctx, derivedFromHold(ctx, func(from *Hold) bool { return from == h }))
}

// unlock implements Unlock. derived reports whether ctx is derived from the hold's context.
func (h *Hold) unlock(ctx context.Context, derived bool) error {
	if derived {
		bounded, cancel := context.WithTimeout(context.WithoutCancel(ctx), h.lock.releaseTimeout())
		defer cancel()
		ctx = bounded
	}
	if h.startRelease(h.entry.session.drv.Prompt() && ctx.Err() == nil) {
		h.removeInline(ctx)
	}
	if h.released == nil {
		return nil
	}
	if h.endGrace != nil {
		h.endGrace()
	}
	select {
	case <-h.released:
		return h.err
	default:
	}
	select {
	case <-h.released:
		return h.err
	case <-ctx.Done():
		if lost := (*LostError)(nil); errors.As(context.Cause(h.ctx), &lost) {
			return lost
		}
		return fmt.Errorf("unlock %q: not confirmed yet, continuing in the background: %w", h.lock.name, ctx.Err())
	}
}

// startRelease ends the hold, unless it has ended. If the caller offers to remove the entry, and that is due now, it returns
// true, and the caller must call finishRemoval. Otherwise, any removal runs in the background.
func (h *Hold) startRelease(offered bool) (mustRemove bool) {
	h.releaseOnce.Do(func() {
		if h.lock.local.reuse(h) {
			h.traceEnd()
			return
		}
		after := h.lock.minHold - time.Since(h.granted)
		if h.unused.Load() {
			after = 0
		}
		if offered && after <= 0 {
			mustRemove = h.beginRelease(errReleaseCause)
		} else {
			h.end(errReleaseCause, after)
		}
	})
	return mustRemove
}

// unlockAsync releases the hold in the background.
func (h *Hold) unlockAsync() {
	canceled, cancel := context.WithCancel(context.Background())
	cancel()
	_ = h.Unlock(canceled) // the release continues regardless, and a lost hold needs none
}

// endRemoved releases a hold whose entry the caller has already removed from the store.
func (h *Hold) endRemoved() {
	h.releaseOnce.Do(func() {
		if h.beginRelease(errReleaseCause) {
			h.entry.session.untrack(h.entry)
			h.finishRelease(nil)
		}
	})
}

// onMaxHold ends the hold when MaxHold has elapsed. The work has the session's margin to stop before the entry is
// removed.
func (h *Hold) onMaxHold() { h.lose(h.lock.lostError(LostMaxHold, nil), h.entry.session.margin()) }

// lose ends a hold whose session is still alive. The work has the given time to stop before the entry is removed.
func (h *Hold) lose(lost *LostError, grace time.Duration) {
	if grace > 0 {
		lost = lost.withStopBy(time.Now().Add(grace))
	}
	h.releaseOnce.Do(func() { h.end(lost, grace) })
}

// end cancels the hold's context with cause, and removes the entry in the background after a delay. If cause is a
// *LostError, Unlock returns it and cuts the delay short, because a call to Unlock means that the work has stopped.
// end must run inside releaseOnce.
func (h *Hold) end(cause error, after time.Duration) {
	if h.beginRelease(cause) {
		h.removeAfter(cause, after, false)
	}
}

// beginRelease cancels the hold's context. It returns false if the session has ended, in which case there is no
// entry to remove and the release is already finished.
func (h *Hold) beginRelease(cause error) bool {
	h.released = make(chan struct{})
	s := h.entry.session
	now, deadline := time.Now(), s.currentDeadline()
	h.inTime = now.Before(deadline) && now.Round(0).Before(deadline) // the monotonic clock stops while the machine is suspended
	s.mu.Lock()
	lost := s.lost // takes precedence over cause, even if it has not reached the context yet
	timer := h.maxHoldTimer
	s.mu.Unlock()
	if timer != nil {
		timer.Stop()
	}
	if lost != nil {
		err := h.lock.lostError(lost.Reason, lost.Err)
		h.cancel(err)
		h.traceEnd()
		h.finishRelease(err)
		return false
	}
	h.cancel(cause)
	h.traceEnd()
	return true
}

// removeInline tries to remove the entry in the caller's goroutine. If the request fails or ctx is done, the
// removal continues in the background.
func (h *Hold) removeInline(ctx context.Context) {
	if !h.lock.client.runInline(func() {
		h.entry.markRemoving()
		h.finishRemoval(h.entry.removeOnce(ctx, false))
	}) {
		h.finishRemoval(driver.ErrClosed)
	}
}

// finishRemoval handles the result of the first request to remove the entry. After a failure, it retries in the background.
func (h *Hold) finishRemoval(err error) {
	if err != nil {
		h.removeAfter(errReleaseCause, 0, !errors.Is(err, driver.ErrGone) && !errors.Is(err, batch.ErrDeclined))
		return
	}
	h.entry.session.untrack(h.entry)
	h.finishRelease(nil)
}

// removeAfter removes the entry in the background after a delay. See queueEntry.remove for retried.
func (h *Hold) removeAfter(cause error, after time.Duration, retried bool) {
	s, lost := h.entry.session, (*LostError)(nil)
	graceCtx, wasLost := s.ctx, errors.As(cause, &lost)
	if wasLost {
		graceCtx, h.endGrace = context.WithCancel(s.ctx)
	}
	if !s.client.spawn(func() {
		if wasLost {
			retry.Sleep(graceCtx, after)
		} else {
			h.entry.awaitMinHold(after)
		}
		err := h.entry.remove(retried)
		if wasLost {
			h.endGrace()
			err = cause
		} else {
			err = h.releaseError(err)
		}
		h.finishRelease(err)
	}) {
		h.finishRelease(h.lock.lostError(LostClosed, nil))
	}
}

// releaseError returns the result of Unlock for a removal's error. A session that ends during the release is not a loss,
// because the work has already stopped. An entry that is missing before the deadline is one: nothing shows when it was removed.
func (h *Hold) releaseError(err error) error {
	lost, ok := errors.AsType[*LostError](err)
	switch {
	case !ok || !h.inTime:
		return err
	case lost.Reason == LostClosed:
		return fmt.Errorf("unlock %q: not confirmed: %w", h.lock.name, ErrClosed)
	case lost.Reason == LostExpired || !time.Now().Before(h.entry.session.currentDeadline()):
		return fmt.Errorf("unlock %q: %w", h.lock.name, mapError(errors.New("not confirmed, so the lock is freed when its session expires")))
	}
	return err
}

// finishRelease records the result of Unlock.
func (h *Hold) finishRelease(err error) {
	h.err = err
	close(h.released)
	h.entry.session.drv.holdReleased(h.entry.session)
}
