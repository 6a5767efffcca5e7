package recipes

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/lockctl/lockctl/internal/concurrency/retry"
	"github.com/lockctl/lockctl/internal/text/errdetail"
	"github.com/lockctl/lockctl/recipes/driver"
	"github.com/lockctl/lockctl/recipes/internal/throttle"
)

// A lease store has no sessions or ordered queues, but can grant a name to one owner for a limited time:
//
//	Lock:    call Acquire with a unique ID until the store grants the lease
//	         between attempts, wait for a release notification, or poll with jitter
//	         grant the hold, unless the deadline has passed, counting from when the request was sent
//	Hold:    renew the lease; cancel the context at the deadline, or when the store reports that the lease is gone
//	Unlock:  cancel the hold's context, stop renewing, and then retry Release until the store confirms
//
// A request whose reply was lost can still arrive late, and acquire the lease after Unlock or a canceled wait. The
// client therefore keeps releasing that ID; see releaseUnconfirmed.

// LeaseMutexOptions configures a [LeaseMutex]. A nil *LeaseMutexOptions selects the defaults.
type LeaseMutexOptions struct {
	// Label, MinHold, MaxHold, Kind and Publish have the same meaning as in [MutexOptions].
	Label   string
	MinHold time.Duration
	MaxHold time.Duration
	Kind    Kind
	Publish any
}

// A LeaseMutex is a distributed mutual exclusion lock on a lease store. It has at most one holder among all
// processes that use the same backend and name. The store keeps no wait queue, so waiters acquire the lock in
// no particular order. Most callers should use [LeaseMutex.Do].
//
// Create a LeaseMutex with [LeaseClient.Mutex]. It does not contact the backend until it is used, does not
// need to be closed, and is safe for concurrent use. It is not reentrant: locking with a context derived from
// a hold of the same lock and client returns [ErrDeadlock].
type LeaseMutex struct {
	lockable
	core       *leaseCore
	template   metaTemplate
	sem        chan struct{}                // admits one goroutine at a time to contact the store
	lastHolder atomic.Pointer[driver.Lease] // the holder at that goroutine's last attempt; nil if unknown
	lastErr    atomic.Pointer[error]        // why that attempt was inconclusive, if it was

	// The ID and grant time of the last lease that Lock acquired. Guarded by sem.
	lastID      string
	lastGranted time.Time
}

// Mutex returns the mutex with the given name. Names follow the rules of [Client.Mutex]. A nil opts selects
// the defaults. It returns [ErrInvalid] if the name or an option is invalid.
func (c *LeaseClient) Mutex(name string, opts *LeaseMutexOptions) (*LeaseMutex, error) {
	return c.mutex(name, opts)
}

func (c *leaseCore) mutex(name string, opts *LeaseMutexOptions) (*LeaseMutex, error) {
	var o LeaseMutexOptions
	if opts != nil {
		o = *opts
	}
	l, err := c.client.newLockable(name, &MutexOptions{
		Label: o.Label, MinHold: o.MinHold, MaxHold: o.MaxHold, Kind: o.Kind, Publish: o.Publish,
	})
	if err != nil {
		return nil, err
	}
	return &LeaseMutex{lockable: l, core: c, template: l.newTemplate(KindMutex, "", permitInfo{}), sem: make(chan struct{}, 1)}, nil
}

// Name returns the name of the lock.
func (m *LeaseMutex) Name() string { return m.name }

// Lock blocks until it acquires the lock, and retries through backend failures. ctx limits only the wait, not
// the lifetime of the hold.
//
// If ctx is done first, the error matches the context's error. It also matches [ErrHeld] if another owner
// holds the lock, and [ErrUnavailable] otherwise, with the cause of the last failure. A server that refuses
// writes counts as a failure, because it may be failing over. To learn of failures during the wait, use
// [Trace.Requested].
//
// If an unanswered request may have acquired the lease, the client releases it in the background.
//
// Lock also returns [ErrDenied] if the backend rejects the credentials, [ErrDeadlock] if ctx is derived from
// a hold of the same lock, [ErrSessionFull] if the client holds LeaseOptions.MaxHolds locks, and [ErrClosed] if
// the client is closed.
func (m *LeaseMutex) Lock(ctx context.Context) (*Hold, error) {
	return m.traced(ctx, KindMutex, m.lock)
}

// LockBy is intended for recipes in other packages. See [Mutex.LockBy].
func (m *LeaseMutex) LockBy(ctx context.Context, take func(lock func(context.Context) (*Hold, error)) (*Hold, error)) (*Hold, error) {
	return m.traced(ctx, KindMutex, func(context.Context) (*Hold, error) { return take(m.lock) })
}

func (m *LeaseMutex) lock(ctx context.Context) (*Hold, error) {
	if err := m.checkReentry(ctx); err != nil {
		return nil, err
	}
	select {
	case m.sem <- struct{}{}:
		defer func() {
			m.lastHolder.Store(nil)
			m.lastErr.Store(nil)
			<-m.sem
		}()
	case <-ctx.Done():
		w := &leaseWaiter{mutex: m, holder: m.lastHolder.Load()}
		if err := m.lastErr.Load(); err != nil {
			w.err = *err
		}
		return nil, w.canceledError(ctx)
	case <-m.client.ctx.Done():
		return nil, ErrClosed
	}
	defer m.core.addWaiter(m.name)()
	w := &leaseWaiter{
		mutex: m, request: m.newLease(), since: time.Now(), prevHolderID: m.lastID,
		busy: time.Since(m.lastGranted) < busyInterval,
	}
	defer w.close()
	for {
		released := m.core.releaseChan(m.name)
		hold, err := w.attempt(ctx)
		m.lastHolder.Store(w.holder)
		if hold != nil {
			m.lastID, m.lastGranted = hold.entry.session.drv.ID(), time.Now()
		}
		if hold != nil || err != nil {
			return hold, err
		}
		m.lastErr.Store(new(w.err))
		w.wait(ctx, released)
		switch {
		case m.client.ctx.Err() != nil:
			return nil, ErrClosed
		case ctx.Err() != nil:
			return nil, w.canceledError(ctx)
		}
	}
}

// TryLock acquires the lock if it is free, and otherwise returns a [*HeldError] immediately. It can also
// return [ErrUnavailable] and the errors of [LeaseMutex.Lock].
//
// DynamoDB and Kubernetes do not expire leases themselves. On these stores, if the holder appears to have
// crashed, TryLock waits until the lease has certainly expired or is renewed. This takes at most the holder's
// TTL.
func (m *LeaseMutex) TryLock(ctx context.Context) (*Hold, error) {
	return m.traced(ctx, KindMutex, m.tryLock)
}

func (m *LeaseMutex) tryLock(ctx context.Context) (*Hold, error) {
	if err := m.checkReentry(ctx); err != nil {
		return nil, err
	}
	w := &leaseWaiter{mutex: m, request: m.newLease()}
	defer w.close()
	hold, err := w.attempt(ctx)
	if w.holder != nil && !w.holder.Due.IsZero() && w.holder.Due.Before(time.Now()) {
		hold, err = w.awaitExpiry(ctx, *w.holder)
	}
	switch {
	case hold != nil || err != nil:
		return hold, err
	case w.err != nil:
		return nil, fmt.Errorf("lock %q: %w", m.name, mapError(w.err))
	}
	return nil, m.heldError(w.holder, nil)
}

// Do acquires the lock, calls f and releases the lock. See [Mutex.Do].
func (m *LeaseMutex) Do(ctx context.Context, f func(ctx context.Context, hold *Hold) error) error {
	return Do(ctx, m, f)
}

// newLease returns a lease request with a unique ID.
func (m *LeaseMutex) newLease() driver.Lease {
	return driver.Lease{Name: m.name, ID: rand.Text() + m.mark, Value: m.template.encode(time.Now())}
}

// heldError returns the error for a caller that is blocked by holder, which is nil if unknown. cause is the
// context's error, if the context ended the wait.
func (m *LeaseMutex) heldError(holder *driver.Lease, cause error) error {
	if holder == nil {
		return newHeldError(m.name, nil, cause)
	}
	entry := entryOfLease(*holder)
	err := newHeldError(m.name, &entry, cause)
	if held := (*HeldError)(nil); errors.As(err, &held) && held.foreign {
		held.detail = sanitize(string(entry.Value[:min(len(entry.Value), maxForeignDetail)]))
	}
	return err
}

// maxForeignDetail is how many bytes of another program's lease value a HeldError includes.
const maxForeignDetail = 60

// A leaseWaiter holds the state of one Lock or TryLock call. Its attempts use the same lease ID, so retrying after
// a lost reply is idempotent.
type leaseWaiter struct {
	mutex    *LeaseMutex
	request  driver.Lease
	ttl      time.Duration // of the last attempt with this request's ID; 0 before the first
	since    time.Time     // when the wait started; zero for TryLock
	cleanup  chan bool     // see armCleanup; nil unless a request is unanswered
	holder   *driver.Lease // the holder at the last attempt; nil if unknown
	err      error         // why the last attempt was inconclusive
	interval time.Duration // the current polling interval

	busy bool // see stillBusy
	// prevHolderID is the holder's lease ID at the previous attempt. It starts as the mutex's own last lease, which
	// another goroutine may still hold.
	prevHolderID string

	subscribed  chan (<-chan struct{}) // delivers the releases channel once the subscription is active
	releases    <-chan struct{}        // release notifications; nil while there is no subscription
	unsubscribe func()                 // nil until watchReleases is called
}

// close ends the subscription, and releases any lease that an unanswered request may have acquired.
func (w *leaseWaiter) close() {
	if w.unsubscribe != nil {
		w.unsubscribe()
	}
	w.resolveCleanup(true)
}

// armCleanup records that an unanswered request may have acquired the lease, or may still do so. It starts a
// goroutine that releases the lease if resolveCleanup asks it to. The goroutine starts right away so that Close
// waits for it.
func (w *leaseWaiter) armCleanup() {
	if w.cleanup != nil {
		return
	}
	core, request, cleanup := w.mutex.core, w.request, make(chan bool, 1)
	if core.client.spawn(func() {
		if <-cleanup {
			core.releaseUnconfirmed(request)
		}
	}) {
		w.cleanup = cleanup
	}
}

// resolveCleanup lets the goroutine of armCleanup finish, if there is one. If release is true, the goroutine first
// releases the lease.
func (w *leaseWaiter) resolveCleanup(release bool) {
	if w.cleanup != nil {
		w.cleanup <- release
		w.cleanup = nil
	}
}

// releaseUnconfirmed releases a lease that may have been granted. It retries until the store confirms the release
// or the lease must have expired. Once the client is closed, it makes one final attempt. It must run in a goroutine
// that Close waits for.
func (c *leaseCore) releaseUnconfirmed(lease driver.Lease) {
	expired := time.Now().Add(c.maxTTL)
	for backoff := (retry.Backoff{}); time.Now().Before(expired); {
		parent := c.client.ctx
		closing := parent.Err() != nil
		if closing {
			parent = context.Background()
		}
		ctx, cancel := context.WithTimeout(parent, c.client.opts.CloseTimeout)
		err := c.release(ctx, lease)
		cancel()
		if err == nil || isPermanent(err) && !errors.Is(err, driver.ErrGone) || closing {
			return
		}
		backoff.Wait(c.client.ctx) // retry even after ErrGone: the acquire request may still be in flight
	}
}

// releaseIfClosed waits until a waiter has handled an unanswered request. If the client is closed by then, the waiter
// may have been unable to start its own cleanup, so releaseIfClosed releases the lease.
func (c *leaseCore) releaseIfClosed(handled <-chan struct{}, request driver.Lease) {
	<-handled
	if c.client.ctx.Err() != nil {
		c.releaseUnconfirmed(request)
	}
}

// outcomeUnknown reports whether a request that failed with err may have been applied anyway.
func outcomeUnknown(err error) bool {
	return err != nil && !isPermanent(err) && !errors.Is(err, driver.ErrTaken)
}

// admit waits until an acquire request may be sent, and takes a slot of throttle.Normal for it. If admit returns false and
// no error, the attempt is inconclusive.
func (w *leaseWaiter) admit(ctx context.Context) (bool, error) {
	c := w.mutex.core
	if ctx.Err() != nil && w.cleanup == nil { // a quick reply could otherwise be preferred to the cancellation
		return false, w.canceledError(ctx)
	}
	err := c.enterToAcquire(ctx)
	switch {
	case err == nil:
		if err := c.checkRoom(); err != nil {
			c.requests.Leave(throttle.Normal)
			return false, fmt.Errorf("lock %q: %w", w.mutex.name, err)
		}
		return true, nil
	case c.client.ctx.Err() != nil:
		return false, ErrClosed
	case ctx.Err() != nil:
		return false, w.canceledError(ctx)
	}
	w.holder, w.err = nil, err
	return false, nil
}

// nextRequest returns the lease and the TTL for an attempt that starts now.
func (w *leaseWaiter) nextRequest() (driver.Lease, time.Duration) {
	c, request := w.mutex.core, w.request
	if w.ttl == 0 || c.variable { // otherwise, a late copy of an earlier attempt could shorten the lease
		w.ttl = c.TTL()
	}
	if !w.since.IsZero() {
		request.Value = w.mutex.template.encodeAttempt(w.since, time.Now())
	}
	request.Value = c.client.withTTL(request.Value, w.ttl)
	return request, w.ttl
}

// attempt makes one request for the lease. It returns nil, nil if another owner holds the lease or the attempt was
// inconclusive.
func (w *leaseWaiter) attempt(ctx context.Context) (*Hold, error) {
	type outcome struct {
		session *session
		lease   driver.Lease
		err     error
	}
	if admitted, err := w.admit(ctx); !admitted {
		return nil, err
	}
	request, ttl := w.nextRequest()
	c, retried := w.mutex.core, w.cleanup != nil
	done, handled := make(chan outcome, 1), make(chan struct{})
	defer close(handled)
	start := time.Now()
	reqCtx, cancel := context.WithTimeout(c.client.ctx, c.acquireTimeout())
	run := c.client.spawn
	if c.leaser.prompt {
		run = c.client.runInline
		defer context.AfterFunc(ctx, cancel)()
	}
	if !run(func() {
		defer cancel()
		lease, err := c.leaser.Acquire(reqCtx, request, ttl)
		c.client.ttlPolicy.Observe(time.Since(start))
		o := outcome{lease: lease, err: err}
		if err == nil {
			held := &leaseSession{core: c, lease: lease, firstTTL: ttl, lastTTL: ttl, renewSem: make(chan struct{}, 1)}
			if retried {
				held.lateRequest, held.lateUntil = request, start.Add(c.maxTTL)
			}
			o.session = c.startSession(held, start)
		}
		c.requests.Leave(throttle.Normal)
		done <- o
		if outcomeUnknown(err) {
			c.client.tasks.GoAlways(func() { c.releaseIfClosed(handled, request) }) // Close waits for this; the caller does not
		}
	}) {
		cancel()
		c.requests.Leave(throttle.Normal)
		return nil, ErrClosed
	}
	select {
	case o := <-done:
		switch {
		case o.err == nil:
			w.resolveCleanup(false)
			return w.grant(ctx, o.session, o.lease, request.Value, start)
		case !outcomeUnknown(o.err) || ctx.Err() == nil:
			return nil, w.recordFailure(o.lease, o.err)
		}
		done <- o // the caller canceled the request; clean up below
	case <-ctx.Done():
		cancel()
	}
	w.resolveCleanup(false)
	c.client.spawn(func() { // if the client is closed, Close ends the session instead
		if o := <-done; o.session != nil {
			o.session.terminate(&LostError{Reason: LostClosed})
		} else if retried || outcomeUnknown(o.err) {
			c.releaseUnconfirmed(request)
		}
	})
	return nil, w.canceledError(ctx)
}

// awaitExpiry repeats attempt until an overdue lease expires, is renewed or changes hands. Without it, processes
// that each try only once, such as cron jobs, would never acquire the lock of a crashed holder.
func (w *leaseWaiter) awaitExpiry(ctx context.Context, overdue driver.Lease) (*Hold, error) {
	for expiry := time.Now().Add(overdue.Left); ; {
		w.wait(ctx, nil)
		last := time.Now().After(expiry)
		hold, err := w.attempt(ctx)
		if hold != nil || err != nil || last || w.holder == nil || !w.holder.Due.Equal(overdue.Due) {
			return hold, err
		}
	}
}

// recordFailure records the result of an attempt that did not acquire the lease. It returns an error if further
// attempts would fail too.
func (w *leaseWaiter) recordFailure(holder driver.Lease, err error) error {
	w.holder, w.err = nil, nil
	switch {
	case errors.Is(err, driver.ErrTaken):
		w.holder = &holder
		return nil
	case w.mutex.client.ctx.Err() != nil:
		return ErrClosed
	case isPermanent(err):
		return fmt.Errorf("lock %q: %w", w.mutex.name, mapError(err))
	}
	w.err = err
	w.armCleanup()
	return nil
}

// grant turns an acquired lease into a hold. It returns nil, nil if the reply arrived after the lease's deadline.
func (w *leaseWaiter) grant(ctx context.Context, s *session, lease driver.Lease, value []byte, start time.Time) (*Hold, error) {
	m := w.mutex
	entry := entryOfLease(lease)
	entry.Value = value
	qe := &queueEntry{lock: &m.lockable, session: s, stored: entry}
	_ = s.track(qe) // if the session has already ended, grant reports that
	h, err := qe.grant(ctx)
	if err != nil && !errors.Is(err, ErrClosed) {
		w.err = fmt.Errorf("the backend took %v to reply, which is too long for a TTL of %v", time.Since(start), w.ttl)
		w.request, w.ttl = m.newLease(), 0 // retry with a new ID; the expired session releases the old one
		return nil, nil
	}
	return h, err
}

// canceledError returns the error for a wait whose context is done.
func (w *leaseWaiter) canceledError(ctx context.Context) error {
	if w.holder != nil {
		return w.mutex.heldError(w.holder, ctx.Err())
	}
	if w.err != nil {
		return fmt.Errorf("lock %q: %w", w.mutex.name, errdetail.Errorf(ErrUnavailable, "%w: %w", w.err, ctx.Err()))
	}
	return fmt.Errorf("lock %q: %w", w.mutex.name, errdetail.Errorf(ErrUnavailable, "no reply to the acquire request: %w", ctx.Err()))
}

// wait blocks until it is time for another attempt.
func (w *leaseWaiter) wait(ctx context.Context, released <-chan struct{}) {
	c := w.mutex.core
	delay := retry.Jitter(2 * busyInterval)
	if !w.stillBusy() {
		w.watchReleases(ctx)
		delay = w.nextPoll()
	}
	timer := time.NewTimer(delay)
	defer timer.Stop()
	select {
	case <-timer.C:
	case <-released:
	case w.releases = <-w.subscribed: // retry, because a release before the subscription would have been missed
	case _, ok := <-w.releases:
		if !ok {
			w.releases = nil
		}
	case <-ctx.Done():
	case <-c.client.ctx.Done():
	}
}

// stillBusy reports whether the caller held the lock a moment ago and has seen a different holder at every attempt
// since. Such a waiter polls instead of subscribing, because waking all waiters at each release would cost the
// store more than the holds themselves.
func (w *leaseWaiter) stillBusy() bool {
	notifies := w.mutex.core.leaser.watcher != nil
	w.busy = w.busy && notifies && w.holder != nil && w.holder.ID != w.prevHolderID
	if w.busy {
		w.prevHolderID = w.holder.ID
	}
	return w.busy
}

// nextPoll returns how long to wait if no release notification arrives.
func (w *leaseWaiter) nextPoll() time.Duration {
	poll := w.mutex.core.poll
	w.interval = min(max(2*w.interval, poll/firstPollDivisor), poll)
	delay := retry.Jitter(w.interval)
	if w.releases != nil {
		delay = retry.Jitter(poll)
	}
	if w.holder != nil && w.holder.Left > 0 {
		delay = min(delay, w.holder.Left+retry.Jitter(expirySlack)) // retry as soon as the lease may have expired
	}
	return delay
}

const (
	// A lock is busy if Lock is called within busyInterval of the last grant. The waiter then polls no more often
	// than this; see stillBusy.
	busyInterval = time.Millisecond

	firstPollDivisor = 32                   // the first polling interval is Poll divided by this
	expirySlack      = 5 * time.Millisecond // added to an expiry time, so that it has passed by the store's clock
)

// watchReleases subscribes to release notifications, at most once. It subscribes in the background, because polling
// works in the meantime and is only slower.
func (w *leaseWaiter) watchReleases(ctx context.Context) {
	c, name := w.mutex.core, w.mutex.name
	watcher := c.leaser.watcher
	if watcher == nil || w.unsubscribe != nil {
		return
	}
	ctx, cancel := context.WithCancel(ctx)
	stop := context.AfterFunc(c.client.ctx, cancel)
	w.unsubscribe = func() {
		stop()
		cancel()
	}
	subscribed := make(chan (<-chan struct{}), 1)
	w.subscribed = subscribed
	c.client.spawn(func() { // exits once subscribed, or after ConnectTimeout
		timeout := time.AfterFunc(c.client.opts.ConnectTimeout, cancel)
		if releases, err := watcher.Releases(ctx, name); timeout.Stop() && err == nil {
			subscribed <- releases
		}
	})
}
