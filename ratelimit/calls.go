package ratelimit

import (
	"context"
	"fmt"
	"slices"
	"time"
)

// A call is an Allow that waits for a round. All calls that wait at the same time share one commit.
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

// decide has the store decide a call.
func (b *bucket) decide(ctx context.Context, n int64) (Decision, error) {
	c := newCall(n)
	b.mu.Lock()
	if b.ended {
		defer b.mu.Unlock()
		return Decision{}, b.errEnded()
	}
	b.calls = append(b.calls, c)
	if b.rounds.running.Load() == nil {
		if b.serveCalls(); len(b.calls) > 0 { // a round may have ended since the caller looked
			b.rounds.beginLocked()
		}
	}
	b.mu.Unlock()
	b.l.tendToIt()

	var timeout <-chan time.Time
	if b.rounds.away.Load() { // the round may take longer than a decision waits
		timeout = time.After(b.l.opts.Timeout)
	}
	select {
	case <-c.done:
	case <-timeout:
		if b.withdraw(c) {
			return b.decideAlone(n), nil
		}
	case <-ctx.Done():
		if b.withdraw(c) { // a commit in flight may still spend its tokens
			return Decision{}, fmt.Errorf("limiter %q: %w", b.name, context.Cause(ctx))
		}
	}
	return c.decision, c.err
}

// withdraw removes a call, and reports false if it has been answered.
func (b *bucket) withdraw(c *call) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	i := slices.Index(b.calls, c)
	if i >= 0 {
		b.calls = slices.Delete(b.calls, i, i+1)
	}
	return i >= 0
}

// serveCalls answers the calls that need no round, from the lease or with a local refusal. It is called with the mutex,
// between rounds.
func (b *bucket) serveCalls() {
	b.calls = slices.DeleteFunc(b.calls, func(c *call) bool {
		left, now, ok := b.tokens.spend(c.n, b.l.start)
		switch {
		case ok:
			c.finish(b.view.Load().decision(true, left, now), nil)
		case b.holdsOff(c.n, now):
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
	for i, r := range b.line {
		if i == 0 {
			first = r.n
		}
		all += r.n
	}
	return slices.Clone(b.calls), first, all
}

// answer passes an attempt's decisions to those of its calls that still wait.
func (b *bucket) answer(a *attempt) {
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
			d.RetryAfter = max(a.record.comes(c.n), time.Millisecond)
			if len(a.record.Procs) > 0 {
				d.RetryAfter = min(v.retryAfter(c.n, now), v.afterLeases(c.n, d.RetryAfter))
			}
		}
		c.finish(d, nil)
		return true
	})
}
