package ratelimit

import (
	"context"
	"crypto/rand"
	"errors"

	"github.com/lockctl/lockctl/recipes"
)

// The stored configuration applies to all processes, and can change at any time. Every round picks up changes, and refreshConfig
// polls for them between rounds.

// maxConfigAge is how long a read of the limiter's configuration stays valid for creating and deleting keys. While the
// limiter is in use, polling renews it in time.
const maxConfigAge = 3 * maintenanceInterval

// hasRecentConfig reports whether the configuration in the view of l.base was read within maxConfigAge.
func (l *Limiter) hasRecentConfig() bool { return l.now() < l.configUntil.Load() }

// initialConfig returns the configuration for a record that does not exist yet. A key inherits its limiter's.
func (b *bucket) initialConfig(ctx context.Context) (Config, error) {
	if b.key != "" {
		if b.l.hasRecentConfig() {
			return b.l.base.view.Load().config, nil
		}
		return b.l.base.loadConfig(ctx)
	}
	if b.l.opts.Config.Rate == (Rate{}) {
		return Config{}, ErrUnset
	}
	return b.l.opts.Config, nil
}

// loadConfig reads the stored configuration, first storing the initial one if there is none. Unlike the syncer's
// methods, it is safe for concurrent use.
func (b *bucket) loadConfig(ctx context.Context) (Config, error) {
	reg := b.syncer.replica.reg
	for {
		sent := b.l.now()
		snap, err := reg.Snapshot(ctx)
		if err = checkRecord(snap, err); err != nil {
			return Config{}, err
		}
		if snap.Version == 0 {
			var config Config
			if config, err = b.initialConfig(ctx); err != nil {
				return config, err
			}
			snap, err = snap.Swap(ctx, *newRecord(config, rand.Text()[:8]))
		} else {
			snap, err = b.l.agree(ctx, snap)
		}
		if errors.Is(err, recipes.ErrConflict) {
			continue
		}
		if err != nil {
			return Config{}, err
		}
		config := snap.Value.Config
		b.updateView(func(v *view) { v.config, v.known, v.own = config, true, snap.Value.Own })
		b.l.configUntil.Store(sent + int64(maxConfigAge))
		return config, nil
	}
}

// refreshConfig polls the limiter's stored configuration. After a change, it makes each key return the tokens that
// exceed its new share.
func (l *Limiter) refreshConfig(ctx context.Context) error {
	if !l.base.view.Load().known {
		return nil // no round has read it yet
	}
	sent := l.now()
	snap, err := l.base.syncer.replica.reg.Snapshot(ctx)
	if err = checkRecord(snap, err); err != nil || snap.Version == 0 {
		return err
	}
	if snap.Value.isInherited() && l.opts.Config.Rate != (Rate{}) { // another limiter's key has recreated the record
		return nil
	}
	snap, err = l.agree(ctx, snap)
	switch {
	case isConflict(err) && ctx.Err() == nil:
		return l.refreshConfig(ctx)
	case err != nil:
		return err
	}
	if v := l.base.view.Load(); snap.Value.Config != v.config || snap.Value.Own != v.own {
		l.base.updateView(func(v *view) { v.config, v.own = snap.Value.Config, snap.Value.Own })
		for _, b := range l.allBuckets() {
			if b.hasLease() {
				b.rounds.next.Store(l.now())
				b.rounds.holdOffUntil.Store(0)
				b.rounds.request(resizeLease)
			}
		}
	}
	l.configUntil.Store(sent + int64(maxConfigAge))
	return nil
}

// inherit applies the limiter's configuration to a key's record, unless the key has its own.
func (l *Limiter) inherit(s *record) {
	if base := l.base.view.Load(); !s.Own && base.known && base.config != s.Config {
		s.configure(base.config, false)
	}
}

// updateView modifies the view and reports a configuration change to Options.OnChange. The caller may hold b.mu.
func (b *bucket) updateView(change func(*view)) {
	b.l.mu.Lock()
	defer b.l.mu.Unlock()
	old := b.view.Load()
	v := *old
	change(&v)
	b.view.Store(&v)
	switch {
	case v.config == old.config:
	case b.l.opts.OnChange != nil:
		b.l.notifyChange(b.l.opts.OnChange, b.key, v.config)
	case b.key == "" && b.l.opts.Config != (Config{}): // a key either inherits this configuration, or differs on purpose
		b.l.notifyChange(b.l.warnIfOverridden, b.key, v.config)
	}
}

// notifyChange calls onChange after all earlier calls have returned. It uses a separate goroutine because the
// callback may use the limiter. l.mu must be held.
func (l *Limiter) notifyChange(onChange func(string, Config), key string, c Config) {
	prev, done := l.notified, make(chan struct{})
	l.notified = done
	l.tasks.GoPooled(func() {
		defer close(done)
		if prev != nil {
			<-prev
		}
		onChange(key, c)
	})
}
