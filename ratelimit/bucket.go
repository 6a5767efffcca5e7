package ratelimit

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"
)

// A bucket is the budget of a key, as this process uses it. Allow does the first of these that it
// can:
//
//  1. Spend a token that this process has: one atomic operation, and all that most calls do. If
//     few are left, the service is asked for more meanwhile.
//  2. Ask the service for more, and wait for the answer. If it was asked lately, it is too early.
//  3. Refuse.
//
// Wait stands in line instead, and the service is asked again until there are enough tokens. In
// mode Exact the service is asked for each decision (exact.go). While it can't be reached,
// Options.OnUnavailable decides (unavailable.go).
type bucket struct {
	l    *Limiter
	key  string
	name string // of the limiter that the key is

	tokens   tokens               // what this process has
	view     atomic.Pointer[view] // what it knows of the rest
	rounds   rounds               // when the service is asked
	syncer   syncer               // what it is asked
	asked    atomic.Int64         // moment when some were asked for last that were not here
	denied   atomic.Int64         // tokens, since the last report
	admitted atomic.Int64         // tokens without the service, since the last report
	refused  atomic.Int64         // tokens, since that was noted; see refused.go

	mu     sync.Mutex
	ended  bool
	line   []*Reservation // who waits for tokens, in order
	calls  []*call        // decisions that wait for a commit, in mode Exact
	local  localRate      // for while the service is away
	pruned bool           // the record was removed, or is not to be, since the last use
}

// Allow is AllowN for one token.
func (l *Limiter) Allow(ctx context.Context, key string) (Decision, error) {
	return l.AllowN(ctx, key, 1)
}

// AllowN takes n tokens of a key's budget if they are there. Whether they are is in the
// decision, whose zero value refuses; Decision.Err makes an error of it. It asks the store, for
// at most Options.Timeout, when the tokens of this process are spent and there may be more; in
// mode Exact always. In mode Leased it may refuse although tokens are there: they are another
// process's, or this one has asked within the last period.
//
// It returns ErrInvalid if n is less than 1, ErrUnset, recipes.ErrDenied, recipes.ErrClosed,
// recipes.ErrConflict if what is stored is not a limiter's, or the context's error, with which
// in mode Exact the tokens may be spent. That the store can't be reached is not an error: see
// Options.OnUnavailable and Decision.Degraded.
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
			return Decision{}, invalid("n", fmt.Sprintf("is %d, less than 1", n))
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

// spend spends tokens that are here, and has the service asked for more before the last are gone.
func (b *bucket) spend(n int64) (left, now int64, ok bool) {
	left, now, ok = b.tokens.spend(n, b.l.start)
	if ok && b.rounds.due(left, now) {
		b.rounds.begin(0)
	}
	return left, now, ok
}

// ask is for a decision for which not enough tokens are here: it asks the service for more if
// that may help.
func (b *bucket) ask(ctx context.Context, n int64) (Decision, error) {
	for try := 0; ; try++ {
		v, now := b.view.Load(), b.l.now()
		b.asked.Store(now)
		early := now < b.rounds.next.Load()
		lasting := b.rounds.lasting()
		switch {
		case b.l.ctx.Err() != nil:
			return Decision{}, b.l.errClosed()
		case lasting != nil:
			return Decision{}, lasting
		case v.known && n > v.config.Limit() && now-v.seen < int64(tendEvery): // there are never so many
			d := v.decision(false, b.tokens.free.Load(), now)
			d.RetryAfter = Never
			return d, nil
		case b.rounds.away.Load():
			if !early {
				b.rounds.begin(n) // nobody waits for that
			}
			return b.decideAlone(n), nil
		case v.known && v.config.Mode == Exact:
			if d, err := b.decide(ctx, n); !errors.Is(err, errLeased) {
				return d, err
			}
			continue
		case v.known && (early || try > 1):
			return b.refuse(n), nil
		}
		b.l.tendToIt()
		if err := b.wait(ctx, b.rounds.begin(n), nil); err != nil {
			return Decision{}, err
		}
		if left, now, ok := b.spend(n); ok {
			return b.view.Load().decision(true, left, now), nil
		}
	}
}

// wait waits for a round, or until it has waited enough. It returns the context's error, and that
// of the round if it lasts.
func (b *bucket) wait(ctx context.Context, r *round, enough <-chan time.Time) error {
	select {
	case <-r.done:
	case <-enough:
		return nil
	case <-ctx.Done():
		return fmt.Errorf("limiter %q: %w", b.name, context.Cause(ctx))
	}
	if r.err != nil && !temporary(r.err) {
		return r.err
	}
	return nil
}

// refuse is the decision when there are not enough tokens.
func (b *bucket) refuse(n int64) Decision {
	b.denied.Add(n)
	v, now := b.view.Load(), b.l.now()
	d := v.decision(false, b.tokens.free.Load(), now)
	d.RetryAfter = max(v.comes(n-d.Remaining, now), time.Duration(b.rounds.next.Load()-now), time.Millisecond)
	return d
}

// Wait is WaitN for one token.
func (l *Limiter) Wait(ctx context.Context, key string) (Decision, error) {
	return l.WaitN(ctx, key, 1)
}

// WaitN waits until n tokens are there and takes them. Who waits in one process is served in
// order, and before calls to AllowN. While the store can't be reached, Options.OnUnavailable
// decides; FailClosed waits. Errors are those of AllowN, and ErrTooMany if n is more than can
// be there at once, also when that becomes so while it waits; when the context ends nothing is
// taken, and the error says so if the store could not be reached.
func (l *Limiter) WaitN(ctx context.Context, key string, n int64) (Decision, error) {
	r, err := l.ReserveN(ctx, key, n)
	if err != nil {
		return Decision{}, err
	}
	return r.waitOrCancel(ctx)
}

// Reserve is ReserveN for one token.
func (l *Limiter) Reserve(ctx context.Context, key string) (*Reservation, error) {
	return l.ReserveN(ctx, key, 1)
}

// ReserveN takes n tokens, now or as soon as they are there, in order. The caller then
// calls Wait, or waits for Ready; or Cancel. Errors are those of WaitN. A recipes.Trace hears of the
// decision when Wait or Cancel has settled it.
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
		return nil, invalid("n", fmt.Sprintf("is %d, less than 1", n))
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
	if v := b.view.Load(); !v.known || n > v.config.Limit() { // find out what the limit is, but not for long
		if err := b.rounds.lasting(); err != nil {
			return nil, err
		}
		b.l.tendToIt()
		if err := b.wait(ctx, b.rounds.begin(n), time.After(b.l.opts.Timeout)); err != nil {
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
	b.serve()
	b.rounds.schedule()
	if b.rounds.due(b.tokens.free.Load(), b.l.now()) {
		b.rounds.beginLocked(0)
	}
	b.l.tendToIt()
	return r, nil
}

func (b *bucket) errTooMany(v *view) error {
	return fmt.Errorf("limiter %q: %w", b.name, tooMany(v.config.Limit()))
}
