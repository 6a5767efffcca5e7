package recipes

import (
	"sync"
	"time"

	"github.com/lockctl/lockctl/internal/concurrency/retry"
)

// This file chooses a client's adaptive TTL. Safety does not depend on the choice; session_ttl.go applies it.

const (
	// A delay raises the TTL to delayFactor times its length. A hold survives an outage of half the TTL, so it then
	// survives a delay that is four times as long.
	delayFactor = 4 * outageDivisor
	// The TTL shrinks by one second for every calmFactor seconds.
	calmFactor = 10
	// The stall monitor's interval is the shortest TTL divided by stallCheckDivisor.
	stallCheckDivisor = 32
	// longestAdaptiveTTL is the longest TTL that every driver.VariableTTL supports.
	longestAdaptiveTTL = 30 * 24 * time.Hour
)

// A ttlPolicy computes the target TTL from the delays that a client has recently suffered.
type ttlPolicy struct {
	shortest, longest time.Duration

	mu        sync.Mutex
	peak      time.Duration // the target at peakAt
	peakAt    time.Time
	nextCheck time.Time // when the stall monitor should next run
}

// adaptTTL makes the client's TTL adaptive, if the range has more than one value. The client must not be in use yet.
func (c *Client) adaptTTL(shortest, longest time.Duration) {
	if longest <= shortest {
		return
	}
	now, engine := time.Now(), c.Engine()
	c.ttlPolicy = &ttlPolicy{shortest: shortest, longest: longest, peakAt: now, nextCheck: now}
	c.wg.Go(func() { c.monitorStalls(engine) })
}

// monitorStalls detects pauses of the process by how late it wakes up, even while the client has nothing to renew. It
// also reports changes of the target. It exits when the client is closed.
func (c *Client) monitorStalls(engine string) {
	p := c.ttlPolicy
	interval := max(p.shortest/stallCheckDivisor, time.Millisecond)
	for reported := time.Duration(0); c.ctx.Err() == nil; retry.Sleep(c.ctx, interval) {
		target := p.target()
		p.mu.Lock()
		p.nextCheck = time.Now().Add(interval)
		p.mu.Unlock()
		if target != reported {
			c.opts.Trace.ttlChanged(engine, reported, target)
			reported = target
		}
	}
}

// target returns the TTL to request now.
func (p *ttlPolicy) target() time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()
	now := time.Now()
	p.observeLocked(now, now.Sub(p.nextCheck)) // after a stall, the caller may run before the monitor
	return p.step(p.decayedLocked(now))
}

// observe records that a request or a renewal was late by the given time. It does nothing if p is nil.
func (p *ttlPolicy) observe(delay time.Duration) {
	if p == nil {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.observeLocked(time.Now(), delay)
}

func (p *ttlPolicy) observeLocked(now time.Time, delay time.Duration) {
	if needed := p.step(delayFactor * min(delay, p.longest)); needed > p.decayedLocked(now) {
		p.peak, p.peakAt = needed, now
	}
}

func (p *ttlPolicy) decayedLocked(now time.Time) time.Duration {
	return p.peak - now.Sub(p.peakAt)/calmFactor
}

// step rounds ttl up to the shortest TTL times 1, 2, 3, 4, 6, 8, 12 and so on, but at most to the longest. There are few
// steps because each change can cost a new session, or a write per hold.
func (p *ttlPolicy) step(ttl time.Duration) time.Duration {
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

// SetTargetTTL sets the target of an adaptive TTL, for example before a step that is known to stall the process. The
// value is rounded up to a step within the configured range. It applies from the next renewal, or on etcd and ZooKeeper
// from the next session, and then keeps adapting. SetTargetTTL does nothing if the TTL is fixed.
func (c *Client) SetTargetTTL(ttl time.Duration) {
	if p := c.ttlPolicy; p != nil {
		p.mu.Lock()
		defer p.mu.Unlock()
		p.peak, p.peakAt = p.step(ttl), time.Now()
	}
}
