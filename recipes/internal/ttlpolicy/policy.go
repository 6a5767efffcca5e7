// Package ttlpolicy chooses a client's adaptive TTL. Safety does not depend on the choice, only on how package recipes
// applies it.
package ttlpolicy

import (
	"context"
	"sync"
	"time"

	"github.com/lockctl/lockctl/internal/concurrency/retry"
)

const (
	// A delay raises the TTL to delayFactor times its length. A hold survives an outage of half the TTL, so it then
	// survives a delay that is four times as long.
	delayFactor = 8
	// The TTL shrinks by one second for every calmFactor seconds.
	calmFactor = 10
	// The stall monitor's interval is the shortest TTL divided by stallCheckDivisor.
	stallCheckDivisor = 32
)

// A Policy computes the target TTL from the delays that a client has recently suffered. It is safe for concurrent use.
type Policy struct {
	shortest, longest time.Duration

	mu        sync.Mutex
	peak      time.Duration // the target at peakAt
	peakAt    time.Time
	nextCheck time.Time // when the stall monitor should next run
}

// New returns a policy whose target starts at shortest. The caller must start Monitor right away, because any time
// without it counts as a stall.
func New(shortest, longest time.Duration) *Policy {
	now := time.Now()
	return &Policy{shortest: shortest, longest: longest, peakAt: now, nextCheck: now}
}

// Monitor detects pauses of the process by how late it wakes up, even while the client has nothing to renew. It also
// reports each change of the target, starting with one from 0. It returns when ctx is done.
func (p *Policy) Monitor(ctx context.Context, changed func(from, to time.Duration)) {
	interval := max(p.shortest/stallCheckDivisor, time.Millisecond)
	for reported := time.Duration(0); ctx.Err() == nil; retry.Sleep(ctx, interval) {
		target := p.Target()
		p.mu.Lock()
		p.nextCheck = time.Now().Add(interval)
		p.mu.Unlock()
		if target != reported {
			changed(reported, target)
			reported = target
		}
	}
}

// Target returns the TTL to request now.
func (p *Policy) Target() time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()
	now := time.Now()
	p.observeLocked(now, now.Sub(p.nextCheck)) // after a stall, the caller may run before the monitor
	return p.step(p.decayedLocked(now))
}

// SetTarget sets the target to ttl, rounded up to a step. The target then keeps adapting.
func (p *Policy) SetTarget(ttl time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.peak, p.peakAt = p.step(ttl), time.Now()
}

// Observe records that a request or a renewal was late by the given time. It does nothing if p is nil.
func (p *Policy) Observe(delay time.Duration) {
	if p == nil {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.observeLocked(time.Now(), delay)
}

func (p *Policy) observeLocked(now time.Time, delay time.Duration) {
	if needed := p.step(delayFactor * min(delay, p.longest)); needed > p.decayedLocked(now) {
		p.peak, p.peakAt = needed, now
	}
}

func (p *Policy) decayedLocked(now time.Time) time.Duration {
	return p.peak - now.Sub(p.peakAt)/calmFactor
}

// step rounds ttl up to the shortest TTL times 1, 2, 3, 4, 6, 8, 12 and so on, but at most to the longest. There are few
// steps because each change can cost a new session, or a write per hold.
func (p *Policy) step(ttl time.Duration) time.Duration {
	ttl = min(ttl, p.longest)
	step := p.shortest
	for step < ttl {
		if between := step + step/2; step > p.shortest && between >= ttl {
			return min(between, p.longest)
		}
		step *= 2
	}
	return min(step, p.longest)
}
