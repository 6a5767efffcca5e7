package ratelimit

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync/atomic"
	"time"
)

// rounds schedules a bucket's requests to the store. There is one round at a time, shared by all callers. If callers
// still wait when it ends, the next one is scheduled.
type rounds struct {
	b       *bucket
	running atomic.Pointer[round] // nil between rounds; written with the bucket's mutex
	next    atomic.Int64          // the earliest moment to ask for waiters or for the lease
	holdOff atomic.Int64          // the moment until which calls are refused locally
	low     atomic.Int64          // with fewer leased tokens left, the lease is renewed
	away    atomic.Bool           // the last round did not reach the store
	failed  atomic.Pointer[error] // the last round's error, if decisions return it

	// Guarded by the bucket's mutex.
	task     task  // of the next round
	reportAt int64 // the moment by which a round should report spent tokens; 0 for none
	timer    *time.Timer
	pause    time.Duration // the backoff after a failed round
	grace    time.Duration // added to Options.Timeout while the store is unreachable
	absent   error         // why the store is unreachable
}

// A round is one update of the record, including its retries.
type round struct {
	task task
	done chan struct{} // closed when err is set
	err  error
}

// A task is what a round does. A larger value takes precedence.
type task int

const (
	takeTokens   task = iota
	refit             // takeTokens, but shrink the lease to fit a new configuration
	giveBack          // return the lease
	removeRecord      // if it is equivalent to a new one
)

const (
	// mostGrace bounds how much longer than Options.Timeout a round may wait for a slow store.
	mostGrace = time.Second
	// mostPause is the longest backoff after failed rounds.
	mostPause = time.Second
	// decayStep is how often waiters are served under the Decay policy.
	decayStep = 20 * time.Millisecond
)

// unreachable reports whether the store has failed recently. An old failure proves nothing: a quiet key has had no round
// since.
func (r *rounds) unreachable(now int64) bool {
	return r.away.Load() && (now < r.next.Load()+int64(mostPause) || r.running.Load() != nil)
}

// due reports whether to ask for more tokens, with so many left.
func (r *rounds) due(left, now int64) bool {
	return left < r.low.Load() && now >= r.next.Load() && r.running.Load() == nil
}

// begin starts a round, or returns the one in progress.
func (r *rounds) begin() *round {
	r.b.mu.Lock()
	defer r.b.mu.Unlock()
	return r.beginLocked()
}

func (r *rounds) beginLocked() *round {
	if running := r.running.Load(); running != nil {
		return running
	}
	next := &round{task: r.task, done: make(chan struct{})}
	timeout := r.b.l.opts.Timeout + r.grace
	if r.b.ended || !r.b.l.run(func() { r.run(next, timeout) }) {
		next.err = r.b.errEnded()
		close(next.done)
		return next
	}
	r.running.Store(next)
	r.reportAt = 0
	return next
}

// run carries out a round, and has what waits go on.
func (r *rounds) run(now *round, timeout time.Duration) {
	b := r.b
	now.err = b.syncer.round(b.l.ctx, now.task, timeout)

	b.mu.Lock()
	defer b.mu.Unlock()
	defer close(now.done) // who has waited sees all that follows
	r.running.Store(nil)
	switch {
	case now.err == nil:
		if r.task == now.task {
			r.task = takeTokens
		}
		r.away.Store(false)
		r.failed.Store(nil)
		r.pause, r.grace = 0, 0
		b.local = localRate{}
		if b.holds() { // a lease in use is renewed earlier
			r.reportWithin(b.view.Load().config.period() * 3 / 2)
		}
	case b.l.ctx.Err() == nil:
		r.fail(now.err)
	}
	b.serve()
	b.serveCalls()
	r.schedule()
}

// fail notes how a round has failed, and answers those who don't wait for another. Called with the
// mutex.
func (r *rounds) fail(err error) {
	b := r.b
	calls := b.calls
	b.calls = nil
	switch {
	case !temporary(err):
		r.away.Store(false)
		r.failed.Store(&err)
		for _, c := range calls {
			c.finish(Decision{}, err)
		}
		for _, w := range b.line {
			w.finish(err)
		}
		b.line = nil
	case contended(err):
		r.failed.Store(nil)
		for _, c := range calls { // others kept writing, so the service is there
			c.finish(b.refuse(c.n), nil)
		}
	default:
		r.failed.Store(nil)
		r.absent = err
		r.away.Store(true)
		for _, c := range calls {
			c.finish(b.decideAloneLocked(c.n), nil)
		}
		// Nobody who must have an answer waits for a round any more: those to come may take the
		// time that a slow service needs.
		r.grace = min(2*r.grace+b.l.opts.Timeout, mostGrace)
	}
	r.pause = min(max(2*r.pause, b.l.opts.Timeout), mostPause)
	r.next.Store(b.l.now() + int64(jitter(r.pause)))
}

// jitter returns d, give or take a fifth.
func jitter(d time.Duration) time.Duration {
	return d - d/5 + time.Duration(float64(d)*2/5*rand.Float64())
}

// unfinished is the error of a call that has waited until its context ended. It tells if the service
// was away.
func (r *rounds) unfinished(ctx context.Context, what string) error {
	r.b.mu.Lock()
	defer r.b.mu.Unlock()
	err := fmt.Errorf("limiter %q: %s: %w", r.b.name, what, context.Cause(ctx))
	if r.away.Load() {
		return fmt.Errorf("%w; %s", err, r.absent.Error()) // as text: its timeout is not the caller's
	}
	return err
}

// lasting is the error that the last round has ended with, until the next may begin; nil if it
// was none, or a temporary one.
func (r *rounds) lasting() error {
	if err := r.failed.Load(); err != nil && r.b.l.now() < r.next.Load() {
		return *err
	}
	return nil
}

// schedule has the next round begin by itself if somebody waits for it, now or when it is time.
// Called with the mutex.
func (r *rounds) schedule() {
	b, away := r.b, r.away.Load()
	if b.ended || r.running.Load() != nil {
		return
	}
	wait := time.Duration(r.next.Load() - b.l.now())
	switch {
	case len(b.line)+len(b.calls) == 0 && r.task == takeTokens:
		if r.reportAt == 0 || away {
			return
		}
		wait = time.Duration(r.reportAt - b.l.now())
	case away && b.l.opts.OnUnavailable == Decay:
		wait = min(wait, decayStep)
	case !away && r.failed.Load() == nil && (len(b.calls) > 0 || r.task != takeTokens):
		wait = 0
	}
	switch {
	case wait <= 0:
		r.beginLocked()
	case r.timer == nil:
		r.timer = time.AfterFunc(wait, r.wake)
	default:
		r.timer.Reset(wait)
	}
}

// reportWithin schedules a round, unless one starts by then anyway. Leased tokens block the refill until they are
// reported or returned. It is called with the mutex.
func (r *rounds) reportWithin(d time.Duration) {
	if at := r.b.l.now() + int64(d); r.reportAt == 0 || at < r.reportAt {
		r.reportAt = at
	}
}

// wake is the timer's.
func (r *rounds) wake() {
	r.b.mu.Lock()
	defer r.b.mu.Unlock()
	r.b.serve() // with Decay there may be enough, though it is too early to ask
	r.schedule()
}

// do has the next round do a task.
func (r *rounds) do(t task) {
	r.b.mu.Lock()
	defer r.b.mu.Unlock()
	r.task = max(r.task, t)
	r.beginLocked() // if one is under way, schedule sees to it
}

// stop has none begin by itself any more. Called with the mutex.
func (r *rounds) stop() {
	if r.timer != nil {
		r.timer.Stop()
	}
}
