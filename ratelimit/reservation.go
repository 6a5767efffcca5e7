package ratelimit

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"
)

// A Reservation is a claim on tokens. The tokens are spent when [Reservation.Wait] returns a nil error. Until
// then, [Reservation.Cancel] can return them. A Reservation is safe for concurrent use.
type Reservation struct {
	b     *bucket
	n     int64
	ready chan struct{} // closed when granted or err is set

	// Guarded by b.mu.
	granted    bool
	finished   bool      // spent, failed or canceled
	generation uint64    // the generation of the reserved tokens
	degraded   bool      // admitted without the store, so no tokens are reserved
	decided    *Decision // made in shadow mode, so no tokens are reserved; otherwise nil
	err        error
	readyAt    time.Time // when the tokens were granted; zero until then

	traceOnce sync.Once
	trace     *func(d Decision, err error) // nil if tracing is off; a pointer keeps Reservation comparable
}

// Ready returns a channel that is closed when the tokens are available or the reservation has failed.
func (r *Reservation) Ready() <-chan struct{} {
	r.b.mu.Lock()
	defer r.b.mu.Unlock()
	return r.ready
}

// Delay returns the estimated time until the tokens are available, or 0 if they already are.
func (r *Reservation) Delay() time.Duration {
	b := r.b
	b.mu.Lock()
	defer b.mu.Unlock()
	if r.granted || r.finished {
		return 0
	}
	ahead := int64(0)
	for _, o := range b.waiters {
		ahead += o.n
		if o == r {
			break
		}
	}
	v := b.view.Load()
	wait := max(time.Duration(b.rounds.next.Load()-b.l.now()), time.Millisecond)
	if v.share > 0 {
		wait = max(wait, nanoseconds(float64(ahead-b.tokens.free.Load())/v.share*float64(time.Second)))
	}
	return wait
}

// Wait blocks until the tokens are available. If it returns a nil error, the tokens are spent. If tokens were
// granted earlier but have since expired, Wait rejoins the queue at the front and waits for new ones. If ctx
// is done first, the reservation remains valid: call Wait again or call [Reservation.Cancel].
func (r *Reservation) Wait(ctx context.Context) (Decision, error) {
	d, err := r.wait(ctx)
	if err == nil || ctx.Err() == nil { // otherwise the reservation may still be valid
		r.report(d, err)
	}
	return d, err
}

// waitOrCancel is like Wait, but cancels the reservation if the wait fails.
func (r *Reservation) waitOrCancel(ctx context.Context) (Decision, error) {
	defer r.Cancel() // a no-op after a successful wait
	d, err := r.wait(ctx)
	r.report(d, err)
	return d, err
}

// report passes the reservation's outcome to the Trace, at most once.
func (r *Reservation) report(d Decision, err error) {
	if r.trace != nil {
		r.traceOnce.Do(func() { (*r.trace)(d, err) })
	}
}

// waited returns the time from start until the tokens were granted, or until now if they have not been.
func (r *Reservation) waited(start time.Time) time.Duration {
	r.b.mu.Lock()
	defer r.b.mu.Unlock()
	if r.readyAt.IsZero() {
		return time.Since(start)
	}
	return r.readyAt.Sub(start)
}

func (r *Reservation) wait(ctx context.Context) (Decision, error) {
	for {
		ready := r.Ready()
		select {
		case <-ready:
		case <-ctx.Done():
			select {
			case <-ready: // prefer success if both are ready
			default:
				return Decision{}, r.b.rounds.waitError(ctx, fmt.Sprintf("waiting for %d tokens", r.n))
			}
		}
		d, done, err := r.trySpend()
		switch {
		case errors.Is(err, errEvicted):
			return r.reserveAgain(ctx)
		case done:
			return d, err
		}
	}
}

// reserveAgain waits for new tokens on a new bucket, after the reserved tokens expired and the key was evicted.
func (r *Reservation) reserveAgain(ctx context.Context) (Decision, error) {
	other, err := r.b.l.reserve(ctx, r.b.key, r.n)
	if err != nil {
		return Decision{}, err
	}
	d, err := other.waitOrCancel(ctx)
	if err == nil {
		r.b.mu.Lock()
		defer r.b.mu.Unlock()
		r.finished, r.readyAt = true, time.Now()
	}
	return d, err
}

// trySpend spends the tokens of a ready reservation. If they have expired, it requeues the reservation at the front and
// reports false.
func (r *Reservation) trySpend() (Decision, bool, error) {
	b := r.b
	b.mu.Lock()
	defer b.mu.Unlock()
	switch {
	case r.err != nil:
		return Decision{}, true, r.err
	case !r.granted && !r.finished: // a concurrent Wait has already requeued the reservation
		return Decision{}, false, nil
	case r.decided != nil:
		r.finished = true
		return *r.decided, true, nil
	}
	now := b.l.now()
	if !r.finished && !r.degraded && !b.tokens.spendReserved(r.n, r.generation, now) {
		if b.closed {
			return Decision{}, true, b.errClosed()
		}
		r.granted, r.ready = false, make(chan struct{})
		b.waiters = slices.Insert(b.waiters, 0, r)
		b.serveWaiters()
		b.rounds.schedule()
		return Decision{}, false, nil
	}
	r.finished = true
	if b.tokens.free.Load() == 0 {
		b.rounds.reportWithin(b.view.Load().config.period() / 8)
		b.rounds.schedule()
	}
	d := b.view.Load().decision(true, b.tokens.free.Load(), now)
	d.Degraded = r.degraded
	return d, true, nil
}

// Cancel cancels the reservation, after which Wait returns an error. All reserved tokens become available to
// this process again, unless they have expired or were taken in shadow mode. Cancel does nothing if Wait has already succeeded or the
// reservation is already canceled.
func (r *Reservation) Cancel() {
	if err := r.cancel(); err != nil {
		r.report(Decision{}, err)
	}
}

// cancel cancels the reservation and returns its error, or nil if its tokens were already spent.
func (r *Reservation) cancel() error {
	b := r.b
	b.mu.Lock()
	defer b.mu.Unlock()
	if r.finished {
		return r.err
	}
	if i := slices.Index(b.waiters, r); i >= 0 {
		b.waiters = slices.Delete(b.waiters, i, i+1)
		close(r.ready)
	} else if !r.degraded && r.decided == nil {
		b.tokens.unreserve(r.n, r.generation, b.l.now())
	}
	r.finished, r.err = true, fmt.Errorf("limiter %q: the reservation was canceled", b.name)
	b.serveWaiters() // the next waiter may now have enough tokens
	return r.err
}

// serveWaiters grants leased tokens to waiters in FIFO order. b.mu must be held.
func (b *bucket) serveWaiters() {
	b.tokens.expire(b.l.now())
	for len(b.waiters) > 0 && b.serveWaiter(b.waiters[0]) {
		b.waiters = b.waiters[1:]
	}
	b.tokens.hasWaiters.Store(len(b.waiters) > 0)
}

// serveWaiter grants or fails the first waiter's reservation. It reports false if the waiter must keep waiting.
func (b *bucket) serveWaiter(r *Reservation) (served bool) {
	if b.shadow() { // the waiter predates the switch
		if d := b.shadowDenial(r.n); d.OK {
			r.decide(d)
			return true
		}
	}
	if v := b.view.Load(); v.known && r.n > v.config.Limit() {
		r.finish(b.errTooMany(v))
		return true
	}
	r.generation, r.granted = b.tokens.reserve(r.n)
	if !r.granted && b.rounds.storeDown.Load() && b.admitDegraded(r.n) {
		r.granted, r.degraded = true, true
		b.admitted.Add(r.n)
	}
	if r.granted {
		r.readyAt = time.Now()
		b.recordRequest(b.l.now()) // otherwise the key could look idle, and its tokens be returned at once
		close(r.ready)
	}
	return r.granted
}

// finish fails a reservation that can't be granted. b.mu must be held.
func (r *Reservation) finish(err error) {
	r.err, r.finished = err, true
	close(r.ready)
}
