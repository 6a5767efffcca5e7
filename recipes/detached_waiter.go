package recipes

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/lockctl/lockctl/internal/concurrency/flight"
	"github.com/lockctl/lockctl/internal/concurrency/inflight"
	"github.com/lockctl/lockctl/internal/detach"
	"github.com/lockctl/lockctl/recipes/driver"
)

// A detached waiter is an entry that is detached before its grant, for detach.WaiterTTL at a time. Any process can therefore
// resume its wait. This file has the requests for such an entry, and detached_wait.go decides when to send them.
//
//	         enter             extend              settle
//	(none) -------> entered ---------> waiter --+---------> detached hold; see detached_acquire.go
//	                                    |   ^   |  settle              remove
//	                                    +---+   +---------> withdrawn -------> (gone)
//	                                     keep
//
// Processes can race to settle a waiter. The first one wins, and each reads the result, so a withdrawal never removes a hold.
// Older versions see an ordinary waiter, because entryMeta.Expires is zero. A parked waiter (see lock_park.go) is detached in the
// same way, and is only ever removed.

// The sequences for driver.Detacher.Extend. A store that does not compare versions ignores a write that repeats a sequence, and
// all renewals of a hold have greater ones.
const (
	waiterSequence = 1
	settleSequence = 2
)

// isWaiter reports whether m belongs to a detached waiter, which may be withdrawn.
func (m entryMeta) isWaiter() bool { return !m.Lapses.IsZero() }

func (m entryMeta) isSettled() bool { return !m.Expires.IsZero() || m.withdrawal() != notWithdrawn }

func isDetachedWaiter(e driver.Entry) bool { return readEntry(e).IsDetachedWaiter() }

// hasNoSession reports whether e is a detached hold or waiter, whose session no process has open.
func hasNoSession(e driver.Entry) bool { return readEntry(e).IsDetached() || isDetachedWaiter(e) }

// enterWaiter adds a detached waiter to the end of q. If ctx is done first, the requests continue, and a retry shares their result.
func (s detachedHolds) enterWaiter(ctx context.Context, q driver.Queue, mark string, w waitRecord) (driver.Entry, error) {
	c := s.client
	key := q.Space + keySeparator + q.Name + keySeparator + w.HoldID
	return flight.Any(&c.shared.waiters, sharedRequest(c, key, func(context.Context) (e driver.Entry, err error) {
		ctx, cancel := context.WithTimeout(c.ctx, detach.WaiterTTL)
		defer cancel()
		slot, ok := c.entering.Acquire(ctx, nil, q)
		if !ok {
			return e, ctx.Err()
		}
		defer slot.Release()
		if s.sharesSession() {
			return s.enterInSharedSession(ctx, q, mark, w)
		}
		return s.enterInOwnSession(ctx, q, mark, w)
	})).Wait(ctx)
}

// enterInOwnSession needs no keepalive. Whatever fails, the entry ends with the session.
func (s detachedHolds) enterInOwnSession(ctx context.Context, q driver.Queue, mark string, w waitRecord) (e driver.Entry, err error) {
	c := s.client
	var drv driver.Session
	if c.store.keeper != nil && c.store.adaptive != nil {
		drv, err = c.store.adaptive.ConnectFor(ctx, detach.WaiterTTL)
	} else {
		drv, err = c.store.Connect(ctx)
	}
	if err != nil {
		return e, err
	}
	session := c.resolveSession(drv)
	defer func() {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), c.opts.CloseTimeout)
		defer cancel()
		_ = session.Close(ctx) // an unconfirmed close only leaves the session to expire
	}()
	if e, w, err = s.sendWaiter(ctx, session, q, mark, w); err != nil {
		return e, err
	}
	s.queues.Detach(session.ID())
	return s.detachWaiter(ctx, e, w)
}

// enterInSharedSession retries for as long as the session lasts, because an entry that was never extended would do so too.
func (s detachedHolds) enterInSharedSession(ctx context.Context, q driver.Queue, mark string, w waitRecord) (e driver.Entry, err error) {
	c := s.client
	session, err := c.session(ctx)
	if err != nil {
		return e, err
	}
	defer session.done()
	if e, w, err = s.sendWaiter(session.ctx, session.queues, q, mark, w); err != nil {
		if errors.Is(err, driver.ErrSessionOver) {
			session.terminate(&LostError{Reason: LostSession, Err: err})
		}
		return e, err
	}
	c.sweeper.noteHold(c, s.keyOf(e))
	detached, err := s.detachWaiter(session.ctx, e, w)
	if err != nil && c.store.finder != nil {
		_ = s.retry(session.ctx, func(ctx context.Context) error { return c.store.finder.RemoveIdle(ctx, e) }) // fails if e was extended
	}
	return detached, err
}

// sendWaiter creates the entry. It also returns w as stored.
func (s detachedHolds) sendWaiter(ctx context.Context, session *storeSession, q driver.Queue, mark string, w waitRecord) (e driver.Entry, _ waitRecord, _ error) {
	if admitter := s.client.store.admitter; admitter != nil {
		w.Server = admitter.Server()
	}
	value, err := marshal(w)
	switch {
	case err != nil:
	case session.detachable != nil:
		e, _, err = session.detachable.EnterDetachable(ctx, q, value, mark)
	default:
		e, _, err = session.Enter(ctx, q, value)
	}
	return e, w, err
}

// detachWaiter extends a new entry. Only then do other calls recognize it.
func (s detachedHolds) detachWaiter(ctx context.Context, e driver.Entry, w waitRecord) (driver.Entry, error) {
	first := true
	err := s.retry(ctx, func(ctx context.Context) (err error) {
		if !first {
			if e, err = s.reread(ctx, e); err != nil {
				return err
			}
			if meta, _ := decodeMeta(e.Value); meta.isWaiter() || meta.isSettled() {
				return nil
			}
		}
		first = false
		e.Value, err = s.extendWaiter(ctx, e, w)
		return err
	})
	return e, err
}

// extendWaiter stores w, and returns its encoding.
func (s detachedHolds) extendWaiter(ctx context.Context, e driver.Entry, w waitRecord) ([]byte, error) {
	w.Lapses = time.Now().Add(detach.WaiterTTL).UTC().Round(0)
	value, err := marshal(w)
	if err != nil {
		return nil, err
	}
	sequence := uint64(waiterSequence)
	if w.Frozen != nil { // the record follows the freezes
		sequence = uint64(w.Lapses.Unix())
	}
	return value, s.queues.Extend(ctx, e, value, detach.WaiterTTL, sequence)
}

// reread returns the current state of an entry in any space, or driver.ErrGone.
func (s detachedHolds) reread(ctx context.Context, e driver.Entry) (driver.Entry, error) {
	store := s.client.store
	if store.finder != nil {
		current, err := store.finder.FindEntry(ctx, e.Queue, e.ID, 0)
		if err != nil {
			return e, err
		}
		return current, nil
	}
	for scope := (driver.Scope{Space: e.Queue.Space, Name: e.Queue.Name, First: true, ID: e.ID}); ; scope.First, scope.ID = false, "" {
		entries, err := store.List(ctx, scope)
		if i := slices.IndexFunc(entries, func(other driver.Entry) bool { return other.ID == e.ID }); i >= 0 {
			return entries[i], nil
		}
		if err != nil || !scope.First {
			return e, cmp.Or(err, driver.ErrGone)
		}
	}
}

// keepWaiter renews a waiter. If f is not nil, it also makes the record of a parked waiter name f. It returns driver.ErrGone if e
// has ended or is outdated.
func (s detachedHolds) keepWaiter(ctx context.Context, e driver.Entry, f *Freeze) error {
	ctx = inflight.WithRenewal(ctx)
	if keeper := s.client.store.keeper; keeper != nil && f == nil {
		return keeper.KeepWaiter(ctx, e)
	}
	for {
		current, err := s.reread(ctx, e)
		w, _ := readWaitRecord(current)
		if err != nil || w.isSettled() {
			return err
		}
		w.Frozen = cmp.Or(f, w.Frozen)
		if _, err := s.extendWaiter(ctx, current, w); !errors.Is(err, driver.ErrConflict) {
			return err
		}
	}
}

// settleWaiter applies edit, which must settle the waiter, unless another call is first. It returns the settled entry, and
// whether the store has accepted this call's write. If the store does not compare versions, another call may have won all the same.
func (s detachedHolds) settleWaiter(ctx context.Context, e driver.Entry, ttl time.Duration, edit func(*entryMeta)) (_ *queuedEntry, written bool, _ error) {
	for {
		meta, _ := decodeMeta(e.Value)
		switch {
		case meta.isSettled():
			return newQueuedEntry(e), written, nil
		case written: // a store that is out of space can extend an entry, but keep its value
			return nil, written, fmt.Errorf("%w: the backend is out of space", driver.ErrRefused)
		}
		edit(&meta)
		value, err := meta.encode()
		if err == nil {
			err = s.queues.Extend(ctx, e, value, ttl, settleSequence)
		}
		written = err == nil
		switch {
		case written && s.client.store.finder == nil:
			e.Value = value
			e, err = s.rereadIfFirst(ctx, e)
		case written, errors.Is(err, driver.ErrConflict):
			e, err = s.reread(ctx, e)
		}
		if err != nil {
			return nil, written, err
		}
	}
}

// rereadIfFirst is reread for an entry that this call has settled, where reread would list the whole queue. Only the first entry
// can be a hold, so any other has been withdrawn.
func (s detachedHolds) rereadIfFirst(ctx context.Context, e driver.Entry) (driver.Entry, error) {
	front, err := s.client.store.List(ctx, frontOf(e.Queue.Name))
	switch {
	case err != nil:
		return e, err
	case len(front) > 0 && front[0].ID == e.ID:
		return front[0], nil
	case len(front) == 0 || front[0].Revision > e.Revision:
		return e, driver.ErrGone
	}
	return e, nil
}

// A withdrawalResult is what has become of a waiter.
type withdrawalResult int

const (
	waiterRemoved withdrawalResult = iota
	waiterGone                     // it had already ended
	waiterGranted                  // it has become a hold, which stays
)

// withdrawWaiter removes a waiter, unless it has become a hold.
func (s detachedHolds) withdrawWaiter(ctx context.Context, e driver.Entry, why withdrawal) (_ withdrawalResult, err error) {
	written := false
	if e.Queue.Space == driver.SpaceLock {
		var settled *queuedEntry
		settled, written, err = s.settleWaiter(ctx, e, MinDetachedDuration, func(meta *entryMeta) { meta.setWithdrawal(why) })
		if err == nil && settled.isHold() {
			return waiterGranted, nil
		}
	}
	if err == nil {
		err = s.queues.Remove(ctx, e)
	}
	switch {
	case !errors.Is(err, driver.ErrGone):
		return waiterRemoved, err
	case written: // a call for the waiter has seen that, and removed the entry
		return waiterRemoved, nil
	}
	return waiterGone, nil
}

// withdrawWithRetries is like withdrawWaiter, for a caller that leaves.
func (s detachedHolds) withdrawWithRetries(ctx context.Context, e driver.Entry) (result withdrawalResult, _ error) {
	unconfirmed := false
	err := s.retry(ctx, func(ctx context.Context) (err error) {
		result, err = s.withdrawWaiter(ctx, e, withdrawnByCaller)
		unconfirmed = unconfirmed || err != nil
		return err
	})
	if unconfirmed && result == waiterGone { // an earlier attempt may have removed it
		result = waiterRemoved
	}
	return result, err
}
