package ratelimit

import (
	"context"
	"time"

	"github.com/lockctl/lockctl/recipes"
)

// A backend that can expire registers deletes the keys that no cleaner deletes: those of processes that have exited, and
// those of Take. The cleaner still comes first, because only a process can notice that the limiter's configuration has
// changed, and because a process that has deleted a key can recreate it without a conflict.

// expiryMargin is how long a record has been pristine when it expires. It must be at least minPristineTime, and leaves the
// cleaner time to postpone the expiry.
const expiryMargin = 10 * time.Second

// lifetime returns the TTL for a key's record, or 0 if the record stores a configuration and so must not expire.
func (s *record) lifetime() time.Duration {
	if s.Own {
		return 0
	}
	return s.clone().timeUntilPristine() + expiryMargin
}

// postponeExpiry rewrites a key's record with the limiter's configuration, if the record would otherwise expire according to
// an outdated one. It returns the current version, and ErrConflict if another process wrote first.
func (l *Limiter) postponeExpiry(ctx context.Context, snap recipes.Snapshot[record]) (recipes.Snapshot[record], error) {
	if snap.Version == 0 || !l.keysExpire {
		return snap, nil
	}
	next := snap.Value.clone()
	l.inherit(next)
	if next.Config == snap.Value.Config {
		return snap, nil
	}
	next.Lag = unknown // T is already out of date
	return snap.SwapExpiring(ctx, *next, next.lifetime())
}
