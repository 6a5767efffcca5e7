package recipes

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/lockctl/lockctl/internal/concurrency/retry"
	"github.com/lockctl/lockctl/internal/text/errdetail"
)

// A detached hold starts as an ordinary one, so a waiter that dies blocks the queue only for a TTL. Once the lock is
// granted, the store extends the entry, and the client forgets it. detached_store.go has the steps that need only the key.

// A detachedRequest holds the validated arguments of AcquireAnyDetached.
type detachedRequest struct {
	DetachedOptions
	names    []string
	duration time.Duration
}

func (s detachedHolds) newRequest(names []string, d time.Duration, opts *DetachedOptions) (detachedRequest, error) {
	r := detachedRequest{*cmp.Or(opts, &DetachedOptions{}), names, d}
	err := cmp.Or(s.checkNames(names), checkDetachedDuration(d))
	if err == nil && r.ID != "" {
		err = checkHoldID(r.ID)
	}
	return r, err
}

func (s detachedHolds) checkNames(names []string) error {
	if s.queues == nil && s.leases == nil {
		return fmt.Errorf("%w: %s cannot expire a lock without a connected client, so it has no detached holds", errors.ErrUnsupported, s.client.Engine())
	}
	if len(names) == 0 || len(names) > maxPoolMembers {
		return &InvalidError{Field: "names", Problem: fmt.Sprintf("must have 1 to %d elements, not %d", maxPoolMembers, len(names))}
	}
	for i, name := range names {
		if err := validateName(name); err != nil {
			return err
		}
		if slices.Contains(names[:i], name) {
			return &InvalidError{Field: "names", Problem: fmt.Sprintf("contains %q twice", name)}
		}
	}
	return nil
}

// makeDetachable prepares a new mutex for the request.
func (l *lockable) makeDetachable(r detachedRequest) {
	l.lockConfig = new(*l.lockConfig)
	l.mark, l.holdID = backendMark(r.Backend), r.ID
	if r.Owner != (Owner{}) {
		r.Owner.Label = cmp.Or(r.Label, r.Owner.Label)
		l.owner = r.Owner.sanitized()
	}
	l.mutexMode.meta = l.newTemplate(KindMutex, "", permitInfo{})
}

func (r detachedRequest) lock(ctx context.Context, lock Locker[*Hold]) (*Hold, error) {
	if r.Try {
		return lock.TryLock(ctx)
	}
	return lock.Lock(ctx)
}

// acquire acquires one of the request's locks, which newMutex creates, and detaches the hold.
func (s detachedHolds) acquire(ctx context.Context, r detachedRequest, newMutex func(name string) (Locker[*Hold], error)) (_ DetachedHold, err error) {
	members := make([]Locker[*Hold], len(r.names))
	for i, name := range r.names {
		if members[i], err = newMutex(name); err != nil {
			return DetachedHold{}, err
		}
	}
	lock := members[0]
	if len(members) > 1 {
		lock = &Pool[*Hold]{members}
	}
	if r.ID != "" {
		return s.acquireOnce(ctx, r, lock)
	}
	h, err := r.lock(ctx, lock)
	if err != nil {
		return DetachedHold{}, err
	}
	return s.detachOrRelease(ctx, h, r.duration)
}

// detachOrRelease turns h into a detached hold. If that fails, it releases the lock, unless a twin may have reused it.
func (s detachedHolds) detachOrRelease(ctx context.Context, h *Hold, d time.Duration) (DetachedHold, error) {
	defer h.endRemoved() // the entry is now detached, removed, or left to expire
	s.acquiring = true
	key := HoldKey{engine: s.client.Engine(), name: h.Name(), id: h.entry.snapshot().ID, token: h.Token(), queued: s.queues != nil}
	if s.leases != nil { // the store has granted a TTL, and never shortens it
		d = max(d, h.entry.session.ttl())
	}
	err := s.prepareDetach(ctx, h)
	if err == nil {
		var hold DetachedHold
		if hold, err = s.detach(ctx, h, key, d); err == nil {
			return hold, nil
		}
		if h.lock.holdID != "" && mayHaveDetached(err) {
			s.leaveToExpire(h, key)
			return DetachedHold{}, err
		}
	}
	cleanup, cancel := context.WithTimeout(context.WithoutCancel(ctx), s.client.opts.CloseTimeout)
	defer cancel()
	if _, releaseErr := s.remove(cleanup, key); releaseErr != nil {
		if s.sharesSession() { // the entry would last as long as the client
			h.unlockAsync()
		}
		return DetachedHold{Key: key}, err
	}
	return DetachedHold{}, err
}

// mayHaveDetached reports whether a valid hold may exist although detach returned err.
func mayHaveDetached(err error) bool {
	if lost := (*LostError)(nil); errors.As(err, &lost) {
		return lost.Reason != LostBroken
	}
	return !isPermanent(err) && !errors.Is(err, ErrDenied) || errors.Is(err, ErrClosed)
}

// leaveToExpire makes sure that the entry of h expires even if it was never extended. In the client's usual session, that
// takes an extension, which cannot shorten the hold of a twin.
func (s detachedHolds) leaveToExpire(h *Hold, key HoldKey) {
	if !s.sharesSession() {
		return
	}
	s.client.spawn(func() {
		ctx := h.entry.session.ctx
		if _, err := s.renew(ctx, key, MinDetachedDuration); err != nil && !mayHaveDetached(err) {
			_, _ = s.release(ctx, key) // no caller waits for the result
		}
	})
}

// sharesSession reports whether detachable entries belong to the client's usual session.
func (s detachedHolds) sharesSession() bool { return s.queues != nil && s.client.store.detachesEntries }

// prepareDetach separates the entry of h from its session.
func (s detachedHolds) prepareDetach(ctx context.Context, h *Hold) error {
	if !s.sharesSession() {
		if err := h.awaitAlone(ctx); err != nil {
			return err
		}
	}
	// This update never ends, which stops recordAcquired and recordTTL. Their writes could attach the entry to the session
	// again, and the extension includes the time of acquisition.
	if _, err := h.beginUpdate(ctx, "detach lock"); err != nil {
		return err
	}
	if lease, ok := h.entry.session.drv.(*leaseSession); ok {
		lease.detach()
	} else {
		s.queues.Detach(h.SessionID())
	}
	return h.entry.lossError() // the session may have been closed before it was detached
}

// detach extends the entry of h for the first time.
func (s detachedHolds) detach(ctx context.Context, h *Hold, key HoldKey, d time.Duration) (DetachedHold, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(h.ctx, cancel)()
	start := time.Now()
	hold, err := s.extend(ctx, key, d, func(meta *entryMeta) {
		meta.Duration, meta.Acquired = d.Milliseconds(), laterOf(meta.Acquired, h.entry.acquiredAfterWait())
	})
	if h.ctx.Err() == nil {
		return hold, err
	}
	lost, _ := errors.AsType[*LostError](h.endedError())
	if lost.Reason == LostBroken && lost.Why == "" && time.Since(start) >= d { // the extension may have expired before its reply
		lost = h.lock.lostError(LostUnknown, nil)
	}
	return DetachedHold{}, lost // after a break, the client removes the entry
}

// awaitAlone blocks until the records of the wait and the entries for a pool's other members are gone from the hold's
// session. They would last as long as the detached session does.
func (h *Hold) awaitAlone(ctx context.Context) error {
	s := h.entry.session
	for backoff := (retry.Backoff{Initial: time.Millisecond}); ; backoff.Wait(ctx) {
		s.mu.Lock()
		alone := s.entryCount <= 1
		s.mu.Unlock()
		switch {
		case alone:
			return nil
		case h.ctx.Err() != nil:
			return h.endedError()
		case ctx.Err() != nil:
			return fmt.Errorf("%s: %w", h.lock.describe(),
				errdetail.Errorf(ErrUnavailable, "no reply to the request to end the wait: %w", ctx.Err()))
		}
	}
}

// detach keeps the end of the session from releasing the lease.
func (s *leaseSession) detach() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.released = true
}
