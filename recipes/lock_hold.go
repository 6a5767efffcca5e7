package recipes

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lockctl/lockctl/internal/retry"
	"github.com/lockctl/lockctl/recipes/driver"
)

// handoffBits are the low bits of a token, left for passing a hold on within a
// process, where no write to the service makes a new revision.
const handoffBits = 12

// maxRevision is the largest revision whose tokens fit into 63 bits, which is
// what an SQL bigint holds. etcd's revisions count writes; a zxid reaches it
// after half a million elections.
const maxRevision = 1<<(63-handoffBits) - 1

// token is the fencing token of the entry's first hold.
func token(entry driver.Entry) uint64 {
	if entry.Token != 0 {
		return entry.Token
	}
	return entry.Revision << handoffBits
}

// A Hold represents one acquisition of a lock. It lasts until Unlock is called or the lock is lost. Run the
// protected work with [Hold.Context], and pass [Hold.Token] to the resource that the lock protects.
//
// Holds are returned by Lock and TryLock; the zero value is not usable. A Hold is safe for concurrent use.
type Hold struct {
	// A program may hold a hundred thousand locks. What they have in common is the lock's,
	// what few need is made when needed.

	place *place
	lock  *lockable
	token uint64
	outer *Hold // of the context that the lock was taken with, or nil

	granted time.Time
	limit   *time.Timer // ends the hold after maxHold; nil without

	// Under session.mu:
	asked   chan Request  // made when first needed
	writing chan struct{} // has a value while someone changes the entry's value; made when first needed

	// changingMode is set from the start of a Downgrade or Upgrade until an Upgrade has succeeded.
	changingMode atomic.Bool

	values context.Context // that the lock was taken with
	ctx    context.Context
	cancel context.CancelCauseFunc
	traced atomic.Pointer[tracedHold] // nil without a Trace, and before it has heard of the hold

	release  sync.Once
	stopped  context.CancelFunc // says that the work of a hold that was lost has ended; set by release, or nil
	released chan struct{}      // closed when err is set; made by release, nil for a hold whose place has another
	err      error              // what Unlock returns
}

// errReleased says that nobody has lost the hold, and errReleaseCause is the cause of the end
// of its context then.
var (
	errReleased     = errors.New("lock was released")
	errReleaseCause = fmt.Errorf("%w: %w", errReleased, context.Canceled)
)

// heldKey is the key of the innermost hold among a context's values.
type heldKey struct{}

// newHold makes the next hold of a place. It is called with session.mu held.
func newHold(ctx context.Context, p *place, now time.Time) *Hold {
	h := &Hold{place: p, lock: p.lock, token: token(p.entry) + p.uses, granted: now, values: ctx}
	h.outer, _ = ctx.Value(heldKey{}).(*Hold)
	h.ctx, h.cancel = context.WithCancelCause((*heldValues)(h))
	if p.uses == 0 {
		p.since = now
	}
	p.hold = h
	p.uses++
	for _, n := range p.session.inbox.notices {
		if n.Kind == noticeAsk && n.concerns(p.entry) {
			h.ask(n.request())
		}
	}
	if h.lock.maxHold > 0 {
		h.limit = time.AfterFunc(h.lock.maxHold, h.endMaxHold)
	}
	return h
}

// heldValues are a hold as the parent of its context: it never ends, and has the hold
// beside the values of the context that the lock was taken with.
type heldValues Hold

func (h *heldValues) Deadline() (deadline time.Time, ok bool) { return time.Time{}, false }
func (h *heldValues) Done() <-chan struct{}                   { return nil }
func (h *heldValues) Err() error                              { return nil }

func (h *heldValues) Value(key any) any {
	if key == (heldKey{}) {
		return (*Hold)(h)
	}
	if t := h.traced.Load(); t != nil {
		return t.values.Value(key)
	}
	return h.values.Value(key)
}

// holdsAlready reports whether the context comes from a hold of the queue.
func holdsAlready(ctx context.Context, c *Client, q driver.Queue) bool {
	return comesFrom(ctx, func(h *Hold) bool {
		return h.lock.client == c && h.lock.queue == q && h.ctx.Err() == nil
	})
}

// comesFrom reports whether the context comes from that of such a hold.
func comesFrom(ctx context.Context, such func(*Hold) bool) bool {
	h, _ := ctx.Value(heldKey{}).(*Hold)
	for h != nil && !such(h) {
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
	s := h.place.session
	s.mu.Lock()
	defer s.mu.Unlock()
	deadline := s.deadline
	if end := h.granted.Add(h.lock.maxHold); h.lock.maxHold > 0 && end.Before(deadline) {
		return end
	}
	return deadline
}

// Owner returns the holder's identity, as written to its entry.
func (h *Hold) Owner() Owner { return h.lock.owner }

// Name returns the name of the lock.
func (h *Hold) Name() string { return h.lock.name }

// SessionID returns the ID of the hold's session, in the format that the store's own tools use.
func (h *Hold) SessionID() string { return h.place.session.drv.ID() }

// Pin returns the hold's driver-level entry. It is intended for driver authors, to implement functions such
// as etcd.Guard and zk.Guard.
//
// After Pin, the entry belongs to this hold alone: Unlock removes it instead of handing it to another
// goroutine or retaining it (see [Mutex]). The existence of the entry therefore proves that the hold has not
// ended.
//
// Pin returns [ErrLost] if the hold has ended and its entry was already handed off or retained.
func (h *Hold) Pin() (driver.Entry, error) {
	s := h.place.session
	s.mu.Lock()
	defer s.mu.Unlock()
	if !h.keepPlace() {
		return driver.Entry{}, h.lock.lostError(LostUnknown, errReleased)
	}
	return h.place.entry, nil
}

// keepPlace has the hold be the last of its place. It reports false if that is another's or
// retained. It is called with session.mu held.
func (h *Hold) keepPlace() bool {
	if h.place.hold != h {
		return false
	}
	h.place.last = true
	return true
}

// Unlock releases the lock. It cancels the hold's context and then removes the entry, provided that the entry
// still belongs to this hold. It returns nil once the backend has confirmed the release, and is safe to call
// again. If the hold was already lost, Unlock changes nothing and returns [ErrLost].
//
// The entry is not always removed immediately. With MutexOptions.MinHold, it remains until that time has
// passed. It may also be handed to another goroutine that is waiting on the same [Mutex], or kept because of
// MutexOptions.Retain.
//
// If ctx is done before the release is confirmed, Unlock returns the context's error. The release continues
// in the background, and [Client.Close] waits for it. A ctx derived from the hold's own context is a special
// case, because Unlock itself cancels it: Unlock then waits for at most MinHold plus CloseTimeout.
func (h *Hold) Unlock(ctx context.Context) error {
	if comesFrom(ctx, func(from *Hold) bool { return from == h }) {
		within, cancel := context.WithTimeout(context.WithoutCancel(ctx), h.lock.minHold+h.lock.client.opts.CloseTimeout)
		defer cancel()
		ctx = within
	}
	here := false
	h.release.Do(func() {
		if h.lock.local.reuse(h) {
			h.tellEnd()
			return
		}
		after := h.lock.minHold - time.Since(h.granted)
		if h.place.session.prompt() && after <= 0 && ctx.Err() == nil {
			here = h.stop(errReleaseCause)
		} else {
			h.end(errReleaseCause, after)
		}
	})
	if here {
		h.removeHere(ctx)
	}
	if h.released == nil {
		return nil
	}
	if h.stopped != nil {
		h.stopped()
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

// endMaxHold ends the hold when MaxHold has passed. The work gets the margin to stop
// before the lock goes to another.
func (h *Hold) endMaxHold() {
	h.release.Do(func() {
		h.end(h.lock.lostError(LostMaxHold, nil), h.place.session.margin())
	})
}

// broken ends the hold because someone broke it. The work gets the given time to
// stop before the lock goes to another.
func (h *Hold) broken(lost *LostError, after time.Duration) {
	h.release.Do(func() { h.end(lost, after) })
}

// end is called by release. It ends the hold's context for the cause, and removes the
// entry after a while, in the background. What is removed for a loss does not count as
// released, and goes as soon as Unlock says that the work has stopped.
func (h *Hold) end(cause error, after time.Duration) {
	if h.stop(cause) {
		h.removeLater(cause, after, false)
	}
}

// stop ends the hold's context. It reports false if the hold was lost, so that there is nothing to remove.
func (h *Hold) stop(cause error) bool {
	h.released = make(chan struct{})
	s := h.place.session
	s.mu.Lock()
	lost := s.lost // before it was released, in whatever order the context hears of it
	limit := h.limit
	s.mu.Unlock()
	if limit != nil {
		limit.Stop()
	}
	if lost != nil {
		err := h.lock.lostError(lost.Reason, lost.Err)
		h.cancel(err)
		h.tellEnd()
		h.settle(err)
		return false
	}
	h.cancel(cause)
	h.tellEnd()
	return true
}

// removeHere has the entry removed by a request in the goroutine of the caller. If that does not confirm, or
// ctx ends, it goes on in the background.
func (h *Hold) removeHere(ctx context.Context) {
	p, err := h.place, error(nil)
	if !h.lock.client.run(func() {
		p.markLeaving()
		if err = p.removeOnce(ctx); err == nil {
			p.session.forget(p)
			h.settle(nil)
		}
	}) || err != nil {
		h.removeLater(errReleaseCause, 0, !errors.Is(err, driver.ErrGone))
	}
}

// removeLater removes the entry after a while, in the background. There may have been a request for that before.
func (h *Hold) removeLater(cause error, after time.Duration, unsettled bool) {
	s, lost := h.place.session, (*LostError)(nil)
	wait, broken := s.ctx, errors.As(cause, &lost)
	if broken {
		wait, h.stopped = context.WithCancel(s.ctx)
	}
	if !s.client.start(func() {
		retry.Sleep(wait, after)
		err := h.place.remove(unsettled)
		if broken {
			h.stopped()
			err = cause
		}
		h.settle(err)
	}) {
		h.settle(h.lock.lostError(LostClosed, nil))
	}
}

func (h *Hold) settle(err error) {
	h.err = err
	close(h.released)
	if s := h.place.session; s.queues == nil {
		s.lose(&LostError{Reason: LostClosed})
	}
}
