package ratelimit

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"time"

	"github.com/lockctl/lockctl/recipes"
)

// In shadow mode, rounds and leases work as usual, and only the outcome of a rejection changes. The budget thus evolves as it
// would under enforcement, and a switch takes effect without refilling it.

// shadowSuffix ends the Incarnation of a record in shadow mode. Older releases drop Config.Shadow when they rewrite a record,
// which would make every process enforce the limit, but they keep the Incarnation.
const shadowSuffix = "+shadow"

// born returns the Incarnation without shadowSuffix.
func (s *record) born() string { return strings.TrimSuffix(s.Incarnation, shadowSuffix) }

// markShadow makes the Incarnation agree with the configuration.
func (s *record) markShadow() {
	s.Incarnation = s.born()
	if s.Shadow {
		s.Incarnation += shadowSuffix
	}
}

// shadow reports whether the key is in shadow mode. A key that inherits its settings follows the limiter's view, which is polled,
// and which is available for a new key during an outage.
func (b *bucket) shadow() bool {
	v := b.view.Load()
	if base := b.l.base.view.Load(); base.known && !v.own {
		v = base
	}
	return v.config.Shadow
}

// shadowAdmits reports whether shadow mode admits a request that failed with err. A first trial often lacks a permission, which
// must not stop the traffic, but would under enforcement.
func (b *bucket) shadowAdmits(ctx context.Context, err error) bool {
	denied := errors.Is(err, recipes.ErrDenied)
	if !denied && !errors.Is(err, recipes.ErrFull) || !b.shadow() {
		return false
	}
	if denied && !b.l.warnedDenied.Swap(true) {
		b.l.client.Warn(ctx, &recipes.Warning{
			Level: slog.LevelWarn, Message: "rate limit in shadow mode lacks a permission",
			Err: fmt.Errorf("requests are admitted in shadow mode, but will fail once the limit is enforced: %w", err),
		})
	}
	return true
}

// noteSettings updates the view from the last read, for a process that may not write but has to follow shadow mode.
func (s *syncer) noteSettings() {
	stored := s.replica.known
	s.b.updateView(func(v *view) {
		v.own = stored.Version != 0 && stored.Value.Own
		if v.own || stored.Version != 0 && s.b.key == "" {
			v.config = stored.Value.Config
		}
	})
}

// countDenied counts the tokens of a rejection that no write has counted.
func (b *bucket) countDenied(n int64) {
	if b.shadow() {
		b.shadowDenied.Add(min(n, maxTokens))
	} else {
		b.denied.Add(n)
	}
}

// conclude applies shadow mode to the decision for n tokens, and counts a rejection for the list of rejected keys.
func (b *bucket) conclude(d Decision, n int64) Decision {
	d.Shadow = b.shadow()
	switch {
	case d.OK:
		return d
	case d.Shadow:
		d.OK, d.ShadowDenied, d.RetryAfter, d.outage = true, true, 0, nil
		b.shadowRefused.Add(min(n, maxTokens))
	default:
		b.refused.Add(n)
	}
	b.activate()
	return d
}

// shadowDenial returns the decision for n tokens that shadow mode admits, although the limiter has not tried to take them.
func (b *bucket) shadowDenial(n int64) Decision {
	b.countDenied(n)
	return b.conclude(b.view.Load().decision(false, 0, b.l.now()), n)
}

// reserveInShadow decides a reservation like a call of AllowN. It returns nil if the limit is enforced after all.
func (b *bucket) reserveInShadow(ctx context.Context, n int64) (*Reservation, error) {
	d, err := b.allow(ctx, n)
	if err != nil || !d.OK {
		return nil, err
	}
	r := &Reservation{b: b, n: n, ready: make(chan struct{})}
	r.decide(d)
	return r, nil
}

// decide makes a reservation ready without reserving tokens.
func (r *Reservation) decide(d Decision) {
	r.granted, r.decided, r.readyAt = true, &d, time.Now()
	close(r.ready)
}
