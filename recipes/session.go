package recipes

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lockctl/lockctl/internal/concurrency/retry"
	"github.com/lockctl/lockctl/recipes/driver"
	"github.com/lockctl/lockctl/recipes/internal/throttle"
)

// A session wraps a driver's session. It renews the session, and ends it locally when the deadline passes, even if
// the store is unreachable.
//
// The deadline is the time at which the last successful renewal was sent, plus the TTL, minus a margin. The store
// received that renewal after it was sent, and keeps the session for at least the TTL from then on. The deadline
// therefore passes before the store can grant a lock to another owner, and enforcing it requires no reply.
type session struct {
	client          *Client
	drv             sessionDriver
	renewalInterval time.Duration // at the first TTL; see interval
	parent          *session      // the session with which an attachment's session also ends; otherwise nil

	// See session_ttl.go.
	variable     driver.VariableSession // nil unless the TTL is adaptive and can change with each renewal
	requestedTTL time.Duration          // the target when the session was opened
	confirmedTTL atomic.Int64           // see ttl
	settledTTL   atomic.Int64           // like confirmedTTL, without the values on the way to a shorter target
	recordingTTL atomic.Bool            // recordTTL is running
	users        atomic.Int64           // calls that got the session from their slot, and have not called done

	// These are nil if the store has no wait queues.
	slot     *sessionSlot
	queues   *storeSession
	gates    *permitGates
	entering *throttle.EnterSlots
	batcher  *lockBatcher // also nil if the driver has no batches

	quarantine quarantine

	verification chan struct{} // closed when the latest verification has ended; used only by the renewal in flight
	removalSeen  chan struct{} // receives when the driver has seen the removal of a held entry; nil if it cannot
	verifyDenied atomic.Bool   // it has warned about missing permissions

	ctx          context.Context // canceled with a *LostError when the session ends
	cancel       context.CancelCauseFunc
	closeResult  chan error   // receives the result of closing the driver's session, once
	closeStalled atomic.Int64 // a duration; see finishReleases

	mu           sync.Mutex
	deadline     time.Time                      // has both a monotonic and a wall clock reading
	entries      map[driver.Queue][]*queueEntry // the entries that exist or may exist in the store; nil once lost
	entryCount   int                            // the total length of entries
	reportsUsage bool                           // see reportUsageLocked
	lockCount    int                            // the part of entryCount that is in the queues of locks
	lost         *LostError                     // why the session ended; nil while it is alive
	renewErr     error                          // why the last renewal failed; nil if it succeeded
	inbox        inbox

	keepaliveOnce, inboxOnce sync.Once
}

// A session's intervals are its TTL divided by these constants.
const (
	marginDivisor = 8  // the margin between the deadline and the expiry in the store
	renewDivisor  = 4  // the timeout of a renewal, and the default interval between renewals
	retryDivisor  = 20 // the interval between failed renewals
	outageDivisor = 2  // the outage that a session survives; see untilOutageEnd and package ttlpolicy
)

// A sessionDriver is the store's side of a session: a storeSession or a leaseSession.
type sessionDriver interface {
	driver.Life
	driver.Prompt
	Update(ctx context.Context, own driver.Entry, value []byte) (driver.Entry, error)
	Leave(ctx context.Context, own driver.Entry) error
	Close(ctx context.Context) error

	// holdReleased is called after the release of each hold of s.
	holdReleased(s *session)
	// sessionEnded is called once, after s has ended locally.
	sessionEnded(s *session)
}

// newSession takes ownership of drv. start is when the request that opened it was sent. The caller must arrange for
// startKeepalive to be called.
func newSession(c *Client, drv sessionDriver, start time.Time) *session {
	s := &session{client: c, drv: drv, closeResult: make(chan error, 1), entries: map[driver.Queue][]*queueEntry{}}
	s.ctx, s.cancel = context.WithCancelCause(context.Background())
	s.renewalInterval = drv.TTL() / time.Duration(c.opts.RenewalsPerTTL)
	s.extendDeadline(renewal{start: start, ttl: drv.TTL(), isTarget: true})
	return s
}

// startStoreSession takes ownership of a driver's session and starts renewing it. requested is 0 if the TTL is fixed.
func startStoreSession(slot *sessionSlot, drv *storeSession, start time.Time, requested time.Duration) *session {
	s := newSession(slot.client, drv, start)
	if requested != 0 {
		s.variable, s.requestedTTL = drv.variable, requested
	}
	s.renewalInterval = min(s.renewalInterval, drv.interval)
	s.slot, s.queues, s.inbox.notices = slot, drv, map[string]notice{}
	s.entering = &slot.client.entering
	if !slot.private {
		s.entering = &throttle.EnterSlots{Releases: slot.client.entering.Releases}
	}
	s.batcher = newLockBatcher(s)
	s.gates = &permitGates{byQueue: map[driver.Queue]*permitGate{}}
	if drv.verifier == nil {
		drv.verifier = &awaitVerifier{session: s}
	}
	if drv.reporter != nil {
		s.removalSeen = make(chan struct{}, 1)
		drv.reporter.OnRemoval(s.onRemovalSeen)
	}
	if drv.joiner != nil {
		drv.joiner.OnLeaseLost(s.onEntryLost)
	}
	s.startKeepalive()
	return s
}

// startKeepalive starts the keepalive goroutine, at most once. The goroutine exits when the store has confirmed the
// end of the session, or when Close times out.
func (s *session) startKeepalive() {
	s.keepaliveOnce.Do(func() { s.client.tasks.GoAlways(s.keepalive) })
}

// margin returns how long holders have to stop their work after the deadline.
func (s *session) margin() time.Duration { return s.ttl() / marginDivisor }

// A renewal describes one attempt to renew a session.
type renewal struct {
	start    time.Time // when the request was sent
	ttl      time.Duration
	isTarget bool // see nextTTL
	err      error
}

// extendDeadline advances the deadline, given that the session was alive at some point after r started.
func (s *session) extendDeadline(r renewal) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.confirmedTTL.Store(int64(r.ttl))
	if r.isTarget {
		s.settledTTL.Store(int64(r.ttl))
	}
	s.deadline = r.start.Add(r.ttl - s.margin())
	s.renewErr = nil
}

// renewalFailed records the error of a renewal, to explain a later expiry.
func (s *session) renewalFailed(err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.renewErr = mapError(err)
}

// expire ends the session because its deadline has passed.
func (s *session) expire() {
	s.observeDelay()
	s.mu.Lock()
	cause := &LostError{Reason: LostExpired, Err: s.renewErr, stopBy: s.deadline.Add(s.margin())}
	s.mu.Unlock()
	s.terminate(cause)
}

// A renewalQueue is a sessionDriver whose renewals may have to wait for a connection. The wait counts toward neither the
// timeout of a renewal nor the time at which it was sent.
type renewalQueue interface {
	// awaitRenewal blocks until a renewal may be sent, or s has ended. If it returns nil, the caller must call
	// renewalDone after Renew.
	awaitRenewal(s *session) error
	renewalDone()
}

// renewOnce sends one renewal.
func (s *session) renewOnce() (r renewal) {
	if queue, ok := s.drv.(renewalQueue); ok {
		if err := queue.awaitRenewal(s); err != nil {
			return renewal{start: time.Now(), err: err}
		}
		defer queue.renewalDone()
	}
	s.observeDelay()
	defer s.observeDelay()
	r.start = time.Now()
	r.ttl, r.isTarget = s.nextTTL(r.start)
	timeout := s.renewalTimeout()
	ctx, cancel := context.WithTimeout(s.ctx, timeout)
	defer cancel()
	if s.variable != nil {
		r.err = s.variable.RenewFor(ctx, r.ttl)
	} else {
		r.err = s.drv.Renew(ctx)
	}
	if errors.Is(r.err, driver.ErrLagging) && s.hasHolds() { // waiters alone would block locks of which they never learn
		r.err = nil
	}
	if errors.Is(r.err, context.DeadlineExceeded) {
		r.err = fmt.Errorf("a renewal got no reply within %v: %w", timeout.Round(time.Millisecond), r.err)
	}
	return r
}

// hasHolds reports whether any of the session's entries is held.
func (s *session) hasHolds() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, queue := range s.entries {
		if slices.ContainsFunc(queue, func(qe *queueEntry) bool { return qe.hold != nil }) {
			return true
		}
	}
	return false
}

// remaining returns the time until the deadline by the monotonic clock and by the wall clock.
func (s *session) remaining(now time.Time) (monotonic, wall time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.deadline.Sub(now), s.deadline.Round(0).Sub(now.Round(0))
}

// checkDeadline ends the session if its deadline has passed by the monotonic clock. It reports whether the deadline
// has passed by the wall clock, which suggests that the machine was suspended.
func (s *session) checkDeadline(now time.Time) (wallExpired bool) {
	monotonic, wall := s.remaining(now)
	if monotonic <= 0 {
		s.expire()
	}
	return wall <= 0
}

// keepalive renews the session until it ends, and then closes it in the store. Each renewal runs in a separate
// goroutine with its own timeout, so a slow request cannot delay the deadline.
//
// The monotonic clock stops while the machine is suspended. If the deadline has passed only by the wall clock, then
// either the machine was suspended or the clock was set. To find out, keepalive renews immediately and allows one
// margin for the reply.
func (s *session) keepalive() {
	outcomes := make(chan renewal, 1)
	renew := time.NewTimer(s.untilRenewal())
	defer renew.Stop()
	check := time.NewTimer(0)
	defer check.Stop()
	var clockJumpAt time.Time // when the clocks started to disagree; zero while they agree
	for renewing := false; ; {
		now := time.Now()
		left, wall := s.remaining(now)
		switch {
		case wall > 0:
			clockJumpAt = time.Time{}
		case clockJumpAt.IsZero():
			clockJumpAt = now
			if !renewing {
				renew.Reset(0)
			}
		}
		if !clockJumpAt.IsZero() {
			left = min(left, s.margin()-now.Sub(clockJumpAt))
		}
		if left <= 0 {
			s.expire()
		}
		check.Reset(min(left, s.margin()/2)) // often enough to notice a suspension
		select {
		case <-s.ctx.Done():
			s.closeInStore()
			return
		case <-s.drv.Done():
			s.terminate(&LostError{Reason: LostSession})
		case <-check.C:
		case <-s.removals(renewing):
			renew.Reset(0)
		case <-renew.C:
			renewing = true
			s.client.tasks.GoAlways(func() {
				r := s.renewAndVerify()
				outcomes <- r
				s.client.opts.Trace.renewed(s, r)
			})
		case o := <-outcomes:
			renewing = false
			switch {
			case o.err == nil:
				s.extendDeadline(o)
				s.recordTTL()
				renew.Reset(time.Until(o.start.Add(s.interval())))
				if !clockJumpAt.IsZero() && o.start.Before(clockJumpAt) {
					renew.Reset(0) // this renewal predates the clock jump, so it proves nothing
				}
			case errors.Is(o.err, driver.ErrSessionOver), errors.Is(o.err, driver.ErrClosed):
				s.terminate(&LostError{Reason: LostSession, Err: o.err})
			case errors.Is(o.err, driver.ErrGone): // the store cannot determine why
				s.terminate(&LostError{Reason: LostUnknown, Err: o.err})
			default:
				s.renewalFailed(o.err)
				renew.Reset(s.untilRetry(o.start))
			}
		}
	}
}

// terminate ends the session locally. It cancels the contexts of all holds first, and then wakes all waiters. Only
// the first call has an effect.
func (s *session) terminate(cause *LostError) {
	s.mu.Lock()
	if s.lost != nil {
		s.mu.Unlock()
		return
	}
	s.lost = cause
	entries := s.entries
	s.entries = nil
	s.mu.Unlock()

	for _, queue := range entries {
		for _, qe := range queue {
			if qe.hold != nil { // safe without s.mu: hold never changes once s.lost is set
				qe.hold.cancel(qe.lock.lostError(cause.Reason, cause.Err).withStopBy(cause.stopBy))
			}
		}
	}
	s.cancel(cause)
	for _, queue := range entries {
		for _, qe := range queue {
			if qe.removed != nil {
				close(qe.removed)
			}
			qe.lock.local.vacate(qe)
		}
	}
	s.client.opts.Trace.lost(s, entries, cause)
	s.drv.sessionEnded(s)
}

// closeInStore closes the driver's session, which removes its remaining entries. It retries until the store
// confirms, but for at most CloseTimeout once its slot or client is closed. After an expiry, it first waits for the margin,
// so that holders have as much time to stop as the store would have given them.
func (s *session) closeInStore() {
	open := s.client.ctx
	if s.slot != nil {
		open = s.slot.ctx
	}
	if s.loss().Reason == LostExpired {
		retry.Sleep(open, s.margin())
	}
	var err error
	for backoff := (retry.Backoff{}); ; backoff.Wait(open) {
		ctx, cancel := context.WithTimeout(context.Background(), s.closeTimeout())
		err = s.drv.Close(ctx)
		cancel()
		if err == nil || isPermanent(err) || open.Err() != nil {
			break
		}
	}
	if errors.Is(err, driver.ErrSessionOver) {
		err = nil
	}
	s.closeResult <- err
}

// ended reports whether the session has ended.
func (s *session) ended() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.lost != nil
}

// loss returns why the session has ended, or nil.
func (s *session) loss() *LostError {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.lost
}

// currentDeadline returns the earlier of the deadlines of the session and its parent.
func (s *session) currentDeadline() time.Time {
	s.mu.Lock()
	deadline := s.deadline
	s.mu.Unlock()
	if s.parent != nil {
		if other := s.parent.currentDeadline(); other.Before(deadline) {
			return other
		}
	}
	return deadline
}

// lossError returns the error that the end of the session causes for the named lock, or nil if the session is alive.
func (s *session) lossError(name string) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.lossErrorLocked(name)
}

// lossErrorLocked is like lossError, but the caller must hold s.mu.
func (s *session) lossErrorLocked(name string) error {
	if s.lost == nil {
		return nil
	}
	if s.lost.Reason == LostClosed {
		return ErrClosed
	}
	return &LostError{Name: name, Reason: s.lost.Reason, Err: s.lost.Err}
}
