package ratelimit

import (
	"context"
	"slices"
	"time"
)

// Maintenance checks only active buckets, so its cost does not depend on the number of idle keys. A bucket is active
// from a request until it is idle, has returned its tokens, and has passed its record to the cleaner.

const (
	// maintenanceInterval is how often an active limiter polls its configuration and checks for idle keys.
	maintenanceInterval = 250 * time.Millisecond
	// idleTimeout is the minimum idle time before a key's unspent tokens are returned.
	idleTimeout = time.Second
	// pollAfterUse is how long a limiter keeps polling its configuration after the last request.
	pollAfterUse = 2 * time.Second
)

// recordRequest records a request that the lease did not cover. The caller may hold b.mu.
func (b *bucket) recordRequest(now int64) {
	b.requestedAt.Store(now)
	b.activate()
}

// activate makes the bucket active, and starts the maintain goroutine unless it is already running.
func (b *bucket) activate() {
	if b.active.Load() || !b.active.CompareAndSwap(false, true) {
		return
	}
	l := b.l
	l.mu.Lock()
	defer l.mu.Unlock()
	l.activated = append(l.activated, b)
	if !l.maintaining {
		l.maintaining = l.tasks.GoPooled(l.maintain)
	}
}

// maintain polls the configuration, so that a change reaches every process within a second. It also returns the tokens
// of idle keys and flushes refusal counts. It runs until the limiter is closed, or is idle with no work left.
func (l *Limiter) maintain() {
	ticker := time.NewTicker(maintenanceInterval)
	defer ticker.Stop()
	var active []*bucket
	var lastUsed int64
	for flushedAt := l.now(); ; {
		select {
		case <-ticker.C:
		case <-l.ctx.Done():
			return
		}
		l.mu.Lock()
		active, l.activated = append(active, l.activated...), nil
		now := l.now()
		done := len(active) == 0 && now-lastUsed >= int64(pollAfterUse)
		l.maintaining = !done
		l.mu.Unlock()
		if done {
			return
		}
		active = slices.DeleteFunc(active, func(b *bucket) bool {
			lastUsed = max(lastUsed, b.lastUsed())
			if b.hasPending() && !b.rounds.storeDown.Load() {
				lastUsed = now
			}
			return !b.maintain(now)
		})
		if now-flushedAt > int64(flushInterval) || now-lastUsed > int64(flushAfterIdle) {
			l.flushRefused(l.ctx, active)
			flushedAt = now
		}
		if now-lastUsed < int64(pollAfterUse) {
			ctx, cancel := context.WithTimeout(l.ctx, l.opts.Timeout)
			_ = l.refreshConfig(ctx) // a later round surfaces any error
			cancel()
		}
	}
}

// hasPending reports whether a caller is waiting for tokens or for a decision.
func (b *bucket) hasPending() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return len(b.waiters) > 0 || len(b.calls) > 0
}

// maintain returns an idle bucket's tokens, and then deactivates it. It reports whether to keep checking the bucket.
func (b *bucket) maintain(now int64) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	v, used := b.view.Load(), b.lastUsed()
	idle := time.Duration(now - used)
	failing := b.rounds.storeDown.Load() || b.rounds.permErr.Load() != nil
	switch {
	case b.closed:
		return false // releaseEvicted takes over
	case idle <= idleTimeout || len(b.waiters)+len(b.calls) > 0 || b.rounds.running.Load() != nil:
	case v.known && failing && idle < time.Minute, b.l.contact.isProber(&b.rounds):
	case v.known && (b.hasLease() || b.hasUnreported()):
		if idle > v.config.period() {
			b.rounds.requestLocked(releaseLease)
		}
	case !b.hasUnlisted():
		b.scheduleDeletion()
		b.active.Store(false)
		if b.lastUsed() != used || b.hasUnlisted() { // that caller may have found the bucket still active
			b.activate()
		}
		return false
	}
	return true
}

// scheduleDeletion passes the key's record to the cleaner. No round may be running or able to start.
func (b *bucket) scheduleDeletion() {
	switch r := &b.syncer.replica; {
	case b.key == "":
	case b.syncer.inDoubt != nil:
		b.l.cleaner.addUnknown(r.storedKey)
	default:
		b.l.cleaner.add(r.storedKey, r.known, r.receivedAt)
	}
}
