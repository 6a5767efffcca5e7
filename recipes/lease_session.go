package recipes

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/lockctl/lockctl/recipes/driver"
	"github.com/lockctl/lockctl/recipes/internal/throttle"
)

// A leaseSession adapts a lease to sessionDriver, so that the rest of the package can treat it as a session with a
// single entry.
type leaseSession struct {
	core     *leaseCore
	owner    *session
	firstTTL time.Duration // the TTL of the acquisition

	// An earlier acquire request that got no reply, and the time until which it may still arrive. If it arrived
	// after the release, it would acquire the lease again.
	lateRequest driver.Lease
	lateUntil   time.Time

	renewSem chan struct{} // serializes renewals
	lastTTL  time.Duration // the TTL of the latest request, which is safe to send again; guarded by renewSem

	mu        sync.Mutex
	lease     driver.Lease
	revision  uint64 // incremented whenever lease.Value changes
	releasing bool   // a release has started, so the lease must not be renewed
	released  bool   // the lease was released or no longer exists
}

func (s *leaseSession) ID() string            { return s.lease.ID }
func (s *leaseSession) TTL() time.Duration    { return s.firstTTL }
func (s *leaseSession) Done() <-chan struct{} { return nil } // only a renewal detects a lost lease
func (s *leaseSession) Prompt() bool          { return s.core.leaser.prompt }

func (s *leaseSession) current() driver.Lease {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.lease
}

// errReleasing is the result of a renewal that overlaps with a release. The store's reply to such a renewal proves
// nothing.
var errReleasing = errors.New("the release was not confirmed")

// errRenewalQueued explains an expiry during the wait for a slot.
var errRenewalQueued = fmt.Errorf("a renewal was not sent because the client's earlier requests had not been answered: %w", context.DeadlineExceeded)

// awaitRenewal implements renewalQueue. It waits for a slot without a timeout, because a renewal that rejoined the queue could starve.
func (s *leaseSession) awaitRenewal(owner *session) error {
	defer time.AfterFunc(owner.ttl()/renewDivisor, func() { owner.renewalFailed(errRenewalQueued) }).Stop()
	return s.core.requests.Enter(owner.ctx, throttle.Renewal)
}

func (s *leaseSession) renewalDone() { s.core.requests.Leave(throttle.Renewal) }

func (s *leaseSession) Renew(ctx context.Context) error { return s.RenewFor(ctx, s.firstTTL) }

// RenewFor implements driver.VariableSession. The caller must limit its duration.
func (s *leaseSession) RenewFor(ctx context.Context, ttl time.Duration) error {
	if s.isReleasing() {
		return errReleasing
	}
	err := s.renew(ctx, ttl, s.current)
	if s.isReleasing() {
		return errReleasing
	}
	if errors.Is(err, driver.ErrGone) {
		return s.checkBroken(ctx, err)
	}
	return err
}

// renew renews the lease that the given function returns. Calls are serialized so that the store receives values in
// order, except for those of abandoned requests. The caller must have a slot of the throttle.Scheduler, so that a renewal
// never waits for a publication that is still queued. A ttl of 0 repeats the latest one.
func (s *leaseSession) renew(ctx context.Context, ttl time.Duration, lease func() driver.Lease) error {
	select {
	case s.renewSem <- struct{}{}:
		defer func() { <-s.renewSem }()
	case <-ctx.Done():
		return ctx.Err()
	}
	s.lastTTL = cmp.Or(ttl, s.lastTTL)
	request := lease()
	request.MaxTTL = max(s.core.maxTTL, s.lastTTL)
	return s.core.leaser.Renew(ctx, request, s.lastTTL)
}

func (s *leaseSession) isReleasing() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.releasing
}

// Update renews the lease with new metadata. It adds a revision to the value, which lets the store recognize the
// value of an abandoned request as older.
func (s *leaseSession) Update(ctx context.Context, own driver.Entry, value []byte) (driver.Entry, error) {
	own.Value = value
	own.Version++
	timeout := s.core.TTL() / renewDivisor
	if !s.core.variable {
		timeout = s.firstTTL / renewDivisor
	}
	queued, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	if err := s.core.requests.Enter(queued, throttle.Normal); err != nil {
		return own, err
	}
	defer s.core.requests.Leave(throttle.Normal)
	ctx, stop := context.WithTimeout(ctx, timeout)
	defer stop()
	err := s.renew(ctx, 0, func() driver.Lease {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.revision++
		// Later renewals send this value too.
		s.lease.Value = withRevision(value, s.revision)
		return s.lease
	})
	if errors.Is(err, driver.ErrGone) {
		err = s.checkBroken(ctx, err)
	}
	return own, err
}

// withRevision adds a revision, which must be below 10^12, to an entry's value. See driver.Supersedes.
func withRevision(value []byte, revision uint64) []byte {
	return fmt.Appendf(nil, `%s%012d",%s`, driver.RevisionPrefix, revision, value[1:])
}

func (s *leaseSession) isReleased() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.released
}

func (s *leaseSession) Leave(ctx context.Context, _ driver.Entry) error {
	return s.leave(ctx, s.core.store.release)
}

func (s *leaseSession) leave(ctx context.Context, release func(context.Context, driver.Lease) error) error {
	s.mu.Lock()
	s.releasing = true
	s.mu.Unlock()
	err := release(ctx, s.current())
	if err == nil || errors.Is(err, driver.ErrGone) {
		s.mu.Lock()
		first := !s.released
		s.released = true
		s.mu.Unlock()
		if first && time.Now().Before(s.lateUntil) {
			s.core.client.spawn(func() { s.core.releaseUnconfirmed(s.lateRequest) })
		}
		s.core.notifyRelease(s.lease.Name)
	}
	return err
}

// Close releases the lease unless it is already released. It leaves a broken lease to expire, because the work may not have stopped.
func (s *leaseSession) Close(ctx context.Context) error {
	if s.isReleased() {
		return nil
	}
	if err := s.leave(ctx, s.core.release); !errors.Is(err, driver.ErrGone) {
		return err
	}
	return nil
}

// holdReleased ends the session, because a lease has only one hold.
func (s *leaseSession) holdReleased(owner *session) { owner.terminate(&LostError{Reason: LostClosed}) }

// sessionEnded starts keepalive to release the lease if necessary. Most leases are released before they need a renewal, and
// those never start the goroutine.
func (s *leaseSession) sessionEnded(owner *session) {
	if s.isReleased() {
		owner.keepaliveOnce.Do(func() { owner.closeResult <- nil })
	} else {
		owner.startKeepalive()
	}
	s.core.removeSession(owner) // last, so that a concurrent Close still waits for the session
}
