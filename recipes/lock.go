package recipes

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/lockctl/lockctl/internal/retry"
	"github.com/lockctl/lockctl/recipes/driver"
)

// A lock is a queue in the service. Whoever wants it enters, and holds it from the moment at
// which nothing is in the way any more until it leaves. This file has that from top to
// bottom; session.go says when a holder has lost what it held, and lock_local.go how goroutines
// of one process share a place in the queue.

// lock enters the queue, waits until nothing is in the way, and returns the hold.
func (l *lockable) lock(ctx context.Context, note template, shared bool) (*Hold, error) {
	if err := l.refuseReentry(ctx); err != nil {
		return nil, err
	}
	p, err := l.local.awaitTurn(ctx) // with the place that another goroutine leaves to this one, or nil
	if err != nil {
		return nil, err
	}
	if p == nil {
		if p, err = l.enter(ctx, note.at(time.Now())); err != nil {
			l.local.failed(ctx, err)
			return nil, err
		}
		l.local.entered(p)
	}
	p.shared = shared
	if err := p.wait(ctx); err != nil {
		return nil, err
	}
	return p.grant(ctx)
}

// A place is an entry in a queue, from the request to enter until the entry is gone. First it
// waits. When nothing is in the way it is granted to a hold, and after that it is left, or
// granted to another hold of the same process.
type place struct {
	lock    *lockable
	session *session
	ahead   *driver.Entry // what is in the way, as far as is known; nil for nothing
	shared  bool          // other shared entries ahead are not in the way

	// Under session.mu:
	entry   driver.Entry       // see own
	wake    context.CancelFunc // has whoever waits look again; nil before the waiting
	broken  *LostError         // somebody has taken the place away
	hold    *Hold              // nil before the first, and between two
	uses    uint64             // how many holds it has had
	since   time.Time          // when the first of them began
	last    bool               // there is to be no hold after the present one
	removed chan struct{}      // closed when the entry is gone; nil before it is being removed
}

// enterAttempts bounds how many sessions one call goes through before it has a place.
const enterAttempts = 3

// enter takes a place at the end of the queue. A session of which the service says meanwhile
// that it is over, and so has no entry, is replaced.
func (l *lockable) enter(ctx context.Context, value []byte) (*place, error) {
	for attempt := 1; ; attempt++ {
		s, err := l.client.session(ctx)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", l.what(), err)
		}
		p, err := l.enterBy(ctx, s, value)
		if lost := (*LostError)(nil); errors.As(err, &lost) && lost.Reason == LostSession && attempt < enterAttempts {
			continue
		}
		return p, err
	}
}

// enterBy enters by one session. The context bounds the waiting for the reply: if it ends
// first, the entry is removed once the reply says that it is there. The engine settles what
// became of a request whose reply was lost.
func (l *lockable) enterBy(ctx context.Context, s *session, value []byte) (*place, error) {
	p := &place{lock: l, session: s}
	replied := make(chan error, 1)
	if !s.add(p) {
		return nil, l.named(s.lossError(l.name))
	}
	if !s.client.start(func() { replied <- p.request(value) }) {
		s.forget(p)
		return nil, ErrClosed
	}
	select {
	case err := <-replied:
		if err != nil {
			return nil, err
		}
		return p, nil
	case <-ctx.Done():
		p.markLeaving()
		s.client.start(func() { // if the client is closed, its session's end removes the entry
			if err := <-replied; err == nil {
				_ = p.remove(false) // whatever it says, the entry is gone
			}
		})
		return nil, fmt.Errorf("%s: %w: no reply to the request to join the wait queue: %w", l.what(), ErrUnavailable, ctx.Err())
	}
}

// request asks the service for the place.
func (p *place) request(value []byte) error {
	s, name := p.session, p.lock.name
	entry, ahead, err := s.queues.Enter(s.ctx, p.lock.queue, value)
	if err == nil {
		s.confirm(p, entry)
		p.ahead = ahead
		if entry.Revision <= maxRevision {
			return nil
		}
		_ = p.remove(false) // whatever it says, the entry is gone
		return fmt.Errorf("%s: revision %d is too large for a fencing token", p.lock.what(), entry.Revision)
	}
	defer s.forget(p)
	switch {
	case errors.Is(err, driver.ErrSessionOver):
		s.lose(&LostError{Reason: LostSession, Err: err})
		return p.lock.lostError(LostSession, err)
	case s.over():
		return p.lock.named(s.lossError(name))
	}
	return fmt.Errorf("%s: %w", p.lock.what(), fault(err))
}

// wait returns when nothing is in the way any more. On error the place is given up.
func (p *place) wait(ctx context.Context) error {
	if p.ahead == nil {
		return nil
	}
	return p.keepWaiting(ctx, func(ctx context.Context) (bool, error) {
		updated, err := p.awaitAhead(ctx)
		if err != nil && (permanent(err) || ctx.Err() != nil) {
			return false, err
		}
		// After waiting has failed too: where only that does not work, the lock is found free
		// all the same, if later.
		if err != nil || !updated {
			if err := p.findAhead(ctx); err != nil {
				return false, err
			}
		}
		if p.ahead == nil {
			return true, nil
		}
		return false, err
	})
}

// keepWaiting takes steps until one says that the waiting is over. Steps that fail are repeated for
// as long as that can help. On error the place is given up; if only the context has ended, a
// goroutine that lines up behind this one goes on waiting in it.
func (p *place) keepWaiting(ctx context.Context, step func(ctx context.Context) (done bool, err error)) error {
	s := p.session
	both, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(s.ctx, cancel)()
	p.wakeBy(cancel)

	for backoff := (retry.Backoff{}); ; {
		done, err := step(both)
		why := p.lossError()
		switch {
		case why != nil:
		case err == nil && done:
			return nil
		case err == nil:
			backoff.Reset()
			continue
		case errors.Is(err, driver.ErrSessionOver):
			s.lose(&LostError{Reason: LostSession, Err: err})
			why = p.lossError()
		case errors.Is(err, driver.ErrGone):
			if _, why = p.whyMissing(both); why != nil { // or else the entry is there after all
				s.forget(p)
				return why
			}
		case ctx.Err() != nil:
			why = p.heldError(ctx.Err())
			if p.lock.local.handOn(p) {
				return why
			}
		case permanent(err):
			why = fmt.Errorf("%s: %w", p.lock.what(), fault(err))
		}
		if why != nil {
			p.leave()
			return why
		}
		backoff.Pause(both)
	}
}

// grant makes a hold of a place that nothing is in the way of, provided that the session is
// alive: its deadline has not passed. On error the place is given up.
func (p *place) grant(ctx context.Context) (*Hold, error) {
	s, now := p.session, time.Now()
	s.expire(now)
	s.mu.Lock()
	why := p.lossErrorLocked()
	var hold *Hold
	if why == nil {
		hold = newHold(ctx, p, now)
	}
	s.mu.Unlock()
	if why != nil {
		p.leave()
		return nil, why
	}
	return hold, nil
}

// leave gives the place up. The entry is removed in the background, and others of the process
// can enter meanwhile.
func (p *place) leave() {
	p.leaveQueue()
	p.lock.local.vacate(p)
}

func (p *place) leaveQueue() {
	if p.markLeaving() {
		p.session.client.start(func() { _ = p.remove(false) }) // whatever it says, the entry is gone
	}
}

// remove has the service remove the entry. It goes on until the service confirms, or until the
// session ends, which removes it too. An entry that is gone after a call whose outcome is
// unknown was removed by that call: unsettled says that there was one before.
func (p *place) remove(unsettled bool) error {
	s, name := p.session, p.lock.name
	p.markLeaving()
	defer s.forget(p)
	for backoff := (retry.Backoff{}); ; unsettled = true {
		if s.over() { // the driver's session may be closed
			return p.lock.named(s.lossError(name))
		}
		err := p.removeOnce(s.ctx)
		switch {
		case err == nil, unsettled && errors.Is(err, driver.ErrGone):
			return nil
		case errors.Is(err, driver.ErrGone):
			return p.lock.lostError(LostBroken, nil)
		case errors.Is(err, driver.ErrSessionOver):
			return p.lock.lostError(LostSession, err)
		case s.over():
			return p.lock.named(s.lossError(name))
		case permanent(err):
			s.client.start(p.keepRemoving)
			return fmt.Errorf("release %q: %w", name, fault(err))
		}
		backoff.Pause(s.ctx)
	}
}

// removeOnce asks the service once, until ctx or the session ends.
func (p *place) removeOnce(ctx context.Context) error {
	within, cancel := context.WithTimeout(p.session.ctx, p.session.drv.TTL()/renewPart)
	defer cancel()
	defer context.AfterFunc(ctx, cancel)()
	return p.session.drv.Leave(within, p.own())
}

// keepRemoving removes an entry although that was refused before: rights can be given back,
// and nobody else removes it while the session lives.
func (p *place) keepRemoving() {
	for ctx := p.session.ctx; ctx.Err() == nil; {
		retry.Sleep(ctx, retry.Jitter(2*retry.Last))
		err := p.removeOnce(ctx)
		if err == nil || errors.Is(err, driver.ErrGone) || errors.Is(err, driver.ErrSessionOver) || errors.Is(err, driver.ErrClosed) {
			return
		}
	}
}

// tryLock enters the queue only if nothing is in the way before, and leaves it again if
// something is then.
func (l *lockable) tryLock(ctx context.Context, note template, shared bool) (*Hold, error) {
	if err := l.refuseReentry(ctx); err != nil {
		return nil, err
	}
	p, turn := l.local.tryTurn()
	if p == nil {
		var err error
		p, err = l.tryEnter(ctx, note, shared)
		switch {
		case turn && err == nil:
			l.local.entered(p)
		case turn: // which says nothing to those who wait
			l.local.vacate(nil)
		}
		if err != nil {
			return nil, err
		}
	}
	return p.grant(ctx)
}

// tryEnter takes a place that nothing is in the way of, or none.
func (l *lockable) tryEnter(ctx context.Context, note template, shared bool) (*place, error) {
	var leaving []chan struct{}
	s := l.client.present()
	if s != nil {
		leaving = s.departures(l.queue)
	}
	ahead, err := l.inWay(ctx, shared)
	if ahead != nil && len(leaving) > 0 && ahead.Session == s.drv.ID() { // it may be of a wait that was given up
		for _, gone := range leaving {
			select {
			case <-gone:
			case <-ctx.Done():
			}
		}
		ahead, err = l.inWay(ctx, shared)
	}
	switch {
	case err != nil:
		return nil, fmt.Errorf("%s: %w", l.what(), err)
	case ahead != nil:
		return nil, l.named(heldError(l.name, ahead, nil))
	}
	p, err := l.enter(ctx, note.at(time.Now()))
	if err != nil {
		return nil, err
	}
	p.shared = shared
	if p.ahead != nil && (shared || p.ahead.Revision == 0) { // what was not read may be gone
		if err := p.findAhead(ctx); err != nil {
			return nil, p.leaveUnseen(ctx, err)
		}
	}
	if p.ahead != nil {
		p.leave()
		return nil, p.heldError(nil)
	}
	return p, nil
}

// inWay finds what would be in the way of a new entry.
func (l *lockable) inWay(ctx context.Context, shared bool) (*driver.Entry, error) {
	scope := l.scope()
	scope.First = !shared
	entries, err := l.client.list(ctx, scope)
	if i := slices.IndexFunc(entries, func(e driver.Entry) bool { return !shared || !isShared(e) }); i >= 0 {
		return &entries[i], err
	}
	return nil, err
}

// awaitAhead waits for what is in the way. It reports whether p.ahead is then up to date.
func (p *place) awaitAhead(ctx context.Context) (updated bool, err error) {
	queues := p.session.queues
	if p.shared {
		if p.ahead.Revision == 0 || isShared(*p.ahead) {
			return false, nil
		}
		return false, queues.Await(ctx, *p.ahead)
	}
	advancer, ok := queues.(driver.Advancer)
	if !ok {
		return false, queues.Await(ctx, *p.ahead)
	}
	ahead, err := advancer.Advance(ctx, p.own(), *p.ahead)
	if err == nil {
		p.ahead = ahead
	}
	return true, err
}

// findAhead finds what is in the way now: the entry directly ahead or, for a shared place, the last
// exclusive one ahead. All shared places behind the same exclusive one wait for that one, and
// so are granted together.
func (p *place) findAhead(ctx context.Context) (err error) {
	own := p.own()
	if !p.shared {
		ahead, err := p.session.queues.Ahead(ctx, own)
		if err == nil {
			p.ahead = ahead
		}
		return err
	}
	entries, err := p.session.client.view.List(ctx, p.lock.scope())
	if err != nil {
		return err
	}
	var ahead *driver.Entry
	for i, e := range entries {
		switch {
		case e.ID == own.ID:
			p.ahead = ahead
			return nil
		case !isShared(e):
			ahead = &entries[i]
		}
	}
	return driver.ErrGone
}

// whyMissing asks the service why the entry was not in a list of its queue, which does not tell.
// known is false if the service did not answer. why is nil then, and if the entry is there
// after all.
func (p *place) whyMissing(ctx context.Context) (known bool, why error) {
	_, err := p.session.queues.Ahead(ctx, p.own())
	switch {
	case err == nil:
		return true, nil
	case errors.Is(err, driver.ErrGone):
		return true, p.lock.lostError(LostBroken, nil)
	case errors.Is(err, driver.ErrSessionOver):
		p.session.lose(&LostError{Reason: LostSession, Err: err})
		return true, p.lock.named(p.session.lossError(p.lock.name))
	}
	return false, nil
}

// leaveUnseen gives the place up, and returns the error of who could not see how it stands.
func (p *place) leaveUnseen(ctx context.Context, err error) error {
	defer p.leave()
	if errors.Is(err, driver.ErrGone) { // a list does not tell why
		if _, why := p.whyMissing(ctx); why != nil {
			return why
		}
		err = errors.New("cannot determine the position in the wait queue")
	}
	return fmt.Errorf("%s: %w", p.lock.what(), fault(err))
}

// heldError names who is ahead.
func (p *place) heldError(cause error) error {
	return p.lock.named(heldError(p.lock.name, p.ahead, cause))
}

// heldError is the error of who did not get a lock because of an entry, nil if it is not known.
func heldError(name string, ahead *driver.Entry, cause error) error {
	err := &HeldError{Name: name, Err: cause}
	if ahead != nil {
		n, ok := readNote(ahead.Value)
		if ok {
			err.Holder, err.Since = n.Owner, n.Since
		}
		err.foreign = !ok && (ahead.Revision != 0 || ahead.Session != "") // or else only its ID is known
	}
	return err
}
