package ratelimit

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"
)

// A bucket is one key's budget, as this process uses it. Allow does the first of these that applies:
//
//  1. Spend a leased token. This is one atomic operation, and all that most calls on a busy key do. When few tokens are
//     left, a round renews the lease in the background.
//  2. Refuse locally, if the store has just run short of tokens (grant.go).
//  3. Have the store decide (calls.go).
//
// Wait queues instead, and rounds repeat until there are enough tokens (reservation.go). While the store is
// unreachable, Options.OnUnavailable decides (unavailable.go).
type bucket struct {
	l    *Limiter
	key  string
	name string // of the key's register

	tokens      tokens               // leased by this process
	usage       usage                // sizes the lease
	view        atomic.Pointer[view] // of the record
	rounds      rounds               // schedules requests to the store
	syncer      syncer               // makes them
	asked       atomic.Int64         // the moment of the last request that the lease did not cover
	denied      atomic.Int64         // tokens refused since the last write
	admitted    atomic.Int64         // tokens admitted without the store since the last write
	refused     atomic.Int64         // tokens refused and not yet published; see refused.go
	prunedAfter atomic.Int64         // the record needs no pruning unless the key is used at this moment or later

	mu    sync.Mutex
	ended bool
	line  []*Reservation // waiters, in order
	calls []*call        // Allow calls that wait for a round
	local localRate      // for while the store is unreachable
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
// not a rate limiter. It can also return [ErrUnset], [recipes.ErrDenied] or [recipes.ErrClosed]. If it returns
// the context's error, the tokens may have been spent. An unreachable backend is not an error; see
// [Options.OnUnavailable] and [Decision.Degraded].
func (l *Limiter) AllowN(ctx context.Context, key string, n int64) (d Decision, err error) {
	if l.trace != nil {
		begun := time.Now()
		defer func() { l.trace.tell(ctx, key, n, time.Since(begun), d, err) }()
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
		if d, err := b.ask(ctx, n); !errors.Is(err, errForgotten) {
			if err == nil && !d.OK {
				b.refused.Add(n)
			}
			return d, err
		}
	}
}

// spend spends leased tokens, and renews the lease before they run out.
func (b *bucket) spend(n int64) (left, now int64, ok bool) {
	left, now, ok = b.tokens.spend(n, b.l.start)
	if ok && b.rounds.due(left, now) {
		b.rounds.begin()
	}
	return left, now, ok
}

// ask decides a request that the lease does not cover.
func (b *bucket) ask(ctx context.Context, n int64) (Decision, error) {
	v, now := b.view.Load(), b.l.now()
	b.asked.Store(now)
	lasting := b.rounds.lasting()
	switch {
	case b.l.ctx.Err() != nil:
		return Decision{}, b.l.errClosed()
	case lasting != nil:
		return Decision{}, lasting
	case v.known && n > v.config.Limit() && now-v.seen < int64(tendEvery):
		d := v.decision(false, b.tokens.free.Load(), now)
		d.RetryAfter = Never
		return d, nil
	}
	b.usage.miss(n)
	switch {
	case b.rounds.unreachable(now):
		if now >= b.rounds.next.Load() {
			b.rounds.begin() // a probe, for which no caller waits
		}
		return b.decideAlone(n), nil
	case b.holdsOff(n, now):
		return b.refuse(n), nil
	}
	return b.decide(ctx, n)
}

// holdsOff reports whether calls are refused locally: the store has just run short for this process or for its waiters,
// who come first.
func (b *bucket) holdsOff(n, now int64) bool {
	if b.tokens.inLine.Load() && now < b.rounds.next.Load() {
		return true
	}
	// A local refusal assumes that the store's tokens are gone, which would overstate the wait of a large request.
	v := b.view.Load()
	return now < b.rounds.holdOff.Load() && (v.free == 0 || v.config.Rate.lasts(n) <= v.config.lease())
}

// refuse refuses a call without asking the store.
func (b *bucket) refuse(n int64) Decision {
	b.denied.Add(n)
	v, now := b.view.Load(), b.l.now()
	d := v.decision(false, b.tokens.free.Load(), now)
	d.RetryAfter = b.l.opts.Timeout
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
// applies; with [FailClosed], WaitN keeps waiting.
//
// WaitN returns the same errors as [Limiter.AllowN]. It also returns [ErrTooMany] if n exceeds
// [Config.Limit], including when the limit is lowered during the wait. If ctx is done first, no tokens are
// taken, and the error mentions whether the backend was unreachable.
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
	begun := time.Now()
	r, err := l.reserve(ctx, key, n)
	if err != nil {
		l.trace.tell(ctx, key, n, time.Since(begun), Decision{}, err)
		return nil, err
	}
	r.settle = new(func(d Decision, err error) {
		l.trace.tell(ctx, key, n, r.waited(begun), d, err)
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
		if !errors.Is(err, errForgotten) {
			return r, err
		}
	}
}

// reserve takes tokens that are here, or has the caller wait in line for some.
func (b *bucket) reserve(ctx context.Context, n int64) (*Reservation, error) {
	if v := b.view.Load(); !v.known || n > v.config.Limit() {
		if err := b.learnLimit(ctx); err != nil {
			return nil, err
		}
	}
	if v := b.view.Load(); v.known && n > v.config.Limit() {
		return nil, b.errTooMany(v)
	}
	r := &Reservation{b: b, n: n, ready: make(chan struct{})}
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.ended {
		return nil, b.errEnded()
	}
	now := b.l.now()
	b.asked.Store(now)
	b.tokens.expire(now)
	if err := b.rounds.lasting(); err != nil && (len(b.line) > 0 || b.tokens.free.Load() < n) {
		return nil, err
	}
	b.line = append(b.line, r)
	if b.serve(); !r.granted {
		b.usage.miss(n)
	}
	b.rounds.schedule()
	if b.rounds.due(b.tokens.free.Load(), b.l.now()) {
		b.rounds.beginLocked()
	}
	b.l.tendToIt()
	return r, nil
}

// learnLimit reads the stored configuration, waiting no longer than Options.Timeout.
func (b *bucket) learnLimit(ctx context.Context) error {
	if err := b.rounds.lasting(); err != nil {
		return err
	}
	b.asked.Store(b.l.now())
	b.l.tendToIt()
	r := b.rounds.begin()
	select {
	case <-r.done:
		if !temporary(r.err) {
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
