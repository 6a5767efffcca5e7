package ratelimit

import (
	"time"
)

const (
	// tendEvery is how often a limiter that is in use looks at its configuration and for
	// keys that are idle.
	tendEvery = 250 * time.Millisecond
	// idleAfter is when what is unspent is given back, at the least.
	idleAfter = time.Second
)

// tendToIt has the limiter be tended, until it is closed or nobody has used it for a while.
func (l *Limiter) tendToIt() {
	if !l.awake.Load() && l.awake.CompareAndSwap(false, true) {
		l.run(l.tend)
	}
}

// tend reads the configuration four times a second, while the limiter is used, so that a
// change reaches every process within one. It gives back what is idle, and notes what was refused.
func (l *Limiter) tend() {
	ticker := time.NewTicker(tendEvery)
	defer ticker.Stop()
	for noted := l.now(); ; {
		select {
		case <-ticker.C:
		case <-l.ctx.Done():
			return
		}
		now, lately, rest, all := l.now(), int64(0), false, l.all()
		for _, b := range all {
			lately = max(lately, b.used())
			if b.waiting() && !b.rounds.away.Load() {
				lately = now
			}
			rest = b.tend(now) || rest
		}
		if now-noted > int64(noteEvery) || now-lately > int64(noteIdle) {
			l.noteRefused(l.ctx, all)
			noted = now
		}
		if now-lately < 2*int64(time.Second) {
			l.refresh()
		} else if !rest && !l.rest(lately) {
			return
		}
	}
}

// rest ends the tending, unless the limiter was used in the meantime. It reports whether it
// was.
func (l *Limiter) rest(lately int64) bool {
	l.awake.Store(false)
	for _, b := range l.all() {
		if b.used() > lately { // by someone who may have found it tended
			return l.awake.CompareAndSwap(false, true)
		}
	}
	return false
}

// waiting reports whether a caller is waiting for tokens or for a decision.
func (b *bucket) waiting() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return len(b.line) > 0 || len(b.calls) > 0
}

// tend returns an idle bucket's tokens and prunes its record. It reports whether there will be more to do.
func (b *bucket) tend(now int64) bool {
	v, used := b.view.Load(), b.used()
	if !v.known {
		return false
	}
	idle := time.Duration(now - used)
	switch {
	case b.waiting() || (b.rounds.away.Load() || b.rounds.failed.Load() != nil) && idle < time.Minute:
	case b.holds() || b.unreported():
		if idle > max(idleAfter, v.config.period()) {
			b.rounds.do(giveBack)
		}
	case b.key == "" || b.prunedAfter.Load() > used:
		return false
	// While other processes keep using the key, the interval between attempts doubles.
	case time.Duration(now-max(v.seen, used))-idleAfter > max(v.whole(), time.Duration(v.seen-used)):
		b.rounds.do(removeRecord)
	}
	return true
}
