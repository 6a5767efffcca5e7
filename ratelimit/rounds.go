package ratelimit

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync/atomic"
	"time"

	"github.com/lockctl/lockctl/internal/text/errdetail"
	"github.com/lockctl/lockctl/recipes"
)

// rounds schedules a bucket's requests to the store. One round runs at a time, and all callers share it. If callers are
// still waiting when it finishes, the next round is scheduled.
type rounds struct {
	b            *bucket
	running      atomic.Pointer[round]   // nil between rounds; written only while b.mu is held
	next         atomic.Int64            // the earliest moment to request tokens for waiters or for the lease
	holdOffUntil atomic.Int64            // the moment until which calls are refused locally; 0 for none
	lowWater     atomic.Int64            // the lease is renewed when fewer tokens are left
	storeDown    atomic.Bool             // the last round did not reach the store
	sharedOutage atomic.Pointer[silence] // the client's outage, if storeDown is due to it
	permErr      atomic.Pointer[error]   // the last round's error, if it is not temporary

	// Guarded by b.mu.
	task     task  // for the next round
	reportAt int64 // the moment by which a round should report spent tokens; 0 for none
	timer    *time.Timer
	backoff  time.Duration // the delay after a failed round
	grace    time.Duration // added to Options.Timeout while the store is unreachable
	outage   *outageError  // why the store is unreachable
}

// A round is one update of the record, including its retries.
type round struct {
	task  task
	probe bool          // the store is known to be unreachable, so no caller waits for the round
	done  chan struct{} // closed when err is set
	err   error
}

// A task is what a round does. A larger value takes precedence.
type task int

const (
	takeTokens   task = iota
	resizeLease       // like takeTokens, but shrink the lease to fit a new configuration
	releaseLease      // return all unspent tokens
)

const (
	// maxGrace bounds how much longer than Options.Timeout a round may wait for a slow store.
	maxGrace = time.Second
	// maxBackoff is the longest backoff after failed rounds.
	maxBackoff = time.Second
	// decayStep is how often waiters are served under the Decay policy.
	decayStep = 20 * time.Millisecond
)

// unreachable reports whether the store has failed recently. It ignores an old failure, which only means that the key
// has been too quiet for another round, and one during an outage that has ended.
func (r *rounds) unreachable(now int64) bool {
	if s := r.sharedOutage.Load(); s != nil && s != r.b.l.contact.silence.Load() {
		return false
	}
	return r.storeDown.Load() && (now < r.next.Load()+int64(maxBackoff) || r.running.Load() != nil)
}

// joinOutage makes the store unreachable for the key if the client has established an outage, and reports whether it has.
func (r *rounds) joinOutage() bool {
	s := r.b.l.outage()
	if s == nil {
		return false
	}
	r.b.mu.Lock()
	defer r.b.mu.Unlock()
	if now := r.b.l.now(); !r.unreachable(now) {
		r.sharedOutage.Store(s)
		r.next.Store(now)
		r.markDown(s.cause)
	}
	return true
}

// markDown records that the store is unreachable, and completes the pending calls. b.mu must be held.
func (r *rounds) markDown(cause *outageError) {
	b := r.b
	r.outage = cause
	r.storeDown.Store(true)
	for _, c := range b.calls {
		c.finish(b.decideDegradedLocked(c.n), nil)
	}
	b.calls = nil
}

// renewalDue reports whether to renew the lease, given the number of tokens left.
func (r *rounds) renewalDue(left, now int64) bool {
	return left < r.lowWater.Load() && now >= r.next.Load() && r.running.Load() == nil
}

// start launches a round, or returns the one in progress.
func (r *rounds) start() *round {
	r.b.mu.Lock()
	defer r.b.mu.Unlock()
	return r.startLocked()
}

func (r *rounds) startLocked() *round {
	if running := r.running.Load(); running != nil {
		return running
	}
	next := &round{task: r.task, probe: r.unreachable(r.b.l.now()) || r.b.l.contact.isProber(r), done: make(chan struct{})}
	timeout := r.b.l.opts.Timeout + r.grace
	if r.b.closed || !r.b.l.tasks.GoPooled(func() { r.run(next, timeout) }) {
		next.err = r.b.errClosed()
		close(next.done)
		return next
	}
	r.running.Store(next)
	r.reportAt = 0
	return next
}

// run performs a round, and then serves the waiters and pending calls.
func (r *rounds) run(current *round, timeout time.Duration) {
	b := r.b
	current.err = b.syncer.run(b.l.ctx, current.task, patience{timeout, !current.probe})

	b.mu.Lock()
	defer b.mu.Unlock()
	defer close(current.done) // last, so that a goroutine waiting on done sees the updates below
	r.running.Store(nil)
	switch {
	case current.err == nil:
		if r.task == current.task {
			r.task = takeTokens
		}
		r.storeDown.Store(false)
		r.sharedOutage.Store(nil)
		r.permErr.Store(nil)
		r.backoff, r.grace = 0, 0
		b.decay = decayBucket{}
		if b.hasLease() { // a lease in use is renewed earlier
			r.reportWithin(b.view.Load().config.period() * 3 / 2)
		}
	case b.l.ctx.Err() == nil:
		r.fail(current)
	}
	if !isUnanswered(current.err) {
		b.l.contact.dropProber(r)
	}
	b.serveWaiters()
	b.serveCalls()
	r.schedule()
}

// fail records a round's error and completes the pending calls. Waiters stay queued if the error is temporary. b.mu
// must be held.
func (r *rounds) fail(failed *round) {
	b, err := r.b, failed.err
	switch {
	case !isTemporary(err):
		r.storeDown.Store(false)
		r.permErr.Store(&err)
		for _, c := range b.calls {
			c.finish(Decision{}, err)
		}
		for _, w := range b.waiters {
			w.finish(err)
		}
		b.waiters = nil
	case isConflict(err):
		r.permErr.Store(nil)
		for _, c := range b.calls { // other processes kept writing, so the store is reachable
			c.finish(b.refuse(c.n), nil)
		}
	default:
		r.permErr.Store(nil)
		r.markDown(&outageError{err})
		if !failed.probe { // a key that fails on its own must not start one outage after another
			r.reportFailure(err)
		}
		// Allow calls don't wait for rounds while the store is down, so later rounds can give a slow store more time.
		r.grace = min(2*r.grace+b.l.opts.Timeout, maxGrace)
	}
	b.calls = nil
	r.backoff = min(max(2*r.backoff, b.l.briefTimeout()), maxBackoff)
	r.next.Store(b.l.now() + int64(jitter(r.backoff)))
}

// reportFailure passes a round's temporary error on to the client's contact. b.mu must be held.
func (r *rounds) reportFailure(err error) {
	l := r.b.l
	if isUnanswered(err) && !r.b.closed {
		l.contact.recordFailure(r, r.b.syncer.roundStart, r.outage)
	}
	if l.contact.isProber(r) { // its key may be the only one that fails
		r.sharedOutage.Store(nil)
	} else {
		r.sharedOutage.Store(l.outage())
	}
}

// jitter returns a random duration within 20% of d.
func jitter(d time.Duration) time.Duration {
	return d - d/5 + time.Duration(float64(d)*2/5*rand.Float64())
}

// waitError returns the error for a wait whose context is done. If the store is unreachable, the message includes the
// reason.
func (r *rounds) waitError(ctx context.Context, what string) error {
	r.b.mu.Lock()
	defer r.b.mu.Unlock()
	err := fmt.Errorf("limiter %q: %s: %w", r.b.name, what, context.Cause(ctx))
	if r.storeDown.Load() {
		return fmt.Errorf("%w; %w", err, *r.outage)
	}
	return err
}

// An outageError matches only recipes.ErrUnavailable. It does not wrap the store's error, whose timeout is not the caller's.
type outageError struct{ storeErr error }

func (e outageError) Error() string { return e.storeErr.Error() }

func (e outageError) Unwrap() error {
	if cause := errdetail.Of(e.storeErr, recipes.ErrUnavailable); cause != nil {
		return errdetail.Errorf(recipes.ErrUnavailable, "%s", cause.Error())
	}
	return recipes.ErrUnavailable
}

// permanentError returns the last round's error until the next round is due. It returns nil if the round succeeded or
// its error was temporary.
func (r *rounds) permanentError() error {
	if err := r.permErr.Load(); err != nil && r.b.l.now() < r.next.Load() {
		return *err
	}
	return nil
}

// schedule starts the next round, or sets the timer for it, if there are waiters, calls, a task or a pending report,
// or the bucket is the client's prober. b.mu must be held.
func (r *rounds) schedule() {
	b, storeDown := r.b, r.storeDown.Load()
	if b.closed || r.running.Load() != nil {
		return
	}
	wait := time.Duration(r.next.Load() - b.l.now())
	switch {
	case len(b.waiters)+len(b.calls) == 0 && r.task == takeTokens:
		if b.l.contact.isProber(r) {
			break
		}
		if r.reportAt == 0 || storeDown {
			return
		}
		wait = time.Duration(r.reportAt - b.l.now())
	case storeDown && b.l.opts.OnUnavailable == Decay:
		wait = min(wait, decayStep)
	case !storeDown && r.permErr.Load() == nil && (len(b.calls) > 0 || r.task != takeTokens):
		wait = 0
	}
	switch {
	case wait <= 0:
		r.startLocked()
	case r.timer == nil:
		r.timer = time.AfterFunc(wait, r.onTimer)
	default:
		r.timer.Reset(wait)
	}
}

// reportWithin requests a round within d, because leased tokens block the refill until they are reported or returned.
// b.mu must be held.
func (r *rounds) reportWithin(d time.Duration) {
	if at := r.b.l.now() + int64(d); r.reportAt == 0 || at < r.reportAt {
		r.reportAt = at
	}
}

func (r *rounds) onTimer() {
	r.b.mu.Lock()
	defer r.b.mu.Unlock()
	r.b.serveWaiters() // Decay may admit a waiter before the next round is due
	r.schedule()
}

// request starts a round for a task as soon as possible.
func (r *rounds) request(t task) {
	r.b.mu.Lock()
	defer r.b.mu.Unlock()
	r.requestLocked(t)
}

func (r *rounds) requestLocked(t task) {
	r.task = max(r.task, t)
	r.startLocked() // if a round is already running, it schedules the task when it finishes
}

// stop cancels the next scheduled round. b.mu must be held.
func (r *rounds) stop() {
	r.b.l.contact.dropProber(r)
	if r.timer != nil {
		r.timer.Stop()
	}
}
