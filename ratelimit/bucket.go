package ratelimit

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"
)

// A bucket is this process's handle on one key's budget. Allow does the first of these that applies:
//
//  1. Spend a leased token. This is one atomic operation, and most calls on a busy key need nothing more. When few
//     tokens are left, a round renews the lease in the background.
//  2. Refuse locally, if the store has just run short of tokens (grant.go).
//  3. Wait for a round to decide the call against the stored record (calls.go).
//
// Wait queues instead, and rounds repeat until there are enough tokens (reservation.go). While the store is
// unreachable, Options.OnUnavailable decides (unavailable.go).
type bucket struct {
	l    *Limiter
	key  string
	name string // the name of the key's register

	tokens                      tokens               // leased by this process
	usage                       usage                // sizes the lease
	view                        atomic.Pointer[view] // a summary of the last record seen
	rounds                      rounds               // schedules requests to the store
	syncer                      syncer               // performs those requests
	requestedAt                 atomic.Int64         // the moment of the last request that the lease did not cover
	denied                      atomic.Int64         // tokens refused since the last write
	admitted                    atomic.Int64         // tokens admitted without the store since the last write
	refused                     atomic.Int64         // tokens refused and not yet published; see refused.go
	shadowDenied, shadowRefused atomic.Int64         // like denied and refused, in shadow mode
	active                      atomic.Bool          // maintenance checks the bucket; see maintenance.go

	mu      sync.Mutex
	closed  bool           // the key was evicted or the limiter was closed
	waiters []*Reservation // in FIFO order
	calls   []*call        // Allow calls that wait for a round
	decay   decayBucket    // used by the Decay policy while the store is unreachable
}

// Allow is shorthand for [Limiter.AllowN] with one token.
func (l *Limiter) Allow(ctx context.Context, key string) (Decision, error) {
	return l.AllowN(ctx, key, 1)
}

// AllowN takes n tokens from a key's budget if they are available, and reports the result as a [Decision]. The
// zero Decision is a rejection, and [Decision.Err] converts a rejection to an error. Requests for a busy key
// are usually decided in memory. Otherwise AllowN waits for the backend, as [Options.Timeout] describes.
//
// AllowN returns [recipes.ErrInvalid] if n is less than 1, and [recipes.ErrConflict] if the stored value is
// not a rate limiter. It can also return [ErrUnset], [recipes.ErrFull] (see [Options.MaxIdleKeys]),
// [recipes.ErrDenied] or [recipes.ErrClosed]. If it returns the context's error, the tokens may have been spent.
// An unreachable backend is not an error; see [Options.OnUnavailable] and [Decision.Degraded].
func (l *Limiter) AllowN(ctx context.Context, key string, n int64) (d Decision, err error) {
	if l.trace != nil {
		start := time.Now()
		defer func() { l.trace.report(ctx, key, n, time.Since(start), d, err) }()
	}
	for {
		b, err := l.bucket(key)
		if err != nil {
			return Decision{}, err
		}
		if n < 1 {
			return Decision{}, invalid("n", fmt.Sprintf("is %d; must be at least 1", n))
		}
		if left, now, ok := b.spend(n); ok {
			return b.view.Load().decision(true, left, now), nil
		}
		if d, err := b.allow(ctx, n); !errors.Is(err, errEvicted) {
			return d, err
		}
	}
}

// allow is like allowSlow, but applies shadow mode.
func (b *bucket) allow(ctx context.Context, n int64) (Decision, error) {
	switch d, err := b.allowSlow(ctx, n); {
	case err == nil:
		return b.conclude(d, n), nil
	case b.shadowAdmits(ctx, err):
		return b.shadowDenial(n), nil
	default:
		return Decision{}, err
	}
}

// spend spends leased tokens, and renews the lease before they run out.
func (b *bucket) spend(n int64) (left, now int64, ok bool) {
	left, now, ok = b.tokens.spend(n, b.l.start)
	if ok && b.rounds.renewalDue(left, now) {
		b.rounds.start()
	}
	return left, now, ok
}

// allowSlow decides a request that the lease does not cover.
func (b *bucket) allowSlow(ctx context.Context, n int64) (Decision, error) {
	v, now := b.view.Load(), b.l.now()
	b.recordRequest(now)
	permErr := b.rounds.permanentError()
	switch {
	case b.l.ctx.Err() != nil:
		return Decision{}, b.l.errClosed()
	case permErr != nil:
		return Decision{}, permErr
	case v.known && n > v.config.Limit() && now-v.seenAt < int64(maintenanceInterval):
		d := v.decision(false, b.tokens.free.Load(), now)
		d.RetryAfter = Never
		if b.shadow() {
			b.countDenied(n)
		}
		return d, nil
	}
	unreachable, refuses := b.rounds.unreachable(now) || b.rounds.joinOutage(), b.refusesLocally(n, now)
	// A round may have added tokens and then started a hold-off since the call missed the lease, so check the lease last.
	if left, now, ok := b.spend(n); ok {
		return b.view.Load().decision(true, left, now), nil
	}
	b.usage.recordMiss(n)
	switch {
	case unreachable:
		if b.l.now() >= b.rounds.next.Load() {
			b.rounds.start() // probe the store without blocking the caller
		}
		return b.decideDegraded(n), nil
	case refuses:
		return b.refuse(n), nil
	}
	return b.awaitDecision(ctx, n)
}

// refusesLocally reports whether a call for n tokens is refused without contacting the store, because the store has
// just run short for this process or for its waiters, which take priority.
func (b *bucket) refusesLocally(n, now int64) bool {
	if b.tokens.hasWaiters.Load() && now < b.rounds.next.Load() {
		return true
	}
	// A local refusal assumes that the store's tokens are gone, which would overstate the wait of a large request.
	v := b.view.Load()
	return now < b.rounds.holdOffUntil.Load() && (v.free == 0 || v.config.Rate.durationFor(n) <= v.config.leaseTTL())
}

// refuse refuses a call without contacting the store.
func (b *bucket) refuse(n int64) Decision {
	b.countDenied(n)
	v, now := b.view.Load(), b.l.now()
	d := v.decision(false, b.tokens.free.Load(), now)
	d.RetryAfter = b.l.briefTimeout()
	if v.known {
		d.RetryAfter = v.retryAfter(n, now)
	}
	return d
}

// Wait is shorthand for [Limiter.WaitN] with one token.
func (l *Limiter) Wait(ctx context.Context, key string) (Decision, error) {
	return l.WaitN(ctx, key, 1)
}

// WaitN blocks until n tokens are available in a key's budget, and takes them. Within a process, waiters are
// served in FIFO order and before calls to AllowN. While the backend is unreachable, [Options.OnUnavailable]
// applies; with [FailClosed], WaitN keeps waiting. With [Config.Shadow], it behaves like AllowN.
//
// WaitN returns the same errors as [Limiter.AllowN]. It also returns [ErrTooMany] if n exceeds
// [Config.Limit], including when the limit is lowered during the wait. If ctx is done first, no tokens are
// taken, and the error also matches [recipes.ErrUnavailable] if the backend was unreachable.
func (l *Limiter) WaitN(ctx context.Context, key string, n int64) (Decision, error) {
	r, err := l.ReserveN(ctx, key, n)
	if err != nil {
		return Decision{}, err
	}
	return r.waitOrCancel(ctx)
}

// Reserve is shorthand for [Limiter.ReserveN] with one token.
func (l *Limiter) Reserve(ctx context.Context, key string) (*Reservation, error) {
	return l.ReserveN(ctx, key, 1)
}

// ReserveN reserves n tokens, which are granted in FIFO order as soon as they are available. The caller then
// calls [Reservation.Wait] to spend them or [Reservation.Cancel] to return them, and can select on
// [Reservation.Ready] in the meantime. ReserveN returns the same errors as [Limiter.WaitN]. A
// [recipes.Trace] receives the decision when Wait or Cancel settles the reservation.
func (l *Limiter) ReserveN(ctx context.Context, key string, n int64) (*Reservation, error) {
	if l.trace == nil {
		return l.reserve(ctx, key, n)
	}
	start := time.Now()
	r, err := l.reserve(ctx, key, n)
	if err != nil {
		l.trace.report(ctx, key, n, time.Since(start), Decision{}, err)
		return nil, err
	}
	r.trace = new(func(d Decision, err error) {
		l.trace.report(ctx, key, n, r.waited(start), d, err)
	})
	return r, nil
}

func (l *Limiter) reserve(ctx context.Context, key string, n int64) (*Reservation, error) {
	if n < 1 {
		return nil, invalid("n", fmt.Sprintf("is %d; must be at least 1", n))
	}
	for {
		b, err := l.bucket(key)
		if err != nil {
			return nil, err
		}
		r, err := b.reserve(ctx, n)
		if !errors.Is(err, errEvicted) {
			return r, err
		}
	}
}

// reserve queues a reservation for n tokens, and grants it immediately if the lease covers it.
func (b *bucket) reserve(ctx context.Context, n int64) (*Reservation, error) {
	down := b.rounds.joinOutage()
	if v := b.view.Load(); !down && (!v.known || n > v.config.Limit()) {
		if err := b.loadLimit(ctx); err != nil && !b.shadowAdmits(ctx, err) {
			return nil, err
		}
	}
	if b.shadow() {
		if r, err := b.reserveInShadow(ctx, n); r != nil || err != nil {
			return r, err
		}
	}
	if v := b.view.Load(); v.known && n > v.config.Limit() {
		return nil, b.errTooMany(v)
	}
	r := &Reservation{b: b, n: n, ready: make(chan struct{})}
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.closed {
		return nil, b.errClosed()
	}
	now := b.l.now()
	b.recordRequest(now)
	b.tokens.expire(now)
	if err := b.rounds.permanentError(); err != nil && (len(b.waiters) > 0 || b.tokens.free.Load() < n) {
		return nil, err
	}
	b.waiters = append(b.waiters, r)
	b.serveWaiters()
	if !r.granted {
		b.usage.recordMiss(n)
	}
	b.rounds.schedule()
	if b.rounds.renewalDue(b.tokens.free.Load(), b.l.now()) {
		b.rounds.startLocked()
	}
	return r, nil
}

// loadLimit reads the stored configuration, waiting no longer than Options.Timeout.
func (b *bucket) loadLimit(ctx context.Context) error {
	if err := b.rounds.permanentError(); err != nil {
		return err
	}
	b.recordRequest(b.l.now())
	r := b.rounds.start()
	select {
	case <-r.done:
		if !isTemporary(r.err) {
			return r.err
		}
	case <-time.After(b.l.opts.Timeout):
	case <-ctx.Done():
		return fmt.Errorf("limiter %q: %w", b.name, context.Cause(ctx))
	}
	return nil
}

func (b *bucket) errTooMany(v *view) error {
	return fmt.Errorf("limiter %q: %w", b.name, tooMany(v.config.Limit()))
}
