package recipes

import (
	"cmp"
	"context"
	"errors"
	"time"
)

// The algorithm in lock.go reaches the optional features of a lock only through the hooks in this file, which are in the
// order of their calls. Without those features, start calls run, admit accepts every entry, and the others do nothing.
//
//	builds       lock_build.go     start lets a superseded caller give up early, and applyRules decides
//	multi-locks  lock_multi.go     beforeTurn
//	pools        lock_pool.go      admit
//	freezes      lock_freeze.go    beforeTurn reads ahead, beforeJoin waits (lock_park.go), and applyRules decides
//	failovers    lock_join.go      admit
//	observers    wait_observer.go  waitingLocally and waitingAt

// hookState is what the hooks remember during one acquisition.
type hookState struct {
	observer *waitObserver // nil if the call is not observed

	parked    *queueEntry // the caller's waitRecord while a freeze blocks it, or nil
	parkedBy  *Freeze     // the freeze that the record names; nil if that is unknown
	wasParked bool
}

// start is the only path to a hold of a lock.
func (a *acquisition) start(ctx context.Context) (*Hold, error) {
	a.observer = observerOf(ctx, a.lock)
	if a.lock.build != 0 && a.lock.rollback == "" {
		return a.runUnlessSuperseded(ctx)
	}
	return a.run(ctx)
}

// beforeTurn returns the caller's entry if a Multi has already created it. Such an entry needs no turn in the local queue.
func (a *acquisition) beforeTurn(ctx context.Context) (*queueEntry, error) {
	if err := a.lock.prepareFreezeCheck(ctx); err != nil {
		return nil, err
	}
	return multiCallOf(ctx).entryFor(ctx, a)
}

// waitingLocally is called when the caller starts to wait in the local queue. If the caller holds other locks, a freeze may
// let it through but not the goroutines ahead of it. The channel, which is nil otherwise, says when to check for that.
func (a *acquisition) waitingLocally(ctx context.Context) (recheck <-chan time.Time) {
	a.observer.setExclusive()
	if enclosingHold(ctx) == nil && len(enclosingSessions(ctx)) == 0 {
		return nil
	}
	return time.Tick(observeDelay)
}

// beforeJoin returns the reason that the caller must not join the queue, or nil. busy is the result of TryLock's check for a
// holder. A freeze makes Lock wait, and is the more useful reason for TryLock.
func (a *acquisition) beforeJoin(ctx context.Context, busy error) error {
	switch {
	case a.waits:
		return a.awaitThaw(ctx)
	case busy == nil, errors.Is(busy, ErrHeld):
		return cmp.Or(a.lock.refuseIfFrozen(ctx), busy)
	}
	return busy
}

// afterJoin follows every call of beforeJoin, with the new entry or the reason that there is none. Only now may the next parked
// waiter join. On error, the caller has no entry.
func (a *acquisition) afterJoin(ctx context.Context, qe *queueEntry, err error) error {
	defer a.unpark()
	if err == nil && a.parked != nil {
		return qe.takeOverFrom(ctx, a.parked)
	}
	return err
}

// waitingAt is called when the caller starts to wait in the store's queue.
func (a *acquisition) waitingAt(qe *queueEntry) {
	a.observer.setEntry(qe)
	if a.contender.exclusive() {
		a.observer.setExclusive()
	}
}

// admit reports whether an entry at the front of the queue may be granted. If not, the entry has left the queue, and unless
// there is an error, the caller continues with next, or joins again if that is nil.
func (a *acquisition) admit(ctx context.Context, qe *queueEntry) (ok bool, next *queueEntry, err error) {
	pool := poolCallOf(ctx)
	if err := pool.awaitTurn(ctx, qe); err != nil {
		return false, nil, err
	}
	freeze, err := qe.applyRules(ctx)
	if err != nil {
		return false, nil, err
	}
	if freeze == nil && !a.mustRejoin(qe) {
		qe.thawed = a.wasParked
		return true, nil, nil
	}
	pool.yield()
	if freeze != nil {
		return false, nil, a.giveWay(ctx, qe, freeze)
	}
	next, err = a.rejoin(ctx, qe)
	return false, next, err
}

// applyRules returns the freeze that blocks an entry at the front of the queue. If there is none, it records the entry's build
// number, unless that is superseded. On error, it leaves the queue.
func (qe *queueEntry) applyRules(ctx context.Context) (*Freeze, error) {
	if f, err := qe.checkFreeze(ctx); f != nil || err != nil || qe.lock.build == 0 {
		return f, err
	}
	if err := qe.admitBuild(ctx); err != nil || qe.lock.override != "" {
		return nil, err
	}
	return qe.checkFreeze(ctx) // the requests may have outlasted the validity of the first check
}
