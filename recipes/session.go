package recipes

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/lockctl/lockctl/internal/retry"
	"github.com/lockctl/lockctl/recipes/driver"
)

// A session is a driver's session under supervision. It renews it, and ends it
// locally when the deadline passes, with or without word from the service.
//
// The deadline is: start of the last renewal that succeeded, plus TTL, minus a
// margin. The service received that renewal later than it was started and keeps
// the session for at least the TTL from then on, so the deadline is earlier than
// the moment at which the service can give a lock to someone else. No reply is
// needed to know it.
type session struct {
	client *Client
	drv    supervised
	queues driver.Line // nil for a lease, which has none, and is a session that ends with its hold

	ctx    context.Context // ends with the session; its cause is a *LostError
	end    context.CancelCauseFunc
	closed chan error // one value: how closing the driver's session ended

	mu       sync.Mutex
	deadline time.Time                 // with both clock readings
	places   map[driver.Queue][]*place // of which the service has an entry, or may have one; nil when lost
	lost     *LostError
	inbox    inbox
	kept     bool // keep has begun, or there is nothing for it to do

	listening sync.Once
}

// The session's times, as parts of its TTL.
const (
	marginPart  = 8  // the deadline is this part of the TTL early
	renewPart   = 4  // renewals start, and are given up, after this part
	backoffPart = 20 // a renewal that failed is repeated after this part
)

// A supervised is what an engine's session and a lease have in common.
type supervised interface {
	driver.Life
	Update(ctx context.Context, own driver.Entry, value []byte) (driver.Entry, error)
	Leave(ctx context.Context, own driver.Entry) error
	Close(ctx context.Context) error
}

// newSession takes over an engine's session or a lease whose opening began at start.
func newSession(c *Client, drv supervised, queues driver.Line, start time.Time) *session {
	s := &session{
		client: c, drv: drv, queues: queues, closed: make(chan error, 1),
		places: map[driver.Queue][]*place{},
	}
	s.ctx, s.end = context.WithCancelCause(context.Background())
	s.extendDeadline(start)
	if queues != nil {
		s.inbox.notices = map[string]notice{}
		s.begin()
	}
	return s
}

// begin has keep begin, which ends when the service has confirmed the session's end, or Close has waited for
// long enough. Of a lease it is called when it has been held for a while, or when it ends and is not released:
// most are released sooner.
func (s *session) begin() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.kept {
		s.kept = true
		s.client.wg.Go(s.keep)
	}
}

// prompt reports whether requests end with their contexts, so that they can run in any goroutine.
func (s *session) prompt() bool {
	prompt, ok := s.drv.(driver.Prompt)
	return ok && prompt.Prompt()
}

func (s *session) margin() time.Duration { return s.drv.TTL() / marginPart }

// extendDeadline moves the deadline: the session was alive after start.
func (s *session) extendDeadline(start time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.deadline = start.Add(s.drv.TTL() - s.margin())
}

// remaining is the time until the deadline by the steady clock, and by the wall clock.
func (s *session) remaining(now time.Time) (steady, wall time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.deadline.Sub(now), s.deadline.Round(0).Sub(now.Round(0))
}

// expire ends the session if its deadline has passed. It reports whether that may be so by the wall
// clock.
func (s *session) expire(now time.Time) (doubtful bool) {
	steady, wall := s.remaining(now)
	if steady <= 0 {
		s.lose(&LostError{Reason: LostExpired})
	}
	return wall <= 0
}

// keep renews the session until it ends. It is the session's one goroutine; the
// renewal itself runs in another, bounded by its own context.
//
// The steady clock stands still while the machine is suspended. If by the wall clock alone the
// deadline has passed, either that has happened or the clock was set. The service knows: it is
// asked at once, and has a margin's time to answer.
func (s *session) keep() {
	ttl := s.drv.TTL()
	type outcome struct {
		start time.Time
		err   error
	}
	outcomes := make(chan outcome, 1)
	renew := time.NewTimer(s.renewIn())
	defer renew.Stop()
	check := time.NewTimer(0)
	defer check.Stop()
	var lastErr error
	var suspectSince time.Time // since when the clocks disagree; zero while they agree
	for renewing := false; ; {
		now := time.Now()
		left, wall := s.remaining(now)
		switch {
		case wall > 0:
			suspectSince = time.Time{}
		case suspectSince.IsZero():
			suspectSince = now
			if !renewing {
				renew.Reset(0)
			}
		}
		if !suspectSince.IsZero() {
			left = min(left, s.margin()-now.Sub(suspectSince))
		}
		if left <= 0 {
			s.lose(&LostError{Reason: LostExpired, Err: lastErr})
		}
		check.Reset(min(left, s.margin()/2)) // often enough to notice a suspended machine
		select {
		case <-s.ctx.Done():
			s.dispose()
			return
		case <-s.drv.Done():
			s.lose(&LostError{Reason: LostSession})
		case <-check.C:
		case <-renew.C:
			renewing = true
			s.client.wg.Go(func() {
				ctx, cancel := context.WithTimeout(s.ctx, ttl/renewPart)
				defer cancel()
				start := time.Now()
				err := s.drv.Renew(ctx)
				outcomes <- outcome{start, err}
				s.client.opts.Trace.renewed(s, start, err)
			})
		case o := <-outcomes:
			renewing = false
			switch {
			case o.err == nil:
				s.extendDeadline(o.start)
				lastErr = nil
				renew.Reset(time.Until(o.start.Add(ttl / renewPart)))
				if !suspectSince.IsZero() && o.start.Before(suspectSince) { // it says nothing of what was since
					renew.Reset(0)
				}
			case errors.Is(o.err, driver.ErrSessionOver), errors.Is(o.err, driver.ErrClosed):
				s.lose(&LostError{Reason: LostSession, Err: o.err})
			case errors.Is(o.err, driver.ErrGone): // of a lease
				s.lose(&LostError{Reason: LostUnknown, Err: o.err})
			default:
				lastErr = fault(o.err)
				renew.Reset(ttl / backoffPart)
			}
		}
	}
}

// renewIn is the time until a renewal is due, after one that has succeeded.
func (s *session) renewIn() time.Duration {
	steady, _ := s.remaining(time.Now())
	ttl := s.drv.TTL()
	return steady - (ttl - s.margin() - ttl/renewPart)
}

// lose ends the session locally: first the contexts of all holds, then the waiting of all who
// are in a queue. Only the first reason counts.
func (s *session) lose(why *LostError) {
	s.mu.Lock()
	if s.lost != nil {
		s.mu.Unlock()
		return
	}
	s.lost = why
	places := s.places
	s.places = nil
	s.mu.Unlock()

	for _, queue := range places {
		for _, p := range queue {
			if p.hold != nil { // which does not change any more
				p.hold.cancel(p.lock.lostError(why.Reason, why.Err))
			}
		}
	}
	s.end(why)
	for _, queue := range places {
		for _, p := range queue {
			if p.removed != nil {
				close(p.removed)
			}
			p.lock.local.vacate(p)
		}
	}
	s.client.opts.Trace.lost(s, places, why)
	if lease, ok := s.drv.(*leaseSession); ok {
		s.endLease(lease)
	}
}

// endLease has keep dispose of a lease, unless that has not begun and there is nothing left to do.
func (s *session) endLease(lease *leaseSession) {
	s.mu.Lock()
	idle := !s.kept && lease.released()
	s.kept = s.kept || idle
	s.mu.Unlock()
	if idle {
		s.closed <- nil
	} else {
		s.begin()
	}
	lease.core.ended(s) // which Close waits for until then
}

// dispose has the service remove what is left of the session: until it confirms
// or, once the client is closed, for CloseTimeout at most. After an expiry it
// leaves the holders the margin to end their work, which the service would have
// left them too.
func (s *session) dispose() {
	if s.reason() == LostExpired {
		retry.Sleep(s.client.ctx, s.margin())
	}
	var err error
	for backoff := (retry.Backoff{}); ; backoff.Pause(s.client.ctx) {
		ctx, cancel := context.WithTimeout(context.Background(), s.client.opts.CloseTimeout)
		err = s.drv.Close(ctx)
		cancel()
		if err == nil || permanent(err) || s.client.ctx.Err() != nil {
			break
		}
	}
	if errors.Is(err, driver.ErrSessionOver) {
		err = nil
	}
	s.closed <- err
}

// over reports whether the session has ended.
func (s *session) over() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.lost != nil
}

func (s *session) reason() Reason {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.lost.Reason
}

// lossError is why the session ended, told of the lock called name.
func (s *session) lossError(name string) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.lossErrorLocked(name)
}

// lossErrorLocked is lossError with s.mu held.
func (s *session) lossErrorLocked(name string) error {
	if s.lost == nil {
		return nil
	}
	if s.lost.Reason == LostClosed {
		return ErrClosed
	}
	return &LostError{Name: name, Reason: s.lost.Reason, Err: s.lost.Err}
}
