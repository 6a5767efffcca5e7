package recipes

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/lockctl/lockctl/internal/concurrency/retry"
	"github.com/lockctl/lockctl/internal/text/errdetail"
	"github.com/lockctl/lockctl/recipes/driver"
)

// A detached hold starts as an ordinary one with its own session or lease, so a waiter that dies blocks the queue only
// for a TTL. Once the lock is granted, the store extends the entry, and the client forgets it. detached_store.go has the
// steps that need only the key.

// The limits of the duration of a detached hold.
const (
	MinDetachedDuration = time.Second
	MaxDetachedDuration = 30 * 24 * time.Hour
)

// DetachedOptions configures [Client.AcquireDetached]. A nil *DetachedOptions selects the defaults.
type DetachedOptions struct {
	// Try fails instead of waiting, as [Mutex.TryLock] does. Defaults to false.
	Try bool
	// Label and OverrideFreeze have the same meaning as in [MutexOptions]. A lease client ignores freezes.
	Label          string
	OverrideFreeze string
}

// A DetachedHold is a hold that no process renews. It lasts until it is released or broken, or until it expires.
type DetachedHold struct {
	// Key identifies the hold, and contains the lock's name and the fencing token.
	Key HoldKey
	// Expires is the time until which the backend keeps the hold, by the clock of the process that set it. Nothing
	// stops the work at that time, so finish or renew the hold first.
	Expires time.Time
}

// AcquireDetached acquires the named mutex for the duration d, and returns a hold that outlives this client. Any
// process that has the key can call [Client.RenewDetached] and [Client.ReleaseDetached]. Use it for work that
// spans processes, such as the steps of a CI pipeline.
//
// It is the same lock as [Client.Mutex], with the same wait queue and fencing tokens. d counts from the grant, and
// is from 1 s to 30 days. On a SQL database or Redis, it is raised to the client's TTL. On etcd, the hold lasts
// for the whole duration again after a leader election.
//
// AcquireDetached returns the errors of [Mutex.Lock], and [errors.ErrUnsupported] on ZooKeeper. If an error
// comes with a Key, the hold may exist and could not be released; release it once the backend is reachable.
func (c *Client) AcquireDetached(ctx context.Context, name string, d time.Duration, opts *DetachedOptions) (hold DetachedHold, err error) {
	o, holds := opts.orDefault(), c.detachedHolds()
	if err := holds.checkAcquire(name, d); err != nil {
		return hold, err
	}
	if alreadyHolds(ctx, c, driver.Queue{Space: driver.SpaceLock, Name: name}) {
		return hold, fmt.Errorf("lock %q: %w", name, ErrDeadlock)
	}
	if !c.runInline(func() {
		err = c.withOwnSession(func(own *Client) error {
			m, err := own.Mutex(name, &MutexOptions{Label: o.Label, OverrideFreeze: o.OverrideFreeze})
			if err == nil {
				hold, err = holds.acquire(ctx, m, o.Try, d)
			}
			return err
		})
	}) {
		return hold, ErrClosed
	}
	return hold, err
}

// withOwnSession calls f with a client that shares c's connection, but not its session.
func (c *Client) withOwnSession(f func(*Client) error) error {
	own, err := newClient(c.reader, &c.opts)
	if err != nil {
		return err
	}
	own.store, own.bridge, own.borrowed = c.store, c.bridge, true
	closeOwn := func() { _ = own.Close() } // an unconfirmed close only leaves the session to expire
	defer closeOwn()
	defer context.AfterFunc(c.ctx, closeOwn)()
	return f(own)
}

// RenewDetached makes a detached hold last for at least d from now. It never shortens the hold.
//
// Success proves that the lock has been held without interruption. If the hold has expired, or was released or
// broken, RenewDetached returns [ErrLost]. It retries through backend failures until ctx is done, and then returns
// [ErrUnavailable]; the hold then lasts at least as long as before. Other errors are [ErrInvalid], [ErrDenied] and
// [ErrClosed].
func (c *Client) RenewDetached(ctx context.Context, key HoldKey, d time.Duration) (DetachedHold, error) {
	return c.detachedHolds().renew(ctx, key, d)
}

// ReleaseDetached releases a detached hold, and never a later hold of the same lock. It is idempotent: if the hold
// has already ended, it changes nothing and returns false. It retries and fails as [Client.RenewDetached] does,
// except that it never returns [ErrLost].
func (c *Client) ReleaseDetached(ctx context.Context, key HoldKey) (released bool, err error) {
	return c.detachedHolds().release(ctx, key)
}

// AcquireDetached is like [Client.AcquireDetached], but waits as [LeaseMutex.Lock] does. It returns
// [errors.ErrUnsupported] on DynamoDB and Kubernetes, which do not expire leases themselves.
func (c *leaseCore) AcquireDetached(ctx context.Context, name string, d time.Duration, opts *DetachedOptions) (DetachedHold, error) {
	o, holds := opts.orDefault(), c.detachedHolds()
	if err := holds.checkAcquire(name, d); err != nil {
		return DetachedHold{}, err
	}
	m, err := c.mutex(name, &LeaseMutexOptions{Label: o.Label})
	if err != nil {
		return DetachedHold{}, err
	}
	return holds.acquire(ctx, m, o.Try, d)
}

// RenewDetached is like [Client.RenewDetached]. It returns [ErrInvalid] for a key from a [Client].
func (c *leaseCore) RenewDetached(ctx context.Context, key HoldKey, d time.Duration) (DetachedHold, error) {
	return c.detachedHolds().renew(ctx, key, d)
}

// ReleaseDetached is like [Client.ReleaseDetached]. It returns [ErrInvalid] for a key from a [Client].
func (c *leaseCore) ReleaseDetached(ctx context.Context, key HoldKey) (released bool, err error) {
	return c.detachedHolds().release(ctx, key)
}

func (o *DetachedOptions) orDefault() DetachedOptions {
	if o == nil {
		return DetachedOptions{}
	}
	return *o
}

func checkDetachedDuration(d time.Duration) error {
	if d < MinDetachedDuration || d > MaxDetachedDuration {
		return &InvalidError{Field: "duration", Problem: "must be from 1 second to 30 days"}
	}
	return nil
}

func (s detachedHolds) checkAcquire(name string, d time.Duration) error {
	if s.queues == nil && s.leases == nil {
		return fmt.Errorf("%w: %s cannot expire a lock without a connected client, so it has no detached holds", errors.ErrUnsupported, s.client.Engine())
	}
	if err := validateName(name); err != nil {
		return err
	}
	return checkDetachedDuration(d)
}

// acquire acquires m, whose holds must have their own session, and detaches the hold.
func (s detachedHolds) acquire(ctx context.Context, m Locker[*Hold], try bool, d time.Duration) (DetachedHold, error) {
	lock := m.Lock
	if try {
		lock = m.TryLock
	}
	h, err := lock(ctx)
	if err != nil {
		return DetachedHold{}, err
	}
	defer h.endRemoved() // the entry is now detached, removed, or left to expire
	key := HoldKey{engine: s.client.Engine(), name: h.Name(), id: h.entry.snapshot().ID, token: h.Token(), queued: s.queues != nil}
	if s.leases != nil { // the store has granted a TTL, and never shortens it
		d = max(d, h.entry.session.ttl())
	}
	hold, err := s.detach(ctx, h, key, d)
	if err == nil {
		return hold, nil
	}
	cleanup, cancel := context.WithTimeout(context.WithoutCancel(ctx), s.client.opts.CloseTimeout)
	defer cancel()
	if _, releaseErr := s.release(cleanup, key); releaseErr != nil {
		return DetachedHold{Key: key}, err
	}
	return DetachedHold{}, err
}

// detach extends the entry of h for the first time.
func (s detachedHolds) detach(ctx context.Context, h *Hold, key HoldKey, d time.Duration) (DetachedHold, error) {
	if err := h.awaitAlone(ctx); err != nil {
		return DetachedHold{}, err
	}
	// This update never ends, which stops recordAcquired and recordTTL. Their writes could attach the entry to the session
	// again, and the extension includes the time of acquisition.
	if _, err := h.beginUpdate(ctx, "detach lock"); err != nil {
		return DetachedHold{}, err
	}
	if lease, ok := h.entry.session.drv.(*leaseSession); ok {
		lease.detach()
	} else {
		s.queues.Detach(h.SessionID())
	}
	if err := h.entry.lossError(); err != nil { // the session may have been closed before it was detached
		return DetachedHold{}, err
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(h.ctx, cancel)()
	hold, err := s.extend(ctx, key, d, h.entry.acquiredAfterWait())
	if h.ctx.Err() != nil { // after a break, the client removes the entry
		return DetachedHold{}, h.endedError()
	}
	return hold, err
}

// awaitAlone blocks until the records of the wait are gone from the hold's session. They would last as long as the
// detached session does.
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
