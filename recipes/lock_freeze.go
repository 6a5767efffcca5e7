package recipes

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"time"

	"github.com/lockctl/lockctl/recipes/driver"
)

// An entry at the front of a queue holds the lock as far as the store is concerned, and would block an override. A
// waiter that finds its lock frozen therefore parks: it leaves the queue, and waits with a waitRecord instead. When the
// freeze ends, the parked waiters rejoin the queue one by one, in the order in which they first joined it.

// freezable reports whether freezes apply to l. A job's lock is exempt, so that the job keeps a holder. That holder
// checks for a freeze before each run.
func (l *lockable) freezable() bool { return l.queue.Space == driver.SpaceLock && l.kind != KindJob }

// knownFreeze returns the freeze that blocked l when the client last read the freezes, or nil. With recent, it
// disregards a read that is no longer valid.
func (l *lockable) knownFreeze(recent bool) *Freeze {
	r := l.client.freezes.latest.Load()
	if r == nil || !l.freezable() || l.override != "" || recent && !r.youngerThan(freezeValidity) {
		return nil
	}
	return r.table.find(l.kind, l.name)
}

// prepareFreezeCheck makes sure that the check before a grant will not add a round trip. Only a client's first
// acquisition waits for the read here, while its session opens.
func (l *lockable) prepareFreezeCheck(ctx context.Context) error {
	c := l.client
	switch {
	case !l.freezable():
		return nil
	case c.freezes.latest.Load() != nil:
		c.prefetchFreezes()
		return nil
	case c.bridge == nil: // on a database, a concurrent request would open a second connection
		c.prefetchFreezes()
	}
	s, err := c.session(ctx)
	s.done()
	if err == nil {
		if _, readErr := c.awaitFreezeRead(ctx, nil); ctx.Err() != nil { // otherwise, the check before the grant retries
			err = readErr
		}
	}
	if err != nil {
		return fmt.Errorf("%s: %w", l.describe(), err)
	}
	return nil
}

// refuseIfFrozen returns a *HeldError if l is frozen. It lets TryLock fail without joining the queue.
func (l *lockable) refuseIfFrozen(ctx context.Context) error {
	if !l.freezable() || l.override != "" {
		return nil
	}
	switch f, _, err := l.client.findFreeze(ctx, l.kind, l.name); {
	case err != nil:
		return fmt.Errorf("%s: %w", l.describe(), err)
	case f != nil:
		return &HeldError{Name: l.name, Freeze: f}
	}
	return nil
}

// checkFreeze returns the freeze that keeps the entry from being granted, or nil. On error, it leaves the queue.
func (qe *queueEntry) checkFreeze(ctx context.Context) (f *Freeze, err error) {
	l := qe.lock
	if !l.freezable() || l.client.freezes.latest.Load().permits(l.kind, l.name) {
		return nil, nil
	}
	err = qe.keepWaiting(ctx, func(ctx context.Context) (_ bool, err error) {
		f, _, err = l.client.findFreeze(ctx, l.kind, l.name)
		return err == nil, err
	})
	if held := (*HeldError)(nil); errors.As(err, &held) && held.Freeze == nil {
		return nil, fmt.Errorf("%s: %w: no reply to the request to check for a freeze: %w", l.describe(), ErrUnavailable, ctx.Err())
	}
	if err != nil {
		return nil, err
	}
	if f == nil || l.override == "" {
		return f, nil
	}
	act := Act{Do: ActOverride, Kind: cmp.Or(l.kind, KindLock), Name: l.name, Before: f.String(), Reason: l.override, By: l.owner}
	if err := l.client.NoteAct(ctx, act); err != nil {
		qe.leave()
		return nil, fmt.Errorf("%s: override the freeze: %w", l.describe(), err)
	}
	return nil, nil
}

// refuseIfFrozen is like checkFreeze, but leaves the queue and returns a *HeldError if the lock is frozen.
func (qe *queueEntry) refuseIfFrozen(ctx context.Context) error {
	f, err := qe.checkFreeze(ctx)
	if f == nil {
		return err
	}
	qe.withdraw()
	qe.lock.local.vacate(qe)
	return &HeldError{Name: qe.lock.name, Freeze: f}
}

// withdraw removes an entry that has reached the front of a frozen lock's queue, in the background. It first marks the
// entry, so that the history can distinguish it from a hold.
func (qe *queueEntry) withdraw() {
	s := qe.session
	if !qe.markRemoving() {
		return
	}
	s.client.spawn(func() {
		own := qe.snapshot()
		meta, _ := decodeMeta(own.Value)
		meta.Withdrawn = true
		if value, err := meta.encode(); err == nil && !qe.wasGranted() {
			ctx, cancel := context.WithTimeout(s.ctx, s.ttl()/renewDivisor)
			_, _ = s.drv.Update(ctx, own, value) // locking does not depend on it
			cancel()
		}
		_ = qe.remove(false) // no caller waits for the result
	})
}

// An acquisition is the part of a blocking call that deals with freezes. It lasts across the call's queue entries.
type acquisition struct {
	lock   *lockable
	meta   metaTemplate
	since  time.Time   // when the caller first joined the queue or parked
	parked *queueEntry // the caller's waitRecord, or nil
}

// join adds an entry to the lock's queue, as soon as no freeze is known to cover it.
func (a *acquisition) join(ctx context.Context, send enterFunc) (*queueEntry, error) {
	defer a.unpark()
	if a.since.IsZero() {
		a.since = time.Now()
	}
	if err := a.awaitThaw(ctx); err != nil {
		return nil, err
	}
	qe, err := a.lock.enterVia(ctx, a.meta.encode(a.since), send)
	if err == nil {
		qe.joined = a.since
	}
	return qe, err
}

// awaitThaw blocks while the lock is known to be frozen, and then until the waiters that parked earlier have rejoined
// the queue.
func (a *acquisition) awaitThaw(ctx context.Context) error {
	if a.parked == nil {
		held := &HeldError{Name: a.lock.name, Freeze: a.lock.knownFreeze(false)}
		if held.Freeze == nil {
			return nil
		}
		err := a.lock.refuseIfFrozen(ctx) // the freeze may have ended
		if err != nil && ctx.Err() != nil {
			held.Err = ctx.Err()
			return held
		}
		if !errors.As(err, &held) {
			return err
		}
		if err := a.park(ctx, held.Freeze); err != nil {
			return err
		}
	}
	err := a.parked.keepWaiting(ctx, a.step)
	if held := (*HeldError)(nil); errors.As(err, &held) {
		held.Freeze = a.lock.knownFreeze(false) // the waiter reads again after every change
	}
	return err
}

// parkIfFrozen replaces an entry that is ready to be granted with a waitRecord if the lock is frozen. The caller then
// keeps its turn in the local queue, and must call join again. On error, it has left both queues.
func (a *acquisition) parkIfFrozen(ctx context.Context, qe *queueEntry) (parked bool, err error) {
	f, err := qe.checkFreeze(ctx)
	if f == nil {
		return false, err
	}
	if a.since.IsZero() { // the entry was handed off or retained
		a.since = time.Now()
	}
	err = a.park(ctx, f) // first, so that the waiter behind cannot overtake if the freeze ends now
	if err == nil && a.lock.local.detach(qe) {
		qe.withdraw()
		return true, nil
	}
	a.unpark()
	qe.withdraw()
	a.lock.local.vacate(qe)
	return false, cmp.Or(err, qe.lossError())
}

type parkHookKey struct{}

// withParkHook returns a context that makes an acquisition call hook before it waits for a freeze to end. The context of
// the resulting hold inherits the hook, so the caller must call end when the acquisition returns.
func withParkHook(ctx context.Context, hook func()) (_ context.Context, end func()) {
	current := new(atomic.Pointer[func()])
	current.Store(&hook)
	return context.WithValue(ctx, parkHookKey{}, current), func() { current.Store(nil) }
}

func (a *acquisition) park(ctx context.Context, f *Freeze) (err error) {
	if current, ok := ctx.Value(parkHookKey{}).(*atomic.Pointer[func()]); ok {
		if hook := current.Load(); hook != nil {
			(*hook)()
		}
	}
	meta, _ := decodeMeta(a.meta.encode(a.since))
	record := a.lock.newWaitRecord(meta.Kind, a.since)
	record.Frozen = f
	observerOf(ctx, a.lock).setEntry(nil)
	if a.parked, err = a.lock.publishWait(ctx, record); err != nil && ctx.Err() != nil {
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

// step is the step function for keepWaiting.
func (a *acquisition) step(ctx context.Context) (bool, error) {
	l, s := a.lock, a.parked.session
	f, register, err := l.client.findFreeze(ctx, l.kind, l.name)
	if err != nil {
		return false, err
	}
	if f == nil {
		ahead, err := a.parkedAhead(ctx)
		if ahead == nil {
			return err == nil, err
		}
		return false, s.queues.Await(ctx, *ahead)
	}
	sleep := ctx
	if !f.Until.IsZero() {
		var cancel context.CancelFunc
		sleep, cancel = context.WithTimeout(ctx, min(time.Until(f.Until), maxFreezeSleep))
		defer cancel()
	}
	if err = s.queues.Await(sleep, register); sleep.Err() != nil {
		err = ctx.Err()
	}
	return false, err
}

// parkedAhead returns the parked waiter that must rejoin the queue directly before the caller, or nil.
func (a *acquisition) parkedAhead(ctx context.Context) (*driver.Entry, error) {
	entries, err := a.lock.client.list(ctx, a.parked.lock.scope())
	own := Entry{ID: a.parked.snapshot().ID, Since: a.since.Round(0)}
	var ahead Entry
	for _, e := range entries {
		w, ok := readWaitRecord(e)
		if !ok || w.Frozen == nil {
			continue
		}
		if other := (Entry{ID: e.ID, Since: w.Since, source: &source{e}}); compareParked(other, own) < 0 && compareParked(other, ahead) > 0 {
			ahead = other
		}
	}
	if ahead.source == nil {
		return nil, err
	}
	return &ahead.stored, nil
}

// compareParked orders parked waiters. They park in a different order than they joined, so it uses their own clocks. A
// skew affects only fairness.
func compareParked(a, b Entry) int {
	return cmp.Or(a.Since.Compare(b.Since), strings.Compare(a.ID, b.ID))
}
