package recipes

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/lockctl/lockctl/recipes/driver"
)

// An observedPause is a pause together with what a worker knows about its timing.
type observedPause struct {
	stored    driver.Entry
	duration  time.Duration // 0 if the pause lasts until it is removed
	startedAt time.Time     // by the clock of the process that paused the queue

	seenAt       time.Time      // when the watch reported the pause
	lastUnpaused time.Time      // when the queue was last seen unpaused; zero if never
	clockOffset  *time.Duration // the store's clock minus the local clock; nil if unknown

	measured bool // the worker has tried to measure clockOffset
	removed  bool // the worker has tried to remove the expired pause
}

// startKnown reports whether the worker knows when the pause started, to within a tenth of its duration, without
// trusting the local wall clock.
func (p *observedPause) startKnown() bool {
	return p.clockOffset != nil || !p.lastUnpaused.IsZero() && p.seenAt.Sub(p.lastUnpaused) <= p.duration/10
}

// certainlyExpired reports whether the pause has expired for all workers, even if the local wall clock is wrong.
func (p *observedPause) certainlyExpired(now time.Time) bool {
	return now.Sub(p.seenAt) >= p.duration || p.startKnown() && p.remaining(now) <= 0
}

// remaining returns the time until the pause ends, capped at maxIdleWait.
func (p *observedPause) remaining(now time.Time) time.Duration {
	if p.duration == 0 {
		return maxIdleWait
	}
	elapsed := p.seenAt.Sub(p.startedAt)
	if p.clockOffset != nil {
		elapsed = p.seenAt.Add(*p.clockOffset).Sub(p.stored.Created)
	}
	// Regardless of clock skew, the pause started between lastUnpaused and seenAt.
	elapsed = max(elapsed, 0)
	if !p.lastUnpaused.IsZero() {
		elapsed = min(elapsed, p.seenAt.Sub(p.lastUnpaused))
	}
	return min(p.duration-elapsed-now.Sub(p.seenAt), maxIdleWait)
}

// applyPause updates c.pause from c.storedPause. The caller must hold c.mu.
func (c *itemCache) applyPause(now time.Time) {
	if c.storedPause.Empty() {
		c.pause, c.lastUnpaused = nil, now
		return
	}
	latest := c.storedPause.Latest()
	if c.pause != nil && c.pause.stored.Revision == latest.Revision {
		return // reported again after a reconnect
	}
	lastUnpaused := c.lastUnpaused
	if c.live[driver.SpaceClaim] { // the watch is up to date, so the pause was stored just now
		lastUnpaused = now
	}
	pause, written, _ := readStored[storedPause](latest) // see readPause
	c.pause = &observedPause{stored: latest, duration: pause.For, startedAt: written.At, seenAt: now, lastUnpaused: lastUnpaused}
}

// pausedFor returns a lower bound on the remaining pause, or 0 if the queue is not paused. The caller must hold
// c.mu.
func (c *itemCache) pausedFor(now time.Time) time.Duration {
	if c.pause == nil {
		c.lastUnpaused = now
		return 0
	}
	return max(c.pause.remaining(now), 0)
}

// paused reports whether the queue is paused.
func (c *itemCache) paused() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.pausedFor(time.Now()) > 0
}

// unpaused returns when the queue was last seen unpaused.
func (c *itemCache) unpaused() time.Time {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.lastUnpaused
}

// maintainPause performs two tasks for a timed pause, each at most once. If the worker did not see the pause start,
// it measures the store's clock. If the pause has certainly expired, it removes the pause, so that workers with
// inaccurate clocks resume too.
func (q *Queue[T]) maintainPause(ctx context.Context, c *itemCache, dispatch *Hold) {
	c.mu.Lock()
	p := c.pause
	if p == nil || p.duration == 0 {
		c.mu.Unlock()
		return
	}
	measure := !p.startKnown() && !p.measured
	remove := !p.removed && p.certainlyExpired(time.Now())
	p.measured, p.removed = p.measured || measure, p.removed || remove
	c.mu.Unlock()
	switch {
	case remove: // on failure, another worker removes it or it expires anyway
		_, err := q.client.store.Swap(ctx, p.stored, nil)
		if errors.Is(err, driver.ErrConflict) { // replaced or removed; the watch will report it
			c.mu.Lock()
			defer c.mu.Unlock()
			p.duration = 0
		}
	case measure:
		offset := q.measureClockOffset(ctx, dispatch)
		c.mu.Lock()
		defer c.mu.Unlock()
		p.clockOffset = offset
	}
}

// measureClockOffset returns the store's clock minus the local clock, or nil if the store does not report times. It
// compares the two timestamps of the worker's entry in the dispatch lock.
func (q *Queue[T]) measureClockOffset(ctx context.Context, dispatch *Hold) *time.Duration {
	entries, _ := q.client.list(ctx, dispatch.lock.scope()) // on error, the offset stays unknown
	own := dispatch.entry.snapshot()
	i := slices.IndexFunc(entries, func(e driver.Entry) bool { return e.ID == own.ID })
	if i < 0 || entries[i].Created.IsZero() {
		return nil
	}
	meta, ok := decodeMeta(entries[i].Value)
	if !ok {
		return nil
	}
	offset := entries[i].Created.Sub(meta.Since)
	if offset > 0 && offset <= min(time.Since(meta.Since), time.Second) { // the request's latency, which would shorten the pause
		offset = 0
	}
	return &offset
}
