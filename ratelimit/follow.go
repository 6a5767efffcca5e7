package ratelimit

import (
	"context"
	"crypto/rand"
	"errors"

	"github.com/lockctl/lockctl/recipes"
)

// What is stored says what a limiter allows, and can be changed at any time. Each round sees it;
// refresh looks for a change in between.

// firstConfig is the configuration of a record that is not there yet: a key's is that of its
// limiter.
func (b *bucket) firstConfig(ctx context.Context) (Config, error) {
	if b.key != "" {
		return b.l.base.readConfig(ctx)
	}
	if b.l.opts.Config.Rate == (Rate{}) {
		return Config{}, ErrUnset
	}
	return b.l.opts.Config, nil
}

// readConfig reads the configuration, which it stores if there is none. It is for all goroutines.
func (b *bucket) readConfig(ctx context.Context) (Config, error) {
	reg := b.syncer.replica.reg
	for {
		snap, err := reg.Snapshot(ctx)
		if err = native(snap, err); err != nil {
			return Config{}, err
		}
		if snap.Version == 0 {
			config, err := b.firstConfig(ctx)
			if err != nil {
				return config, err
			}
			snap, err = snap.Swap(ctx, *newRecord(config, rand.Text()[:8]))
			if errors.Is(err, recipes.ErrConflict) {
				continue
			}
			if err != nil {
				return config, err
			}
		}
		config := snap.Value.Config
		b.see(func(v *view) { v.config, v.known = config, true })
		return config, nil
	}
}

// refresh reads the configuration of a limiter that is in use, and has its keys give back what is
// more than due by a new one.
func (l *Limiter) refresh() {
	ctx, cancel := context.WithTimeout(l.ctx, l.opts.Timeout)
	defer cancel()
	if !l.base.view.Load().known {
		return // nobody knows it yet
	}
	snap, err := l.base.syncer.replica.reg.Snapshot(ctx)
	if native(snap, err) != nil || snap.Version == 0 || snap.Value.Config == l.base.view.Load().config {
		return // whoever needs the store will see
	}
	l.base.see(func(v *view) { v.config = snap.Value.Config })
	for _, b := range l.all() {
		if b.holds() {
			b.rounds.next.Store(l.now())
			b.rounds.holdOff.Store(0)
			b.rounds.do(refit)
		}
	}
}

// see changes the view, and has another configuration told. It may be called with the mutex.
func (b *bucket) see(change func(*view)) {
	b.l.mu.Lock()
	defer b.l.mu.Unlock()
	old := b.view.Load()
	v := *old
	change(&v)
	b.view.Store(&v)
	if v.config != old.config && b.l.opts.OnChange != nil {
		b.l.tell(b.key, v.config)
	}
}

// tell calls Options.OnChange in a goroutine, as it may use the limiter, when earlier calls
// have returned. Called with the mutex.
func (l *Limiter) tell(key string, c Config) {
	before, told := l.told, make(chan struct{})
	l.told = told
	l.launch(func() {
		defer close(told)
		if before != nil {
			<-before
		}
		l.opts.OnChange(key, c)
	})
}
