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

	granted    bool   // with all below, under b.mu
	over       bool   // waited for, or cancelled
	generation uint64 // of the tokens
	degraded   bool   // there are none: it was admitted without the store
	err        error
	came       time.Time // when the tokens were there; zero before

	settled sync.Once
	settle  *func(d Decision, err error) // reports to a Trace, nil for none; a pointer keeps Reservation comparable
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
	if r.granted || r.over {
		return 0
	}
	ahead := int64(0)
	for _, o := range b.line {
		if ahead += o.n; o == r {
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
	if err == nil || ctx.Err() == nil { // otherwise the claim may stand
		r.tell(d, err)
	}
	return d, err
}

// waitOrCancel is Wait for a caller that does not wait again.
func (r *Reservation) waitOrCancel(ctx context.Context) (Decision, error) {
	defer r.Cancel() // which does nothing after wait has returned nil
	d, err := r.wait(ctx)
	r.tell(d, err)
	return d, err
}

// tell tells a Trace what has become of the reservation, once.
func (r *Reservation) tell(d Decision, err error) {
	if r.settle != nil {
		r.settled.Do(func() { (*r.settle)(d, err) })
	}
}

// waited is how long it has taken until the tokens were there, or until now.
func (r *Reservation) waited(begun time.Time) time.Duration {
	r.b.mu.Lock()
	defer r.b.mu.Unlock()
	if r.came.IsZero() {
		return time.Since(begun)
	}
	return r.came.Sub(begun)
}

func (r *Reservation) wait(ctx context.Context) (Decision, error) {
	for {
		ready := r.Ready()
		select {
		case <-ready:
		case <-ctx.Done():
			select {
			case <-ready: // both
			default:
				return Decision{}, r.b.rounds.unfinished(ctx, fmt.Sprintf("waiting for %d tokens", r.n))
			}
		}
		d, done, err := r.take()
		switch {
		case errors.Is(err, errForgotten):
			return r.anew(ctx)
		case done:
			return d, err
		}
	}
}

// anew waits for other tokens when those that were there became void, and the limiter has
// forgotten the key since.
func (r *Reservation) anew(ctx context.Context) (Decision, error) {
	other, err := r.b.l.reserve(ctx, r.b.key, r.n)
	if err != nil {
		return Decision{}, err
	}
	d, err := other.waitOrCancel(ctx)
	if err == nil {
		r.b.mu.Lock()
		defer r.b.mu.Unlock()
		r.over, r.came = true, time.Now()
	}
	return d, err
}

// take spends the tokens of a reservation that is ready. It returns false if they are void.
func (r *Reservation) take() (Decision, bool, error) {
	b := r.b
	b.mu.Lock()
	defer b.mu.Unlock()
	switch {
	case r.err != nil:
		return Decision{}, true, r.err
	case !r.granted && !r.over: // another call to Wait has found the tokens void, and is in line again
		return Decision{}, false, nil
	}
	now := b.l.now()
	if !r.over && !r.degraded && !b.tokens.spendHeld(r.n, r.generation, now) {
		if b.ended {
			return Decision{}, true, b.errEnded()
		}
		r.granted, r.ready = false, make(chan struct{})
		b.line = slices.Insert(b.line, 0, r)
		b.serve()
		b.rounds.schedule()
		return Decision{}, false, nil
	}
	r.over = true
	if b.tokens.free.Load() == 0 {
		b.rounds.reportWithin(b.view.Load().config.period() / 8)
		b.rounds.schedule()
	}
	d := b.view.Load().decision(true, b.tokens.free.Load(), now)
	d.Degraded = r.degraded
	return d, true, nil
}

// Cancel cancels the reservation, after which Wait returns an error. All reserved tokens become available to
// this process again, unless they have expired. Cancel does nothing if Wait has already succeeded or the
// reservation is already canceled.
func (r *Reservation) Cancel() {
	if err := r.cancel(); err != nil {
		r.tell(Decision{}, err)
	}
}

// cancel returns why the tokens were not spent, or nil if they were.
func (r *Reservation) cancel() error {
	b := r.b
	b.mu.Lock()
	defer b.mu.Unlock()
	if r.over {
		return r.err
	}
	if i := slices.Index(b.line, r); i >= 0 {
		b.line = slices.Delete(b.line, i, i+1)
		close(r.ready)
	} else if !r.degraded {
		b.tokens.freeHeld(r.n, r.generation, b.l.now())
	}
	r.over, r.err = true, fmt.Errorf("limiter %q: the reservation was canceled", b.name)
	b.serve() // what is here may be enough for the next
	return r.err
}

// serve gives who is in line what is here. Called with the mutex.
func (b *bucket) serve() {
	b.tokens.expire(b.l.now())
	for len(b.line) > 0 && b.serveFirst(b.line[0]) {
		b.line = b.line[1:]
	}
	b.tokens.inLine.Store(len(b.line) > 0)
}

// serveFirst gives who is first in line its tokens, or an error. It returns false if it has to go
// on waiting.
func (b *bucket) serveFirst(r *Reservation) (served bool) {
	if v := b.view.Load(); v.known && r.n > v.config.Limit() {
		r.finish(b.errTooMany(v))
		return true
	}
	if r.generation, r.granted = b.tokens.hold(r.n); !r.granted && b.rounds.away.Load() && b.admitAlone(r.n) {
		r.granted, r.degraded = true, true
		b.admitted.Add(r.n)
	}
	if r.granted {
		r.came = time.Now()
		b.asked.Store(b.l.now()) // or else the tokens might go back at once, as nobody has used the key lately
		close(r.ready)
	}
	return r.granted
}

// finish ends a reservation that can't be granted. Called with the mutex.
func (r *Reservation) finish(err error) {
	r.err, r.over = err, true
	close(r.ready)
}
