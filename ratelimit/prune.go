package ratelimit

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/lockctl/lockctl/recipes"
)

const (
	// pruneAtOnce is how many keys are seen to at the same time.
	pruneAtOnce = 16
	// mostPassed bounds a time that is computed with.
	mostPassed = 100 * 366 * 24 * time.Hour
)

// Prune removes what is stored of the keys of the limiter called name that nobody needs any
// more: those whose tokens have all been there again for as long as unused, which is not less
// than 0. Limiters do that themselves for keys that they still know; what is left is of
// processes that crashed, closed, or had more keys than they remember, and of Take. A key
// whose configuration was set by hand stays. Removing adds no token, unless a larger burst is
// set at that moment; a process that uses the key makes it anew.
//
// For how long nobody has written is known from the clocks of who wrote last and of this
// process. If they differ by more than unused, a key can be removed too early, and is full
// once more. An hour is good for most.
//
// It is a read, one listing of all keys, and for each that goes a read and a write. It returns
// how many it has removed, at least, also beside an error, and can be called again after one:
// ErrInvalid for the name or unused, ErrConflict if what is stored under the name is not a
// limiter's, ErrUnavailable, ErrDenied, ErrClosed, or the context's error. A key that is not a
// limiter's, or that someone uses meanwhile, is left alone.
func Prune(ctx context.Context, c *recipes.Client, name string, unused time.Duration) (removed int, err error) {
	if unused < 0 {
		return 0, invalid("unused", fmt.Sprintf("is %v; must not be negative", unused))
	}
	if err := checkName(name); err != nil {
		return 0, err
	}
	r, err := register(c, name)
	if err != nil {
		return 0, err
	}
	base, err := r.Snapshot(ctx)
	if err = native(base, err); err != nil {
		return 0, fmt.Errorf("limiter %q: prune: %w", name, err)
	}
	keys, err := c.Objects(ctx, recipes.Filter{Kinds: []recipes.Kind{recipes.KindLimiter}, Prefix: name + "/"})
	if err != nil {
		return 0, fmt.Errorf("limiter %q: prune: %w", name, err)
	}
	p := pruning{client: c, name: name, base: base.Value.Config, unused: unused}
	p.ctx, p.fail = context.WithCancelCause(ctx)
	defer p.fail(nil)
	room := make(chan struct{}, pruneAtOnce)
	var wg sync.WaitGroup
	for _, key := range keys {
		if !p.done(key.State) || p.ctx.Err() != nil {
			continue
		}
		room <- struct{}{}
		wg.Go(func() {
			p.remove(key.Name)
			<-room
		})
	}
	wg.Wait()
	if err := context.Cause(p.ctx); err != nil {
		return p.removed, fmt.Errorf("limiter %q: prune: %w", name, err)
	}
	return p.removed, nil
}

// A pruning is one call of Prune.
type pruning struct {
	client *recipes.Client
	name   string
	base   Config // of the limiter, if it is there
	unused time.Duration
	ctx    context.Context // of the removing; it ends with the first failure
	fail   context.CancelCauseFunc

	mu      sync.Mutex
	removed int
}

// done reports whether a key looks as if nobody needed it, as it was listed.
func (p *pruning) done(state recipes.State) bool {
	stored, ok := state.(recipes.LimiterState)
	if !ok {
		return false
	}
	var s record
	return json.Unmarshal(stored.Record, &s) == nil && p.needless(&s, stored.At)
}

// needless reports whether a record that was written at that moment says nothing any more.
// It changes the record.
func (p *pruning) needless(s *record, written time.Time) bool {
	since := time.Since(written)
	if s.Of != p.name || s.Own || s.Rate.problem() != "" || since < p.unused {
		return false
	}
	if p.base.Rate != (Rate{}) && p.base != s.Config {
		s.configure(p.base, false)
	}
	to := s.T + int64(min(since-p.unused, mostPassed))
	s.expire(to)
	s.advance(to)
	return s.whole()
}

// remove removes a key if it is still so.
func (p *pruning) remove(name string) {
	err := func() error {
		r, err := register(p.client, name)
		if err != nil {
			return err
		}
		snap, err := r.Snapshot(p.ctx)
		if err != nil {
			return err
		}
		if s := snap.Value.clone(); snap.Version == 0 || !p.needless(s, snap.At) {
			return nil
		}
		if err := snap.Delete(p.ctx); err != nil {
			return err
		}
		p.mu.Lock()
		defer p.mu.Unlock()
		p.removed++
		return nil
	}()
	if err != nil && (!errors.Is(err, recipes.ErrConflict) || errors.Is(err, recipes.ErrUnavailable)) {
		p.fail(err)
	}
}
