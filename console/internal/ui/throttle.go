package ui

import (
	"context"
	"time"

	"github.com/lockctl/lockctl/console/internal/live"
	"github.com/lockctl/lockctl/internal/concurrency/retry"
)

// A throttle tells when to replace content that nearly every change affects. Replacing it each time would wake all
// browsers for every change.
type throttle struct {
	outdated  Signals
	notBefore time.Time
	expired   chan struct{} // closed when isDue becomes true
}

// newThrottle returns a throttle for content at the revision of tx. It must be called from within read.
func (p *Pages) newThrottle(tx live.Tx, interval time.Duration) *throttle {
	t := &throttle{outdated: Signals{Model: tx.Changed, Parts: p.problems.result.Replaced()}, notBefore: time.Now().Add(interval), expired: make(chan struct{})}
	go func(ctx context.Context) {
		select {
		case <-t.outdated.Model:
		case <-t.outdated.Parts:
		case <-ctx.Done():
			return
		}
		if retry.Sleep(ctx, time.Until(t.notBefore)) == nil {
			close(t.expired)
		}
	}(p.Model.Context())
	return t
}

// isOutdated reports whether the model or the problems have changed.
func (t *throttle) isOutdated() bool {
	select {
	case <-t.outdated.Model:
	case <-t.outdated.Parts:
	default:
		return false
	}
	return true
}

// isDue reports whether the content is both outdated and old enough to be replaced.
func (t *throttle) isDue() bool { return t.isOutdated() && !time.Now().Before(t.notBefore) }
