package recipes

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/lockctl/lockctl/internal/retry"
	"github.com/lockctl/lockctl/recipes/driver"
)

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
	core *leaseCore
	note template
	line chan struct{}                // has a value while a goroutine asks the store: the others wait for it
	seen atomic.Pointer[driver.Lease] // who has it, as that goroutine was told last; nil if it is not known

	// The last lease that Lock got, and when; guarded by line.
	lastID  string
	granted time.Time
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
	l, err := c.client.lockable(name, &MutexOptions{
		Label: o.Label, MinHold: o.MinHold, MaxHold: o.MaxHold, Kind: o.Kind, Publish: o.Publish,
	})
	if err != nil {
		return nil, err
	}
	return &LeaseMutex{lockable: l, core: c, note: l.note(KindMutex, ""), line: make(chan struct{}, 1)}, nil
}

// Name returns the name of the lock.
func (m *LeaseMutex) Name() string { return m.name }

// Lock blocks until it acquires the lock, and retries through backend failures. ctx limits only the wait, not
// the lifetime of the hold.
//
// If ctx is done first, the error matches the context's error. It also matches [ErrHeld] if another owner
// holds the lock, and [ErrUnavailable] otherwise. If an unanswered request may have acquired the lease, the
// client releases it in the background.
//
// Lock also returns [ErrDenied] if the backend rejects the credentials, [ErrDeadlock] if ctx is derived from
// a hold of the same lock, and [ErrClosed] if the client is closed.
func (m *LeaseMutex) Lock(ctx context.Context) (*Hold, error) {
	return m.traced(ctx, KindMutex, m.lock)
}

// LockBy is intended for recipes in other packages. See [Mutex.LockBy].
func (m *LeaseMutex) LockBy(ctx context.Context, take func(lock func(context.Context) (*Hold, error)) (*Hold, error)) (*Hold, error) {
	return m.traced(ctx, KindMutex, func(context.Context) (*Hold, error) { return take(m.lock) })
}

func (m *LeaseMutex) lock(ctx context.Context) (*Hold, error) {
	if err := m.refuseReentry(ctx); err != nil {
		return nil, err
	}
	select {
	case m.line <- struct{}{}:
		defer func() {
			m.seen.Store(nil)
			<-m.line
		}()
	case <-ctx.Done():
		return nil, (&leaseWait{mutex: m, holder: m.seen.Load()}).gaveUp(ctx)
	case <-m.client.ctx.Done():
		return nil, ErrClosed
	}
	defer m.core.expect(m.name)()
	w := &leaseWait{mutex: m, want: m.lease(), busy: time.Since(m.granted) < busyTime, previous: m.lastID}
	defer w.end()
	for {
		freed := m.core.await(m.name)
		hold, err := w.attempt(ctx)
		m.seen.Store(w.holder)
		if hold != nil {
			m.lastID, m.granted = hold.place.session.drv.ID(), time.Now()
		}
		if hold != nil || err != nil {
			return hold, err
		}
		w.wait(ctx, freed)
		switch {
		case m.client.ctx.Err() != nil:
			return nil, ErrClosed
		case ctx.Err() != nil:
			return nil, w.gaveUp(ctx)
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
	if err := m.refuseReentry(ctx); err != nil {
		return nil, err
	}
	w := &leaseWait{mutex: m, want: m.lease()}
	defer w.end()
	hold, err := w.attempt(ctx)
	if w.holder != nil && !w.holder.Due.IsZero() && w.holder.Due.Before(time.Now()) {
		hold, err = w.outlast(ctx, *w.holder)
	}
	switch {
	case hold != nil || err != nil:
		return hold, err
	case w.err != nil:
		return nil, fmt.Errorf("lock %q: %w", m.name, fault(w.err))
	}
	return nil, m.inWay(w.holder, nil)
}

// Do acquires the lock, calls f and releases the lock. See [Mutex.Do].
func (m *LeaseMutex) Do(ctx context.Context, f func(ctx context.Context, hold *Hold) error) error {
	return do(ctx, m.Lock, m.minHold+m.client.opts.CloseTimeout, f)
}

func (m *LeaseMutex) lease() driver.Lease {
	return driver.Lease{Name: m.name, ID: rand.Text(), Value: m.note.at(time.Now())}
}

// inWay is the error of who did not get the lock because of a holder, nil if it is not
// known, or because its context ended.
func (m *LeaseMutex) inWay(holder *driver.Lease, cause error) error {
	if holder == nil {
		return heldError(m.name, nil, cause)
	}
	entry := entryOfLease(*holder)
	err := heldError(m.name, &entry, cause)
	if held := (*HeldError)(nil); errors.As(err, &held) && held.foreign {
		held.what = readable(string(entry.Value[:min(len(entry.Value), longestWhat)]))
	}
	return err
}

// longestWhat is how many bytes are told of what another program has written.
const longestWhat = 60

// A leaseWait is one call that wants a lease, under one ID.
type leaseWait struct {
	mutex  *LeaseMutex
	want   driver.Lease
	undo   chan bool     // tells who is there to undo it whether that is to be done; nil while nothing is unsettled
	holder *driver.Lease // who had it at the last attempt
	err    error         // why the last attempt told nothing
	pause  time.Duration

	busy     bool   // see stillBusy
	previous string // the holder's ID at the attempt before the last; at first the mutex's own, which another goroutine may still hold

	watching chan (<-chan struct{}) // has the watch once it has begun
	watch    <-chan struct{}        // of releases; nil while there is none
	unwatch  func()                 // nil before there was one
}

// end undoes what is unsettled.
func (w *leaseWait) end() {
	if w.unwatch != nil {
		w.unwatch()
	}
	w.settled(true)
}

// unsettled notes that a request without a reply may have taken the lease, or may take it
// yet. From then on there is a goroutine to undo that, which Close waits for.
func (w *leaseWait) unsettled() {
	if w.undo != nil {
		return
	}
	core, want, undo := w.mutex.core, w.want, make(chan bool, 1)
	if core.client.start(func() {
		if <-undo {
			core.takeBack(want)
		}
	}) {
		w.undo = undo
	}
}

// settled ends that, and says whether it is to be undone.
func (w *leaseWait) settled(undo bool) {
	if w.undo != nil {
		w.undo <- undo
		w.undo = nil
	}
}

// takeBack releases a lease that was perhaps granted, until the store confirms or the lease
// has expired; once the client is closed, one more time. It is called in a goroutine of
// the client.
func (c *leaseCore) takeBack(want driver.Lease) {
	expired := time.Now().Add(c.ttl)
	for backoff := (retry.Backoff{}); time.Now().Before(expired); {
		open := c.client.ctx
		closing := open.Err() != nil
		if closing {
			open = context.Background()
		}
		ctx, cancel := context.WithTimeout(open, c.client.opts.CloseTimeout)
		err := c.leaser.Release(ctx, want)
		cancel()
		if err == nil || permanent(err) && !errors.Is(err, driver.ErrGone) || closing {
			return
		}
		backoff.Pause(c.client.ctx) // also if it is gone: the request may be on its way
	}
}

// unknown reports whether the request that failed may have been carried out.
func unknown(err error) bool {
	return err != nil && !permanent(err) && !errors.Is(err, driver.ErrTaken)
}

// attempt asks for the lease once. It returns neither hold nor error if another has it,
// or if nothing is known.
func (w *leaseWait) attempt(ctx context.Context) (*Hold, error) {
	type outcome struct {
		session *session
		lease   driver.Lease
		err     error
	}
	c, want, again := w.mutex.core, w.want, w.undo != nil
	if ctx.Err() != nil && !again { // a quick reply could otherwise win the select below
		return nil, w.gaveUp(ctx)
	}
	done := make(chan outcome, 1)
	start := time.Now()
	asking, cancel := context.WithTimeout(c.client.ctx, min(c.client.opts.ConnectTimeout, c.ttl/renewPart))
	run := c.client.start
	if c.prompt {
		run = c.client.run
		defer context.AfterFunc(ctx, cancel)()
	}
	if !run(func() {
		defer cancel()
		lease, err := c.leaser.Acquire(asking, want, c.ttl)
		o := outcome{lease: lease, err: err}
		if err == nil {
			held := &leaseSession{core: c, lease: lease, renewing: make(chan struct{}, 1)}
			if again {
				held.late, held.lateUntil = want, start.Add(c.ttl)
			}
			o.session = c.begin(held, start)
		}
		done <- o
		if unknown(err) && c.client.ctx.Err() != nil {
			c.client.wg.Go(func() { c.takeBack(want) }) // the caller does not wait for it, Close does
		}
	}) {
		cancel()
		return nil, ErrClosed
	}
	select {
	case o := <-done:
		switch {
		case o.err == nil:
			w.settled(false)
			return w.grant(ctx, o.session, o.lease, start)
		case !unknown(o.err) || ctx.Err() == nil:
			return nil, w.settle(o.lease, o.err)
		}
		done <- o // it was given up
	case <-ctx.Done():
		cancel()
	}
	w.settled(false)
	c.client.start(func() { // if the client is closed, that ends the session
		if o := <-done; o.session != nil {
			o.session.lose(&LostError{Reason: LostClosed})
		} else if again || unknown(o.err) {
			c.takeBack(want)
		}
	})
	return nil, w.gaveUp(ctx)
}

// outlast is attempt, repeated while a lease that is overdue stays as it is. Otherwise processes that
// try once each, as those of cron do, would never get the lock of a dead holder.
func (w *leaseWait) outlast(ctx context.Context, overdue driver.Lease) (*Hold, error) {
	for expiry := time.Now().Add(overdue.Left); ; {
		w.wait(ctx, nil)
		last := time.Now().After(expiry)
		hold, err := w.attempt(ctx)
		if hold != nil || err != nil || last || w.holder == nil || !w.holder.Due.Equal(overdue.Due) {
			return hold, err
		}
	}
}

// settle notes what an attempt has told that did not get the lease. It returns an
// error if others would not either.
func (w *leaseWait) settle(holder driver.Lease, err error) error {
	w.holder, w.err = nil, nil
	switch {
	case errors.Is(err, driver.ErrTaken):
		w.holder = &holder
		return nil
	case w.mutex.client.ctx.Err() != nil:
		return ErrClosed
	case permanent(err):
		return fmt.Errorf("lock %q: %w", w.mutex.name, fault(err))
	}
	w.err = err
	w.unsettled()
	return nil
}

// grant makes a hold of a lease.
func (w *leaseWait) grant(ctx context.Context, s *session, lease driver.Lease, start time.Time) (*Hold, error) {
	m := w.mutex
	entry := entryOfLease(lease)
	entry.Value = w.want.Value
	p := &place{lock: &m.lockable, session: s, entry: entry}
	s.add(p)
	h, err := p.grant(ctx)
	if err != nil && !errors.Is(err, ErrClosed) {
		w.err = fmt.Errorf("the backend took %v to reply, which is too long for a TTL of %v", time.Since(start), m.core.ttl)
		w.want = m.lease() // that session releases what it had
		return nil, nil
	}
	return h, err
}

// gaveUp is the error of a wait whose context has ended.
func (w *leaseWait) gaveUp(ctx context.Context) error {
	if w.holder != nil {
		return w.mutex.inWay(w.holder, ctx.Err())
	}
	if w.err != nil {
		return fmt.Errorf("lock %q: %w: %w: %w", w.mutex.name, ErrUnavailable, w.err, ctx.Err())
	}
	return fmt.Errorf("lock %q: %w: no reply to the acquire request: %w", w.mutex.name, ErrUnavailable, ctx.Err())
}

// wait returns when it is time for another attempt.
func (w *leaseWait) wait(ctx context.Context, freed <-chan struct{}) {
	c := w.mutex.core
	pause := retry.Jitter(2 * busyTime)
	if !w.stillBusy() {
		w.listen(ctx)
		pause = w.nextPoll()
	}
	timer := time.NewTimer(pause)
	defer timer.Stop()
	select {
	case <-timer.C:
	case <-freed:
	case w.watch = <-w.watching: // what happened before it began is not known
	case _, ok := <-w.watch:
		if !ok {
			w.watch = nil
		}
	case <-ctx.Done():
	case <-c.client.ctx.Done():
	}
}

// stillBusy reports whether the caller has had the lock a moment ago, and has found another holder at each attempt since.
// Such a waiter polls: to wake all of them with each release would cost the store more than the holds do.
func (w *leaseWait) stillBusy() bool {
	_, wakes := w.mutex.core.leaser.(driver.ReleaseWatcher)
	if w.busy = w.busy && wakes && w.holder != nil && w.holder.ID != w.previous; w.busy {
		w.previous = w.holder.ID
	}
	return w.busy
}

// nextPoll is how long to wait if nobody tells of a release.
func (w *leaseWait) nextPoll() time.Duration {
	poll := w.mutex.core.poll
	w.pause = min(max(2*w.pause, poll/firstPollPart), poll)
	pause := retry.Jitter(w.pause)
	if w.watch != nil {
		pause = retry.Jitter(poll)
	}
	if w.holder != nil && w.holder.Left > 0 {
		pause = min(pause, w.holder.Left+retry.Jitter(expiryPause)) // it may have expired then
	}
	return pause
}

const (
	busyTime      = time.Millisecond     // from a grant to the next Lock at most, and between the attempts of that at least
	firstPollPart = 32                   // the first pause is this part of the longest one
	expiryPause   = 5 * time.Millisecond // after an expiry, so that it is over by the store's clock
)

// listen begins to watch for releases, once, in the background: until then the store is
// asked from time to time, which does as well, if later.
func (w *leaseWait) listen(ctx context.Context) {
	c, name := w.mutex.core, w.mutex.name
	watcher, ok := c.leaser.(driver.ReleaseWatcher)
	if !ok || w.unwatch != nil {
		return
	}
	ctx, cancel := context.WithCancel(ctx)
	stop := context.AfterFunc(c.client.ctx, cancel)
	w.unwatch = func() {
		stop()
		cancel()
	}
	watching := make(chan (<-chan struct{}), 1)
	w.watching = watching
	c.client.start(func() { // ends when the watch has begun, or after ConnectTimeout
		late := time.AfterFunc(c.client.opts.ConnectTimeout, cancel)
		if watch, err := watcher.Releases(ctx, name); late.Stop() && err == nil {
			watching <- watch
		}
	})
}
