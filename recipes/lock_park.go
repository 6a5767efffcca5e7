package recipes

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/lockctl/lockctl/recipes/driver"
)

// An entry at the front of a queue holds the lock as far as the store is concerned, and would block an override. A
// waiter that a freeze blocks therefore parks: it leaves the queue, and waits with a waitRecord instead. Waiters park in
// the order of the queue. When the freeze ends, each rejoins the queue as soon as the record before its own is gone.

// awaitThaw blocks while the lock is known to be frozen, and then until the waiters that parked earlier have rejoined
// the queue.
func (a *acquisition) awaitThaw(ctx context.Context) error {
	if a.parked == nil {
		if err := a.parkOnArrival(ctx); err != nil || a.parked == nil {
			return err
		}
	}
	err := a.parked.keepWaiting(ctx, a.stayParked)
	if held := (*HeldError)(nil); errors.As(err, &held) {
		held.Freeze = a.lock.knownFreeze(false) // the waiter reads again after every change
	}
	return err
}

// parkOnArrival parks a caller that a freeze blocks, unless that would overtake waiters that are still in the queue.
func (a *acquisition) parkOnArrival(ctx context.Context) error {
	l := a.lock
	held := &HeldError{Name: l.name, Freeze: l.knownFreeze(false)}
	if held.Freeze == nil {
		return nil
	}
	err := l.refuseIfFrozen(ctx) // the freeze may have ended
	if errors.As(err, &held) {
		multiCallOf(ctx).giveWay()
		var lock Object
		if lock, err = l.client.Inspect(ctx, l.name); err == nil && len(lock.Waiters()) == 0 {
			return a.park(ctx, held.Freeze)
		}
	}
	if err != nil && ctx.Err() != nil {
		held.Err = ctx.Err()
		return held
	}
	return err
}

// giveWay removes an entry that has reached the front, but that f blocks. A caller that waits is then parked, and keeps
// its turn in the local queue. On error, the caller has left both queues.
func (a *acquisition) giveWay(ctx context.Context, qe *queueEntry, f *Freeze) error {
	var err error = &HeldError{Name: a.lock.name, Freeze: f}
	if a.waits {
		multiCallOf(ctx).giveWay()
		err = a.park(ctx, f) // first, so that the waiter behind cannot overtake
	}
	if err == nil {
		err = a.parked.takeOverFrom(ctx, qe)
	}
	if err == nil && a.turn.detach(qe) {
		qe.withdraw(withdrawnForFreeze)
		return nil
	}
	a.unpark()
	qe.withdraw(withdrawnForFreeze)
	a.turn.vacate(qe)
	return cmp.Or(err, qe.lossError())
}

// newRecord returns the record of the caller while f blocks it.
func (a *acquisition) newRecord(f *Freeze) waitRecord {
	value, _ := a.newEntry()
	meta, _ := decodeMeta(value)
	return waitRecord{entryMeta: meta, Frozen: f, Ordered: true}
}

func (a *acquisition) park(ctx context.Context, f *Freeze) (err error) {
	a.observer.setEntry(nil)
	a.parked, err = a.lock.publishWait(ctx, a.newRecord(f))
	switch {
	case err == nil:
		a.parkedBy, a.wasParked = f, true
		a.parked.session.watchInbox()
		a.observer.setEntry(a.parked)
	case ctx.Err() != nil:
		return &HeldError{Name: a.lock.name, Freeze: f, Err: ctx.Err()}
	}
	return err
}

func (a *acquisition) unpark() {
	if a.parked != nil {
		a.parked.leave()
		a.parked = nil
	}
}

// maxFreezeSleep limits how long a parked waiter trusts a timer, which ignores suspension and changes of the wall clock.
const maxFreezeSleep = time.Minute

// stayParked is the step function for keepWaiting.
func (a *acquisition) stayParked(ctx context.Context) (bool, error) {
	l, s := a.lock, a.parked.session
	f, read, err := l.findFreeze(ctx)
	switch {
	case err != nil:
		return false, err
	case f == nil && read.table.find(freezeKey{name: l.name}) != nil: // the waiters ahead may still be frozen
		return true, nil
	case f == nil:
		ahead, err := a.parked.parkedAhead(ctx)
		if ahead == nil {
			return err == nil, err
		}
		return false, s.queues.Await(ctx, *ahead)
	}
	if err := a.updateRecord(ctx, f); err != nil {
		return false, err
	}
	sleep := ctx
	if !f.Until.IsZero() {
		var cancel context.CancelFunc
		sleep, cancel = context.WithTimeout(ctx, min(read.timeLeft(f), maxFreezeSleep))
		defer cancel()
	}
	err = s.queues.Await(sleep, read.stored)
	if sleep.Err() != nil {
		err = ctx.Err()
	}
	return false, err
}

// updateRecord makes the record name f, so that listings do not blame a freeze that has ended.
func (a *acquisition) updateRecord(ctx context.Context, f *Freeze) error {
	if a.parkedBy != nil && a.parkedBy.Equal(*f) {
		return nil
	}
	value, err := marshal(a.newRecord(f))
	if err != nil {
		return err
	}
	s := a.parked.session
	ctx, cancel := context.WithTimeout(ctx, s.ttl()/renewDivisor)
	defer cancel()
	a.parkedBy = nil
	switch updated, err := s.drv.Update(ctx, a.parked.snapshot(), value); {
	case err == nil:
		a.parkedBy = f
		s.confirm(a.parked, updated)
	case !errors.Is(err, driver.ErrRefused) && !errors.Is(err, driver.ErrDenied): // waiting does not depend on the write
		return err
	}
	return nil
}

// parkedWaiters returns the records of the lock's parked waiters, in order.
func (l *lockable) parkedWaiters(ctx context.Context) (parked []waitRecord, err error) {
	entries, err := l.client.list(ctx, driver.Scope{Space: driver.SpaceWait, Name: l.name})
	for _, e := range entries {
		if w, _ := readWaitRecord(e); w.Frozen != nil {
			parked = append(parked, w)
		}
	}
	return parked, err
}

// parkedAhead returns the record of the waiter that must rejoin the queue directly before qe's, or nil. It reads only
// the preceding record, unless that is of another kind.
func (qe *queueEntry) parkedAhead(ctx context.Context) (*driver.Entry, error) {
	own := qe.snapshot()
	ahead, err := qe.session.queues.Ahead(ctx, own)
	if err != nil || ahead == nil {
		return nil, err
	}
	if w, _ := readWaitRecord(*ahead); w.Ordered {
		return ahead, nil
	}
	entries, err := qe.lock.client.list(ctx, qe.lock.scope())
	if err != nil {
		return nil, err
	}
	records := make([]waitRecord, len(entries))
	for i, e := range entries {
		records[i], _ = readWaitRecord(e)
	}
	position := slices.IndexFunc(entries, func(e driver.Entry) bool { return e.ID == own.ID })
	if position < 0 {
		return nil, driver.ErrGone
	}
	for i, w := range slices.Backward(records[:position]) {
		if w.Ordered || w.Frozen != nil && !w.mayAwaitOrdered(records) {
			return &entries[i], nil
		}
	}
	return nil, nil
}

// mayAwaitOrdered reports whether a waiter of an older version, which goes by Since, may be waiting for an ordered one.
// Waiting for it in turn could deadlock.
func (w waitRecord) mayAwaitOrdered(records []waitRecord) bool {
	return slices.ContainsFunc(records, func(other waitRecord) bool { return other.Ordered && !other.Since.After(w.Since) })
}
