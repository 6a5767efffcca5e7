package ratelimit

import "time"

const (
	// maintenanceInterval is how often an active limiter polls its configuration and checks for idle keys.
	maintenanceInterval = 250 * time.Millisecond
	// idleTimeout is the minimum idle time before a key's unspent tokens are returned.
	idleTimeout = time.Second
)

// startMaintenance starts the maintain goroutine unless it is already running.
func (l *Limiter) startMaintenance() {
	if !l.maintaining.Load() && l.maintaining.CompareAndSwap(false, true) {
		l.spawn(l.maintain)
	}
}

// maintain polls the configuration, so that a change reaches every process within a second. It also returns the tokens
// of idle keys and flushes refusal counts. It runs until the limiter is closed, or is idle with no work left.
func (l *Limiter) maintain() {
	ticker := time.NewTicker(maintenanceInterval)
	defer ticker.Stop()
	for flushedAt := l.now(); ; {
		select {
		case <-ticker.C:
		case <-l.ctx.Done():
			return
		}
		now, lastUsed, workLeft, all := l.now(), int64(0), false, l.allBuckets()
		for _, b := range all {
			lastUsed = max(lastUsed, b.lastUsed())
			if b.hasPending() && !b.rounds.storeDown.Load() {
				lastUsed = now
			}
			workLeft = b.maintain(now) || workLeft
		}
		if now-flushedAt > int64(flushInterval) || now-lastUsed > int64(flushAfterIdle) {
			l.flushRefused(l.ctx, all)
			flushedAt = now
		}
		if now-lastUsed < 2*int64(time.Second) {
			l.refreshConfig()
		} else if !workLeft && l.tryStopMaintenance(lastUsed) {
			return
		}
	}
}

// tryStopMaintenance marks maintenance as stopped and reports whether the calling goroutine should exit. It reports
// false if the limiter was used after the moment lastUsed and no other goroutine has taken over.
func (l *Limiter) tryStopMaintenance(lastUsed int64) bool {
	l.maintaining.Store(false)
	for _, b := range l.allBuckets() {
		if b.lastUsed() > lastUsed { // that caller may have assumed that maintenance was still running
			return !l.maintaining.CompareAndSwap(false, true)
		}
	}
	return true
}

// hasPending reports whether a caller is waiting for tokens or for a decision.
func (b *bucket) hasPending() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return len(b.waiters) > 0 || len(b.calls) > 0
}

// maintain returns an idle bucket's tokens and prunes its record. It reports whether work remains.
func (b *bucket) maintain(now int64) bool {
	v, used := b.view.Load(), b.lastUsed()
	if !v.known {
		return false
	}
	idle := time.Duration(now - used)
	switch {
	case b.hasPending() || (b.rounds.storeDown.Load() || b.rounds.permErr.Load() != nil) && idle < time.Minute:
	case b.hasLease() || b.hasUnreported():
		if idle > max(idleTimeout, v.config.period()) {
			b.rounds.request(releaseLease)
		}
	case b.key == "" || b.prunedAfter.Load() > used:
		return false
	// While other processes keep using the key, the interval between attempts doubles.
	case time.Duration(now-max(v.seenAt, used))-idleTimeout > max(v.timeUntilFull(), time.Duration(v.seenAt-used)):
		b.rounds.request(removeRecord)
	}
	return true
}
