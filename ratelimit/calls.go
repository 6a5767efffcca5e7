package ratelimit

import (
	"context"
	"fmt"
	"slices"
	"time"
)

// A call is an Allow request that waits for a round. Concurrent calls share one commit.
type call struct {
	n        int64
	done     chan struct{} // closed when the fields below are set
	decision Decision
	err      error
}

func newCall(n int64) *call { return &call{n: n, done: make(chan struct{})} }

func (c *call) finish(d Decision, err error) {
	c.decision, c.err = d, err
	close(c.done)
}

// awaitDecision queues a call for n tokens and waits for a round to decide it.
func (b *bucket) awaitDecision(ctx context.Context, n int64) (Decision, error) {
	c := newCall(n)
	b.mu.Lock()
	if b.closed {
		defer b.mu.Unlock()
		return Decision{}, b.errClosed()
	}
	b.calls = append(b.calls, c)
	if b.rounds.running.Load() == nil {
		b.serveCalls()
		if len(b.calls) > 0 { // a round may have finished since the caller checked
			b.rounds.startLocked()
		}
	}
	b.mu.Unlock()

	switch {
	case b.awaitCall(ctx, c) || !b.removeCall(c):
		return c.decision, c.err
	case ctx.Err() != nil: // a commit in flight may still spend its tokens
		return Decision{}, fmt.Errorf("limiter %q: %w", b.name, context.Cause(ctx))
	}
	return b.decideDegraded(n), nil
}

// awaitCall waits until c is decided. It returns false if ctx is done first, or the caller can wait no longer for a silent store.
func (b *bucket) awaitCall(ctx context.Context, c *call) bool {
	l := b.l
	var timeout, hurry <-chan time.Time
	if b.rounds.storeDown.Load() { // the round's grace period may exceed Options.Timeout
		timeout = time.After(l.opts.Timeout)
	}
	if deadline, ok := ctx.Deadline(); ok && time.Until(deadline)/2 < l.opts.Timeout { // an admitted request needs time too
		hurry = time.After(max(time.Until(deadline)/2, l.briefTimeout()))
	}
	for {
		var established <-chan time.Time
		s, silenced := l.contact.watch()
		if s != nil {
			established = time.After(l.opts.Timeout - time.Since(s.since))
		}
		select {
		case <-c.done:
			return true
		case <-silenced:
		case <-established:
			if b.rounds.joinOutage() {
				return false
			}
		case <-hurry:
			if !l.contact.repliedWithin(l.briefTimeout()) {
				return false
			}
			hurry = time.After(l.briefTimeout())
		case <-timeout:
			return false
		case <-ctx.Done():
			return false
		}
	}
}

// removeCall removes a pending call. It reports false if the call has already been decided.
func (b *bucket) removeCall(c *call) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	i := slices.Index(b.calls, c)
	if i >= 0 {
		b.calls = slices.Delete(b.calls, i, i+1)
	}
	return i >= 0
}

// serveCalls decides the calls that need no round, from the lease or with a local refusal. b.mu must be held, and no
// round may be running.
func (b *bucket) serveCalls() {
	b.calls = slices.DeleteFunc(b.calls, func(c *call) bool {
		left, now, ok := b.tokens.spend(c.n, b.l.start)
		switch {
		case ok:
			c.finish(b.view.Load().decision(true, left, now), nil)
		case b.refusesLocally(c.n, now):
			c.finish(b.refuse(c.n), nil)
		default:
			return false
		}
		return true
	})
}

// pending returns the waiting calls, and the tokens that the first waiter and all waiters need.
func (b *bucket) pending() (calls []*call, first, all int64) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for i, r := range b.waiters {
		if i == 0 {
			first = r.n
		}
		all += r.n
	}
	return slices.Clone(b.calls), first, all
}

// deliver passes an attempt's decisions to those of its calls that are still waiting.
func (b *bucket) deliver(a *attempt) {
	if len(a.calls) == 0 {
		return
	}
	admitted := make(map[*call]bool, len(a.calls))
	for i, c := range a.calls {
		admitted[c] = a.grant.calls[i]
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	v, now := b.view.Load(), b.l.now()
	b.calls = slices.DeleteFunc(b.calls, func(c *call) bool {
		ok, decided := admitted[c]
		if !decided {
			return false
		}
		d := v.decision(ok, b.tokens.free.Load(), now)
		if !ok {
			d.RetryAfter = max(a.record.timeUntilFree(c.n), time.Millisecond)
			if len(a.record.Procs) > 0 {
				d.RetryAfter = min(v.retryAfter(c.n, now), v.afterLeases(c.n, d.RetryAfter))
			}
		}
		c.finish(d, nil)
		return true
	})
}
