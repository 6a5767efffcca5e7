package recipes

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/lockctl/lockctl/internal/concurrency/retry"
	"github.com/lockctl/lockctl/internal/detach"
	"github.com/lockctl/lockctl/internal/text/errdetail"
	"github.com/lockctl/lockctl/recipes/driver"
)

// The life of a detached hold, in which each transition is one write call to the driver:
//
//	         enter            extend            seal            remove
//	(none) -------> waiting --------> detached ------> sealed --------> (gone)
//	   |                               ^    |                              ^
//	   +----------- create ------------+    +--------- removeIdle ---------+
//
//	state     after a crash or the end of its session   after a lost reply, the same call
//	waiting   is gone within the TTL                    finds the entry by its ID
//	detached  is gone at its expiry                     extends again; a retry with the same ID reuses the hold
//	sealed    is gone at its expiry                     continues; so does any release or, unless it was broken, a retry
//
// A waiting entry is an ordinary one, and so is its grant. A renewal is another extension, and never shortens the hold.
// A call that cannot tell whether it has extended or created a hold removes it, or returns its key.
//
// This file, detached_direct.go and detached_wait.go lead to the detached state, detached_store.go renews, and detached_end.go leads out of it.

// A detachedRequest holds the validated arguments and the state of one call of AcquireAnyDetached.
type detachedRequest struct {
	DetachedOptions
	names    []string
	duration time.Duration

	slot     *sessionSlot // provides the sessions for the wait; nil for a lease client
	seenFree bool         // the queues were empty when the call last read them
	canceled *cancellationCheck
	wait     *detach.Wait // nil unless the call is part of a wait that spans calls
}

func (s detachedHolds) newRequest(names []string, d time.Duration, opts *DetachedOptions) (*detachedRequest, error) {
	r := &detachedRequest{DetachedOptions: *cmp.Or(opts, &DetachedOptions{}), names: names, duration: d}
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
func (l *lockable) makeDetachable(r *detachedRequest) {
	l.lockConfig = new(*l.lockConfig)
	l.mark, l.holdID = backendMark(r.Backend), r.ID
	if r.Owner != (Owner{}) {
		owner := r.Owner
		owner.Label = cmp.Or(r.Label, owner.Label)
		l.owner = owner.sanitized()
	}
	l.mutexMode.meta = l.newTemplate(KindMutex, "", permitInfo{})
}

func (s detachedHolds) lock(ctx context.Context, r *detachedRequest, lock Locker[*Hold]) (*Hold, error) {
	if !r.Try {
		return lock.Lock(ctx)
	}
	if r.wait != nil {
		if err := s.checkUncontended(ctx, r); err != nil {
			return nil, err
		}
	}
	return lock.TryLock(ctx)
}

// acquireQueued is acquire for a client with wait queues.
func (s detachedHolds) acquireQueued(ctx context.Context, r *detachedRequest) (hold DetachedHold, err error) {
	c := s.client
	newLock := func(name string) (*lockable, error) {
		l, err := c.newLockable(name, &MutexOptions{Label: r.Label, OverrideFreeze: r.OverrideFreeze, Build: r.Build, Rollback: r.Rollback})
		l.makeDetachable(r)
		l.sessions = r.slot
		if r.ID != "" {
			l.checkCanceled = func(ctx context.Context) error { return r.canceled.explain(ctx, errEntryRemoved) }
		}
		return &l, err
	}
	if r.mayCreate(c) {
		l, err := newLock(r.names[0])
		if err == nil {
			hold, err = s.acquireFree(ctx, r, l)
		}
		if !errors.Is(err, driver.ErrOccupied) {
			return hold, err
		}
	}
	r.slot = c.sessions
	if !s.sharesSession() {
		var closeSlot func()
		r.slot, closeSlot = c.newPrivateSlot()
		defer func() {
			// The caller need not wait for the end of the session if its only entry is detached, or if the caller has canceled.
			inBackground := err == nil && !hold.Reused || errors.Is(ctx.Err(), context.Canceled)
			if !inBackground || !c.spawn(closeSlot) {
				closeSlot()
			}
		}()
	}
	return s.acquire(ctx, r, func(name string) (Locker[*Hold], error) {
		l, err := newLock(name)
		if len(r.names) > 1 {
			return &Mutex{*l}, err
		}
		return detachableMutex{&Mutex{*l}, r}, err
	})
}

// A detachableMutex is a Mutex whose TryLock does not read the queue if the request has just seen it empty.
type detachableMutex struct {
	*Mutex
	request *detachedRequest
}

func (m detachableMutex) TryLock(ctx context.Context) (*Hold, error) {
	if !m.request.seenFree {
		return m.Mutex.TryLock(ctx)
	}
	return m.traced(ctx, KindMutex, func(ctx context.Context) (*Hold, error) { return m.tryLock(ctx, freeLock{&m.mutexMode}) })
}

type freeLock struct{ *lockMode }

func (freeLock) checkFree(context.Context, *lockable) error { return nil }

// acquire acquires one of the request's locks, which newMutex creates, and detaches the hold.
func (s detachedHolds) acquire(ctx context.Context, r *detachedRequest, newMutex func(name string) (Locker[*Hold], error)) (_ DetachedHold, err error) {
	members := make([]Locker[*Hold], len(r.names))
	for i, name := range r.names {
		members[i], err = newMutex(name)
		if err != nil {
			return DetachedHold{}, err
		}
	}
	lock := members[0]
	if len(members) > 1 {
		lock = &Pool[*Hold]{members}
	}
	if r.ID != "" {
		return s.acquireUnlessCanceled(ctx, r, lock)
	}
	h, err := s.lock(ctx, r, lock)
	if err != nil {
		return DetachedHold{}, err
	}
	return s.detachOrRelease(ctx, h, r.duration)
}

// undo removes the hold of qe, which the caller will not get. The result has its key if that fails, or if an unconfirmed hold
// is not found, because a read can overtake its creation.
func (s detachedHolds) undo(ctx context.Context, qe *queueEntry, key HoldKey) DetachedHold {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), s.client.opts.CloseTimeout)
	defer cancel()
	removed, err := false, qe.prepareRemoval(ctx)
	if err == nil {
		removed, err = s.change(ctx, key, s.stored(key).remove)
	}
	if err != nil || !removed && !key.own {
		key.own = false
		return DetachedHold{Key: key}
	}
	return DetachedHold{}
}

// detachOrRelease turns h into a detached hold. If that fails, it releases the lock, unless a twin may have reused it.
func (s detachedHolds) detachOrRelease(ctx context.Context, h *Hold, d time.Duration) (DetachedHold, error) {
	defer h.endRemoved() // the entry is now detached, removed, or left to expire
	key := HoldKey{engine: s.client.Engine(), name: h.Name(), id: h.entry.snapshot().ID, token: h.Token(), queued: s.queues != nil, own: true}
	defer s.client.sweeper.noteHold(s.client, key)
	if s.leases != nil { // the store has granted a TTL, and never shortens it
		d = max(d, h.entry.session.ttl())
	}
	if h.lock.holdID != "" {
		s.protectTwins(h.entry, key)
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
	left := s.undo(ctx, h.entry, key)
	if left.Key != (HoldKey{}) && s.sharesSession() { // the entry would last as long as the client
		h.unlockAsync()
	}
	return left, err
}

// protectTwins makes the removal of qe wait for attached work, as a release does. A twin can reuse the hold and attach work as
// soon as the store has applied the first extension, and a break notice can reach this client before that reply.
func (s detachedHolds) protectTwins(qe *queueEntry, key HoldKey) {
	qe.session.mu.Lock()
	defer qe.session.mu.Unlock()
	qe.beforeRemove = func(ctx context.Context) error {
		_, err := s.stopWork(ctx, key, s.client.newSeal(releaseReason), nil)
		return err
	}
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
	x := &extension{key: key, duration: d, edit: func(meta *entryMeta) {
		meta.Duration, meta.Acquired = d.Milliseconds(), laterOf(meta.Acquired, h.entry.acquiredAfterWait())
	}}
	if key.queued && s.client.store.finder != nil {
		x.known = new(h.entry.snapshot())
	}
	hold, err := s.extend(ctx, x)
	if h.ctx.Err() == nil {
		detach.ReportSent(ctx, x.sent)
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
