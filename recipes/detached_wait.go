package recipes

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"time"

	"github.com/lockctl/lockctl/internal/concurrency/retry"
	"github.com/lockctl/lockctl/internal/detach"
	"github.com/lockctl/lockctl/recipes/driver"
)

// A wait that spans calls (see detach.Wait) follows the rules of lock.go and lock_park.go, but keeps its state in the store. Each
// step finds the ID's entries, and makes the transition that is due. A call can therefore end between any two requests.

const (
	keepInterval = detach.WaiterTTL / 4
	// stepTimeout replaces ConnectTimeout, which can exceed the waiter's TTL.
	stepTimeout = 5 * time.Second
	// recheckInterval is how often a waiter checks a condition that the mirror does not report, such as the end of a freeze.
	recheckInterval = 250 * time.Millisecond
)

// The results of a step, other than a hold or a failure.
var (
	errBlocked  = errors.New("the waiter must wait for a change in the mirror")
	errRecheck  = errors.New("the waiter must wait for recheckInterval")
	errOutdated = errors.New("the step was based on an outdated view")
	errReady    = errors.New("the next call can acquire the lock")
)

// A detachedWait is one call for a detached waiter.
type detachedWait struct {
	*detach.Wait
	holds   detachedHolds
	request *detachedRequest // with Try
	lock    *lockable

	mirror  *waitMirror // nil until the call has found the lock held
	changed chan struct{}
	cleanup []func()

	view     waitView
	entry    *queuedEntry // the waiter that this call has last created or renewed, or nil
	keepAt   time.Time    // when entry needs its next renewal
	unseen   bool         // this call has created entry, and no view has shown it yet
	replaced string       // the entry that this call has moved the waiter from
	entered  bool         // this call has created an entry, and must check that no cancellation has missed it
	outdated bool         // the next step must not rely on the mirror
	blocked  bool         // the call has waited, so its caller may have left
	timely   string       // the last entry that the call has found before it was overdue
}

// resume is acquireQueued for a call with a detach.Wait.
func (s detachedHolds) resume(ctx context.Context, r *detachedRequest) (DetachedHold, error) {
	l, err := s.client.newLockable(r.names[0], &MutexOptions{Label: r.Label})
	if err != nil {
		return DetachedHold{}, err
	}
	l.makeDetachable(r)
	w := &detachedWait{Wait: r.wait, holds: s, request: r, lock: &l}
	defer func() {
		for _, f := range w.cleanup {
			f()
		}
	}()
	return w.run(ctx)
}

func (w *detachedWait) run(ctx context.Context) (DetachedHold, error) {
	c := w.holds.client
	for backoff := (retry.Backoff{}); ; w.blocked = true {
		hold, err := w.step(ctx)
		if errors.Is(err, errOutdated) {
			w.outdated = true
			hold, err = w.step(ctx)
		}
		next := time.Now().Add(recheckInterval)
		switch {
		case err == nil:
			return hold, nil
		case errors.Is(err, errReady):
			return DetachedHold{}, w.heldError(detach.ErrWaiting)
		case errors.Is(err, errBlocked):
			next = w.keepAt
			backoff.Reset()
		case errors.Is(err, errRecheck), errors.Is(err, errOutdated):
		case !errors.Is(err, ErrUnavailable) || isPermanent(err) || ctx.Err() != nil || !w.Poll.IsZero() || !time.Now().Before(w.Until),
			errors.Is(err, errMaybeCanceled):
			return DetachedHold{}, err
		default: // a caller that does not poll expects its wait to outlast an outage
			_ = retry.Sleep(ctx, min(backoff.Next(), time.Until(w.Until))) // the next step fails if ctx is done
			continue
		}
		switch now := time.Now(); {
		case !now.Before(w.Until) && w.giveUp(ctx):
			return DetachedHold{}, w.heldError(context.DeadlineExceeded)
		case !w.Poll.IsZero() && !now.Before(w.Poll):
			return DetachedHold{}, w.heldError(detach.ErrWaiting)
		}
		select {
		case <-w.changed:
		case <-time.After(min(time.Until(next), time.Until(w.Until), time.Until(cmp.Or(w.Poll, next)))):
		case <-ctx.Done():
			return DetachedHold{}, w.heldError(ctx.Err())
		case <-c.ctx.Done():
			return DetachedHold{}, ErrClosed
		}
	}
}

// step makes the transition that is due, if any.
func (w *detachedWait) step(ctx context.Context) (DetachedHold, error) {
	c := w.holds.client
	if w.mirror == nil {
		if !c.waitMirrors.knows(w.lock.name, w.request.ID) {
			limited, cancel := context.WithTimeout(ctx, 2*stepTimeout) // it may have to open a session first
			defer cancel()
			hold, err := w.holds.acquireQueued(limited, new(*w.request))
			if !errors.Is(err, ErrHeld) && (!errors.Is(err, errOverdue) || !time.Now().Before(w.Until)) {
				return hold, err
			}
		}
		if w.Poll.IsZero() { // a poll ends too soon to gain from it
			w.request.canceled.begin(ctx, true)
		}
		var release, unsubscribe func()
		w.mirror, release = c.waitMirrors.open(c, w.lock.name)
		w.changed, unsubscribe = w.mirror.subscribe(w.request.ID)
		w.cleanup = append(w.cleanup, unsubscribe, release)
	}
	limited, cancel := context.WithTimeout(ctx, stepTimeout)
	defer cancel()
	hold, err := w.advance(limited)
	switch _, lost := errors.AsType[*LostError](err); {
	case err == nil, lost, slices.Contains([]error{errBlocked, errRecheck, errOutdated, errReady}, err):
		return hold, err
	case errors.Is(err, driver.ErrGone):
		return hold, errOutdated
	}
	return hold, fmt.Errorf("%s: %w", w.lock.describe(), c.mapError(withContextError(ctx, err)))
}

func (w *detachedWait) advance(ctx context.Context) (none DetachedHold, _ error) {
	if err := w.refreshView(ctx); err != nil {
		return none, err
	}
	for _, own := range w.view.own {
		if err := checkCaller(ctx, own.Entry); err != nil {
			return none, err
		}
	}
	e := w.chooseEntry()
	if e != nil && !w.request.isOverdue() {
		w.timely = e.ID
	}
	if e != nil && !e.isHold() {
		if err := w.keep(ctx, e); err != nil { // first, because the mirror may show an entry that is gone
			return none, err
		}
		if err := w.confirmEntry(ctx); err != nil { // an earlier step may have failed before this check
			return none, err
		}
	}
	for _, other := range w.view.own {
		if other != e {
			_, _ = w.holds.withdrawWaiter(ctx, other.Entry, withdrawnByCaller) // otherwise, it lapses
		}
	}
	switch {
	case e == nil:
		return none, w.arrive(ctx)
	case e.isHold() && w.mustPause(e):
		return none, errReady
	case e.isHold():
		return w.reuse(ctx)
	case e != w.view.front && e != w.view.firstParked:
		return none, errBlocked
	}
	switch f, _, err := w.lock.findFreeze(ctx); {
	case err != nil:
		return none, err
	case f != nil && e.isParked():
		return none, errRecheck
	case f != nil:
		return none, w.move(ctx, e, f, withdrawnForFreeze)
	case e.isParked():
		return none, w.move(ctx, e, nil, notWithdrawn)
	case w.view.senior.outranks(e):
		return none, w.move(ctx, e, cmp.Or(w.view.senior.record.Frozen, &Freeze{Target: w.lock.name}), withdrawnForFreeze)
	case w.mustPause(e):
		return none, errReady
	}
	return w.grant(ctx, e)
}

// mustPause reports whether only the caller's next poll may acquire the lock with e.
func (w *detachedWait) mustPause(e *queuedEntry) bool {
	return !w.Poll.IsZero() && (w.blocked || e.ID != w.timely)
}

// isOverdue reports whether the call is a poll that should have ended. Its caller may have acquired and released the lock through
// another server by now, so the call must not start over.
func (r *detachedRequest) isOverdue() bool {
	return r.wait != nil && !r.wait.Poll.IsZero() && !time.Now().Before(r.wait.Poll)
}

var errOverdue = fmt.Errorf("%w: the poll took too long to acquire the lock", ErrUnavailable)

// refreshView sets w.view. Whenever the mirror lacks an entry that it should have, the store decides.
func (w *detachedWait) refreshView(ctx context.Context) error {
	v, err := w.mirror.view(ctx, w.request.ID)
	if err != nil {
		return err
	}
	missing := len(v.own) == 0 && v.removed != ""
	if w.entry != nil {
		missing = !slices.ContainsFunc(v.own, func(e *queuedEntry) bool { return e.ID == w.entry.ID })
		hasTwin := slices.ContainsFunc(v.own, func(e *queuedEntry) bool { return e.ID != w.replaced }) // it may have withdrawn the entry
		if missing && w.unseen && !hasTwin && !w.outdated && v.removed != w.entry.ID && time.Now().Before(w.keepAt) {
			return errBlocked
		}
	}
	if missing || w.outdated {
		removed := v.removed
		if len(v.own) > 0 {
			removed = v.own[0].ID
		}
		if v, err = w.holds.listWaitView(ctx, w.lock.name, w.request.ID); err != nil {
			return err
		}
		v.removed = removed
	}
	w.view, w.unseen, w.outdated = v, false, false
	return nil
}

// chooseEntry returns the entry that stands for the ID, or nil. Concurrent calls can create duplicates, of which the first counts.
// A call can also end while it moves a waiter to or from the parked ones, and then the newer entry counts. A delayed
// copy of a move must not cost the waiter its rank.
func (w *detachedWait) chooseEntry() *queuedEntry {
	var queued, parked *queuedEntry
	for _, e := range w.view.own {
		switch {
		case e.isHold():
			return e
		case e.ID == w.replaced:
		case slices.ContainsFunc(w.view.own, func(other *queuedEntry) bool { return other.ID != w.replaced && other.outranks(e) }):
		case e.isParked():
			parked = cmp.Or(parked, e)
		case e.record.withdrawal() == notWithdrawn:
			queued = cmp.Or(queued, e)
		}
	}
	if queued == nil || parked != nil && parked.Revision > queued.Revision {
		return parked
	}
	return queued
}

// explainAbsence returns an error if the ID has no entry because its wait has ended.
func (w *detachedWait) explainAbsence(ctx context.Context) error {
	id, name := w.view.removed, w.lock.name
	switch own := w.view.own; {
	case w.entry != nil:
		id = w.entry.ID
	case len(own) > 0: // a break withdraws an entry before it removes it
		id = own[len(own)-1].ID
	}
	if id == "" {
		return nil
	}
	acts, err := w.holds.client.RecentActs(ctx)
	if Retryable(err) {
		return err
	}
	if i := slices.IndexFunc(acts, func(a Act) bool { return a.Do == ActBreak && a.Name == name && a.Part == id }); i >= 0 {
		return &LostError{Name: name, Reason: LostBroken, By: acts[i].By, Why: acts[i].Reason}
	}
	if w.entry == nil { // a call that starts after a withdrawal or a lapse begins a new wait
		return nil
	}
	var lapsed error = &LostError{Name: name, Reason: LostSession}
	return cmp.Or(w.request.canceled.explain(ctx, lapsed), lapsed)
}

// arrive creates the waiter. Like parkOnArrival, it parks unless that would overtake waiters that are still in the queue.
func (w *detachedWait) arrive(ctx context.Context) error {
	if err := w.explainAbsence(ctx); err != nil {
		return err
	}
	f, _, err := w.lock.findFreeze(ctx)
	if err != nil {
		return err
	}
	if !time.Now().Before(w.Until) && (f != nil || w.view.front != nil) { // the waiter would be withdrawn at once
		return errBlocked
	}
	if f != nil && !w.view.hasWaiters { // the mirror may lack them
		queue, err := w.holds.client.reader.List(ctx, w.lock.scope())
		if err != nil {
			return err
		}
		w.view.hasWaiters = newWaitView("", newQueuedEntries(queue), nil).hasWaiters
	}
	if w.view.hasWaiters {
		f = nil
	}
	return cmp.Or(w.enter(ctx, f, 0), errBlocked)
}

// enter creates an entry at the end of the queue or, if f is not nil, of the parked waiters.
func (w *detachedWait) enter(ctx context.Context, f *Freeze, rank uint64) error {
	meta, _ := decodeMeta(w.lock.mutexMode.meta.encode(w.Since))
	q, start := w.lock.queue, time.Now()
	if f != nil {
		q.Space = driver.SpaceWait
	}
	e, err := w.holds.enterWaiter(ctx, q, w.lock.mark, waitRecord{entryMeta: meta, Frozen: f, Ordered: f != nil, Rank: rank})
	w.entered = true
	if err != nil {
		return err
	}
	w.entry, w.keepAt, w.unseen = newQueuedEntry(e), start.Add(keepInterval), true
	return w.confirmEntry(ctx)
}

// confirmEntry withdraws a new entry if the ID was canceled before the entry existed. Only a loss is final.
func (w *detachedWait) confirmEntry(ctx context.Context) error {
	if w.entered {
		if err := w.confirm(ctx); err != nil {
			return err
		}
	}
	w.entered = false
	w.request.canceled.queued.Store(true)
	return nil
}

// confirm withdraws the waiter if its ID was canceled.
func (w *detachedWait) confirm(ctx context.Context) error {
	err := w.request.canceled.confirm(ctx)
	if errors.Is(err, ErrLost) {
		_, _ = w.holds.withdrawWaiter(ctx, w.entry.Entry, withdrawnByCaller) // otherwise, it lapses
	}
	return err
}

// move replaces old with a new entry; see enter. It removes old last, so that the waiter behind cannot overtake.
func (w *detachedWait) move(ctx context.Context, old *queuedEntry, f *Freeze, why withdrawal) error {
	if err := w.enter(ctx, f, old.rank()); err != nil {
		return err
	}
	w.replaced = old.ID
	_, err := w.holds.withdrawWaiter(ctx, old.Entry, why)
	return cmp.Or(err, errBlocked)
}

// keep renews e if that is due, which it is at the start of each call.
func (w *detachedWait) keep(ctx context.Context, e *queuedEntry) error {
	w.Since = e.record.Since
	if start := time.Now(); w.entry == nil || w.entry.ID != e.ID || !start.Before(w.keepAt) {
		var changed *Freeze // so that listings do not blame a freeze that has ended
		if e.record.Frozen != nil {
			w.holds.client.prefetchFreezes()
			if f := w.lock.knownFreeze(true); f != nil && !f.Equal(*e.record.Frozen) {
				changed = f
			}
		}
		if err := w.holds.keepWaiter(ctx, e.Entry, changed); err != nil {
			return err
		}
		w.keepAt = start.Add(keepInterval)
	}
	if w.entry == nil {
		w.request.canceled.resumed.Store(true)
	}
	w.entry = e
	return nil
}

// grant turns a waiter that appears to be first into a detached hold.
func (w *detachedWait) grant(ctx context.Context, waiter *queuedEntry) (none DetachedHold, _ error) {
	s, admitter := w.holds, w.holds.client.store.admitter
	front, err := s.client.store.List(ctx, frontOf(w.lock.name))
	if err != nil || len(front) == 0 || front[0].ID != waiter.ID {
		return none, cmp.Or(err, errOutdated)
	}
	e := front[0]
	if err := w.checkSeniority(ctx, waiter); err != nil {
		return none, err
	}
	if err := w.confirm(ctx); err != nil {
		return none, err
	}
	if admitter != nil {
		if e, err = admitter.JoinWaiter(ctx, e); err == nil && admitter.Server() != waiter.record.Server { // see driver.FailoverDetector
			return none, w.move(ctx, waiter, nil, withdrawnByCaller)
		}
	}
	if errors.Is(err, driver.ErrTaken) || err == nil && e.Pending {
		return none, errRecheck
	}
	if err != nil {
		return none, err
	}
	if f, _, err := w.lock.findFreeze(ctx); f != nil || err != nil { // the requests may have outlasted the validity of the first check
		return none, cmp.Or(err, errRecheck)
	}
	d := w.request.duration
	var sent, expires time.Time
	settled, written, err := s.settleWaiter(ctx, e, withDrift(d), func(meta *entryMeta) {
		sent = time.Now()
		meta.setExpiry(sent, d)
		meta.Duration, meta.Acquired, meta.Lapses, meta.Server, expires = d.Milliseconds(), sent.UTC(), time.Time{}, "", meta.Expires
	})
	if err != nil || !written || !settled.record.Expires.Equal(expires) || settled.record.Seal != nil || firstToken(settled.Entry) != firstToken(e) {
		return none, cmp.Or(err, errOutdated) // another call has settled the waiter, or the hold is already ending
	}
	detach.ReportSent(ctx, sent)
	return DetachedHold{Key: s.keyOf(e), Expires: expires}, nil
}

// reuse returns the hold that another call has acquired for the ID.
func (w *detachedWait) reuse(ctx context.Context) (DetachedHold, error) {
	switch hold, err := w.holds.reuse(ctx, w.request); {
	case errors.Is(err, ErrLost) && !errors.Is(err, detach.ErrBrokenID):
		return hold, errOutdated
	case errors.Is(err, ErrHeld): // it is being released
		return hold, errRecheck
	default:
		return hold, err
	}
}

// giveUp withdraws the waiter, unless a later call has taken over. It returns false if the waiter has just become a hold.
func (w *detachedWait) giveUp(ctx context.Context) bool {
	if w.entry == nil || w.view.front != nil && w.view.front.isHold() && w.view.front.ID == w.entry.ID || !w.mirror.isLatest(w.request.ID, w.changed) {
		return true
	}
	c := w.holds.client
	limited, cancel := context.WithTimeout(ctx, stepTimeout)
	defer cancel()
	result, err := w.holds.withdrawWithRetries(limited, w.entry.Entry)
	if err != nil && ctx.Err() == nil {
		c.warn(ctx, slog.LevelWarn, "cannot leave the wait queue",
			fmt.Errorf("%s: a waiter that has timed out stays in the wait queue for up to %v: %w", w.lock.describe(), detach.WaiterTTL, err))
	}
	w.outdated = result == waiterGranted
	return !w.outdated
}

// heldError names the holder, if the mirror knows it.
func (w *detachedWait) heldError(cause error) error {
	var holder *driver.Entry
	front := w.mirror.current(w.request.ID).front
	if front != nil && w.mirror.status.isCurrent() && front.record.HoldID != w.request.ID && !front.record.isWaiter() {
		holder = &front.Entry
	}
	err := newHeldError(w.lock.name, holder, cause)
	err.Freeze = w.lock.knownFreeze(true)
	if err.Freeze == nil && w.entry != nil {
		err.Freeze = w.entry.record.Frozen
	}
	return err
}
